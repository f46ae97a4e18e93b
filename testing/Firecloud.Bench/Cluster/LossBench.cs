// Measures a four-node cluster under packet loss.
using System.CommandLine;
using System.Globalization;

namespace Firecloud.Bench.Cluster;

internal static class LossBench
{
    public static Command Command()
    {
        var seconds = CreateSecondsOption();
        var command = new Command("loss", "Compare put throughput with and without 5% packet loss in each direction.")
        {
            seconds,
        };
        command.SetAction((parsed, _) => LossAsync(TimeSpan.FromSeconds(parsed.GetValue(seconds))));
        return command;
    }

    private static Option<double> CreateSecondsOption()
    {
        var seconds = RunOptions.Seconds(4, min: 1, max: 600);
        return seconds;
    }

    private static async Task<int> LossAsync(TimeSpan time)
    {
        await using var cluster = await InProcessServers.StartAsync(clients: 4);
        // Warm up the cluster before measuring.
        await ClosedLoop.RunAsync(cluster.Clients, 64, 10_000, 100, time * 2);
        foreach (var callers in new[] { 1, 64 })
        {
            var (clean, lossy) = (new List<double>(), new List<double>());
            for (var round = 0; round < 3; round++)
            {
                foreach (var share in new[] { 0, 0.05 })
                {
                    await cluster.SetPacketLossAsync(share);
                    var result = await ClosedLoop.RunAsync(cluster.Clients, callers, 10_000, 100, time);
                    (share == 0 ? clean : lossy).Add(result.PerSecond);
                    PrintLine(
                        $"{callers, 3} callers, {share * 100, 2:0}% loss: {result.PerSecond, 8:n0} puts/s, median {result.MedianMs:f1} ms, p99 {result.P99Ms:f1} ms, {result.FailedCount} failed"
                    );
                }
            }
            PrintLine(
                $"{callers, 3} callers: throughput with loss is {lossy.Order().ElementAt(1) / clean.Order().ElementAt(1):f2} of the lossless throughput; nodes were reported unreachable {cluster.UnreachableEvents} times"
            );
        }
        return 0;
    }

    private static void PrintLine(FormattableString line) => Console.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}
