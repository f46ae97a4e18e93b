using System.CommandLine;
using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;
using Firecloud.Client;
using HdrHistogram;

namespace Firecloud.Bench.Cluster;

/// <summary>What watching keys costs: four nodes in memory, the writer and all watchers are in this process.</summary>
internal static class WatchBench
{
    private static readonly TimeSpan IdleTime = TimeSpan.FromSeconds(30);

    public static Command Command()
    {
        var watchers = new Option<int>("--watchers") { DefaultValueFactory = _ => 1000 };
        var clients = new Option<int>("--clients")
        {
            Description = "Clients that the watchers share.",
            DefaultValueFactory = _ => 8,
        };
        var rate = new Option<int>("--rate") { Description = "Puts per second.", DefaultValueFactory = _ => 5000 };
        var keys = new Option<int>("--keys") { Description = "Different keys.", DefaultValueFactory = _ => 100 };
        var seconds = new Option<int>("--seconds") { DefaultValueFactory = _ => 10 };
        var command = new Command("watch", "Watchers of one prefix while its keys are written: processors, memory, delay.");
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

    private static async Task<int> RunAsync(int watchers, int clients, Writes busy)
    {
        await using var cluster = await LocalCluster.StartAsync(clients + 1);
        using var stop = new CancellationTokenSource();
        var (writer, idle) = (cluster.Clients[0], new Writes(0, 0, IdleTime));
        var table = new Table(
            "watchers",
            "puts per second",
            "told per second, each",
            "delay, ms: half, 99 %",
            "processors, % of one",
            "memory, MB"
        );
        await MeasureAsync(writer, [], busy); // warms up
        table.Add(await MeasureAsync(writer, [], busy));
        table.Add(await MeasureAsync(writer, [], idle));
        Watcher[] all = [.. Enumerable.Range(0, watchers).Select(i => new Watcher(cluster.Clients[1 + i % clients], stop.Token))];
        await Task.WhenAll(all.Select(w => w.Began));
        table.Add(await MeasureAsync(writer, all, idle));
        table.Add(await MeasureAsync(writer, all, busy));
        table.Add(await MeasureAsync(writer, all, idle));
        await stop.CancelAsync();
        await Task.Delay(Protocol.WatchChannels.KeptMs); // then the nodes have forgotten them
        table.Add(await MeasureAsync(writer, [], idle));
        Console.WriteLine(table.ToMarkdown());
        return 0;
    }

    private static async Task<string[]> MeasureAsync(FirecloudClient writer, Watcher[] watchers, Writes writes)
    {
        await Task.Delay(TimeSpan.FromSeconds(5)); // what came before dies down
        var delays = new LongHistogram(Watcher.MostMicros, 2);
        foreach (var watcher in watchers)
            watcher.MoveDelaysTo(delays);
        delays.Reset();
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
            await Task.Delay(writes.PerSecond == 0 ? 1000 : 1);
        }
        var done = (await Task.WhenAll(puts)).Count(p => p.IsDone);
        var (seconds, cpu) = (clock.Elapsed.TotalSeconds, 100 * (Environment.CpuUsage.TotalTime - used) / clock.Elapsed);
        foreach (var watcher in watchers)
            watcher.MoveDelaysTo(delays);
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
        private readonly LongHistogram _delays = new(MostMicros, 2); // from before a put to its news

        public Watcher(FirecloudClient client, CancellationToken stop) => _ = WatchAsync(client, stop);

        public Task Began => _began.Task;

        public void MoveDelaysTo(LongHistogram all)
        {
            lock (_delays)
            {
                all.Add(_delays);
                _delays.Reset();
            }
        }

        // It ends by being cancelled.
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
