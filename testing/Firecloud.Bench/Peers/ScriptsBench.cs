using System.CommandLine;
using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Processes;
using Command = System.CommandLine.Command;

namespace Firecloud.Bench.Peers;

/// <summary>Compares a Lua script that increments a counter with INCR, when all connections use the same key.</summary>
internal static class ScriptsBench
{
    private const int Connections = 64;
    private const double MinRatio = 0.25;
    private const string Key = "counter";
    private const string Script =
        "local value = tonumber(redis.call('GET', KEYS[1]) or 0) + 1 redis.call('SET', KEYS[1], value) return value";

    public static Command Command()
    {
        var rounds = RunOptions.Rounds(5);
        var seconds = RunOptions.Seconds(2);
        var warm = RunOptions.Warm(7, "Duration of the unmeasured warm-up for each command and set of nodes");
        var memory = new Option<bool>("--memory") { Description = "Use in-memory storage instead of disk storage." };
        var command = new Command("scripts", "Compare a Lua script that increments one hot key with INCR.")
        {
            rounds,
            seconds,
            warm,
            memory,
        };
        command.SetAction(
            (parsed, stop) =>
                SetupErrorHandler.RunAsync(() =>
                {
                    var time = TimeSpan.FromSeconds(parsed.GetValue(seconds));
                    var plan = new Plan(parsed.GetValue(rounds), time, TimeSpan.FromSeconds(parsed.GetValue(warm)));
                    return RunAsync(plan, onDisk: !parsed.GetValue(memory), stop);
                })
        );
        return command;
    }

    private static async Task<int> RunAsync(Plan plan, bool onDisk, CancellationToken stop)
    {
        using var directory = new WorkDirectory();
        await using var nodes = await FirecloudNodes.StartAsync(directory.Path, onDisk);
        var digest = "";
        foreach (var port in nodes.RespPorts)
            digest = (await RespClient.ExecuteOnceAsync(port, "SCRIPT", "LOAD", Script)).Text;

        // The single node is not the master, so that both commands must reach the key's owner over the network.
        Comparison[] comparisons = [Compare("all four nodes", nodes.RespPorts), Compare("one node", [nodes.RespPorts[1]])];
        Series[] series = [.. comparisons.SelectMany(comparison => new[] { comparison.Incr, comparison.Script })];
        foreach (var each in series)
            await each.RunAsync(plan.WarmUp, stop);
        for (var round = 0; round < plan.Rounds; round++)
        {
            foreach (var each in round % 2 == 0 ? series : Enumerable.Reverse(series))
                each.Rates.Add(await each.RunAsync(plan.Time, stop));
        }

        var stored = (await RespClient.ExecuteOnceAsync(nodes.RespPorts[0], "GET", Key)).Number;
        MeasuredTarget[] targets =
        [
            .. comparisons.Select(c => new MeasuredTarget($"{c.Name}: script : INCR", c.Ratio.Median, MinRatio, false)),
            new("failed increments", series.Sum(each => each.Failed), 0),
            new("difference between counter and increments", Math.Abs(stored - series.Sum(each => each.Done)), 0),
        ];
        var table = new Table("connections at", "INCR/s", "scripts/s", "ratio");
        foreach (var each in comparisons)
            table.Add(each.Name, each.Incr.Rate.DisplayText, each.Script.Rate.DisplayText, each.Ratio.DisplayText);
        Console.WriteLine(table.ToText());
        Console.WriteLine(MeasuredTarget.ToTable(targets).ToText());
        Console.WriteLine(
            FormattableString.Invariant(
                $"{Connections} connections, {plan.Rounds} rounds, {(onDisk ? "on disk" : "in memory")}; {ReportDirectory.Machine}"
            )
        );
        return targets.Any(target => target.IsMet == false) ? 1 : 0;

        Comparison Compare(string name, int[] ports) =>
            new(name, new Series(ports, ["INCR", Key]), new Series(ports, ["EVALSHA", digest, "1", Key]));
    }

    private sealed record Comparison(string Name, Series Incr, Series Script)
    {
        public Spread Ratio => Spread.FromValues(Script.Rates.Zip(Incr.Rates, (script, incr) => incr == 0 ? 0 : script / incr));
    }

    /// <summary>The runs of one command. Each connection has one command in flight.</summary>
    private sealed class Series(int[] ports, string[] command)
    {
        private readonly byte[] _request = RespClient.EncodeCommand(command);

        /// <summary>Gets the successful commands per second of each measured round.</summary>
        public List<double> Rates { get; } = [];

        public Spread Rate => Spread.FromValues(Rates);

        /// <summary>Gets the number of successful commands, including those of the warm-up.</summary>
        public long Done { get; private set; }

        public long Failed { get; private set; }

        /// <summary>Runs the command for the given time, and returns the successful commands per second.</summary>
        public async Task<double> RunAsync(TimeSpan time, CancellationToken stop)
        {
            var clients = await Task.WhenAll(
                Enumerable
                    .Range(0, Connections)
                    .Select(i => RespClient.ConnectAsync("127.0.0.1", ports[i % ports.Length], null, stop))
            );
            var clock = Stopwatch.StartNew();
            var results = await Task.WhenAll(clients.Select(client => RunClientAsync(client, clock, time, stop)));
            var done = results.Sum(result => result.Done);
            Done += done;
            Failed += results.Sum(result => result.Failed);
            return done / clock.Elapsed.TotalSeconds;
        }

        private async Task<(long Done, long Failed)> RunClientAsync(
            RespClient client,
            Stopwatch clock,
            TimeSpan time,
            CancellationToken stop
        )
        {
            await using var owned = client;
            var (done, failed) = (0L, 0L);
            while (clock.Elapsed < time)
            {
                await client.SendAsync(_request, stop);
                var reply = await client.ReadAsync(stop) ?? throw new SetupException("A node closed a benchmark connection.");
                if (!reply.IsError)
                    done++;
                else if (failed++ == 0)
                    await Console.Error.WriteLineAsync($"{command[0]} failed: {reply.Text}");
            }
            return (done, failed);
        }
    }
}
