using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Metrics;

/// <summary>Measures the jobs per second of Node.js job queues.</summary>
internal static class JobMetrics
{
    private static string ClientsDirectory => Path.Combine(Command.Root, "Firecloud.IntegrationTests", "Resp", "Clients");

    /// <summary>Creates the rows that compare the rate of an npm package on Firecloud with its rate on Redis.</summary>
    public static Row[] CompareWithRedis(string package, string title)
    {
        return
        [
            Row.Ratio(package, CreateMetric(Contenders.Disk.Owner), CreateMetric(Contenders.RedisSynced)),
            Row.Ratio(package, CreateMetric(Contenders.Disk.Owner), CreateMetric(Contenders.RedisAsync)),
        ];

        Metric CreateMetric(Contender contender) =>
            Metric.Create<IRespStore>($"{title}, 8 workers", contender, (store, time) => MeasureAsync(package, store, time)) with
            {
                UnsupportedReason = Directory.Exists(Path.Combine(ClientsDirectory, "node_modules", package))
                    ? null
                    : $"{title} is not installed. To install it, run: npm ci --prefix {ClientsDirectory}",
            };
    }

    private static async Task<Sample> MeasureAsync(string package, IRespStore store, TimeSpan time)
    {
        var script = Path.Combine(ClientsDirectory, $"{package}_jobs.mjs");
        var seconds = time.TotalSeconds.ToString(CultureInfo.InvariantCulture);
        var result = await Command.RunAsync(Command.Program("node", script, $"{store.Ports[0]}", "measure", seconds));
        if (result.ExitCode != 0)
            throw new SetupException($"{script} failed: {result}");
        return new Sample { [Sample.PerSecond] = double.Parse(result.Output, CultureInfo.InvariantCulture) };
    }
}
