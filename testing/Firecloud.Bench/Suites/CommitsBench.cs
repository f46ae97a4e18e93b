using System.Diagnostics;
using System.Text;
using Firecloud.Bench.Cells;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;

namespace Firecloud.Bench.Suites;

/// <summary>Measures how long small writes wait while three other connections commit large transactions.</summary>
internal static class CommitsBench
{
    private const int Nodes = 4;
    private const int DataPort = 8808;
    private const int RedisPort = 7379;
    private const int BytesPerSecond = 12_500_000;
    private const int ValueBytes = 100_000;
    private const int IntervalMs = 10;
    private const string Commits = "large commits";

    private static readonly int[] ValuesPerCommit = [100, 150, 60];

    private static readonly (string Name, byte[] Request)[] SmallWrites =
    [
        ("SET", RespClient.EncodeCommand("SET", "small", "value")),
        ("MSET", RespClient.EncodeCommand("MSET", "first", "value", "second", "value")),
    ];

    public static readonly Suite Suite = new(
        "commits",
        "Measure small writes beside three writers of 6 to 15 MB commits, on loopback and at 100 Mbit/s, with node failures.",
        new Plan(Rounds: 3, Seconds: 15, WarmSeconds: 0),
        _ => [.. CreateRows("loopback", isLimited: false), .. CreateRows("100mbit", isLimited: true)]
    );

    private static IEnumerable<Row> CreateRows(string link, bool isLimited)
    {
        var contender = new Contender(link, async _ => await StartAsync(isLimited)) { StopsAfterEachRun = true };
        foreach (var (fault, victim) in ((string, int?)[])[("healthy", null), ("kill-follower", Nodes - 1), ("kill-master", 0)])
        {
            var metric = Metric.Create<ProcessCluster>(fault, contender, (cluster, time) => MeasureAsync(cluster, victim, time));
            foreach (var quantity in SmallWrites.SelectMany(write => GetQuantities(write.Name)).Append(Commits))
                yield return new Row($"{link}-{fault}", metric[quantity]);
        }
    }

    private static string[] GetQuantities(string write) => [$"{write} median, ms", $"{write} p99, ms", $"{write} pause, ms"];

    private static async Task<ProcessCluster> StartAsync(bool isLimited)
    {
        await LimitedLinks.ResetAsync();
        if (isLimited)
            await LimitedLinks.LimitAsync(Nodes, BytesPerSecond);
        var options = new ProcessClusterOptions
        {
            HostDll = FirecloudNodes.GetHostDll(FirecloudNodes.HostVariable),
            OnDisk = true,
            Addresses = [.. Enumerable.Range(0, Nodes).Select(node => $"{LimitedLinks.GetHost(node)}:{DataPort}")],
            RespPorts = [.. Enumerable.Repeat(RedisPort, Nodes)],
        };
        return await ProcessCluster.StartAsync(options);
    }

    // Large transactions are sent to nodes 0 to 2. Small writes are sent to node 1, which also receives the largest transactions.
    private static async Task<Sample> MeasureAsync(ProcessCluster cluster, int? victim, TimeSpan time)
    {
        using var stop = new CancellationTokenSource(time);
        var large = ValuesPerCommit.Select((values, node) => RepeatAsync(node, () => CreateCommit(values), stop.Token)).ToList();
        var small = Array.ConvertAll(SmallWrites, write => RepeatAsync(node: 1, () => write.Request, stop.Token));
        if (victim is { } killed)
        {
            await Task.Delay(time / 4);
            await cluster.Node(killed).KillAsync();
        }
        var sample = new Sample { [Commits] = (await Task.WhenAll(large)).Sum(gaps => gaps.Count - 1) };
        foreach (var (write, gaps) in SmallWrites.Zip(await Task.WhenAll(small)))
        {
            var delays = gaps.SelectMany(GetDelays).ToList();
            foreach (var (quantity, percent) in GetQuantities(write.Name).Zip([50, 99, 100]))
                sample[quantity] = Spread.Percentile(delays, percent);
        }
        return sample;
    }

    // Corrects for coordinated omission by returning a delay for every request that would have been sent during the gap.
    private static IEnumerable<double> GetDelays(double gapMs)
    {
        for (var delayMs = gapMs; delayMs > 0; delayMs -= IntervalMs)
            yield return delayMs;
    }

    // Returns the intervals between successful writes in milliseconds. The last element is the time since the final success.
    private static async Task<List<double>> RepeatAsync(int node, Func<byte[]> createRequest, CancellationToken stop)
    {
        List<double> gaps = [];
        await using var client = await RespClient.ConnectAsync(LimitedLinks.GetHost(node), RedisPort, cancellationToken: stop);
        var clock = Stopwatch.StartNew();
        try
        {
            while (true)
            {
                await client.SendAsync(createRequest(), stop);
                if ((await client.ReadAsync(1, stop))[0].IsError)
                    continue;
                gaps.Add(clock.Elapsed.TotalMilliseconds);
                clock.Reset();
                await Task.Delay(IntervalMs, stop);
                clock.Start();
            }
        }
        catch (Exception e) when (e is OperationCanceledException or IOException)
        {
            return [.. gaps, clock.Elapsed.TotalMilliseconds]; // The run has ended, or the node was killed.
        }
    }

    // The values are random, because a node would send a value that resembles the previous one as a delta.
    private static byte[] CreateCommit(int values)
    {
        List<byte[]> arguments = ["MSET"u8.ToArray()];
        for (var i = 0; i < values; i++)
        {
            arguments.Add(Encoding.UTF8.GetBytes($"large:{values}:{i}"));
            arguments.Add(new byte[ValueBytes]);
            Random.Shared.NextBytes(arguments[^1]);
        }
        return RespClient.EncodeCommand(arguments.ToArray());
    }
}
