using System.Diagnostics;
using Firecloud.Bench.Load;

namespace Firecloud.Bench.Peers.Scripts;

/// <summary>A load of Redis requests that counts the successes and failures of all its runs, including the warm-up.</summary>
/// <param name="title">The display name.</param>
internal abstract class RequestLoad(string title)
{
    public const int Callers = 64;

    /// <summary>The node that a load uses if it uses only one. It is not the master, so requests cross the network.</summary>
    protected const int SingleNode = 1;

    private long _done;
    private long _failed;

    /// <summary>Gets the keys and values that <see cref="MetricRunner"/> writes before each round.</summary>
    public static Dataset Data { get; } = new(new Workload().Bytes);

    public string Title => title;

    /// <summary>Gets the keys that each successful request increments.</summary>
    public string[] Counters { get; init; } = [];

    public long Done => Volatile.Read(ref _done);

    public long Failed => Volatile.Read(ref _failed);

    protected static int Keys { get; } = new Workload().Keys;

    /// <summary>Creates the metric for the successful requests per second.</summary>
    public Metric ToMetric(Contender contender) =>
        new($"{title}, per second", contender, (store, time) => RunAsync(((IRespStore)store).Ports, time));

    /// <summary>Connects to the nodes, runs for the given time, and returns the successful requests per second.</summary>
    protected abstract Task<double> RunAsync(int[] ports, TimeSpan time);

    /// <summary>Repeats a step for each caller until the time is over, and returns the successful requests per second.</summary>
    protected async Task<double> MeasureAsync<T>(IEnumerable<T> callers, TimeSpan time, Func<T, ValueTask> step)
    {
        var (before, clock) = (Done, Stopwatch.StartNew());
        await Task.WhenAll(
            callers.Select(async caller =>
            {
                while (clock.Elapsed < time)
                    await step(caller);
            })
        );
        return (Done - before) / clock.Elapsed.TotalSeconds;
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
