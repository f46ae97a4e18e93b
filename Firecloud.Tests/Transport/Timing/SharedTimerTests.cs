using Firecloud.Common.Dispatching;
using Firecloud.Common.Timing;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Transport.Timing;

public sealed class SharedTimerTests
{
    private readonly FakeTimeProvider _time = new();
    private readonly SharedTimer _timer;
    private int _nowMs;

    public SharedTimerTests() => _timer = new SharedTimer(_time, Workers.Pool);

    [Fact]
    public void SharedTimer_aligns_jobs_to_the_nearest_tick_and_then_keeps_their_intervals()
    {
        var first = Repeat(200);
        AdvanceTo(70);
        var slow = Repeat(400);
        AdvanceTo(130);
        var fast = Repeat(200);
        AdvanceTo(1_200);

        Assert.Equal([200, 400, 600, 800, 1_000, 1_200], first);
        Assert.Equal([400, 800, 1_200], slow);
        Assert.Equal([400, 600, 800, 1_000, 1_200], fast);
    }

    [Fact]
    public void SharedTimer_stops_without_jobs_and_restarts_with_the_next_job()
    {
        var runs = new List<int>();
        _timer.TryAdd(() => runs.Add(_nowMs), TimeSpan.FromMilliseconds(200));
        AdvanceTo(530);
        _timer.TryAdd(() => runs.Add(_nowMs), TimeSpan.FromMilliseconds(200));
        AdvanceTo(2_000);

        Assert.Equal([200, 730], runs);
    }

    [Fact]
    public void SharedTimer_runs_a_job_once_on_the_first_tick_after_a_pause()
    {
        var runs = Repeat(1_000);
        _nowMs = 5_000;
        _time.Advance(TimeSpan.FromMilliseconds(_nowMs));
        AdvanceTo(6_000);

        Assert.Equal([5_000, 6_000], runs);
    }

    [Fact]
    public void SharedTimer_lets_a_job_run_actors_on_the_same_thread()
    {
        var isInline = false;
        _timer.TryAdd(() => isInline = InlineWorkQueue.IsInlineThread, TimeSpan.FromMilliseconds(200));
        AdvanceTo(200);

        Assert.True(isInline);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(50)]
    [InlineData(250)]
    [InlineData(2_200)]
    public void SharedTimer_rejects_a_job_with_an_unsupported_interval(int intervalMs) =>
        Assert.False(_timer.TryAdd(() => { }, TimeSpan.FromMilliseconds(intervalMs)));

    // Starts a repeating job and returns the list that receives the times of its runs.
    private List<int> Repeat(int intervalMs)
    {
        var runs = new List<int>();
        Schedule();
        return runs;

        void Schedule() => Assert.True(_timer.TryAdd(Run, TimeSpan.FromMilliseconds(intervalMs)));

        void Run()
        {
            runs.Add(_nowMs);
            Schedule();
        }
    }

    private void AdvanceTo(int timeMs)
    {
        while (_nowMs < timeMs)
        {
            _nowMs++;
            _time.Advance(TimeSpan.FromMilliseconds(1));
        }
    }
}
