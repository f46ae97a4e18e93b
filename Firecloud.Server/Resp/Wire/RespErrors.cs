using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;

namespace Firecloud.Server.Resp.Wire;

/// <summary>
/// The error messages of the Redis protocol server. Clients interpret the first word of an error, so Firecloud avoids the
/// prefixes that client libraries retry automatically (TRYAGAIN, CLUSTERDOWN, MASTERDOWN, READONLY, ASK). It uses LOADING and
/// MOVED only for commands that were not applied.
/// </summary>
internal static class RespErrors
{
    public const string Syntax = "ERR syntax error";
    public const string NotAnInteger = "ERR value is not an integer or out of range";
    public const string Overflow = "ERR increment or decrement would overflow";
    public const string DatabaseOutOfRange = "ERR DB index is out of range";
    public const string NotLoggedIn = "NOAUTH Authentication required. " + AccessPolicy.Remedy;

    public const string TooManyClients = "ERR max number of clients reached";
    public const string UnauthenticatedInputTooLarge =
        "ERR Protocol error: the client sent more than 16384 bytes before authenticating. Wait for the response to AUTH before sending more data.";

    /// <summary>The error for a client that is evicted to free memory while it has no commands in flight.</summary>
    public const string Evicted =
        "BUSY The memory limit for all clients (firecloud.resp.memory) was exceeded, and your user at this address is the largest consumer. "
        + "Commands that have not received a response were not applied.";

    /// <summary>The error for a client that is evicted to free memory while it has commands in flight.</summary>
    public const string EvictedWithCommandsInFlight =
        "UNKNOWN The memory limit for all clients (firecloud.resp.memory) was exceeded, and your user at this address is the largest "
        + "consumer. Commands that have not received a response may have been applied.";

    /// <summary>The reason for refusing a command for which no memory could be reserved.</summary>
    public const string NoMemoryReason =
        "Other large commands used your user's share of the client memory (firecloud.resp.memory) for the whole request timeout. "
        + "The command was not applied. Retry with fewer concurrent large commands.";

    public const string NoMemory = "BUSY " + NoMemoryReason;

    /// <summary>The outcome that the audit log records for a command that was in flight when its connection closed.</summary>
    public const string ConnectionClosedInFlight = "UNKNOWN";

    public const string WrongType = "WRONGTYPE Operation against a key holding the wrong kind of value";

    /// <summary>The error for a HyperLogLog command on a string that has no valid header.</summary>
    public const string NotAHyperLogLog = "WRONGTYPE Key is not a valid HyperLogLog string value.";

    /// <summary>The error for a HyperLogLog whose registers cannot be decoded.</summary>
    public const string CorruptHyperLogLog = "INVALIDOBJ Corrupted HLL object detected";

    public const string NotAFloat = "ERR value is not a valid float";

    public const string ZeroRank =
        "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the "
        + "end of the list";

    /// <summary>The error for a command that took effect but whose return value was lost during an internal retry.</summary>
    public const string ResultUnavailable =
        "UNKNOWN The command completed in an earlier internal attempt, but its return value is no longer available because the key has been "
        + "written since. Read the key before you retry the write.";

    private const int MaxExcerptLength = 128;

    /// <summary>
    /// Gets the error prefixes that have a Firecloud-specific meaning, with their descriptions for the generated command
    /// reference.
    /// </summary>
    public static IReadOnlyList<(string Prefix, string Meaning)> Prefixes { get; } =
    [
        (
            "NOQUORUM",
            "A cell that the command needs has no quorum. The command was not applied. Retry when that cell has recovered."
        ),
        ("BUSY", "The node is overloaded. The command was not applied. Retry with fewer concurrent commands."),
        ("TIMEDOUT", "The command did not complete within `request-timeout`. It was not applied and will not be applied later."),
        (
            "NOTREADY",
            "The node has not joined a cluster yet, or is shutting down. The command was not applied. Try another node."
        ),
        (
            "LOADING",
            "The node has no quorum, has not joined a cluster or is shutting down. The command was not applied. Use another node."
        ),
        (
            "DISKFULL",
            "Too many members lack disk space or memory. The command was not applied. Reads and deletes still work, and pops work within a budget."
        ),
        (
            "UNKNOWN",
            "The outcome of a write is unknown. It may have been applied, or may still be applied. The next completed write of the key settles it, even one that changes nothing."
        ),
        (
            "PARTIAL",
            "FLUSHALL, FLUSHDB or FIRECLOUD.DELPREFIX deleted only some of its keys. The message gives their number and the reason for the failure."
        ),
        (
            "EXECABORT",
            "The transaction was not applied, because one of its commands was refused before EXEC. That command's own error gives the reason."
        ),
        (
            "DENIED",
            "The server is in protected mode and accepts only local connections. The message names the settings to change."
        ),
        ("NOPERM", "The user has no permission to run this command or to access this key (`firecloud.security.users`)."),
    ];

    /// <summary>
    /// Returns true if Redis raises the error for the same input, so that a transaction or a script may continue after it. Any
    /// error that is not known to be of this kind counts as specific to Firecloud.
    /// </summary>
    /// <param name="error">The error of a command, without the leading "-". It must not be the response of a script.</param>
    public static bool IsRaisedByRedis(string error) => RedisErrorTexts.Contains(error);

    /// <summary>Returns the error of a node that cannot serve. Libraries treat its prefix as a connection failure.</summary>
    public static string Unavailable(string reason) => $"LOADING {reason} The command was not applied. Use another node.";

    /// <summary>Formats the Redis error for an operation that was refused or whose outcome is unknown.</summary>
    /// <param name="command">The name of the command that issued the operation.</param>
    /// <param name="result">The result of the operation, which must be refused or unknown.</param>
    /// <param name="isInOutage">True if this node has no quorum, so that the client should use another node.</param>
    public static string FromResult(string command, in OperationResult result, bool isInOutage)
    {
        if (result.Kind == ResultKind.Unknown)
            return $"UNKNOWN {command} may have been applied: {result.Message}";
        // A script that calls a refused command is stopped with a complete error.
        if (
            result is { Reason: RefusalCode.BadRequest, Message: { } error }
            && error.StartsWith("ERR ", StringComparison.Ordinal)
        )
            return error;
        var prefix = result.Reason switch
        {
            // Celery reconnects after this prefix, but exits after any other.
            RefusalCode.NoQuorum or RefusalCode.NotReady when isInOutage => "LOADING",
            RefusalCode.NoQuorum => "NOQUORUM",
            RefusalCode.Busy => "BUSY",
            RefusalCode.TimedOut => "TIMEDOUT",
            RefusalCode.NotReady => "NOTREADY",
            RefusalCode.DiskFull => "DISKFULL",
            _ => "ERR",
        };
        return $"{prefix} {command}: {result.Message}";
    }

    /// <summary>Returns the Redis error for an unknown command.</summary>
    public static string UnknownCommand(byte[][] arguments)
    {
        var text = new StringBuilder($"ERR unknown command '{Excerpt(arguments[0])}', with args beginning with: ");
        for (int i = 1, bytes = 0; i < arguments.Length && bytes < MaxExcerptLength; i++)
        {
            text.Append('\'').Append(Excerpt(arguments[i], MaxExcerptLength - bytes)).Append("' ");
            bytes += arguments[i].Length + 3;
        }
        return text.ToString();
    }

    public static string WrongArity(string command) => $"ERR wrong number of arguments for '{command}' command";

    /// <summary>Decodes client-supplied bytes as UTF-8 for use in an error message, and truncates long input.</summary>
    public static string Excerpt(byte[] text, int maxLength = MaxExcerptLength) =>
        Encoding.UTF8.GetString(text.AsSpan(0, Math.Min(maxLength, text.Length)));
}
