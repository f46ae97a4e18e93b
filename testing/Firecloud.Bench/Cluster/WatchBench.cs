using System.CommandLine;
using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Peers;
using Firecloud.Bench.Report;
using Firecloud.Client;
using Firecloud.Testing;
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
        var seconds = new Option<int>("--seconds") { DefaultValueFactory = _ => 10 };
        var command = new Command("watch", "Measure CPU usage, memory usage and event latency for watchers of one prefix under write load.");
        foreach (var option in (Option<int>[])[watchers, clients, rate, keys, seconds])
        {
            option.Within(1, option == clients ? 200 : 1_000_000);
            command.Options.Add(option);
        }
        command.SetAction(parsed =>
            RunAsync(
                parsed.GetValue(watchers),
                parsed.GetValue(clients),
                new Writes(parsed.GetValue(rate), parsed.GetValue(keys), TimeSpan.FromSeconds(parsed.GetValue(seconds)))
            )
        );
        return command;
    }

    private static async Task<int> RunAsync(int watchers, int clients, Writes writes)
    {
        await UnderLoadAsync(watchers, clients, writes);
        await IdleAsync(watchers, clients);
        return 0;
    }

    // The four in-memory nodes, the writer and all watchers run in this process.
    private static async Task UnderLoadAsync(int watchers, int clients, Writes writes)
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
        var all = await BeginAsync([.. cluster.Clients.Skip(1)], watchers, stop.Token);
        table.Add(await MeasureAsync(cluster.Clients[0], all, writes));
        await stop.CancelAsync();
        Console.WriteLine(table.ToMarkdown());
    }

    // Runs a watched and an unwatched cluster concurrently, with the same number of clients. The control cluster is needed
    // because idle CPU usage varies from minute to minute by more than the watchers add.
    private static async Task IdleAsync(int watchers, int clients)
    {
        using var folder = new WorkFolder();
        using var stop = new CancellationTokenSource();
        await using var watched = await FirecloudServers.StartAsync(folder.Sub("watched"), onDisk: false);
        await using var other = await FirecloudServers.StartAsync(folder.Sub("other"), onDisk: false);
        // The timeout is long because eight nodes are JIT-compiling concurrently.
        var patient = new FirecloudClientOptions { ConnectTimeout = TimeSpan.FromSeconds(30) };
        var all = new FirecloudClient[2 * clients];
        for (var i = 0; i < all.Length; i++)
            all[i] = await FirecloudClient.ConnectAsync((i < clients ? watched : other).Addresses, patient);
        var table = new Table("idle watchers", "watched cluster, % of one core", "control cluster", "difference");
        foreach (var count in (int[])[0, watchers])
        {
            await BeginAsync(all[..clients], count, stop.Token);
            await Task.Delay(IdleTime / 4); // Wait for the CPU usage caused by the setup to subside.
            var used = await Task.WhenAll(UsedAsync(watched), UsedAsync(other));
            table.Add(Spread.Text(count), Spread.Text(used[0]), Spread.Text(used[1]), Spread.Text(used[0] - used[1]));
        }
        await stop.CancelAsync();
        foreach (var client in all)
            await client.DisposeAsync();
        Console.WriteLine(table.ToMarkdown());

        static async Task<double> UsedAsync(FirecloudServers nodes)
        {
            var before = nodes.Servers.Sum(s => s.CpuSeconds);
            await Task.Delay(IdleTime);
            return 100 * (nodes.Servers.Sum(s => s.CpuSeconds) - before) / IdleTime.TotalSeconds;
        }
    }

    private static async Task<Watcher[]> BeginAsync(FirecloudClient[] clients, int watchers, CancellationToken stop)
    {
        Watcher[] all = [.. Enumerable.Range(0, watchers).Select(i => new Watcher(clients[i % clients.Length], stop))];
        await Task.WhenAll(all.Select(w => w.Began));
        return all;
    }

    private static async Task<string[]> MeasureAsync(FirecloudClient writer, Watcher[] watchers, Writes writes)
    {
        var delays = new LongHistogram(Watcher.MostMicros, 2);
        var (clock, used, puts) = (
            Stopwatch.StartNew(),
            Environment.CpuUsage.TotalTime,
            new List<Task<Answer<Protocol.EntryVersion>>>()
        );
        while (clock.Elapsed < writes.Time)
        {
            for (var due = clock.Elapsed.TotalSeconds * writes.PerSecond; puts.Count < due; )
                puts.Add(
                    writer.PutAsync($"w/{puts.Count % writes.Keys}", BitConverter.GetBytes(Stopwatch.GetTimestamp())).AsTask()
                );
            await Task.Delay(1);
        }
        var done = (await Task.WhenAll(puts)).Count(p => p.IsDone);
        var (seconds, cpu) = (clock.Elapsed.TotalSeconds, 100 * (Environment.CpuUsage.TotalTime - used) / clock.Elapsed);
        foreach (var watcher in watchers)
            watcher.AddDelaysTo(delays);
        var isTold = delays.TotalCount > 0;
        return
        [
            Spread.Text(watchers.Length),
            Spread.Text(done / seconds),
            isTold ? Spread.Text(delays.TotalCount / seconds / watchers.Length) : "",
            isTold ? $"{delays.GetValueAtPercentile(50) / 1000}, {delays.GetValueAtPercentile(99) / 1000}" : "",
            Spread.Text(cpu),
            Spread.Text(Environment.WorkingSet >> 20),
        ];
    }

    private sealed record Writes(int PerSecond, int Keys, TimeSpan Time);

    private sealed class Watcher
    {
        public const long MostMicros = 60_000_000;

        private readonly TaskCompletionSource _began = new(TaskCreationOptions.RunContinuationsAsynchronously);
        // The time from the start of a put to its watch event, in microseconds.
        private readonly LongHistogram _delays = new(MostMicros, 2);

        public Watcher(FirecloudClient client, CancellationToken stop) => _ = WatchAsync(client, stop);

        public Task Began => _began.Task;

        public void AddDelaysTo(LongHistogram all)
        {
            lock (_delays)
                all.Add(_delays);
        }

        // Records the latency of each watch event until the token is cancelled.
        private async Task WatchAsync(FirecloudClient client, CancellationToken stop)
        {
            await foreach (var told in client.WatchAsync("w/", new WatchOptions { OnlyChanges = true }, stop))
            {
                if (told.Entry is not { } entry)
                {
                    _began.TrySetResult();
                    continue;
                }
                var delay = Stopwatch.GetElapsedTime(BitConverter.ToInt64(entry.Value.Span));
                lock (_delays)
                    _delays.RecordValue(Math.Min((long)delay.TotalMicroseconds, MostMicros));
            }
        }
    }
}
