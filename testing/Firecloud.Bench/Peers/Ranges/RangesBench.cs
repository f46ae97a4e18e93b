using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Report;
using SetupException = Firecloud.TestSupport.Processes.SetupException;

namespace Firecloud.Bench.Peers.Ranges;

/// <summary>Compares the prefix reads, watch starts and long ordered reads of Firecloud and etcd as both stores grow.</summary>
internal static class RangesBench
{
    private const int MinKeys = 1000;
    private const int MaxKeys = 100_000_000;
    private const int WatchesPerRound = 20;

    public static Command Command()
    {
        var keys = new Option<string>("--keys")
        {
            Description = $"Comma-separated numbers of keys to which the stores grow ({MinKeys} to {MaxKeys} each).",
            DefaultValueFactory = _ => "10000,100000,1000000",
        };
        var rounds = RunOptions.Rounds(5, "Number of rounds for each number of keys");
        var seconds = RunOptions.Seconds(2, "Duration of the prefix reads in each round");
        var warm = RunOptions.Warm(30, "Duration of the unmeasured warm-up after each load");
        var command = new Command("ranges", "Compare ordered range reads with etcd.") { keys, rounds, seconds, warm };
        command.SetAction(
            (parsed, stop) =>
                SetupErrorHandler.RunAsync(() =>
                {
                    var plan = new Plan(
                        parsed.GetValue(rounds),
                        TimeSpan.FromSeconds(parsed.GetValue(seconds)),
                        TimeSpan.FromSeconds(parsed.GetValue(warm))
                    );
                    int[] sizes = [.. parsed.GetRequiredValue(keys).Split(',').Select(ParseSize).Distinct().Order()];
                    return RunAsync(sizes, plan, stop);
                })
        );
        return command;
    }

    private static int ParseSize(string text) =>
        int.TryParse(text, CultureInfo.InvariantCulture, out var keys) && keys is >= MinKeys and <= MaxKeys
            ? keys
            : throw new SetupException($"--keys: '{text}' is not valid. Specify numbers from {MinKeys} to {MaxKeys}.");

    private static async Task<int> RunAsync(int[] sizes, Plan plan, CancellationToken stop)
    {
        Contender[] contenders = [Contender.DiskLibrary, Contender.Etcd];
        // The comparison needs both stores, so they are checked as one benchmark.
        _ = ExternalProgram.FilterRunnable<Contender[]>([contenders], pair => pair.Select(c => c.RequiredProgram));
        await using var stores = new StoreManager();
        var results = new List<RangeComparison>();
        var loaded = 0;
        foreach (var keys in sizes)
        {
            foreach (var contender in contenders)
            {
                PrintLine($"Growing {contender.Title} to {keys:n0} keys and warming up");
                var client = await ActivateAsync(stores, contender);
                await client.LoadAsync(loaded, keys - loaded, stop);
                for (var (clock, seed) = (Stopwatch.StartNew(), 1000); clock.Elapsed < plan.WarmUp; seed++)
                    await MeasureAsync(client, contender.Title, keys, plan.Time, seed, stop);
            }
            loaded = keys;
            List<RangeRound>[] measured =
            [
                [],
                [],
            ];
            for (var round = 0; round < plan.Rounds; round++)
            {
                for (var i = 0; i < contenders.Length; i++)
                {
                    var index = (round + i) % contenders.Length;
                    var (name, client) = (contenders[index].Title, await ActivateAsync(stores, contenders[index]));
                    var run = await MeasureAsync(client, name, keys, plan.Time, round, stop);
                    measured[index].Add(run);
                    PrintLine($"{round + 1}/{plan.Rounds} {name, -18} {run.Summary}");
                }
            }
            results.Add(new RangeComparison(keys, measured[0], measured[1]));
        }
        var targets = RangeReport.Targets(results);
        Console.WriteLine(RangeReport.Measurements(results).ToText());
        Console.WriteLine(MeasuredTarget.ToTable(targets).ToText());
        Console.WriteLine(FormattableString.Invariant($"{plan.Rounds} rounds; {ReportDirectory.Machine}"));
        return targets.Any(t => t.IsMet == false) ? 1 : 0;
    }

    private static async Task<IRangeClient> ActivateAsync(StoreManager stores, Contender contender) =>
        await ((IRangeStore)await stores.ActivateAsync(contender)).ConnectRangesAsync();

    // Runs one round. Both stores use the same seed, so they read the same ranges.
    private static async Task<RangeRound> MeasureAsync(
        IRangeClient client,
        string name,
        int keys,
        TimeSpan time,
        int seed,
        CancellationToken stop
    )
    {
        var random = new Random(seed);
        var block = PrefixedKeys.RandomBlock(keys, random);
        var watched = Enumerable.Range(0, WatchesPerRound).Select(_ => PrefixedKeys.RandomGroup(keys, random)).ToList();
        await ReadGroupsAsync(time / 4); // These reads are not measured, because the store has just been resumed.
        var reads = await ReadGroupsAsync(time);
        var watches = new List<double>();
        foreach (var group in watched)
        {
            var verifier = new RangeVerifier(name, group);
            watches.Add((await client.WatchAsync(group.Prefix, verifier, stop)).TotalMilliseconds);
            verifier.Complete();
        }
        var rates = new Dictionary<int, double>();
        foreach (var pageSize in client.PageSizes)
            rates.Add(pageSize, block.Count / (await ReadAsync(block, pageSize)).TotalSeconds);
        return new RangeRound(reads, watches, rates);

        async Task<List<double>> ReadGroupsAsync(TimeSpan duration)
        {
            var times = new List<double>();
            for (var clock = Stopwatch.StartNew(); times.Count == 0 || clock.Elapsed < duration; )
                times.Add((await ReadAsync(PrefixedKeys.RandomGroup(keys, random), IRangeClient.NoLimit)).TotalMilliseconds);
            return times;
        }

        async Task<TimeSpan> ReadAsync(PrefixedKeys range, int pageSize)
        {
            var (verifier, start) = (new RangeVerifier(name, range), Stopwatch.GetTimestamp());
            await client.ReadAsync(range.Prefix, pageSize, verifier, stop);
            verifier.Complete();
            return Stopwatch.GetElapsedTime(start);
        }
    }

    private static void PrintLine(FormattableString line) => Console.Error.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}
