using Firecloud.Server.Resp.Commands.Collections;
using Firecloud.Server.Resp.Execution;

namespace Firecloud.Server.Resp.Commands;

/// <summary>
/// The Redis commands that Firecloud does not support, grouped by category with a suggested alternative. COMMAND does not list
/// them.
/// </summary>
internal static class UnsupportedCommands
{
    /// <summary>Gets the categories of unsupported commands, each with a suggested alternative and the command names.</summary>
    public static IReadOnlyList<(string Family, string Alternative, string[] Names)> Families { get; } =
    [
        ("Functions", "Firecloud does not store function libraries. Use EVAL or EVALSHA.", ["FCALL", "FCALL_RO", "FUNCTION"]),
        (
            "Modules",
            "Firecloud has no modules. Use the core data types.",
            ["JSON.GET", "JSON.SET", "FT.CREATE", "FT.SEARCH", "FT.INFO", "TS.CREATE", "TS.ADD", "BF.RESERVE", "BF.ADD"]
        ),
        (
            "Vector sets",
            "Firecloud has no similarity search. Keep these keys in Redis or in a vector database.",
            [
                "VADD",
                "VCARD",
                "VDIM",
                "VEMB",
                "VGETATTR",
                "VINFO",
                "VISMEMBER",
                "VLINKS",
                "VRANDMEMBER",
                "VRANGE",
                "VREM",
                "VSETATTR",
                "VSIM",
            ]
        ),
        ("Monitoring", "The audit log (firecloud.security.audit) records writes.", ["MONITOR"]),
        ("Hash field expiration", HashFieldOptions.NoExpiry, ["HEXPIRE", "HPEXPIRE", "HEXPIREAT", "HPEXPIREAT"]),
        (
            "Geospatial indexes",
            "Firecloud treats these values as opaque bytes. Read the value, modify it in the client, and write it back with FIRECLOUD.CAS.",
            [
                "GEOADD",
                "GEOPOS",
                "GEODIST",
                "GEOHASH",
                "GEOSEARCH",
                "GEOSEARCHSTORE",
                "GEORADIUS",
                "GEORADIUS_RO",
                "GEORADIUSBYMEMBER",
                "GEORADIUSBYMEMBER_RO",
            ]
        ),
        ("Database swaps", "Use MOVE for each key, or let the clients select the other database.", ["SWAPDB"]),
        (
            "Replication and persistence",
            "Firecloud manages replication itself and persists every write on a quorum before it responds. To create a backup, run 'firecloud backup'.",
            [
                "SAVE",
                "BGSAVE",
                "BGREWRITEAOF",
                "LASTSAVE",
                "REPLICAOF",
                "SLAVEOF",
                "FAILOVER",
                "PSYNC",
                "SYNC",
                "REPLCONF",
                "DUMP",
                "RESTORE",
                "RESTORE-ASKING",
                "MIGRATE",
                "TRIMSLOTS",
            ]
        ),
        (
            "Redis Cluster",
            "Connect to the Redis Cluster listener instead (firecloud.resp.cluster.listen).",
            ["CLUSTER", "ASKING"]
        ),
        ("Sentinel", "Connect to the Sentinel listener instead (firecloud.resp.sentinel.listen).", ["SENTINEL"]),
        (
            "Other administration",
            "See FIRECLOUD.STATUS, FIRECLOUD.NODES, INFO, and docs/reference/status.md.",
            ["ACL", "SHUTDOWN", "DEBUG", "LOLWUT", "PFDEBUG", "PFSELFTEST"]
        ),
    ];

    public static readonly CommandSpec[] All =
    [
        .. Families.SelectMany(family => family.Names.Select(name => CreateSpec(name, family.Alternative))),
    ];

    private static CommandSpec CreateSpec(string name, string alternative) =>
        new(name, -1, CommandFlags.None) { Group = CommandSpec.UnsupportedGroup, Summary = alternative };
}
