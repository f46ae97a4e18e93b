using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using static Firecloud.Bench.Metrics.LoadMetrics;

namespace Firecloud.Bench.Suites;

/// <summary>Varies one parameter of the workload at a time.</summary>
internal static class GrowthBench
{
    public static readonly Suite Suite = new(
        "growth",
        "Compare Firecloud with etcd and Redis for several operation mixes, client counts, key counts and value sizes.",
        new Plan(Rounds: 3, Seconds: 3, WarmSeconds: 20) { Keys = 1_000_000, InMemory = false },
        CreateRows
    )
    {
        PausesIdleStores = true,
    };

    private static List<Row> CreateRows(Plan plan)
    {
        var firecloud = Contenders.For(plan).AllNodes;
        Contender[] others = plan.InMemory == true ? [Contenders.RedisAsync] : [Contenders.Etcd, Contenders.RedisSynced];
        var (rows, stage) = (new List<Row>(), 0);
        Add("mixes", Puts with { UseCompareAndSet = true });
        Add("mixes", Puts with { ReadFraction = 0.95 });
        Add("mixes", Puts with { ReadFraction = 0.5, Skew = 0.99 });
        Add("mixes", Puts with { Rate = 2000 }, P50);
        foreach (var clients in (int[])[1, 8, 64, 512])
            AddPutsAndGets("clients", Puts with { Clients = clients });
        for (var keys = Workload.DefaultKeys; keys <= plan.Keys; keys *= 10)
        {
            stage++;
            AddPutsAndGets("keys", Puts with { Keys = keys });
            Add("keys", Puts with { Keys = keys }, ServerMemory);
        }
        foreach (var bytes in (int[])[1_000, 10_000, 100_000, 1 << 20])
        {
            stage++;
            AddPutsAndGets(
                "bytes",
                new Workload
                {
                    Clients = 16,
                    Bytes = bytes,
                    Keys = Math.Min((100 << 20) / bytes, Puts.Keys),
                }
            );
        }
        return rows;

        void AddPutsAndGets(string id, Workload puts)
        {
            Add(id, puts);
            Add(id, puts with { ReadFraction = 1 });
        }

        void Add(string id, Workload workload, string quantity = Sample.PerSecond)
        {
            Metric At(Contender contender) => Run(contender, workload) with { Stage = stage };
            rows.AddRange(others.Select(other => Row.Ratio(id, At(firecloud), At(other), quantity)));
        }
    }
}
