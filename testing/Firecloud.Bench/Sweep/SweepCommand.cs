using System.CommandLine;
using System.Text.RegularExpressions;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Command = System.CommandLine.Command;
using Process = Firecloud.TestSupport.Processes.Command;

namespace Firecloud.Bench.Sweep;

/// <summary>Compares the CPU time of each interface's calls with that of one Redis server that syncs each write.</summary>
internal static class SweepCommand
{
    private const string Settings = "firecloud { resp.allow-flushall = on, advanced.storage.scrub-rate = 0 }";
    private const string WarmUpRow = "SET warm {v}; GET warm; RPUSH warm:list x; LPOP warm:list";

    private static readonly TimeSpan WarmUp = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan MaxSettling = TimeSpan.FromSeconds(5);

    private static readonly Option<string> Only = new("--only")
    {
        Description = "A regular expression for the family and the text of a row, such as '^list|SINTER'.",
        DefaultValueFactory = _ => "",
    };
    private static readonly Option<int> Seed = SuiteCommand.CreateNumber("--seed", "Seed of the sizes", 1, 0, int.MaxValue);
    private static readonly Option<int> Members = SuiteCommand.CreateNumber("--members", "Number of members", 1, 1, 4);
    private static readonly Option<int> MaxSize = SuiteCommand.CreateNumber("--max-size", "Largest size", 500_000, 1, 500_000);
    private static readonly Option<double> Seconds = SuiteCommand.CreateNumber("--seconds", "Seconds per cell", 0.3, 0.01, 600);
    private static readonly Option<double> MaxRatio = SuiteCommand.CreateNumber("--max-ratio", "Accepted ratio", 100.0, 1, 1e6);

    public static Command Create()
    {
        var command = new Command(
            "sweep",
            "Compare the CPU time of all commands and calls with Redis, on small and large inputs."
        )
        {
            Only,
            Seed,
            Members,
            MaxSize,
            Seconds,
            MaxRatio,
        };
        command.SetAction(
            async (parsed, stop) =>
            {
                try
                {
                    return await RunAsync(parsed, stop);
                }
                catch (Exception e) when (e is SetupException or RegexParseException)
                {
                    await Console.Error.WriteLineAsync(e.Message, CancellationToken.None);
                    return SuiteCommand.CannotRun;
                }
            }
        );
        return command;
    }

    private static async Task<int> RunAsync(ParseResult options, CancellationToken stop)
    {
        if (ExternalProgram.Redis.UnsupportedReason is { } reason)
            throw new SetupException(reason);
        var only = new Regex(options.GetValue(Only)!);
        var members = options.GetValue(Members);
        var ports = FreePorts.Tcp(members + 2);
        var httpPort = ports[^1];
        ports = ports[..^1];
        using var directory = new WorkDirectory();
        await using var cluster = CreateCluster(ports[..members]);
        KeyValuePair<string, string>[] http = [new("FIRECLOUD__HTTP__LISTEN", $"127.0.0.1:{httpPort}")];
        ServerProcess[] nodes =
        [
            .. Enumerable.Range(0, members).Select(node => cluster.Start(node, environment: node == members - 1 ? http : null)),
        ];
        using var interfaces = new OtherInterfaces(cluster, httpPort);
        await using var peer = StartRedis(ports[^1], directory.Path);
        await FirecloudNodes.WaitUntilServingAsync("Firecloud and Redis", [.. nodes, peer], ports);
        await cluster.UntilReadyAsync();
        // The last member is not the owner, unless it is the only one.
        var firecloud = new SweptServer(ports[members - 1], nodes, options.GetValue(Seed), interfaces);
        var redis = new SweptServer(ports[^1], [peer], options.GetValue(Seed), interfaces: null);
        await firecloud.MeasureAsync(WarmUpRow, size: 1, WarmUp, stop);

        Console.WriteLine("Family | Row | Size: CPU time of Firecloud = multiple of Redis's | Faults");
        var total = 0;
        var failed = 0;
        foreach (var family in Family.LoadAll())
        {
            SweepRow[] rows =
            [
                .. family
                    .Rows.Where(row => only.IsMatch($"{family.Name} {row}"))
                    .Select(row => new SweepRow(family.Name, row, [])),
            ];
            foreach (var size in rows is [] ? [] : DrawSizes(family, options))
                await MeasureAsync(family, rows, size, (firecloud, redis), options, stop);
            foreach (var row in rows.Where(row => row.Cells.Count > 0))
            {
                var faults = string.Join(' ', row.FindFaults(options.GetValue(MaxRatio)));
                Console.WriteLine($"{row} | {faults}");
                total++;
                failed += faults.Length > 0 ? 1 : 0;
            }
        }
        Console.WriteLine(
            $"{failed} of {total} rows have failed, beside Redis {await ProgramVersion.ReadAsync("redis-server")}."
        );
        return failed == 0 && total > 0 ? 0 : 1;
    }

    // Each size is between 70 % and 100 % of its nominal value, so that no code can be tuned to it.
    private static int[] DrawSizes(Family family, ParseResult options)
    {
        var random = new Random(options.GetValue(Seed));
        var nominal = family.Sizes.Where(size => size <= options.GetValue(MaxSize));
        return [.. nominal.Select(size => size - random.Next((size * 3 / 10) + 1))];
    }

    private static async Task MeasureAsync(
        Family family,
        SweepRow[] rows,
        int size,
        (SweptServer Firecloud, SweptServer Redis) servers,
        ParseResult options,
        CancellationToken stop
    )
    {
        var (firecloud, redis) = servers;
        var time = TimeSpan.FromSeconds(options.GetValue(Seconds));
        await Task.WhenAll(firecloud.LoadAsync(family, size, stop), redis.LoadAsync(family, size, stop));
        await firecloud.Meter.WaitUntilQuietAsync(MaxSettling, stop);
        foreach (var row in rows)
        {
            var own = await firecloud.MeasureAsync(row.Text, size, time, stop);
            var other = await redis.MeasureAsync(row.Text, size, time / 4, stop);
            // The background work of earlier rows can cause a high ratio.
            var isRepeatable = other.Refusal is null && !row.Text.Contains("@once", StringComparison.Ordinal);
            if (isRepeatable && own.Micros > options.GetValue(MaxRatio) * other.Micros)
            {
                await firecloud.Meter.WaitUntilQuietAsync(MaxSettling, stop);
                own = await firecloud.MeasureAsync(row.Text, size, time, stop);
            }
            row.Cells.Add((size, own, other));
        }
    }

    private static ProcessCluster CreateCluster(int[] ports) =>
        ProcessCluster.Create(
            new ProcessClusterOptions
            {
                HostDll = FirecloudNodes.GetHostDll(FirecloudNodes.HostVariable),
                Votes = [ports.Length % 2 == 0 ? 2 : 1, .. Enumerable.Repeat(1, ports.Length - 1)],
                OnDisk = true,
                RespPorts = ports,
                Settings = Settings,
            }
        );

    private static ServerProcess StartRedis(int port, string directory)
    {
        var file = Path.Combine(directory, "redis.conf");
        File.WriteAllText(
            file,
            $"""
            bind 127.0.0.1
            port {port}
            dir "{directory}"
            save ""
            appendonly yes
            appendfsync always
            auto-aof-rewrite-percentage 0
            notify-keyspace-events K$
            """
        );
        return ServerProcess.Start(Process.Program("redis-server", file));
    }
}
