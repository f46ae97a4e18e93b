using System.Diagnostics;
using System.Globalization;
using Firecloud.Client;

namespace Firecloud.Bench.Cluster;

/// <summary>The throughput and latency that a closed-loop run measured.</summary>
/// <param name="PerSecond">The number of successful puts per second.</param>
/// <param name="FailedCount">The number of puts that were refused or whose outcome is unknown.</param>
/// <param name="MedianMs">The median put latency, in milliseconds.</param>
/// <param name="P99Ms">The 99th percentile of the put latency, in milliseconds.</param>
internal readonly record struct LoadResult(double PerSecond, int FailedCount, double MedianMs, double P99Ms);

/// <summary>Generates a closed-loop load in which each caller sends its next put when the previous put completes.</summary>
internal static class ClosedLoop
{
    /// <summary>Runs concurrent callers for the given duration and measures their puts.</summary>
    /// <param name="clients">The clients over which the callers are distributed.</param>
    /// <param name="callers">The number of concurrent callers, each with one put in flight.</param>
    /// <param name="keys">The number of distinct keys.</param>
    /// <param name="size">The value size, in bytes.</param>
    /// <param name="time">
    /// The duration of the measurement. An unmeasured warm-up of one fifth of this duration runs first.
    /// </param>
    public static async Task<LoadResult> RunAsync(
        IReadOnlyList<FirecloudClient> clients,
        int callers,
        int keys,
        int size,
        TimeSpan time
    )
    {
        using var stop = new CancellationTokenSource();
        var measuring = new MeasurementFlag();
        var tasks = Enumerable
            .Range(0, callers)
            .Select(i => Task.Run(() => RunCallerAsync(clients[i % clients.Count], i, keys, size, measuring, stop.Token)))
            .ToArray();
        await Task.Delay(time / 5);
        measuring.IsSet = true;
        var clock = Stopwatch.StartNew();
        await Task.Delay(time);
        measuring.IsSet = false;
        var seconds = clock.Elapsed.TotalSeconds;
        await stop.CancelAsync();
        var results = await Task.WhenAll(tasks);
        var times = results.SelectMany(r => r.Times).Order().ToArray();
        double Percentile(double share) => times.Length == 0 ? 0 : times[(int)(share * (times.Length - 1))];
        return new LoadResult(times.Length / seconds, results.Sum(r => r.FailedCount), Percentile(0.5), Percentile(0.99));
    }

    private static async Task<(List<double> Times, int FailedCount)> RunCallerAsync(
        FirecloudClient client,
        int caller,
        int keys,
        int size,
        MeasurementFlag measuring,
        CancellationToken stop
    )
    {
        var (random, times, failedCount, value) = (new Random(caller), new List<double>(), 0, new byte[size]);
        random.NextBytes(value);
        while (!stop.IsCancellationRequested)
        {
            var clock = Stopwatch.StartNew();
            try
            {
                var key = string.Create(CultureInfo.InvariantCulture, $"k{random.Next(keys)}");
                await client.PutAsync(key, value, cancellationToken: CancellationToken.None);
                if (measuring.IsSet)
                    times.Add(clock.Elapsed.TotalMilliseconds);
            }
            catch (FirecloudException)
            {
                if (measuring.IsSet)
                    failedCount++;
            }
        }
        return (times, failedCount);
    }

    private sealed class MeasurementFlag
    {
        public volatile bool IsSet;
    }
}
