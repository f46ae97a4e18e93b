using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.Client;
using HdrHistogram;

namespace Firecloud.Bench.Suites;

/// <summary>Measures the cost of watches, both under write load and while the cluster is idle.</summary>
internal static class WatchBench
{
    public static readonly Suite Suite = new(
        "watch",
        "Measure the event latency and the CPU usage for many watchers of one prefix.",
        new Plan(Rounds: 3, Seconds: 10, WarmSeconds: 30),
        _ => CreateRows()
    );

    private const int Clients = 8;
    private const int Watchers = 1000;
    private const int Keys = 100;
    private const int PutsPerSecond = 5000;
    private const string Events = "events per second per watcher";
    private const string P50 = "median event latency, ms";
    private const string P99 = "p99 event latency, ms";
    private const string Cpu = "CPU of all servers, % of one core";

    private static Row[] CreateRows()
    {
        var (watched, unwatched) = (CreateMetric(Watchers, PutsPerSecond), CreateMetric(0, PutsPerSecond));
        return
        [
            Row.Ratio("busy", watched, unwatched),
            Row.Ratio("busy", watched, unwatched, Cpu),
            new("busy", watched[Events]),
            new("busy", watched[P50]),
            new("busy", watched[P99]),
            Row.Ratio("idle", CreateMetric(Watchers, 0), CreateMetric(0, 0), Cpu),
        ];
    }

    private static Metric CreateMetric(int watchers, int rate)
    {
        var title = $"{Spread.Format(watchers)} watchers, puts at {Spread.Format(rate)}/s";
        var metric = Metric.Create<FirecloudNodes>(title, Contenders.Memory.Nodes, async (nodes, time) =>
        {
            using var stop = new CancellationTokenSource();
            var options = new FirecloudClientOptions { ConnectTimeout = TimeSpan.FromSeconds(30) };
            var clients = new List<FirecloudClient>();
            try
            {
                while (clients.Count <= Clients) // The last client is the writer.
                    clients.Add(await FirecloudClient.ConnectAsync(nodes.Addresses, options));
                Watcher[] all = [.. Enumerable.Range(0, watchers).Select(i => new Watcher(clients[i % Clients], stop.Token))];
                await Task.WhenAll(all.Select(watcher => watcher.Started));
                return await MeasureAsync(nodes, clients[^1], all, rate, time);
            }
            finally
            {
                await stop.CancelAsync();
                foreach (var client in clients)
                    await client.DisposeAsync();
            }
        });
        // A node tracks a prefix for some time after its last watch has ended, so the runs without watchers come first.
        return metric with { Stage = watchers };
    }

    private static async Task<Sample> MeasureAsync(
        FirecloudNodes nodes,
        FirecloudClient writer,
        Watcher[] watchers,
        int rate,
        TimeSpan time
    )
    {
        var (clock, cpu, puts) = (Stopwatch.StartNew(), nodes.Servers.Sum(s => s.CpuSeconds), new List<Task>());
        while (clock.Elapsed < time)
        {
            for (var due = clock.Elapsed.TotalSeconds * rate; puts.Count < due; )
                puts.Add(writer.PutAsync($"w/{puts.Count % Keys}", BitConverter.GetBytes(Stopwatch.GetTimestamp())));
            await Task.Delay(1);
        }
        await Task.WhenAll(puts).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        var seconds = clock.Elapsed.TotalSeconds;
        var sample = new Sample
        {
            [Sample.PerSecond] = puts.Count(put => put.IsCompletedSuccessfully) / seconds,
            [Cpu] = 100 * (nodes.Servers.Sum(s => s.CpuSeconds) - cpu) / seconds,
        };
        var delays = new LongHistogram(Watcher.MaxMicros, 2);
        foreach (var watcher in watchers)
            watcher.AddDelaysTo(delays);
        if (delays.TotalCount > 0)
        {
            sample[Events] = delays.TotalCount / seconds / watchers.Length;
            sample[P50] = delays.GetValueAtPercentile(50) / 1000.0;
            sample[P99] = delays.GetValueAtPercentile(99) / 1000.0;
        }
        return sample;
    }

    private sealed class Watcher
    {
        public const long MaxMicros = 60_000_000;

        private readonly TaskCompletionSource _started = new(TaskCreationOptions.RunContinuationsAsynchronously);

        // The time from the start of a put to its watch event, in microseconds.
        private readonly LongHistogram _delays = new(MaxMicros, 2);

        public Watcher(FirecloudClient client, CancellationToken stop) => _ = WatchAsync(client, stop);

        public Task Started => _started.Task;

        public void AddDelaysTo(LongHistogram all)
        {
            lock (_delays)
                all.Add(_delays);
        }

        // Records the latency of each watch event until the token is cancelled.
        private async Task WatchAsync(FirecloudClient client, CancellationToken stop)
        {
            await foreach (var watchEvent in client.WatchAsync("w/", new WatchOptions { OnlyChanges = true }, stop))
            {
                if (watchEvent.Entry is not { } entry)
                {
                    _started.TrySetResult();
                    continue;
                }
                var delay = Stopwatch.GetElapsedTime(BitConverter.ToInt64(entry.Value.Span));
                lock (_delays)
                    _delays.RecordValue(Math.Min((long)delay.TotalMicroseconds, MaxMicros));
            }
        }
    }
}
