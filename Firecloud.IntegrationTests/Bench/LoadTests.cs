using System.Diagnostics;
using Firecloud.Bench.Load;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

/// <summary>
/// Tests the parts of the benchmark load generator that affect its measurements: the key distribution and the pacing of calls.
/// </summary>
public sealed class LoadTests
{
    [Fact]
    public void Workload_chooses_keys_uniformly()
    {
        var workload = new Workload { Keys = 100 };
        var random = new Random(7);
        var counts = new int[workload.Keys];
        for (var i = 0; i < 200_000; i++)
            counts[workload.NextKey(random)]++;
        Assert.All(counts, c => Assert.InRange(c, 1700, 2300));
    }

    [Fact]
    public async Task OpenLoopGenerator_records_a_delay_for_every_call_scheduled_during_a_store_pause()
    {
        // The client starts a call every millisecond. The store responds immediately, except during one pause of 200 ms. About
        // 200 calls are scheduled during the pause, and about half of them wait 100 ms or more. A closed-loop client would record
        // only one slow call.
        using var window = new MeasurementWindow();
        var store = new PausingStore(pauseAfterCalls: 100, TimeSpan.FromMilliseconds(200));
        var callers = new OpenLoopGenerator([store], new Workload { Rate = 1000 }, window, seed: 1);
        window.Open();
        callers.Start();
        await store.WaitForCompletedCallsAsync(600);
        await callers.StopAsync();
        window.Close();
        var times = window.AllLatencies();
        var delayedCalls = times
            .RecordedValues()
            .Where(v => v.ValueIteratedTo > 100_000)
            .Sum(v => v.CountAddedInThisIterationStep);
        Assert.True(
            delayedCalls >= 80,
            $"Only {delayedCalls} of {times.TotalCount} calls took more than 100 ms, expected at least 80."
        );
        Assert.True(
            times.GetValueAtPercentile(100) >= 190_000,
            $"The slowest call took only {times.GetValueAtPercentile(100)} us."
        );
        Assert.Equal(0, window.FailedCount);
    }

    [Fact]
    public async Task ClosedLoopGenerator_starts_the_next_batch_only_after_all_calls_have_completed()
    {
        using var window = new MeasurementWindow();
        var store = new ManualStore();
        var callers = new ClosedLoopGenerator([store], new Workload { Depth = 4, ReadFraction = 0.5 }, window, seed: 1);
        window.Open();
        callers.Start();
        for (var round = 0; round < 10; round++)
        {
            Assert.Equal(4, store.PendingCalls.Count);
            var pending = store.PendingCalls.ToArray();
            store.PendingCalls.Clear();
            foreach (var call in pending[..3])
                call.Complete(succeeded: true);
            Assert.Empty(store.PendingCalls);
            pending[3].Complete(succeeded: true);
        }
        var stopped = callers.StopAsync();
        Assert.False(stopped.IsCompleted);
        foreach (var call in store.PendingCalls.ToArray())
            call.Complete(succeeded: true);
        await stopped;
        window.Close();
        Assert.Equal(44, window.AllLatencies().TotalCount);
    }

    [Fact]
    public async Task OpenLoopGenerator_counts_every_refusal_when_calls_fail_synchronously_behind_the_schedule()
    {
        // The target rate is too high to reach, so the next call is always overdue. If the generator started each call from the
        // previous call's completion callback, the stack would overflow.
        using var window = new MeasurementWindow();
        var store = new RefusingStore(expectedCalls: 200_000);
        var callers = new OpenLoopGenerator([store], new Workload { Rate = 1e12 }, window, seed: 1);

        window.Open();
        callers.Start();
        await store.ReachedExpectedCalls;
        await callers.StopAsync();

        Assert.Equal(store.Calls, window.FailedCount);
    }

    [Fact]
    public void OutcomeCounts_groups_errors_by_their_first_word()
    {
        var outcomes = new OutcomeCounts();
        foreach (var outcome in (string[])["-UNKNOWN SET may have been applied", OutcomeCounts.Ok, "UNKNOWN"])
            outcomes.Add(outcome);

        Assert.Equal("2 UNKNOWN, 1 OK", outcomes.ToString());
        Assert.Equal(0, outcomes[OutcomeCounts.NoQuorum]);
    }

    private sealed class RefusingStore(int expectedCalls) : IConnection
    {
        private readonly TaskCompletionSource _reached = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public long Calls { get; private set; }

        public Task ReachedExpectedCalls => _reached.Task;

        public void Send(Call call)
        {
            if (++Calls == expectedCalls)
                _reached.SetResult();
            call.Complete(succeeded: false);
        }

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }

    private sealed class ManualStore : IConnection
    {
        public List<Call> PendingCalls { get; } = [];

        public void Send(Call call) => PendingCalls.Add(call);

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }

    /// <summary>A fake store that completes calls on the thread pool and pauses once, after the given number of calls.</summary>
    private sealed class PausingStore(int pauseAfterCalls, TimeSpan pause) : IConnection
    {
        private readonly TaskCompletionSource _targetReached = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private int _completedCount;
        private int _targetCount = int.MaxValue;

        public Task WaitForCompletedCallsAsync(int count)
        {
            Volatile.Write(ref _targetCount, count);
            return _targetReached.Task;
        }

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;

        public void Send(Call call) =>
            ThreadPool.UnsafeQueueUserWorkItem(
                _ =>
                {
                    var completed = Interlocked.Increment(ref _completedCount);
                    if (completed == pauseAfterCalls)
                    {
                        var clock = Stopwatch.StartNew();
                        while (clock.Elapsed < pause)
                            Thread.Sleep(1);
                    }
                    if (completed >= Volatile.Read(ref _targetCount))
                        _targetReached.TrySetResult();
                    call.Complete(succeeded: true);
                },
                null
            );
    }
}
