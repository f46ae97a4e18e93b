using System.Globalization;
using System.Text;
using Firecloud.Actors.Load;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Server.Ranges;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Node;

/// <summary>Implements the Redis server commands, such as INFO, CONFIG and TIME.</summary>
internal static class ServerCommands
{
    // The size up to which DBSIZE counts the keys of a busy database, which is faster than waiting for the replicas to agree.
    private const int MaxListedKeys = 4096;

    /// <summary>
    /// The Redis version that Firecloud reports. Client libraries use it to decide which commands are available.
    /// </summary>
    public const string RedisVersion = "8.4.0";

    private const string Group = "server";
    private const string KeyEventsParameter = "notify-keyspace-events";
    private const string SettingsAreFixed =
        "Settings cannot be changed at runtime. Edit the firecloud section of the node's HOCON configuration file and restart the node.";

    // The approximate memory overhead of a record in bytes, excluding its key and value.
    private const int RecordOverheadBytes = 300;

    public static readonly CommandSpec[] All =
    [
        new("INFO", -1, CommandFlags.None)
        {
            Syntax = "[section …]",
            Group = Group,
            Summary =
                "Returns information and statistics about this node, in the sections server, clients, memory, persistence, stats, replication, cpu, cluster, keyspace and firecloud.",
            Differences =
                "Only the fields that Firecloud measures are returned, which excludes `keyspace_hits` and `expired_keys`. "
                + "Scripts and transactions do not receive the sections keyspace and firecloud. "
                + "Every node reports the role `master`, because "
                + "every node accepts writes, except on the [Redis Cluster listener](redis-protocol.md#redis-cluster) and "
                + "to StackExchange.Redis during a [switchover](../internals/protocol.md#switchover). "
                + "The counts of `keyspace` are estimates during writes and shard moves, and absent while a member is far behind. "
                + "`avg_ttl` is omitted if any key expires. "
                + "A user with key prefixes receives no totals of the server.",
            Plan = RespInfo.Plan,
            RunsWhen = call => call.IsOutsideTransaction,
            Run = call => call.RunOnRangesAsync(RespInfo.RunAsync),
        },
        new("CONFIG", -2, CommandFlags.None)
        {
            Syntax = "GET pattern … | SET parameter value [parameter value …]",
            Group = Group,
            Since = "2.0.0",
            Subcommands = ["GET", "SET"],
            Summary = "Returns the Redis configuration parameters that client libraries commonly query.",
            Differences =
                "REWRITE, RESETSTAT and most uses of SET are refused. Change settings in the node's HOCON configuration file. "
                + "SET accepts `notify-keyspace-events` with the classes `K`, `E`, `g`, `$`, `x`, `e` and `A`, which are always enabled. The value "
                + "only decides whether the user's later subscriptions to a pattern such as `*` receive the events, until the node restarts. "
                + "SET succeeds and changes nothing for the following encoding thresholds, for which it ignores the value and GET always returns the default of Redis: "
                + $"{string.Join(", ", RedisEncodings.Thresholds.Select(threshold => $"`{threshold.Name}`"))}.",
            Plan = Config,
        },
        new("ROLE", 1, CommandFlags.Fast)
        {
            Group = Group,
            Since = "2.8.12",
            Summary = "Returns the role `master` without replicas, because every node accepts writes.",
            Plan = _ => WriteRole,
        },
        new("TIME", 1, CommandFlags.Fast)
        {
            Group = Group,
            Since = "2.6.0",
            Summary = "Returns the cluster time as a Unix timestamp in seconds, plus microseconds.",
            Plan = call => writer => WriteTime(writer, call.Server.Node.ClusterNow),
            // Avoid batching where possible, because a batch would read the clock only after its later commands have run.
            RunsWhen = call => call.IsOutsideTransaction,
            Run = call => Task.FromResult(call.Spec.Plan!(call)),
        },
        new("DBSIZE", 1, CommandFlags.ReadOnly)
        {
            Group = Group,
            Summary =
                "Returns the number of keys in the database, without locks and internal records, in constant time. For a user with "
                + "key prefixes, reads and counts only the keys with those prefixes.",
            Atomicity =
                "Above 4,096 keys, the count is approximate while the writes to the database never pause for 250 ms. An "
                + "expired key can count until it is removed, about one second later.",
            Differences =
                "The command is not allowed inside a transaction. It reads all keys while shards move between cells or a member "
                + "is far behind, because the counters are then wrong.",
            Run = call => call.RunOnRangesAsync(CountKeysAsync),
        },
        new("MEMORY", -2, CommandFlags.ReadOnly)
        {
            Syntax = "USAGE key [SAMPLES count]",
            Group = Group,
            Since = "4.0.0",
            Keys = new KeyPositions(2, 2, 1),
            Subcommands = ["USAGE"],
            Summary = "Returns the approximate number of bytes that a key occupies on each member.",
            Differences =
                "The result is a Firecloud-specific estimate. Other subcommands, such as DOCTOR and STATS, are not supported.",
            Plan = MemoryUsage,
        },
    ];

    private static async Task<ResponseWriter> CountKeysAsync(CommandCall call, UserRanges ranges)
    {
        var totals =
            ranges.User.Prefixes.Count > 0
                ? null
                : await ranges.CountAllAsync(call.Server.Node.Settings.RequestTimeoutMs, read =>
                    read.Databases?[call.Database] is { IsCurrent: true } or { HasDuplicates: true } or { Keys: <= MaxListedKeys }
                );
        var size = totals?.Databases?[call.Database] is { HasDuplicates: false } exact ? exact : (DatabaseSize?)null;
        var count = size is { IsCurrent: true } or { Keys: > MaxListedKeys }
            ? size.Value.Keys
            : (await ranges.CountAsync(KeyInterval.All, UserRanges.NoLimit, RangeExtent.Large)).Count;
        return writer => writer.Integer(count);
    }

    private static ResponseWriter Config(CommandCall call)
    {
        if (call.Is(1, "GET") && call.Count > 2)
            return ConfigGet(call);
        if (call.Is(1, "SET") && call.Count > 2 && call.Count % 2 == 0)
            return ConfigSet(call);
        return Subcommands.HandleUnmatched(call);
    }

    private static ResponseWriter ConfigSet(CommandCall call)
    {
        byte[][][] pairs = [.. call.Arguments.Skip(2).Chunk(2)];
        if (pairs.Select(ValidateConfigSet).FirstOrDefault(error => error is not null) is { } refusal)
            return Fail(refusal.Report(call));
        var user = call.Session.User!.Name;
        return writer =>
        {
            if (Array.FindLast(pairs, pair => CommandCall.Is(pair[0], KeyEventsParameter)) is { } events)
                call.Server.Watches.AreEventsEnabledByUser[user] = KeyEvents.EnablesEvents(events[1]);
            writer.Ok();
        };
    }

    // Returns the refusal of a CONFIG SET parameter and value, or null if they are accepted.
    private static CommandRefusal? ValidateConfigSet(byte[][] pair) =>
        RedisEncodings.Thresholds.Any(threshold => CommandCall.Is(pair[0], threshold.Name)) ? null
        : !CommandCall.Is(pair[0], KeyEventsParameter) ? RefuseConfigSet(pair[0], SettingsAreFixed)
        : KeyEvents.AreClassesSupported(pair[1]) ? null
        : RefuseConfigSet(
            pair[0],
            $"Only the set, del, expired and evicted keyspace events are supported, and they are always enabled. Set notify-keyspace-events to a combination of the flags {KeyEvents.Classes} and A."
        );

    private static CommandRefusal RefuseConfigSet(byte[] parameter, string advice) =>
        new("CONFIG SET", $"ERR CONFIG SET failed (possibly related to argument '{RespErrors.Excerpt(parameter)}') -", advice);

    private static ResponseWriter ConfigGet(CommandCall call)
    {
        const int maxPatterns = 64;
        if (call.Count - 2 > maxPatterns)
            return Fail($"ERR CONFIG GET was called with {call.Count - 2} patterns, but the limit is {maxPatterns}. Use fewer.");
        var patterns = call.Arguments[2..];
        if (patterns.Select(p => Glob.Validate(p)).FirstOrDefault(error => error is not null) is { } invalid)
            return Fail(invalid);
        var found = GetConfigParameters(call.Server, call.Session.IsCluster)
            .Where(s => patterns.Any(p => Glob.Matches(p, Encoding.UTF8.GetBytes(s.Name), ignoreCase: true)))
            .ToList();
        return writer =>
        {
            writer.Map(found.Count);
            foreach (var (name, value) in found)
            {
                writer.Bulk(name);
                writer.Bulk(value);
            }
        };
    }

    // Returns the Redis parameters that client libraries query. They are informational and do not affect Firecloud's behavior.
    private static IEnumerable<(string Name, string Value)> GetConfigParameters(ServerContext server, bool isCluster) =>
        [
            ("appendonly", server.Node.Settings.Storage.IsOnDisk ? "yes" : "no"),
            ("databases", isCluster ? "1" : $"{DatabaseKeys.Count}"),
            ("maxclients", FormatNumber(server.MaxClients)),
            ("maxmemory", FormatNumber(server.Node.Space.CapacityBytes)),
            ("maxmemory-policy", "noeviction"),
            (KeyEventsParameter, KeyEvents.Classes),
            ("port", FormatNumber(server.Settings.Listen!.Port)),
            ("proto-max-bulk-len", FormatNumber(server.Settings.MaxQueryBytes)),
            ("replica-read-only", "no"),
            ("save", ""),
            ("slave-read-only", "no"),
            ("slowlog-log-slower-than", FormatNumber((long)server.Node.Settings.SlowLogThreshold.TotalMicroseconds)),
            ("slowlog-max-len", FormatNumber(SlowLog.MaxEntriesPerUser)),
            ("tcp-keepalive", FormatNumber(server.Settings.KeepAliveMs / 1000)),
            ("timeout", FormatNumber(server.Settings.IdleTimeoutMs / 1000)),
            .. RedisEncodings.Thresholds.Select(threshold => (threshold.Name, FormatNumber(threshold.Value))),
        ];

    private static void WriteRole(RespWriter writer)
    {
        writer.Array(3);
        writer.Bulk("master");
        writer.Integer(0);
        writer.Array(0);
    }

    private static void WriteTime(RespWriter writer, DateTimeOffset now)
    {
        var micros = (now - DateTimeOffset.UnixEpoch).Ticks / TimeSpan.TicksPerMicrosecond;
        writer.Array(2);
        writer.Bulk(FormatNumber(micros / 1_000_000));
        writer.Bulk(FormatNumber(micros % 1_000_000));
    }

    private static ResponseWriter MemoryUsage(CommandCall call)
    {
        if (!call.Is(1, "USAGE") || call.Count < 3)
            return Subcommands.HandleUnmatched(call);
        if (call.Count > 3)
        {
            if (call.Count != 5 || !call.Is(3, "SAMPLES"))
                return Fail(RespErrors.Syntax);
            if (!call.TryGetInteger(4, out var samples))
                return Fail(RespErrors.NotAnInteger);
            if (samples < 0)
                return Fail(RespErrors.Syntax);
        }
        var treeBytes = 0L;
        var get = call.Submit(
            call[2],
            CollectionOperation.Read(null, read => treeBytes = (read as TreeCollection)?.Root?.Bytes ?? 0)
        );
        return writer =>
        {
            if (get.Failure is { } error)
                writer.Error(error);
            else if (get.Result.Value is { } value)
                writer.Integer(
                    (ValueKinds.IsTree(get.Result.ValueKind) ? treeBytes : value.Length) + get.Key.Length + RecordOverheadBytes
                );
            else
                writer.Null();
        };
    }

    private static string FormatNumber(long number) => number.ToString(CultureInfo.InvariantCulture);
}
