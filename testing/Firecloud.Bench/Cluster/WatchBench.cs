using System.CommandLine;
using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Peers;
using Firecloud.Bench.Report;
using Firecloud.Client;
using Firecloud.TestSupport.Processes;
using HdrHistogram;
using Command = System.CommandLine.Command;

namespace Firecloud.Bench.Cluster;

/// <summary>Measures the cost of watches, both under write load and while the cluster is idle.</summary>
internal static class WatchBench
{
    private static readonly TimeSpan IdleTime = TimeSpan.FromSeconds(60);

    public static Command Command()
    {
        var watchers = new Option<int>("--watchers") { DefaultValueFactory = _ => 1000 };
        var clients = new Option<int>("--clients")
        {
            Description = "Number of clients that the watchers share.",
            DefaultValueFactory = _ => 8,
        };
        var rate = new Option<int>("--rate") { Description = "Number of puts per second.", DefaultValueFactory = _ => 5000 };
        var keys = new Option<int>("--keys") { Description = "Number of distinct keys.", DefaultValueFactory = _ => 100 };
        var seconds = RunOptions.Seconds(10, "Duration of the write load", 1, 86_400);
        var command = new Command(
            "watch",
            "Measure CPU usage, memory usage and event latency for watchers of one prefix under write load."
        );
        foreach (var option in (Option<int>[])[watchers, clients, rate, keys])
        {
            option.RequireRange(1, option == clients ? 200 : 1_000_000);
            command.Options.Add(option);
        }
        command.Options.Add(seconds);
        command.SetAction(parsed =>
            RunAsync(
                parsed.GetValue(watchers),
                parsed.GetValue(clients),
                new WriteLoad(parsed.GetValue(rate), parsed.GetValue(keys), TimeSpan.FromSeconds(parsed.GetValue(seconds)))
            )
        );
        return command;
    }

    private static async Task<int> RunAsync(int watchers, int clients, WriteLoad writes)
    {
        await MeasureUnderLoadAsync(watchers, clients, writes);
        await MeasureIdleAsync(watchers, clients);
        return 0;
    }

    // The four in-memory nodes, the writer and all watchers run in this process.
    private static async Task MeasureUnderLoadAsync(int watchers, int clients, WriteLoad writes)
    {
        await using var cluster = await InProcessServers.StartAsync(clients + 1);
        using var stop = new CancellationTokenSource();
        var table = new Table(
            "watchers",
            "puts per second",
            "events per second per watcher",
            "latency p50, p99 (ms)",
            "CPU, % of one core",
            "memory, MB"
        );
        await MeasureAsync(cluster.Clients[0], [], writes); // Warm up the cluster before measuring.
        table.Add(await MeasureAsync(cluster.Clients[0], [], writes));
        var all = await StartWatchersAsync([.. cluster.Clients.Skip(1)], watchers, stop.Token);
        table.Add(await MeasureAsync(cluster.Clients[0], all, writes));
        await stop.CancelAsync();
        Console.WriteLine(table.ToMarkdown());
    }

    // Measures the idle cost of watches by running two clusters side by side, one with watches and one without. The control
    // cluster is needed because idle CPU usage fluctuates by more than the watches cost.
    private static async Task MeasureIdleAsync(int watchers, int clients)
    {
        using var directory = new WorkDirectory();
        using var stop = new CancellationTokenSource();
        await using var watched = await FirecloudNodes.StartAsync(directory.CreateSubdirectory("watched"), onDisk: false);
        await using var other = await FirecloudNodes.StartAsync(directory.CreateSubdirectory("other"), onDisk: false);
        // The timeout is long because eight nodes are JIT-compiling concurrently.
        var clientOptions = new FirecloudClientOptions { ConnectTimeout = TimeSpan.FromSeconds(30) };
        var all = new FirecloudClient[2 * clients];
        for (var i = 0; i < all.Length; i++)
            all[i] = await FirecloudClient.ConnectAsync((i < clients ? watched : other).Addresses, clientOptions);
        var table = new Table("idle watchers", "watched cluster, % of one core", "control cluster", "difference");
        foreach (var count in (int[])[0, watchers])
        {
            await StartWatchersAsync(all[..clients], count, stop.Token);
            await Task.Delay(IdleTime / 4); // Wait for the CPU usage caused by the setup to subside.
            var used = await Task.WhenAll(MeasureCpuPercentAsync(watched), MeasureCpuPercentAsync(other));
            table.Add(Spread.Format(count), Spread.Format(used[0]), Spread.Format(used[1]), Spread.Format(used[0] - used[1]));
        }
        await stop.CancelAsync();
        foreach (var client in all)
            await client.DisposeAsync();
        Console.WriteLine(table.ToMarkdown());

        static async Task<double> MeasureCpuPercentAsync(FirecloudNodes nodes)
        {
            var before = nodes.Servers.Sum(s => s.CpuSeconds);
            await Task.Delay(IdleTime);
            return 100 * (nodes.Servers.Sum(s => s.CpuSeconds) - before) / IdleTime.TotalSeconds;
        }
    }

    private static async Task<Watcher[]> StartWatchersAsync(FirecloudClient[] clients, int watchers, CancellationToken stop)
    {
        Watcher[] all = [.. Enumerable.Range(0, watchers).Select(i => new Watcher(clients[i % clients.Length], stop))];
        await Task.WhenAll(all.Select(w => w.Started));
        return all;
    }

    private static async Task<string[]> MeasureAsync(FirecloudClient writer, Watcher[] watchers, WriteLoad writes)
    {
        var delays = new LongHistogram(Watcher.MaxMicros, 2);
        var (clock, used, puts) = (Stopwatch.StartNew(), Environment.CpuUsage.TotalTime, new List<Task>());
        while (clock.Elapsed < writes.Time)
        {
            for (var due = clock.Elapsed.TotalSeconds * writes.PerSecond; puts.Count < due; )
                puts.Add(writer.PutAsync($"w/{puts.Count % writes.Keys}", BitConverter.GetBytes(Stopwatch.GetTimestamp())));
            await Task.Delay(1);
        }
        await Task.WhenAll(puts).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        var done = puts.Count(p => p.IsCompletedSuccessfully);
        var (seconds, cpu) = (clock.Elapsed.TotalSeconds, 100 * (Environment.CpuUsage.TotalTime - used) / clock.Elapsed);
        foreach (var watcher in watchers)
            watcher.AddDelaysTo(delays);
        var hasEvents = delays.TotalCount > 0;
        return
        [
            Spread.Format(watchers.Length),
            Spread.Format(done / seconds),
            hasEvents ? Spread.Format(delays.TotalCount / seconds / watchers.Length) : "",
            hasEvents ? $"{delays.GetValueAtPercentile(50) / 1000}, {delays.GetValueAtPercentile(99) / 1000}" : "",
            Spread.Format(cpu),
            Spread.Format(Environment.WorkingSet >> 20),
        ];
    }

    private sealed record WriteLoad(int PerSecond, int Keys, TimeSpan Time);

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
