using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Suites;

/// <summary>Compares XADD with RPUSH, and a long stream with a short one.</summary>
internal static class StreamsBench
{
    public static readonly Suite Suite = new(
        "streams",
        "Measure XADD compared with RPUSH, and XADD on a stream with --keys entries.",
        new Plan(Rounds: 5, Seconds: 2, WarmSeconds: 30) { Keys = 1_000_000, MaxWarmSeconds = 50 },
        plan => CreateAppendRows(plan.Keys)
    );

    private const int ShortLength = 10_000;
    private const int EntriesPerPipeline = 1000;

    private static readonly string Value = new('v', 40);

    private static IEnumerable<Row> CreateAppendRows(int length)
    {
        var xadd = CreateMetric("XADD", ["XADD", "stream", "*", "f", Value]);
        var rpush = CreateMetric("RPUSH", ["RPUSH", "list", Value]);
        Row[] ratios =
        [
            Row.Ratio("xadd", xadd, rpush, min: 0.7),
            Row.Ratio("length", CreateCappedMetric(length), CreateCappedMetric(ShortLength), min: 0.5),
        ];
        return ratios.SelectMany(row => row.Metrics.Select(metric => Row.Check(row.Id, metric[Sample.Failures])).Prepend(row));
    }

    // Without trimming, the short stream would become a long one during the warm-up.
    private static Metric CreateCappedMetric(int length)
    {
        string[] command = ["XADD", $"stream:{length}", "MAXLEN", "~", $"{length}", "*", "f", Value];
        return CreateMetric($"XADD, capped at {length:N0}", command) with
        {
            PrepareAsync = store => FillAsync((IRespStore)store, command, length),
        };
    }

    private static Metric CreateMetric(string title, string[] command) =>
        new CommandLoad(title, _ => [command]).ToMetric(Contenders.Disk.Owner);

    private static async Task FillAsync(IRespStore store, string[] command, int length)
    {
        await using var client = await RespClient.ConnectAsync("127.0.0.1", store.Ports[0]);
        byte[] pipeline = [.. Enumerable.Repeat(command, EntriesPerPipeline).SelectMany(RespClient.EncodeCommand)];
        for (var added = 0; added < length; added += EntriesPerPipeline)
        {
            await client.SendAsync(pipeline, CancellationToken.None);
            var replies = await client.ReadAsync(EntriesPerPipeline, CancellationToken.None);
            if (replies.FirstOrDefault(reply => reply.IsError) is { } error)
                throw new SetupException($"XADD {command[1]} failed: {error.Text}");
        }
    }
}
