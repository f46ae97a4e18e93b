namespace Firecloud.Server.Resp.Commands;

/// <summary>
/// The Redis commands that Firecloud does not support, grouped by category with a suggested alternative. COMMAND does not list
/// them.
/// </summary>
internal static class UnsupportedCommands
{
    /// <summary>The command group that marks a command as unsupported.</summary>
    public const string Group = "refused";

    /// <summary>Gets the categories of unsupported commands, each with a suggested alternative and the command names.</summary>
    public static IReadOnlyList<(string Family, string Alternative, string[] Names)> Families { get; } =
    [
        (
            "Functions",
            "Firecloud does not run server-side code. To update keys atomically, use MULTI and EXEC, or a loop of FIRECLOUD.GET and FIRECLOUD.CAS.",
            ["EVAL_RO", "EVALSHA_RO", "FCALL", "FCALL_RO", "FUNCTION"]
        ),
        (
            "Sharded channels and monitoring",
            "Every message reaches all nodes, so use PUBLISH and SUBSCRIBE. The audit log (firecloud.resp.audit) records writes.",
            ["SSUBSCRIBE", "SUNSUBSCRIBE", "SPUBLISH", "MONITOR"]
        ),
        (
            "Lists",
            "Only strings and hashes are supported. Store the list as a single value and update it with FIRECLOUD.GET and FIRECLOUD.CAS.",
            [
                "LPUSH",
                "LPUSHX",
                "RPUSH",
                "RPUSHX",
                "LPOP",
                "RPOP",
                "LLEN",
                "LINDEX",
                "LINSERT",
                "LRANGE",
                "LREM",
                "LSET",
                "LTRIM",
                "LPOS",
                "LMOVE",
                "LMPOP",
                "BLPOP",
                "BRPOP",
                "BLMOVE",
                "BLMPOP",
                "RPOPLPUSH",
                "BRPOPLPUSH",
            ]
        ),
        (
            "Hash field expiration",
            "Individual fields cannot expire. Set an expiration on the entire key with EXPIRE, or store the field as a separate key.",
            [
                "HEXPIRE",
                "HPEXPIRE",
                "HEXPIREAT",
                "HPEXPIREAT",
                "HTTL",
                "HPTTL",
                "HEXPIRETIME",
                "HPEXPIRETIME",
                "HPERSIST",
                "HGETEX",
                "HSETEX",
            ]
        ),
        ("Other hash commands", "Read the hash with HGETALL.", ["HRANDFIELD", "HGETDEL"]),
        (
            "Sets",
            "Only strings and hashes are supported. Store each member as a hash field, or as a separate key such as tag:red:17 that you query with EXISTS and SCAN.",
            [
                "SADD",
                "SREM",
                "SMEMBERS",
                "SISMEMBER",
                "SMISMEMBER",
                "SCARD",
                "SPOP",
                "SRANDMEMBER",
                "SMOVE",
                "SDIFF",
                "SDIFFSTORE",
                "SINTER",
                "SINTERCARD",
                "SINTERSTORE",
                "SUNION",
                "SUNIONSTORE",
                "SSCAN",
            ]
        ),
        (
            "Sorted sets",
            "Only strings and hashes are supported. Encode the score in the keys and read them in order with FIRECLOUD.RANGE, or store the sorted set as a single value.",
            [
                "ZADD",
                "ZREM",
                "ZSCORE",
                "ZMSCORE",
                "ZCARD",
                "ZCOUNT",
                "ZINCRBY",
                "ZRANGE",
                "ZRANGEBYSCORE",
                "ZRANGEBYLEX",
                "ZREVRANGE",
                "ZREVRANGEBYSCORE",
                "ZREVRANGEBYLEX",
                "ZRANGESTORE",
                "ZRANK",
                "ZREVRANK",
                "ZPOPMIN",
                "ZPOPMAX",
                "BZPOPMIN",
                "BZPOPMAX",
                "ZMPOP",
                "BZMPOP",
                "ZREMRANGEBYRANK",
                "ZREMRANGEBYSCORE",
                "ZREMRANGEBYLEX",
                "ZLEXCOUNT",
                "ZDIFF",
                "ZDIFFSTORE",
                "ZINTER",
                "ZINTERCARD",
                "ZINTERSTORE",
                "ZUNION",
                "ZUNIONSTORE",
                "ZRANDMEMBER",
                "ZSCAN",
            ]
        ),
        (
            "Streams",
            "Streams are not supported. Use a message broker.",
            [
                "XADD",
                "XREAD",
                "XREADGROUP",
                "XRANGE",
                "XREVRANGE",
                "XLEN",
                "XDEL",
                "XTRIM",
                "XACK",
                "XCLAIM",
                "XAUTOCLAIM",
                "XGROUP",
                "XINFO",
                "XPENDING",
                "XSETID",
            ]
        ),
        (
            "Bit fields, HyperLogLog and geospatial indexes",
            "Firecloud treats these values as opaque bytes. Read the value, modify it in the client, and write it back with FIRECLOUD.CAS.",
            [
                "BITOP",
                "BITFIELD",
                "BITFIELD_RO",
                "PFADD",
                "PFCOUNT",
                "PFMERGE",
                "GEOADD",
                "GEOPOS",
                "GEODIST",
                "GEOHASH",
                "GEOSEARCH",
                "GEOSEARCHSTORE",
                "GEORADIUS",
                "GEORADIUSBYMEMBER",
            ]
        ),
        (
            "Sorting and multi-database operations",
            "Firecloud has a single database and no lists or sets to sort. To replace SORT, sort in the client.",
            ["SORT", "SORT_RO", "MOVE", "SWAPDB"]
        ),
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
                "ROLE",
                "PSYNC",
                "SYNC",
                "REPLCONF",
                "WAIT",
                "WAITAOF",
                "DUMP",
                "RESTORE",
                "MIGRATE",
            ]
        ),
        (
            "Other administration",
            "See FIRECLOUD.STATUS, FIRECLOUD.NODES, INFO, and docs/reference/status.md.",
            ["ACL", "CLUSTER", "SENTINEL", "READONLY", "READWRITE", "ASKING", "SHUTDOWN", "DEBUG", "SLOWLOG", "LATENCY", "MODULE"]
        ),
    ];

    public static readonly CommandSpec[] All =
    [
        .. Families.SelectMany(family => family.Names.Select(name => CreateSpec(name, family.Alternative))),
    ];

    private static CommandSpec CreateSpec(string name, string alternative) =>
        new(name, -1, CommandFlags.None)
        {
            Group = Group,
            Summary = alternative,
            Plan = _ => writer => writer.Error($"ERR {name} is not supported by Firecloud. {alternative}"),
        };
}
