using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Suites;

/// <summary>Compares commands on one large collection with SET and GET, at a node that owns no shard.</summary>
internal static class CollectionsBench
{
    public static readonly Suite Suite = new(
        "collections",
        "Measure a list, a hash and a sorted set with --keys elements, compared with SET and GET.",
        new Plan(Rounds: 5, Seconds: 4, WarmSeconds: 60) { Keys = 1_000_000 },
        plan => CreateRatios(plan.Keys).SelectMany(row => new[] { row, Row.Check(row.Id, row.Measured.Metric[Sample.Failures]) })
    )
    {
        Publish = report => ResultsPage.Publish("collections", report),
    };

    private const int ElementsPerCommand = 1000;
    private const double MinHashRatio = 0.08;

    // Pads each value so that an element's name and value total 40 bytes.
    private static readonly string Padding = new('v', 20);
    private static readonly int[] SmallerSizes = [10, 100, 300, 1000, 10_000, 100_000];

    private static Contender Node => Contenders.Disk.NonOwner;

    private static Row[] CreateRatios(int size)
    {
        var set = CreateMetric("SET", Workload.DefaultKeys, i => ["SET", RequestLoad.Data.KeyText(i), CommandLoad.Value]);
        var get = CreateMetric("GET", Workload.DefaultKeys, i => ["GET", RequestLoad.Data.KeyText(i)]);
        var queue = CreateMetric("LPUSH and RPOP", size, i =>
            i % 2 == 0 ? ["LPUSH", "list", CreateItem(i)] : ["RPOP", "list"]
        ) with
        {
            PrepareAsync = store => FillAsync(store, "LPUSH", "list", size, i => [CreateItem(i)]),
        };
        var zadd = CreateMetric("ZADD", size, i => ["ZADD", "zset", $"{Random.Shared.Next(size)}", GetName(i)]) with
        {
            PrepareAsync = store => FillAsync(store, "ZADD", "zset", size, i => [$"{i}", GetName(i)]),
        };
        var hget = CreateMetric("HGET", size, i => ["HGET", $"hash:{size}", GetName(i)]);
        return
        [
            Row.Ratio("hget", hget with { PrepareAsync = CreateHashWrites(size).PrepareAsync }, get, min: 0.25),
            Row.Ratio("queue", queue, set, min: 0.4),
            .. SmallerSizes
                .Where(each => each < size)
                .Select(each => Row.Ratio("sizes", CreateHashWrites(each), set, min: MinHashRatio)),
            Row.Ratio("hset", CreateHashWrites(size), set, min: MinHashRatio),
            Row.Ratio("zadd", zadd, set, min: MinHashRatio / 3),
        ];
    }

    // Each HSET writes a new value, because an unchanged value would skip the cost of rewriting B-tree pages.
    private static Metric CreateHashWrites(int size) =>
        CreateMetric("HSET", size, i => ["HSET", $"hash:{size}", GetName(i), CreateValue()]) with
        {
            PrepareAsync = store => FillAsync(store, "HSET", $"hash:{size}", size, i => [GetName(i), CreateValue()]),
        };

    private static Metric CreateMetric(string title, int size, Func<int, string[]> createCommand) =>
        new CommandLoad($"{title}, one of {size:N0}", _ => [createCommand(Random.Shared.Next(size))])
        {
            EncodesEachRequest = true,
        }.ToMetric(Node);

    private static string GetName(int index) => $"e:{index:D10}";

    private static string CreateValue() => $"{Random.Shared.Next():X8}{Padding}";

    private static string CreateItem(int index) => GetName(index) + CreateValue();

    private static async Task FillAsync(IBenchmarkStore store, string command, string key, int size, Func<int, string[]> create)
    {
        await using var client = await RespClient.ConnectAsync("127.0.0.1", ((IRespStore)store).Ports[0]);
        if ((await client.ExecuteAsync(["EXISTS", key], CancellationToken.None)).Number == 1)
            return;
        foreach (var chunk in Enumerable.Range(0, size).Chunk(ElementsPerCommand))
        {
            var reply = await client.ExecuteAsync([command, key, .. chunk.SelectMany(create)], CancellationToken.None);
            if (reply.IsError)
                throw new SetupException($"{command} {key} failed: {reply.Text}");
        }
    }
}
