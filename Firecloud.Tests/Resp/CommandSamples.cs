// The samples of CommandEquivalenceTests. Every command that has keys needs at least one sample.
using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using System.Text.RegularExpressions;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands;

namespace Firecloud.Tests.Resp;

/// <summary>The state of a sample's keys before the sample runs.</summary>
internal enum InitialState
{
    Absent,
    Persistent,
    Expiring,

    /// <summary>The keys expire and have another type than in the other states.</summary>
    OtherType,
}

/// <summary>One or more commands whose replies and effects are deterministic.</summary>
/// <param name="Text">
/// The commands, separated by semicolons. The keys @a, @b, @c and @single start in the <see cref="InitialState"/>, and @new is
/// always absent. The collection in @single has one member, so that random choices have only one result.
/// </param>
internal sealed record CommandSample(string Text)
{
    /// <summary>The time to live of expiring keys.</summary>
    public const int TimeToLiveMs = 100_000;

    public string[][] Commands { get; } = [.. Text.Split("; ").Select(command => command.Split(' '))];

    public IEnumerable<CommandSpec> Specs => Commands.Select(words => CommandTable.Find(Encoding.ASCII.GetBytes(words[0]))!);

    public IEnumerable<string> Keys => Commands.SelectMany(words => words).Where(word => word[0] == '@').Distinct();

    /// <summary>Gets a value indicating whether the sample reads, sets or moves an expiration.</summary>
    public bool InvolvesTime => Regex.IsMatch(Text, @"EXPIRE|TTL|EX\b|[EP]XAT|PERSIST|EVAL|COPY|RENAME");

    /// <summary>Returns the commands that put the sample's keys into a state.</summary>
    public IEnumerable<string[]> GetSetup(InitialState state)
    {
        var kind = Specs.First().RequiredKind ?? ValueKind.String;
        if (state == InitialState.OtherType)
            kind = kind == ValueKind.String ? ValueKind.Hash : ValueKind.String;
        foreach (var key in Keys.Where(key => state != InitialState.Absent && key != "@new"))
        {
            string[] members = key switch
            {
                "@a" => ["x", "y", "z"],
                "@b" => ["w", "y", "z"],
                _ => ["x"],
            };
            var numbered = members.Select((member, i) => (Member: member, Number: $"{i + 1}"));
            yield return kind switch
            {
                ValueKind.Hash => ["HSET", key, .. numbered.SelectMany(m => new[] { m.Member, m.Number })],
                ValueKind.Set => ["SADD", key, .. members],
                ValueKind.SortedSet => ["ZADD", key, .. numbered.SelectMany(m => new[] { m.Number, m.Member })],
                _ => ["SET", key, key == "@a" ? "10" : "2100"],
            };
            if (state != InitialState.Persistent)
                yield return ["PEXPIRE", key, TimeToLiveMs.ToString(CultureInfo.InvariantCulture)];
        }
    }
}

internal static class CommandSamples
{
    /// <summary>The time on the clock of the key's owner. The absolute times in the samples are close to it.</summary>
    public const long NowMs = 2_000_000_000_000;

    public const string ReadingScript = "return(redis.call('PTTL',KEYS[1]))";
    public const string WritingScript = "return{redis.call('APPEND',KEYS[1],ARGV[1]),redis.call('EXPIRE',KEYS[1],50)}";

    private const string Strings = """
        APPEND @a 5 | BITCOUNT @a | BITPOS @a 1 | DECR @a | DECRBY @a 3 | DIGEST @a | GET @a | GETBIT @a 2 | GETDEL @a
        GETEX @a | GETEX @a EX 50 | GETEX @a PXAT 2000000050000 | GETEX @a PERSIST | GETRANGE @a 1 -1 | GETSET @a v
        INCR @a | INCRBY @a 3 | INCRBYFLOAT @a 0.25 | LCS @a @b | MGET @a | MGET @a @new @b | MSET @a v | MSET @a v @new w
        MSETNX @a v | MSETNX @a v @new w | PSETEX @a 50000 v | SETBIT @a 20 1 | SETEX @a 50 v | SETNX @a v | SETRANGE @a 4 v
        SET @a v | SET @a v NX GET | SET @a v XX KEEPTTL | SET @a v IFEQ 10 | SET @a v EX 50 | SET @a v EXAT 2000000050
        SET @a v EXAT 1999999950 | STRLEN @a | SUBSTR @a 0 0
        """;

    private const string Hashes = """
        HDEL @a x w | HDEL @single x | HEXISTS @a x | HGET @a y | HGETALL @a | HINCRBY @a x 2 | HINCRBYFLOAT @a x 0.5 | HKEYS @a
        HLEN @a | HMGET @a x w | HMSET @a w 7 | HSCAN @a 0 | HSET @a x 5 w 7 | HSETNX @a x 5 | HSTRLEN @a x | HVALS @a
        """;

    private const string Sets = """
        SADD @a x w | SCARD @a | SDIFF @a @b | SDIFFSTORE @c @a @b | SINTER @a @b | SINTERCARD 2 @a @b | SINTERSTORE @c @a @b
        SISMEMBER @a x | SMEMBERS @a | SMISMEMBER @a x w | SMOVE @a @b x | SPOP @single | SRANDMEMBER @single -2 | SREM @a x w
        SSCAN @a 0 | SUNION @a @b | SUNIONSTORE @a @a @b
        """;

    private const string SortedSets = """
        ZADD @a CH 5 x 7 w | ZADD @a XX INCR 2 x | ZCARD @a | ZCOUNT @a 2 +inf | ZDIFF 2 @a @b WITHSCORES | ZDIFFSTORE @c 2 @a @b
        ZINCRBY @a 1.5 x | ZINTER 2 @a @b WITHSCORES | ZINTERCARD 2 @a @b | ZINTERSTORE @c 2 @a @b | ZLEXCOUNT @a [y +
        ZMPOP 2 @new @a MIN | ZMSCORE @a x w | ZPOPMAX @a 2 | ZPOPMIN @single | ZRANDMEMBER @single | ZRANGE @a 0 1 WITHSCORES
        ZRANGEBYLEX @a [y + | ZRANGEBYSCORE @a 2 3 | ZRANGESTORE @c @a 0 1 | ZRANK @a y | ZREM @a x w | ZREMRANGEBYLEX @a - (z
        ZREMRANGEBYRANK @a 0 0 | ZREMRANGEBYSCORE @a -inf +inf | ZREVRANGE @a 0 1 | ZREVRANGEBYLEX @a + [y
        ZREVRANGEBYSCORE @a 3 2 | ZREVRANK @a x | ZSCAN @a 0 | ZSCORE @a y | ZUNION 2 @a @b | ZUNIONSTORE @new 2 @a @b
        """;

    private const string AnyType = """
        COPY @a @new | COPY @a @b REPLACE | DEL @a | DEL @a @new @b | DELEX @a IFEQ 10 | DELIFEQ @a 10 | EXISTS @a @a @new
        EXPIRE @a 50 | EXPIRE @a 200 GT | EXPIRE @a -1 | EXPIREAT @a 2000000050 | EXPIREAT @a 1999999950 | EXPIRETIME @a
        MEMORY USAGE @a | OBJECT ENCODING @a | PERSIST @a | PEXPIRE @a 50000 LT | PEXPIREAT @a 2000000050000 | PEXPIRETIME @a
        PTTL @a | RENAME @a @b | RENAME @a @a | RENAMENX @a @new | TOUCH @a @new | TTL @a | TYPE @a | UNLINK @a @b | WATCH @a
        """;

    private const string Extensions = """
        FIRECLOUD.GET @a | FIRECLOUD.CAS @a none v
        FIRECLOUD.LOCK @a me 50000; FIRECLOUD.RENEW @a me 50000; FIRECLOUD.UNLOCK @a me; FIRECLOUD.UNLOCK @a me
        """;

    public static IReadOnlyList<CommandSample> All { get; } =
    [
        .. string.Join('|', Strings, Hashes, Sets, SortedSets, AnyType, Extensions)
            .Split(['|', '\n'], StringSplitOptions.TrimEntries)
            .Select(text => new CommandSample(text)),
        new($"EVAL {WritingScript} 1 @a 5"),
        new($"EVALSHA {GetDigest(WritingScript)} 1 @a 5"),
        new($"EVAL_RO {ReadingScript} 1 @a"),
        new($"EVALSHA_RO {GetDigest(ReadingScript)} 1 @a"),
    ];

#pragma warning disable CA5350 // The Redis protocol identifies a script by its SHA-1 hash.
    private static string GetDigest(string script) => Convert.ToHexStringLower(SHA1.HashData(Encoding.ASCII.GetBytes(script)));
#pragma warning restore CA5350
}
