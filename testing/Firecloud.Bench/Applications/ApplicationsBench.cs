using Firecloud.Bench.Runner;

namespace Firecloud.Bench.Applications;

/// <summary>Compares applications on a secured cluster with the same applications on Redis or PostgreSQL.</summary>
internal static class ApplicationsBench
{
    public static readonly Suite Suite = new(
        "applications",
        "Compare BullMQ and Hangfire with Redis, and Akka.Persistence with PostgreSQL, and measure ASP.NET Core sessions.",
        new Plan(Rounds: 3, Seconds: 2, WarmSeconds: 60) { MaxWarmSeconds = 110 },
        _ => CreateRows()
    )
    {
        PausesIdleStores = true,
        CreateDetails = CreateCostTable,
        Publish = Publish,
    };

    // Firecloud runs first, and its nodes stay paused while the other stores run. Running nodes would take CPU time from those
    // stores, and measuring Firecloud after a pause would add Prepare rounds to its costs.
    private const int ReferenceStage = 1;

    private const int Entities = 100;
    private const int ReplayedEvents = 10_000;

    private static readonly Contender Cluster = new("Firecloud", async stores =>
        await SecureCluster.StartAsync(stores.CreateDirectory())
    );

    private static readonly Contender Redis = new("Redis, one synced server", async stores =>
        await SecureRedis.StartAsync(stores.CreateDirectory())
    )
    {
        Peer = ExternalProgram.Redis,
        WarmsUpQuickly = true,
    };

    private static readonly Contender PostgresProcesses = new("PostgreSQL servers", async _ =>
        await PostgresServers.StartAsync()
    );

    private static readonly Contender Postgres = new("PostgreSQL", async stores =>
        await new SqlActors((PostgresServers)await stores.GetOrStartAsync(PostgresProcesses)).StartAsync()
    )
    {
        Peer = PostgresServers.Server,
        WarmsUpQuickly = true,
    };

    private delegate Task<Sample> Load<in TTarget>(TTarget target, WorkMeter meter, TimeSpan time);

    private static Row[] CreateRows() =>
        [
            CompareBullMq(workers: 8),
            CompareBullMq(workers: 64),
            CompareWithRedis("hangfire", "Hangfire jobs", HangfireLoad.MeasureAsync),
            MeasureSessions("requests that read a session", changes: false),
            MeasureSessions("requests that change a session", changes: true),
            CompareWithPostgres("persist", "persisted events", (actors, meter, time) =>
                actors.PersistAsync(Entities, tag: null, meter, time)
            ),
            CompareWithPostgres("tagged", "persisted events with one tag", (actors, meter, time) =>
                actors.PersistAsync(Entities, tag: Guid.NewGuid().ToString("N")[..8], meter, time)
            ),
            CompareWithPostgres("replay", "replayed events", (actors, meter, time) =>
                actors.ReplayAsync(ReplayedEvents, meter, time)
            ),
        ];

    // Sessions are not compared with Redis, because the client's CPU time would limit that rate.
    private static Row MeasureSessions(string title, bool changes)
    {
        var metric = Metric.Create<SecureCluster>(title, Cluster, (cluster, time) =>
            SessionLoad.MeasureAsync(cluster.Master, cluster.Meter, time, changes)
        );
        return new Row("sessions", metric[Sample.PerSecond]);
    }

    private static Row CompareBullMq(int workers) =>
        CompareWithRedis(
            "bullmq",
            BullMqLoad.GetTitle(workers),
            (endpoint, meter, time) => BullMqLoad.MeasureAsync(endpoint, meter, time, workers),
            BullMqLoad.UnsupportedReason
        );

    private static Row CompareWithRedis(string id, string title, Load<SecureEndpoint> load, string? unsupportedReason = null)
    {
        var measured = Metric.Create<SecureCluster>(title, Cluster, (cluster, time) => load(cluster.Master, cluster.Meter, time));
        var reference = Metric.Create<SecureRedis>(title, Redis, (redis, time) => load(redis.Endpoint, WorkMeter.RateOnly, time));
        return Row.Ratio(
            id,
            measured with
            {
                UnsupportedReason = unsupportedReason,
            },
            reference with
            {
                Stage = ReferenceStage,
                UnsupportedReason = unsupportedReason,
            }
        );
    }

    private static Row CompareWithPostgres(string id, string title, Load<PersistentActors> load)
    {
        var measured = Metric.Create<SecureCluster>(title, Cluster, (cluster, time) => load(cluster.Actors, cluster.Meter, time));
        var reference = Metric.Create<SqlActors>(title, Postgres, (actors, time) => load(actors, WorkMeter.RateOnly, time));
        return Row.Ratio(id, measured, reference with { Stage = ReferenceStage }, min: 0.5);
    }

    private static Table CreateCostTable(Report report)
    {
        var table = new Table(["Average cost", .. SecureCluster.Costs]);
        foreach (var metric in report.Rows.Select(row => row.Measured.Metric))
            table.Add([metric.Title, .. SecureCluster.Costs.Select(cost => report.FormatMedian(metric[cost]))]);
        return table;
    }

    private static void Publish(Report report)
    {
        var tables = $"{report.ToTable(withTargets: false).ToMarkdown()}\n{CreateCostTable(report).ToMarkdown()}";
        ResultsPage.GetSection("applications").Write($"{tables}\n{report.Conditions}\n");
    }
}
