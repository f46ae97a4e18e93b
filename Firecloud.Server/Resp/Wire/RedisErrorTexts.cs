using System.Collections.Frozen;
using System.Text.RegularExpressions;

namespace Firecloud.Server.Resp.Wire;

/// <summary>
/// Lists the errors that both Redis and Firecloud return for the same input, covering the commands allowed in transactions and
/// scripts. A handler must never use one of these texts for a Firecloud-specific failure.
/// </summary>
internal static partial class RedisErrorTexts
{
    private static readonly FrozenSet<string> Constant = FrozenSet.Create(
        StringComparer.Ordinal,
        RespErrors.Syntax,
        RespErrors.NotAnInteger,
        RespErrors.NotAFloat,
        RespErrors.Overflow,
        RespErrors.WrongType,
        RespErrors.NotAHyperLogLog,
        RespErrors.CorruptHyperLogLog,
        RespErrors.DatabaseOutOfRange,
        RespErrors.ZeroRank,
        RespFloats.InfiniteResult,
        RespFloats.InfiniteIncrement,
        "ERR string exceeds maximum allowed size (proto-max-bulk-len)",
        "ERR decrement would overflow",
        "ERR offset is out of range",
        "ERR bit offset is not an integer or out of range",
        "ERR bit is not an integer or out of range",
        "ERR The bit argument must be 1 or 0.",
        "ERR BITOP NOT must be called with a single source key.",
        "ERR BITFIELD_RO only supports the GET subcommand",
        "ERR Invalid OVERFLOW type specified",
        "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
        "ERR One or more scores can't be converted into double",
        "ERR must be exactly 16 hexadecimal characters",
        "ERR If you want both the length and indexes, please just use IDX.",
        "ERR The specified keys must contain string values",
        "ERR no such key",
        "ERR source and destination objects are the same",
        "ERR NX and XX, GT or LT options at the same time are not compatible",
        "ERR GT and LT options at the same time are not compatible",
        "ERR An LFU maxmemory policy is not selected, access frequency not tracked.",
        "ERR hash value is not an integer",
        "ERR hash value is not a float",
        "ERR Mandatory argument FIELDS is missing or not at the right position",
        "ERR Number of fields must be a positive integer",
        "ERR The `numfields` parameter must match the number of arguments",
        "ERR missing FIELDS argument",
        "ERR FIELDS keyword specified multiple times",
        "ERR invalid number of fields",
        "ERR wrong number of arguments",
        "ERR Only one of FXX or FNX arguments can be specified",
        "ERR invalid numkeys value",
        "ERR wrong number of key-value pairs",
        "ERR index out of range",
        "ERR COUNT can't be negative",
        "ERR MAXLEN can't be negative",
        "ERR invalid cursor",
        "ERR value is out of range, must be positive",
        "ERR numkeys should be greater than 0",
        "ERR count should be greater than 0",
        "ERR Number of keys can't be greater than number of args",
        "ERR Number of keys can't be negative",
        "ERR LIMIT can't be negative",
        "ERR timeout is not a float or out of range",
        "ERR timeout is negative",
        "ERR timeout is out of range",
        "ERR weight value is not a float",
        "ERR XX and NX options at the same time are not compatible",
        "ERR GT, LT, and/or NX options at the same time are not compatible",
        "ERR INCR option supports a single increment-element pair",
        "ERR resulting score is not a number (NaN)",
        "ERR min or max is not a float",
        "ERR min or max not valid string range item",
        "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
        "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
        "ERR Client names cannot contain spaces, newlines or special characters.",
        "ERR lib-name cannot contain spaces, newlines or special characters.",
        "ERR lib-ver cannot contain spaces, newlines or special characters.",
        "ERR SCRIPT FLUSH only support SYNC|ASYNC option",
        "ERR Wrong number of args calling Redis command from script",
        "ERR This Redis command is not allowed from script",
        "ERR Write commands are not allowed from read-only scripts.",
        "NOTBUSY No scripts in execution right now.",
        "NOPERM No permissions to access a key",
        "NOPERM No permissions to access a channel"
    );

    public static bool Contains(string error) =>
        Constant.Contains(error) || StreamErrors.Constant.Contains(error) || WithArgument().IsMatch(error);

    // Each alternative is anchored at the start, so that a client's bytes in another error cannot cause a match.
    [GeneratedRegex(
        """
            \A(?:
                ERR\ (?:wrong\ number\ of\ arguments\ for|invalid\ expire\ time\ in|at\ least\ 1\ input\ key\ is\ needed\ for)
                    \ '[a-z_|-]+'\ command\z
                | ERR\ Unsupported\ option\x20
                | ERR\ Unrecognized\ option\ '
                | ERR\ unknown\ argument:\x20
                | ERR\ Only\ one\ of\ EX,\ PX,\ EXAT,\ PXAT\ or\ [A-Z]+\ arguments\ can\ be\ specified\z
                | ERR\ BITOP\ [A-Z1]+\ must\ be\ called\ with\ at\ least\ two\ source\ keys\.\z
                | ERR\ (?:Unrecognized\ XCLAIM\ option|unknown\ subcommand\ or\ wrong\ number\ of\ arguments\ for)\ '
                | ERR\ Invalid\ (?:min-idle-time|[A-Z]+\ option)\ argument\ for\ X
                | ERR\ The\ [A-Z]+\ option\ is\ only\ supported\ by\ XREADGROUP
                | NOGROUP\x20
                | NOPERM\ User\ \S+\ has\ no\ permissions\ to\ run\ the\ '[a-z_|-]+'\ command(?:\z|\.\x20Log\ in)
            )
            """,
        RegexOptions.IgnorePatternWhitespace
    )]
    private static partial Regex WithArgument();
}
