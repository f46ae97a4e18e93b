using System.Collections.Concurrent;
using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;

namespace Firecloud.Bench.Metrics;

/// <summary>A load of Redis requests that counts the successes and failures of all its runs, including the warm-up.</summary>
/// <param name="title">The display name.</param>
internal abstract class RequestLoad(string title)
{
    public const int Callers = 64;

    protected const int Keys = Workload.DefaultKeys;

    private readonly ConcurrentQueue<double> _latenciesMs = new();
    private long _done;
    private long _failed;

    /// <summary>Gets the keys and values that <see cref="StoreManager"/> preloads.</summary>
    public static Dataset Data { get; } = new(Workload.DefaultBytes);

    /// <summary>Gets the steps per second of all callers together, or 0 if each caller repeats its step immediately.</summary>
    public double Rate { get; init; }

    private long Done => Volatile.Read(ref _done);

    /// <summary>Creates a metric that reports this load's successful requests per second and its error count.</summary>
    public Metric ToMetric(Contender contender) => Metric.Create<IRespStore>(title, contender, async (store, time) =>
        {
            var doneBefore = Done;
            _latenciesMs.Clear();
            var cpuSecondsBefore = store.Servers.Sum(server => server.CpuSeconds);
            var masterSecondsBefore = store.Servers.Take(1).Sum(server => server.CpuSeconds);
            var rate = await RunAsync(store, time);
            var masterSeconds = store.Servers.Take(1).Sum(server => server.CpuSeconds) - masterSecondsBefore;
            var cpuSeconds = store.Servers.Sum(server => server.CpuSeconds) - cpuSecondsBefore;
            return new Sample
            {
                [Sample.PerSecond] = rate,
                [LoadMetrics.P50] = _latenciesMs.IsEmpty ? double.NaN : Spread.Percentile(_latenciesMs, 50),
                [LoadMetrics.ServerCpu] = 1e6 * cpuSeconds / (Done - doneBefore),
                [LoadMetrics.MasterCpu] = 1e6 * masterSeconds / (Done - doneBefore),
                [Sample.Failures] = _failed,
            };
        });

    /// <summary>Connects to the nodes, runs for the given time, and returns the successful requests per second.</summary>
    protected abstract Task<double> RunAsync(IRespStore store, TimeSpan time);

    /// <summary>Repeats a step for each caller until the time is over, and returns the successful requests per second.</summary>
    protected async Task<double> MeasureAsync<T>(IEnumerable<T> callers, TimeSpan time, Func<T, ValueTask> step)
    {
        var (before, clock) = (Done, Stopwatch.StartNew());
        await Task.WhenAll(Rate > 0 ? await Task.Run(StartAtRate) : callers.Select(RepeatAsync));
        return (Done - before) / clock.Elapsed.TotalSeconds;

        async Task RepeatAsync(T caller)
        {
            while (clock.Elapsed < time)
                await StepAsync(caller);
        }

        // The steps start on time even if earlier ones are late, which avoids coordinated omission.
        List<Task> StartAtRate()
        {
            T[] all = [.. callers];
            List<Task> steps = [];
            for (; clock.Elapsed < time; Thread.Sleep(1))
            {
                while (steps.Count < Rate * clock.Elapsed.TotalSeconds)
                    steps.Add(StepAsync(all[Random.Shared.Next(all.Length)]));
            }
            return steps;
        }

        async Task StepAsync(T caller)
        {
            var start = Stopwatch.GetTimestamp();
            await step(caller);
            _latenciesMs.Enqueue(Stopwatch.GetElapsedTime(start).TotalMilliseconds);
        }
    }

    /// <summary>Counts a completed request, and prints the first error.</summary>
    /// <param name="error">The error, or null if the request succeeded.</param>
    protected void Count(string? error)
    {
        if (error is null)
            Interlocked.Increment(ref _done);
        else if (Interlocked.Increment(ref _failed) == 1)
            Console.Error.WriteLine($"{title} failed: {error}");
    }
}
