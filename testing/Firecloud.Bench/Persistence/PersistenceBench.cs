using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;

namespace Firecloud.Bench.Persistence;

/// <summary>Compares persistent actors on Firecloud with the same actors on PostgreSQL.</summary>
internal static class PersistenceBench
{
    public static readonly Suite Suite = new(
        "persistence",
        "Compare the Akka.Persistence journal with Akka.Persistence.Sql on PostgreSQL, and recover among --keys other events.",
        new Plan(Rounds: 5, Seconds: 2, WarmSeconds: 25) { Keys = 1_000_000 },
        CreateRows
    )
    {
        Publish = PageSection.OfResults("persistence").WriteReport,
    };

    private const int Entities = 100;
    private const int LongHistory = 100_000;
    private const int ShortHistory = 100;
    private const string EventsPerSecond = "events per second";
    private const string Milliseconds = "median time, ms";

    // This ID sorts in the middle of the random IDs, so that other entities' keys surround this entity's keys.
    private const string RecoveredId = "80000000000000000000000000000000";

    private static readonly string ReplayedId = CreateId();
    private static readonly Contender Postgres = new("PostgreSQL servers", async _ => await PostgresServers.StartAsync());

    private static readonly Contender OnPostgres = new("PostgreSQL", async stores =>
        await new SqlApplication((PostgresServers)await stores.GetOrStartAsync(Postgres)).StartAsync()
    )
    {
        UnsupportedReason = PostgresServers.UnsupportedReason,
    };

    private static readonly Contender OnFirecloud = new("Firecloud", async stores =>
        await new FirecloudApplication((FirecloudNodes)await stores.GetOrStartAsync(Contenders.Disk.Nodes)).StartAsync()
    );

    private static Row[] CreateRows(Plan plan) =>
        [
            Compare("persist", $"persist, {Entities} entities", (application, time) =>
                application.PersistAsync(CreateIds(Entities), tag: null, time)
            ),
            Compare("tagged", $"persist with one tag, {Entities} entities", (application, time) =>
                application.PersistAsync(CreateIds(Entities), tag: CreateId()[..8], time)
            ),
            Compare("replay", $"replay {LongHistory:N0} events", async (application, _) =>
            {
                await application.PreloadAsync(ReplayedId, LongHistory);
                return LongHistory / (await application.RecoverAsync(ReplayedId)).TotalSeconds;
            }),
            Row.Ratio(
                "recover",
                Recover($"recover {ShortHistory} events among {plan.Keys:N0}", plan.Keys) with
                {
                    Stage = 1,
                },
                Recover("the entity alone", otherEvents: 0) with
                {
                    Stage = -1,
                },
                Milliseconds,
                max: 2
            ),
        ];

    private static Row Compare(string id, string title, Func<Application, TimeSpan, Task<double>> measureAsync)
    {
        return Row.Ratio(id, At(OnFirecloud), At(OnPostgres), EventsPerSecond, min: 0.5);

        Metric At(Contender contender) =>
            Metric.Create<Application>(title, contender, async (application, time) =>
                new Sample { [EventsPerSecond] = await measureAsync(application, time) }
            );
    }

    private static Metric Recover(string title, int otherEvents) =>
        Metric.Create<FirecloudApplication>(title, OnFirecloud, async (application, time) =>
        {
            await application.PreloadAsync(RecoveredId, ShortHistory);
            if (application.Events < ShortHistory + otherEvents)
            {
                var original = CreateId();
                await application.PreloadAsync(original, events: 1000);
                await application.FillWithCopiesAsync(original, ShortHistory + otherEvents);
            }
            var times = new List<double>();
            for (var clock = Stopwatch.StartNew(); clock.Elapsed < time; )
                times.Add((await application.RecoverAsync(RecoveredId)).TotalMilliseconds);
            return new Sample { [Milliseconds] = Spread.FromValues(times).Median };
        });

    private static string CreateId() => Guid.NewGuid().ToString("N");

    private static string[] CreateIds(int count) => [.. Enumerable.Range(0, count).Select(_ => CreateId())];
}
