using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.TestSupport.Network;
using static Firecloud.Bench.Metrics.LoadMetrics;

namespace Firecloud.Bench.Latency;

/// <summary>Measures transactions, queues and shared connections with real round trips and syncs.</summary>
internal static class TransactionsBench
{
    public static readonly Suite Suite = new(
        "transactions",
        "Measure transactions, queues and shared connections in the zones and regions profiles (requires root).",
        new Plan(Rounds: 7, Seconds: 2, WarmSeconds: 30),
        _ => [.. CompareWithEtcd(), .. CreateZoneRows(), .. CreateRegionRows()]
    )
    {
        PausesIdleStores = true,
    };

    private const int SharedRate = 2500;
    private const double SharedReadFraction = 0.8;
    private const string Script = "for _, key in ipairs(KEYS) do redis.call('INCR', key) end return 1";

    private static readonly Contender Zones = DelayedContenders.CreateFirecloud("zones", DeploymentProfile.Zones);
    private static readonly Contender Regions = DelayedContenders.CreateFirecloud("regions", DeploymentProfile.Regions);
    private static readonly Contender ZonesMaster = Connect(Zones, "master", nodes: 1);
    private static readonly Contender RegionsMaster = Connect(Regions, "master", nodes: 1);
    private static readonly Contender RegionsAllNodes = Connect(Regions, "all nodes", DelayedFirecloud.Nodes);
    private static readonly Contender Etcd = DelayedContenders.CreateEtcd("zones, etcd", DeploymentProfile.Zones);

    private static Row[] CompareWithEtcd()
    {
        return [Compare(Puts with { Clients = 1 }, P50), Compare(Puts, Sample.PerSecond), Compare(Gets, Sample.PerSecond)];

        static Row Compare(Workload workload, string quantity) =>
            Row.Ratio("etcd", Run(Zones, workload), Run(Etcd, workload), quantity);
    }

    private static Contender Connect(Contender cluster, string title, int nodes) =>
        cluster.WithClient<DelayedFirecloud>(title, store => new DelayedResp(store, nodes));

    private static Row[] CreateZoneRows()
    {
        var set = Alone("SET", key => CreateSet(key % 100));
        Metric[] transactions = [Alone("MSET of 10", key => CommandLoad.CreateMset(key % 100)), Alone("MULTI on 2 keys", _ => [
                    ["MULTI"],
                    ["INCR", "a"],
                    ["INCR", "b"],
                    ["EXEC"],
                ]), Alone("script on 3 keys", CreateScript), Alone("LPUSH", CreatePush)];
        var (one, ten) = (Shared(connections: 1), Shared(connections: 10));
        var etcd = Run(Etcd, Puts with { ReadFraction = SharedReadFraction, Rate = SharedRate });
        var backlog = new QueueLoad(backlog: 5000).ToMetric(ZonesMaster);
        return
        [
            .. transactions.Select(metric => Row.Ratio("latency", metric, set, P50, max: 1.7)),
            .. transactions.Select(metric => Row.Check("latency", metric[Sample.Failures])),
            Row.Ratio("shared", ten, one, P50, max: 2),
            Row.Ratio("shared", ten, etcd, P50),
            Row.Check("shared", ten[Sample.Failures]),
            Row.Ratio("backlog", backlog, new QueueLoad(backlog: 5).ToMetric(ZonesMaster), ServerCpu, max: 1.5),
            Row.Check("backlog", backlog[Sample.Failures]),
        ];

        static Metric Alone(string title, Func<int, string[][]> create) =>
            new CommandLoad(title, create) { Connections = 1 }.ToMetric(ZonesMaster);

        static Metric Shared(int connections) =>
            new MultiplexerLoad($"StackExchange.Redis, {SharedRate} per second on {connections}", SharedReadFraction)
            {
                Connections = connections,
                Rate = SharedRate,
            }.ToMetric(ZonesMaster);
    }

    private static Row[] CreateRegionRows()
    {
        int[] clients = [4, 7, 10, 16, 32, 64];
        var pipelines = Array.ConvertAll(clients, count =>
            new CommandLoad($"{count} pipelines of 16 SETs", CreateSet) { Connections = count, Depth = 16 }.ToMetric(
                RegionsMaster
            )
        );
        Metric[] contended = [Contended("one queue", _ => [
                    ["LPUSH", "queue", "job"],
                    ["RPOP", "queue"],
                ]), Contended("script on the same 3 keys", CreateScript)];
        return
        [
            .. pipelines.Skip(1).Zip(pipelines, (more, fewer) => Row.Ratio("pipelines", more, fewer, min: 0.8)),
            .. contended.Select(metric => new Row("contended", metric[Sample.PerSecond])),
            .. contended.Select(metric => new Row("contended", metric[Sample.Failures]) { Max = 0, AppliesToEveryRound = true }),
        ];

        static Metric Contended(string title, Func<int, string[][]> create) =>
            new CommandLoad($"8 clients, {title}", create) { Connections = 8 }.ToMetric(RegionsAllNodes);
    }

    private static string[][] CreateSet(int key) =>
        [
            ["SET", RequestLoad.Data.KeyText(key), CommandLoad.Value],
        ];

    private static string[][] CreateScript(int _) =>
        [
            ["EVAL", Script, "3", "x", "y", "z"],
        ];

    private static string[][] CreatePush(int _) =>
        [
            ["LPUSH", "list", CommandLoad.Value],
        ];
}
