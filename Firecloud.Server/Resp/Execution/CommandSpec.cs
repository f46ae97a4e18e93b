// Each Redis command is defined as data. The same definition drives command dispatch, the output of COMMAND, and the generated
// docs/reference/redis-commands.md.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>The properties of a command, corresponding to the flags that the Redis COMMAND command reports.</summary>
[Flags]
internal enum CommandFlags
{
    /// <summary>The command has no flags.</summary>
    None = 0,

    /// <summary>The command may modify keys.</summary>
    Write = 1,

    /// <summary>The command reads keys but does not modify them.</summary>
    ReadOnly = 2,

    /// <summary>The command is administrative and requires the admin permission.</summary>
    Admin = 4,

    /// <summary>The command may run before the client has authenticated.</summary>
    NoAuth = 8,

    /// <summary>The cost of the command does not grow with the size of the store.</summary>
    Fast = 16,

    /// <summary>The command may block until a collection has an element for it.</summary>
    Blocking = 32,
}

/// <summary>
/// The positions of the keys among a command's arguments, in the format of the Redis COMMAND command. Position 0 is the command
/// name.
/// </summary>
/// <param name="First">The position of the first key, or 0 if the command has no keys.</param>
/// <param name="Last">The position of the last key. A negative value counts from the end.</param>
/// <param name="Step">The distance between the positions of consecutive keys.</param>
internal readonly record struct KeyPositions(int First, int Last, int Step)
{
    /// <summary>Gets the key positions of a command whose only key is its first argument.</summary>
    public static KeyPositions One => new(1, 1, 1);

    /// <summary>Gets the key positions of a command whose arguments are all keys.</summary>
    public static KeyPositions All => new(1, -1, 1);

    /// <summary>Gets the key positions of a command whose arguments are key-value pairs.</summary>
    public static KeyPositions Pairs => new(1, -1, 2);

    /// <summary>
    /// Gets the position of the numkeys argument, which specifies how many keys follow it, or 0 if the command has none. An
    /// invalid numkeys value is treated as zero keys here, so the command's handler must reject it.
    /// </summary>
    public int CountAt { get; init; }

    /// <summary>Gets the function that finds further keys among the command's options, or null.</summary>
    public Func<byte[][], IEnumerable<byte[]>>? FindInOptions { get; init; }

    /// <summary>Gets a value indicating whether the command has no keys.</summary>
    public bool IsEmpty => First == 0 && CountAt == 0 && FindInOptions is null;

    /// <summary>Returns the first of <see cref="GetKeys"/>, or null. Only a search of the options allocates memory.</summary>
    public byte[]? GetFirstKey(byte[][] arguments)
    {
        if (First > 0)
            return First < arguments.Length ? arguments[First] : null;
        if (FindInOptions is not null)
            return FindInOptions(arguments).FirstOrDefault();
        var hasCount = CountAt > 0 && CountAt + 1 < arguments.Length;
        return hasCount && RespNumber.TryParse(arguments[CountAt], out var count) && count > 0 ? arguments[CountAt + 1] : null;
    }

    /// <summary>Returns an upper bound for the number of keys. A command with fixed key positions allocates no memory.</summary>
    public int GetMaxCount(byte[][] arguments) =>
        this is { Last: >= 0, CountAt: 0, FindInOptions: null } ? Last : GetKeys(arguments).Count();

    /// <summary>Extracts the keys from a command's arguments.</summary>
    /// <param name="arguments">The command name followed by its arguments.</param>
    public IEnumerable<byte[]> GetKeys(byte[][] arguments)
    {
        var last = Last < 0 ? arguments.Length + Last : Math.Min(Last, arguments.Length - 1);
        for (var i = First; First > 0 && i <= last; i += Step)
            yield return arguments[i];
        foreach (var key in FindInOptions?.Invoke(arguments) ?? [])
            yield return key;
        if (
            CountAt == 0
            || CountAt >= arguments.Length
            || !RespNumber.TryParse(arguments[CountAt], out var count)
            || count >= arguments.Length - CountAt
        )
            yield break;
        for (var i = 1; i <= count; i++)
            yield return arguments[CountAt + i];
    }
}

/// <summary>The definition of a Redis command, including its metadata, documentation and handler.</summary>
/// <param name="Name">The command name in upper case.</param>
/// <param name="Arity">The number of arguments, including the command name. A negative value -N means at least N.</param>
/// <param name="Flags">The flags that classify the command, such as write or admin.</param>
internal sealed record CommandSpec(string Name, int Arity, CommandFlags Flags)
{
    /// <summary>The <see cref="Atomicity"/> of a command that runs as a transaction if it has several keys.</summary>
    public const string AtomicOverAllKeys = "Atomic over all of its keys.";

    /// <summary>The group of the commands that need the scripting right.</summary>
    public const string ScriptingGroup = "scripting";

    /// <summary>The group of the unsupported commands, which return an error that suggests an alternative.</summary>
    public const string UnsupportedGroup = "refused";

    /// <summary>The placeholder definition for an unrecognized command name.</summary>
    public static readonly CommandSpec Unknown = new("UNKNOWN", -1, CommandFlags.None) { Summary = "" };

    /// <summary>Gets the command name in lower case, as used in error messages and in the output of COMMAND.</summary>
    public string LowerName { get; } = Name.ToLowerInvariant();

    /// <summary>The human-readable syntax of the command's arguments.</summary>
    public string Syntax { get; init; } = "";

    /// <summary>A short user-facing description of the command.</summary>
    public required string Summary { get; init; }

    /// <summary>
    /// The command group. This is a Redis group (connection, server, string, hash, list, set, sorted-set, stream, hyperloglog,
    /// generic, transactions, scripting or pubsub), or "firecloud" for Firecloud's extensions.
    /// </summary>
    public string Group
    {
        get;
        init
        {
            field = value;
            RequiredKind = value switch
            {
                "string" or "hyperloglog" => ValueKind.String,
                "hash" => ValueKind.Hash,
                "list" => ValueKind.List,
                "set" => ValueKind.Set,
                "sorted-set" => ValueKind.SortedSet,
                "stream" => ValueKind.Stream,
                _ => null,
            };
        }
    } = "";

    /// <summary>
    /// Gets the type of value that the command requires, or null if it accepts any type. On a key of another type, the command
    /// returns WRONGTYPE and changes nothing.
    /// </summary>
    public ValueKind? RequiredKind { get; private init; }

    /// <summary>The Redis version that introduced the command, or the Firecloud version for a Firecloud extension.</summary>
    public string Since { get; init; } = "1.0.0";

    /// <summary>The positions of the keys among the command's arguments.</summary>
    public KeyPositions Keys { get; init; }

    /// <summary>The positions of the shard channels, which COMMAND reports as keys because clients route by them.</summary>
    public KeyPositions? ShardChannels { get; init; }

    /// <summary>True if the channels of the command are shard channels.</summary>
    public bool IsSharded => ShardChannels is not null;

    /// <summary>True if the first argument is a channel name, which is authorized and audited like a key.</summary>
    public bool HasChannel { get; init; }

    /// <summary>
    /// A user-facing description of the command's atomicity, or null if the whole command is atomic on its single key.
    /// </summary>
    public string? Atomicity { get; init; }

    /// <summary>
    /// A user-facing description of the differences from Redis, or null if there are none. Every difference that the
    /// compatibility tests find must be listed here.
    /// </summary>
    public string? Differences { get; init; }

    /// <summary>The subcommand names of a container command such as CLIENT.</summary>
    public IReadOnlyList<string> Subcommands { get; init; } = [];

    /// <summary>The upper-case names of the subcommands that require the admin permission.</summary>
    public IReadOnlyList<string> AdminSubcommands { get; init; } = [];

    /// <summary>
    /// True if the command is audited like an admin command, with all its arguments, although it needs no admin permission. The
    /// arguments must not contain stored values.
    /// </summary>
    public bool IsAlwaysAudited { get; init; }

    /// <summary>
    /// True if the command can take milliseconds to encode its response or to compute a write from the values that it has read.
    /// Such a command always runs on the fair work queue. Other commands do so only if their connection uses much processor time.
    /// </summary>
    public bool IsExpensive { get; init; }

    /// <summary>
    /// True if the command depends only on whether its keys exist, so that a transaction need not keep their values in memory.
    /// </summary>
    public bool IgnoresValues { get; init; }

    /// <summary>True if the command may exceed the key limit of a transaction outside MULTI and scripts.</summary>
    public bool MayBeWide { get; init; }

    /// <summary>
    /// True if the command reads or compares key versions. Uncommitted values have no version, so the command never joins a
    /// transaction, and its operations are sent directly to the shard owners.
    /// </summary>
    public bool UsesVersions { get; init; }

    /// <summary>True for EVAL and its variants.</summary>
    public bool RunsScript => Keys.CountAt > 0 && Group == ScriptingGroup;

    /// <summary>True if the command itself reads or writes keys.</summary>
    public bool AccessesKeys => (Flags & (CommandFlags.ReadOnly | CommandFlags.Write)) != 0;

    /// <summary>True if the command is read-only and lacks the Fast flag. Such a command may be aborted at any time.</summary>
    public bool IsSlowRead => (Flags & (CommandFlags.ReadOnly | CommandFlags.Fast)) == CommandFlags.ReadOnly;

    /// <summary>
    /// The handler of a pipelined command. The handler adds the operations to the call and returns a
    /// delegate that writes the response.
    /// </summary>
    public Func<CommandCall, ResponseWriter>? Plan { get; init; }

    /// <summary>Gets the handler with which a script runs a command that has no <see cref="Plan"/>, or null.</summary>
    public Func<CommandCall, Workspace, ResponseWriter>? PlanInScript { get; init; }

    /// <summary>
    /// The asynchronous variant of Plan, for a pipelined command that yields while it is being prepared. The handler sets either
    /// the call's response or its <see cref="CommandCall.Command"/>.
    /// </summary>
    public Func<CommandCall, Task>? PlanInSteps { get; init; }

    /// <summary>
    /// The handler of a command that cannot be pipelined, because it modifies the session or runs several operations in sequence.
    /// The handler runs after all previous commands on the connection have completed.
    /// </summary>
    public Func<CommandCall, Task<ResponseWriter>>? Run { get; init; }

    /// <summary>Gets the predicate that selects <see cref="Run"/> instead of Plan for a command that has both handlers.</summary>
    public Predicate<CommandCall>? RunsWhen { get; init; }

    /// <summary>Returns the pipelined handler for a call, or null if the call must use <see cref="Run"/> instead.</summary>
    public Func<CommandCall, ResponseWriter>? GetPlan(CommandCall call) => RunsWhen?.Invoke(call) == true ? null : Plan;

    /// <summary>Returns true if the command accepts the given number of arguments.</summary>
    /// <param name="count">The number of arguments, including the command name.</param>
    public bool AcceptsArgumentCount(int count) => Arity >= 0 ? count == Arity : count >= -Arity;

    /// <summary>Returns the names that Redis uses for the command's flags.</summary>
    public IEnumerable<string> FlagNames()
    {
        if (Flags.HasFlag(CommandFlags.Write))
            yield return "write";
        if (Flags.HasFlag(CommandFlags.ReadOnly))
            yield return "readonly";
        if (Flags.HasFlag(CommandFlags.Admin))
            yield return "admin";
        if (Group == "pubsub")
            yield return "pubsub";
        if (Flags.HasFlag(CommandFlags.NoAuth))
            yield return "no_auth";
        if (Flags.HasFlag(CommandFlags.Fast))
            yield return "fast";
        if (Flags.HasFlag(CommandFlags.Blocking))
            yield return "blocking";
        if (Keys.CountAt > 0 || Keys.FindInOptions is not null)
            yield return "movablekeys";
    }
}
