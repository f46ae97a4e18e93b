using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;

namespace Firecloud.Bench.Suites;

/// <summary>Compares the job rate of Bull on Firecloud and on Redis.</summary>
internal static class QueuesBench
{
    public static readonly Suite Suite = new(
        "queues",
        "Measure the jobs per second of Bull, compared with Redis.",
        new Plan(Rounds: 5, Seconds: 3, WarmSeconds: 40),
        _ => JobMetrics.CompareWithRedis("bull", "Bull 4")
    )
    {
        Publish = PageSection.OfResults("queues").WriteReport,
    };
}
