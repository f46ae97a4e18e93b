using System.Globalization;
using System.Runtime.InteropServices;
using System.Text;
using Akka.Actor;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Server.Ranges;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Node;

/// <summary>Implements the Redis INFO command.</summary>
internal static class RespInfo
{
    private static readonly TimeSpan StatusTimeout = TimeSpan.FromSeconds(1);

    private static readonly string[] Sections =
    [
        "server",
        "clients",
        "memory",
        "persistence",
        "stats",
        "replication",
        "cpu",
        "commandstats",
        "cluster",
        "keyspace",
        "firecloud",
    ];

    /// <summary>Gets the version of Firecloud, as opposed to the Redis version that is reported to clients.</summary>
    public static string Version => NodeContext.ProgramVersion;

    public static async Task<ResponseWriter> RunAsync(CommandCall call, UserRanges ranges)
    {
        var text = new StringBuilder();
        foreach (var section in GetRequestedSections(call))
            AppendSection(text, call, section, await GetSectionFieldsAsync(section, call, ranges));
        return writer => writer.Verbatim(text.ToString());
    }

    /// <summary>Returns only the sections that need no waiting, because a script or a transaction may hold locks.</summary>
    public static ResponseWriter Plan(CommandCall call) =>
        writer =>
        {
            var text = new StringBuilder();
            foreach (var section in GetRequestedSections(call))
            {
                if (GetLocalFields(section, call, call.Server) is { } fields)
                    AppendSection(text, call, section, fields);
            }
            writer.Verbatim(text.ToString());
        };

    private static IEnumerable<string> GetRequestedSections(CommandCall call)
    {
        var names = call.Arguments.Skip(1).Select(a => Encoding.UTF8.GetString(a).ToLowerInvariant()).ToHashSet();
        if (names.Overlaps(["all", "everything"]))
            return Sections;
        var hasDefaults = names.Count == 0 || names.Contains("default");
        return Sections.Where(section => names.Contains(section) || (hasDefaults && section != "commandstats"));
    }

    private static void AppendSection(StringBuilder text, CommandCall call, string section, IEnumerable<(string, object)> fields)
    {
        var hasPrefixes = call.Session.User!.Prefixes.Count > 0;
        if (text.Length > 0)
            text.Append("\r\n");
        text.Append(CultureInfo.InvariantCulture, $"# {char.ToUpperInvariant(section[0])}{section[1..]}\r\n");
        foreach (var (name, value) in fields)
        {
            if (!hasPrefixes || !IsServerTotal(name))
                text.Append(CultureInfo.InvariantCulture, $"{name}:{value}\r\n");
        }
    }

    // These totals would reveal the activity of other users.
    private static bool IsServerTotal(string name) =>
        name
            is "connected_clients"
                or "total_connections_received"
                or "used_memory_human"
                or "used_memory_peak_human"
                or "mem_clients_normal"
                or "used_memory"
                or "used_memory_peak"
                or "total_commands_processed"
                or "instantaneous_ops_per_sec"
                or "total_net_input_bytes"
                or "total_net_output_bytes"
                or "rejected_connections"
                or "blocked_clients"
                or "evicted_keys"
                or "evicted_clients"
                or "pubsub_channels"
                or "script_calls"
                or "script_runs"
                or "protocol_errors"
                or "requests_accepted";

    private static (string, object)[]? GetLocalFields(string section, CommandCall call, ServerContext server) =>
        section switch
        {
            "server" => GetServerFields(call, server),
            "clients" =>
            [
                ("connected_clients", server.Clients.Count),
                ("maxclients", server.MaxClients),
                ("blocked_clients", server.Counters.BlockedClients),
            ],
            "memory" => GetMemoryFields(server),
            "persistence" =>
            [
                ("loading", server.Node.LastingOutage is null ? 0 : 1),
                ("aof_enabled", server.Node.Settings.Storage.IsOnDisk ? 1 : 0),
                ("rdb_bgsave_in_progress", 0),
                ("aof_rewrite_in_progress", 0),
            ],
            "stats" =>
            [
                ("total_connections_received", server.Counters.Connections),
                ("total_commands_processed", server.Counters.Commands),
                ("instantaneous_ops_per_sec", server.Counters.CommandsPerSecond),
                ("total_net_input_bytes", server.Counters.Input),
                ("total_net_output_bytes", server.Counters.Output),
                ("rejected_connections", server.Counters.Rejected),
                ("evicted_keys", server.Node.Counters.EvictedKeys),
                ("evicted_clients", server.Counters.Evicted),
                ("pubsub_channels", server.Channels.Channels.Count),
                ("pubsub_patterns", server.Channels.CountPatterns(call.Session.User!)),
                ("protocol_errors", server.Counters.ProtocolErrors),
                ("script_calls", server.Counters.ScriptCalls),
                ("script_runs", server.Counters.ScriptRuns),
            ],
            "cluster" => [("cluster_enabled", call.Session.IsCluster ? 1 : 0)],
            "replication" => GetReplicationFields(call.Topology),
            "cpu" => GetCpuFields(),
            "commandstats" => [.. GetCommandFields(server, call.Session.User!)],
            _ => null,
        };

    private static async Task<IReadOnlyList<(string Name, object Value)>> GetSectionFieldsAsync(
        string section,
        CommandCall call,
        UserRanges ranges
    ) =>
        section switch
        {
            "replication" when call.Topology is null =>
            [
                ("role", await call.Session.StackExchange.GetRoleAsync(call)),
                ("connected_slaves", 0),
            ],
            // Empty for a user with key prefixes. Counting that user's keys is too slow, because clients send INFO on connect.
            "keyspace" when call.Session.User!.Prefixes.Count > 0 => [],
            "keyspace" => await GetKeyspaceFieldsAsync(call, ranges),
            _ => GetLocalFields(section, call, call.Server) ?? await GetFirecloudFieldsAsync(call.Server),
        };

    // Clients send INFO whenever they connect, so wait for the replicas only on request.
    private static async Task<(string, object)[]> GetKeyspaceFieldsAsync(CommandCall call, UserRanges ranges)
    {
        var isNamed = call.Arguments.Any(argument => CommandCall.Is(argument, "keyspace"));
        if (call.Server.Node.LastingOutage is not null)
            return [];
        try
        {
            var totals = await ranges.CountAllAsync((int)StatusTimeout.TotalMilliseconds, read => read.IsCurrent || !isNamed);
            List<(string, object)> fields = [];
            foreach (var (database, total) in (totals.Databases ?? []).Index().Where(each => each.Item.Keys > 0))
            {
                // A listing is too slow for the INFO of a connecting client, which then has no line for this database.
                var size =
                    !total.HasDuplicates ? total
                    : isNamed ? await ranges.ListSizeAsync(database)
                    : default;
                if (size.Keys > 0)
                    fields.Add(($"db{database}", FormatSize(size)));
            }
            return [.. fields];
        }
        catch (RangeRefusedException)
        {
            return [];
        }
    }

    // The average time to live is known only if no key has one.
    private static string FormatSize(DatabaseSize size) =>
        $"keys={size.Keys},expires={size.Expiring}{(size.Expiring == 0 ? ",avg_ttl=0" : "")}";

    private static (string, object)[] GetServerFields(CommandCall call, ServerContext server)
    {
        var uptime = (server.Time.MonotonicMs() - server.StartedMs) / 1000;
        return
        [
            ("redis_version", ServerCommands.RedisVersion),
            ("firecloud_version", Version),
            ("redis_mode", call.Session.ModeName),
            ("os", RuntimeInformation.OSDescription),
            ("arch_bits", 64),
            ("process_id", Environment.ProcessId),
            ("run_id", server.RunId),
            ("tcp_port", call.Topology?.Self.Port ?? server.Address.Port),
            ("uptime_in_seconds", uptime),
            ("uptime_in_days", uptime / 86_400),
        ];
    }

    private static (string, object)[] GetMemoryFields(ServerContext server)
    {
        var usedBytes = server.Node.Space.UsedBytes;
        return
        [
            .. GetSizeFields("used_memory", usedBytes),
            .. GetSizeFields("used_memory_rss", Environment.WorkingSet),
            .. GetSizeFields("used_memory_peak", Math.Max(usedBytes, server.Counters.PeakMemoryBytes)),
            .. GetSizeFields("maxmemory", server.Node.Space.CapacityBytes),
            ("maxmemory_policy", "noeviction"),
            ("mem_clients_normal", server.Budget.Memory.Bytes),
            ("maxmemory_clients", server.Settings.MemoryBytes),
        ];
    }

    private static (string, object)[] GetSizeFields(string name, long bytes) =>
        [(name, bytes), ($"{name}_human", string.Create(CultureInfo.InvariantCulture, $"{bytes / (1024.0 * 1024):0.00}M"))];

    private static (string, object)[] GetReplicationFields(ClusterTopology? topology)
    {
        if (topology is null || topology.IsPrimary)
            return [("role", "master"), ("connected_slaves", 0)];
        var primary = topology.LocalCell.Primary;
        return [("role", "slave"), ("master_host", primary.Host), ("master_port", primary.Port), ("master_link_status", "up")];
    }

    // A user with key prefixes sees only its own commands.
    private static IEnumerable<(string, object)> GetCommandFields(ServerContext server, Principal user)
    {
        var visible = server.Node.Load.Totals.Where(totals => user.Prefixes.Count == 0 || totals.User == user.Name);
        foreach (var command in visible.GroupBy(totals => totals.Command).OrderBy(command => command.Key, StringComparer.Ordinal))
        {
            var calls = command.Sum(totals => totals.Calls);
            var micros = command.Sum(totals => totals.Duration.TotalMicroseconds);
            var failures = command.Sum(totals => totals.Failures);
            yield return (
                $"cmdstat_{command.Key}",
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"calls={calls},usec={micros:0},usec_per_call={micros / Math.Max(1, calls):0.00},failed_calls={failures}"
                )
            );
        }
    }

    private static (string, object)[] GetCpuFields()
    {
        var usage = Environment.CpuUsage;
        return [("used_cpu_sys", usage.PrivilegedTime.TotalSeconds), ("used_cpu_user", usage.UserTime.TotalSeconds)];
    }

    internal static async Task<IReadOnlyList<(string, object)>> GetFirecloudFieldsAsync(ServerContext server)
    {
        NodeStatus status;
        try
        {
            status = await server.Node.StatusAsync(StatusTimeout);
        }
        catch (AskTimeoutException)
        {
            return [("state", "unresponsive")];
        }
        return
        [
            ("node", status.Node),
            ("address", status.Address),
            ("cluster", status.Cluster ?? "none"),
            ("state", status.State),
            ("serving", status.Serving ? 1 : 0),
            ("votes_reachable", status.VotesReachable),
            ("votes_needed", status.VotesNeeded),
            ("members", status.Members.Count),
            ("members_reachable", status.Members.Count(m => m.Reachable)),
            ("members_voting", status.Members.Count(m => m is { Reachable: true, Voting: true })),
            ("members_disk_full", status.Members.Count(m => m is { Reachable: true, Full: true })),
            ("members_changing", status.Change is null ? 0 : 1),
            ("shards", status.Shards),
            ("shards_owned", status.Counters.GetValueOrDefault("shardsOwned")),
            ("requests_accepted", status.Counters.GetValueOrDefault("clientRequests")),
        ];
    }
}
