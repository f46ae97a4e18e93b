using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Bench.Fairness;
using Firecloud.Bench.Load;

namespace Firecloud.Bench.Peers.Scripts;

/// <summary>A target for the ratio of two rates.</summary>
/// <param name="Row">The name by which --only selects the ratio.</param>
/// <param name="Title">The display name.</param>
/// <param name="Measured">The numerator.</param>
/// <param name="Reference">The denominator.</param>
/// <param name="Min">The lowest acceptable ratio.</param>
internal sealed record CommandRatio(string Row, string Title, Metric Measured, Metric Reference, double Min);

/// <summary>Defines the ratios of <see cref="ScriptsBench"/> and the loads that they compare.</summary>
internal sealed class CommandRatios
{
    public const string OrderRow = "order";
    public const string BeforeRow = "before";

    private const int PipelineDepth = 32;
    private const int Hashes = 1000;
    private const string IncrementScript =
        "for _, key in ipairs(KEYS) do redis.call('SET', key, tonumber(redis.call('GET', key) or 0) + 1) end return 1";
    private const string DerivedKeyScript =
        "local id = redis.call('INCR', KEYS[1]) redis.call('HSET', 'job:' .. id, 'state', 'waiting') return id";

    private static readonly User Ordered = new("ordered", "write");
    private static readonly User Unordered = new("unordered", "write/unordered");
    private static readonly string Value = new('v', RequestLoad.Data.Bytes);

    private readonly List<CommandRatio> _ratios = [];
    private readonly List<RequestLoad> _loads = [];

    public CommandRatios()
    {
        AddScripts("one node", usesOneNode: true, minThreeKeys: 0.5);
        AddScripts("all nodes", usesOneNode: false, minThreeKeys: 0.4);
        var pipelined = Measure(CreateExecLoad("EXEC, 64 on one connection", connections: 1));
        var spread = Measure(CreateExecLoad("EXEC, 64 connections", RequestLoad.Callers));
        _ratios.Add(new("exec", "64 pipelined EXECs on one connection : on 64 connections", pipelined, spread, 0.7));
        AddOrder("SET", writes: true);
        AddOrder("GET", writes: false);
        AddBefore("SET", contender => Metric.PerSecond(contender, new Workload { Clients = RequestLoad.Callers }));
        AddBefore("GET", contender =>
            Metric.PerSecond(contender, new Workload { Clients = RequestLoad.Callers, ReadFraction = 1 })
        );
        AddBefore("HSET", contender => Measure(new CommandLoad("HSET", CreateHashUpdate), contender));
    }

    public IReadOnlyList<CommandRatio> All => _ratios;

    public IReadOnlyList<RequestLoad> Loads => _loads;

    /// <summary>Returns the HOCON that defines the users of <see cref="OrderRow"/>. The other rows do not log in.</summary>
    public static string FormatUsers()
    {
        var users = new[] { Ordered, Unordered }.Select(u => $"\"{u.Name} {PasswordHash.Create(u.Password)} {u.Rights}\"");
        return $"firecloud.security {{ anonymous-access = admin, users = [{string.Join(", ", users)}] }}";
    }

    private static string Format(int number) => number.ToString(CultureInfo.InvariantCulture);

    private static string[][] CreateHashUpdate(int key) =>
        [
            ["HSET", $"hash:{Format(key % Hashes)}", $"field{Format(key / Hashes)}", Format(key)],
        ];

    private static CommandLoad CreateExecLoad(string title, int connections) =>
        new(title, key => [
                ["MULTI"],
                ["SET", $"left:{Format(key)}", Value],
                ["SET", $"right:{Format(key)}", Value],
                ["EXEC"],
            ])
        {
            Connections = connections,
            Depth = RequestLoad.Callers / connections,
            UsesOneNode = true,
        };

    private static CommandLoad CreateScriptLoad(string title, bool usesOneNode, string script, params string[] counters)
    {
#pragma warning disable CA5350 // The Redis protocol identifies a script by its SHA-1 hash.
        var digest = Convert.ToHexStringLower(SHA1.HashData(Encoding.ASCII.GetBytes(script)));
#pragma warning restore CA5350
        return new CommandLoad(title, _ => [
                ["EVALSHA", digest, Format(counters.Length), .. counters],
            ])
        {
            Setup = ["SCRIPT", "LOAD", script],
            UsesOneNode = usesOneNode,
            Counters = counters,
        };
    }

    private Metric Measure(RequestLoad load, Contender? contender = null)
    {
        _loads.Add(load);
        return load.ToMetric(contender ?? Contender.DiskResp);
    }

    private void AddScripts(string nodes, bool usesOneNode, double minThreeKeys)
    {
        var incr = Measure(new CommandLoad($"INCR, {nodes}", _ => [
                    ["INCR", "counter"],
                ]) { UsesOneNode = usesOneNode, Counters = ["counter"] });
        var one = Measure(CreateScriptLoad($"script on one key, {nodes}", usesOneNode, IncrementScript, "counter"));
        var three = Measure(CreateScriptLoad($"script on three keys, {nodes}", usesOneNode, IncrementScript, "a", "b", "c"));
        var derived = Measure(CreateScriptLoad($"script with a derived key, {nodes}", usesOneNode, DerivedKeyScript, "sequence"));
        _ratios.Add(new("one-key", $"script on one hot key : INCR, {nodes}", one, incr, 0.25));
        _ratios.Add(new("three-keys", $"script on three hot keys : on one, {nodes}", three, one, minThreeKeys));
        _ratios.Add(new("derived-key", $"script with a derived key : on three hot keys, {nodes}", derived, three, 0.25));
    }

    private void AddOrder(string command, bool writes)
    {
        string[][] CreateRequest(int key) =>
            [writes ? [command, RequestLoad.Data.KeyText(key), Value] : [command, RequestLoad.Data.KeyText(key)]];

        Add($"{command}, pipelines of {PipelineDepth}", (title, user) =>
            new CommandLoad(title, CreateRequest) { Depth = PipelineDepth, Setup = user.AuthCommand }
        );
        Add($"{command}, StackExchange.Redis", (title, user) => new MultiplexerLoad(title, user, writes));

        void Add(string title, Func<string, User, RequestLoad> create)
        {
            Metric For(User user) => Measure(create($"{title}, {user.Name}", user));
            _ratios.Add(new(OrderRow, $"ordered : unordered, {title}", For(Ordered), For(Unordered), 0.4));
        }
    }

    private void AddBefore(string command, Func<Contender, Metric> create) =>
        _ratios.Add(
            new(
                BeforeRow,
                $"unpipelined {command} : before",
                create(Contender.DiskResp),
                create(Contender.DiskRespBaseline),
                0.95
            )
        );
}
