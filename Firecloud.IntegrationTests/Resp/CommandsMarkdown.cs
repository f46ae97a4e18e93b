using System.Text;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>
/// Generates the command reference docs/reference/redis-commands.md from the command table, so that the documentation matches the
/// implementation.
/// </summary>
internal static class CommandsMarkdown
{
    private static readonly (string Group, string Title)[] Groups =
    [
        ("string", "Values"),
        ("hash", "Hashes"),
        ("list", "Lists"),
        ("set", "Sets"),
        ("sorted-set", "Sorted sets"),
        ("stream", "Streams"),
        ("hyperloglog", "HyperLogLogs"),
        ("generic", "Keys"),
        ("transactions", "Transactions"),
        ("scripting", "Scripts"),
        ("pubsub", "Publish and subscribe"),
        ("firecloud", "Firecloud extensions"),
        ("connection", "Connection"),
        ("server", "Server"),
    ];

    private const string Introduction = """
        # Redis command reference

        This page is generated from the server's command table, and a test checks that it is up to date. To enable
        the Redis protocol and to configure users, TLS and limits, see [Redis protocol](redis-protocol.md).
        [Redis library compatibility](redis-compatibility.md) lists the libraries that work with these commands.

        Every node accepts every command, over both RESP2 and RESP3. A read returns the latest value regardless of which node receives it. All
        commands on a single key are linearizable ([Guarantees](../concepts/guarantees.md)), unless the command's "Atomicity" note states otherwise.

        ## Before you start
        - **Atomicity.** A command with several keys, such as MSET or RENAME, and a transaction (MULTI, EXEC, WATCH) are atomic over all of their
          keys. They can use at most 8,192 keys and, by default, write at most 16 MiB. See [Transactions](redis-protocol.md#transactions).
          MGET, MSET, DEL and similar commands accept [up to 131,072 keys](redis-protocol.md#commands-with-many-keys).
        - **Pipelining.** The commands of a connection take effect in the order sent. See [Pipelines](redis-protocol.md#pipelines).
        - **Errors.** After an `UNKNOWN` or `PARTIAL` error, or if the connection is lost before the response arrives, the command may have been
          applied. See [Handling an unknown outcome](../concepts/guarantees.md#handling-an-unknown-outcome).
          Any other error means that the command was not applied, except that a script keeps the writes before its error.
        - **Implicit transactions.** Some client libraries wrap every pipeline in MULTI and EXEC. The limits of a transaction then apply to the
          pipeline. If you do not need atomicity, a plain pipeline is faster (in Python, use `pipeline(transaction=False)`).
        - **Reported version.** Firecloud identifies itself as Redis 8.4, the first version with commands that release a lock safely (DELEX, SET IFEQ).
        - **Expiration.** The time on which most members agree determines when a key expires, and relative times are measured from that time too.
          The client's clock does not affect expiration.
          An expired key never reappears (see expiration in [Replication protocol](../internals/protocol.md)). Setting or removing an
          expiration is a write and gives the key a new version.
        - **Locks.** FIRECLOUD.LOCK returns a *fencing token*, a string of 58 characters. In ordinal (bytewise) order, the token is greater than every
          earlier token for that lock, even if the lock was released or expired in between. A holder that is paused for longer than its lease does not
          know that it has lost the lock. Pass the token to the protected resource, which should reject any token lower than the highest that it has
          seen. Give each holder a unique name. Locks have their own namespace, which they share with the .NET client, so commands such as SET, DEL,
          SCAN and FLUSHALL neither see nor change them. A user's key prefixes also apply to lock names. See [Distributed locks](../guides/lock.md#lock-names).
        - **Size limits.** By default, a key can be 1 byte to 1 KiB long, and a string or an element of a
          [collection](redis-protocol.md#collections) can be up to 1 MiB long. The empty key is refused.
        - **Redis Cluster clients need their own port.** Only the [Redis Cluster listener](redis-protocol.md#redis-cluster) has
          the CLUSTER command and returns MOVED.

        """;

    /// <summary>Returns the complete command reference as Markdown.</summary>
    public static string Print()
    {
        var text = new StringBuilder(Introduction.ReplaceLineEndings("\n"));
        AppendLine(text, "");
        AppendLine(text, "## Firecloud-specific errors");
        AppendLine(text, "Some client libraries retry `LOADING`, which is safe. They do not retry the other errors.");
        AppendLine(text, "");
        AppendLine(text, "| Error prefix | Meaning |");
        AppendLine(text, "| --- | --- |");
        foreach (var (word, meaning) in RespErrors.Prefixes)
            AppendLine(text, $"| `{word}` | {meaning} |");
        foreach (var (group, title) in Groups)
        {
            AppendLine(text, "");
            AppendLine(text, $"## {title}");
            foreach (var spec in CommandTable.Supported.Where(s => s.Group == group))
                Print(text, spec);
        }
        AppendLine(text, "");
        AppendLine(text, "## Unsupported commands");
        AppendLine(text, "Firecloud recognizes these commands and returns `ERR unknown command`, followed by an alternative.");
        AppendLine(text, "");
        AppendLine(text, "| Category | Alternative | Commands |");
        AppendLine(text, "| --- | --- | --- |");
        var supported = CommandTable.Supported.Select(spec => spec.Name);
        foreach (var (family, alternative, names) in UnsupportedCommands.Families)
            AppendLine(text, $"| {family} | {alternative} | {string.Join(", ", names.Except(supported))} |");
        return text.ToString();
    }

    private static void Print(StringBuilder text, CommandSpec spec)
    {
        AppendLine(text, "");
        AppendLine(text, $"### {spec.Name}");
        AppendLine(text, $"`{(spec.Name + " " + spec.Syntax).Trim()}`: {spec.Summary}");
        var permission =
            spec.Flags.HasFlag(CommandFlags.Admin) ? "admin"
            : spec.Flags.HasFlag(CommandFlags.Write) ? "write"
            : null;
        if (permission is not null)
            AppendLine(text, $"- Required permission: `{permission}`.");
        if (spec.Atomicity is not null)
            AppendLine(text, $"- Atomicity: {spec.Atomicity}");
        if (spec.Differences is not null)
            AppendLine(text, $"- Differences from Redis: {spec.Differences}");
    }

    private static void AppendLine(StringBuilder text, string line) => text.Append(line).Append('\n');
}
