using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Firecloud.TestSupport.Processes;
using static Firecloud.Bench.Metrics.Contenders;

namespace Firecloud.Bench.Suites;

/// <summary>Compares the job rate of Bull on Firecloud and on Redis.</summary>
internal static class QueuesBench
{
    public static readonly Suite Suite = new(
        "queues",
        "Measure the jobs per second of Bull, compared with Redis.",
        new Plan(Rounds: 5, Seconds: 3, WarmSeconds: 40),
        _ =>
            [
                Row.Ratio("bull", RunBull(Disk.Owner), RunBull(RedisSynced)),
                Row.Ratio("bull", RunBull(Disk.Owner), RunBull(RedisAsync)),
            ]
    )
    {
        Publish = PageSection.OfResults("queues").WriteReport,
    };

    private static string ClientsDirectory => Path.Combine(Command.Root, "Firecloud.IntegrationTests", "Resp", "Clients");

    private static Metric RunBull(Contender contender) =>
        Metric.Create<IRespStore>("Bull 4, 8 workers", contender, MeasureAsync) with
        {
            UnsupportedReason = Directory.Exists(Path.Combine(ClientsDirectory, "node_modules", "bull"))
                ? null
                : $"Bull is not installed. To install it, run: npm ci --prefix {ClientsDirectory}",
        };

    private static async Task<Sample> MeasureAsync(IRespStore store, TimeSpan time)
    {
        var script = Path.Combine(ClientsDirectory, "bull_jobs.mjs");
        var seconds = time.TotalSeconds.ToString(CultureInfo.InvariantCulture);
        var result = await Command.RunAsync(Command.Program("node", script, $"{store.Ports[0]}", "measure", seconds));
        if (result.ExitCode != 0)
            throw new SetupException($"Bull failed: {result}");
        return new Sample { [Sample.PerSecond] = double.Parse(result.Output, CultureInfo.InvariantCulture) };
    }
}
