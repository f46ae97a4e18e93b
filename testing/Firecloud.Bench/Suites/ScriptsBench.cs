using System.Security.Cryptography;
using System.Text;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;

namespace Firecloud.Bench.Suites;

/// <summary>
/// Measures the cost of running Redis commands atomically and in the order sent, on four nodes with disk storage.
/// </summary>
internal static class ScriptsBench
{
    public static readonly Suite Suite = new(
        "scripts",
        "Measure scripts on hot keys, pipelined transactions and the cost of program order.",
        new Plan(Rounds: 5, Seconds: 2, WarmSeconds: 20),
        _ => CreateRatios().SelectMany(AddChecks)
    );

    private const int PipelineDepth = 32;
    private const double MinOrderedRatio = 0.4;
    private const string IncrementScript =
        "for _, key in ipairs(KEYS) do redis.call('SET', key, tonumber(redis.call('GET', key) or 0) + 1) end return 1";
    private const string DerivedKeyScript =
        "local id = redis.call('INCR', KEYS[1]) redis.call('HSET', 'job:' .. id, 'state', 'waiting') return id";

    private static readonly User Ordered = new("ordered", "write");
    private static readonly User Unordered = new("unordered", "write/unordered");
    private static readonly FirecloudContenders Cluster = new("Firecloud", directory =>
    {
        var settings = $"firecloud.security.anonymous-access = admin\n{User.FormatSetting([Ordered, Unordered])}";
        return FirecloudNodes.StartAsync(directory, onDisk: true, settings: settings);
    });

    private static Row[] CreateRatios() =>
        [
            .. CompareScripts(Cluster.NonOwner, minThreeKeys: 0.5),
            .. CompareScripts(Cluster.AllNodes, minThreeKeys: 0.4),
            Row.Ratio(
                "exec",
                CommandLoad.CreateExec(1).ToMetric(Cluster.NonOwner),
                CommandLoad.CreateExec(RequestLoad.Callers).ToMetric(Cluster.NonOwner),
                min: 0.7
            ),
            .. CompareOrder("SET", writes: true),
            .. CompareOrder("GET", writes: false),
        ];

    private static Row[] AddChecks(Row ratio) =>
        [
            ratio,
            .. ratio.Metrics.Select(metric => Row.Check(ratio.Id, metric[Sample.Failures])),
            .. ratio.Metrics.Select(metric => Row.Check(ratio.Id, metric[RequestLoad.CounterError])),
        ];

    private static Row[] CompareScripts(Contender contender, double minThreeKeys)
    {
        string[] command = ["INCR", "counter"];
        var incr = new CommandLoad("INCR", _ => [command]) { Counters = ["counter"] }.ToMetric(contender);
        var one = CreateScriptLoad("script on one key", IncrementScript, "counter").ToMetric(contender);
        var three = CreateScriptLoad("script on three keys", IncrementScript, "a", "b", "c").ToMetric(contender);
        var derived = CreateScriptLoad("script with a derived key", DerivedKeyScript, "sequence").ToMetric(contender);
        return
        [
            Row.Ratio("one-key", one, incr, min: 0.25),
            Row.Ratio("three-keys", three, one, min: minThreeKeys),
            Row.Ratio("derived-key", derived, three, min: 0.25),
        ];
    }

    private static CommandLoad CreateScriptLoad(string title, string script, params string[] counters)
    {
#pragma warning disable CA5350 // The Redis protocol identifies a script by its SHA-1 hash.
        var digest = Convert.ToHexStringLower(SHA1.HashData(Encoding.ASCII.GetBytes(script)));
#pragma warning restore CA5350
        string[] command = ["EVALSHA", digest, $"{counters.Length}", .. counters];
        return new CommandLoad(title, _ => [command]) { Setup = ["SCRIPT", "LOAD", script], Counters = counters };
    }

    private static Row[] CompareOrder(string command, bool writes)
    {
        return
        [
            Row.Ratio("order", Pipelined(Ordered), Pipelined(Unordered), min: MinOrderedRatio),
            Row.Ratio("order", Multiplexed(Ordered), Multiplexed(Unordered), min: MinOrderedRatio),
        ];

        Metric Pipelined(User user) =>
            new CommandLoad($"{command}, pipeline depth {PipelineDepth}, {user.Name}", CreateRequest)
            {
                Depth = PipelineDepth,
                Setup = user.AuthCommand,
            }.ToMetric(Cluster.AllNodes);

        Metric Multiplexed(User user) =>
            new MultiplexerLoad($"{command}, StackExchange.Redis, {user.Name}", user, readFraction: writes ? 0 : 1).ToMetric(
                Cluster.NonOwner
            );

        string[][] CreateRequest(int key) =>
            [writes ? [command, RequestLoad.Data.KeyText(key), CommandLoad.Value] : [command, RequestLoad.Data.KeyText(key)]];
    }
}
