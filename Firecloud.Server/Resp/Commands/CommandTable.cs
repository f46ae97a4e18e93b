using System.Collections.Frozen;
using System.Text;
using Firecloud.Server.Resp.Commands.Clients;
using Firecloud.Server.Resp.Commands.Collections;
using Firecloud.Server.Resp.Commands.Keyspace;
using Firecloud.Server.Resp.Commands.Node;
using Firecloud.Server.Resp.Commands.Streams;
using Firecloud.Server.Resp.Commands.Strings;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands;

/// <summary>
/// The table of all known Redis commands. Each definition is declared next to its handler and is collected here.
/// </summary>
internal static class CommandTable
{
    private const int MaxNameLength = 32;

    /// <summary>The rule that rejects a command from its announced sizes, before its arguments are received.</summary>
    public static readonly SizeRule SizeRule = (name, count, bytes) => CommandRules.ValidateSize(Find(name), count, bytes);

    private static readonly CommandSpec[] Implemented =
    [
        .. ConnectionCommands.All,
        .. ClientCommand.All,
        .. ServerCommands.All,
        .. ReplicationCommands.All,
        .. DiagnosticCommands.All,
        .. CommandCommand.All,
        .. StringCommands.All,
        .. MultiSetCommands.All,
        .. SubstringCommands.All,
        .. BitCommands.All,
        .. BitFieldCommands.All,
        .. HyperLogLogCommands.All,
        .. SortCommands.All,
        .. InGroup("hash", HashCommands.All, HashFieldCommands.All),
        .. InGroup("list", ListCommands.All, PopCommands.ForLists, BlockingCommands.ForLists),
        .. InGroup("set", SetCommands.All, PopCommands.ForSets, CombiningCommands.ForSets),
        .. InGroup("sorted-set", SortedSetCommands.All, SortedSetRangeCommands.All, CombiningCommands.ForSortedSets),
        .. InGroup("sorted-set", PopCommands.ForSortedSets, BlockingCommands.ForSortedSets),
        .. InGroup("stream", StreamCommands.All, StreamRead.All, StreamInfoCommand.All),
        .. InGroup("stream", StreamGroupCommand.All, PendingEntryCommands.All, StreamDeleteCommands.All),
        .. LcsCommand.All,
        .. ObjectCommand.All,
        .. TransactionCommands.All,
        .. ScriptCommands.All,
        .. CounterCommands.All,
        .. KeyCommands.All,
        .. ExpiryCommands.All,
        .. ScanCommands.All,
        .. RangeCommands.All,
        .. FirecloudCommands.All,
        .. LockCommands.All,
        .. PushCommands.All,
        .. PublishCommands.All,
    ];

    // If a command is both implemented and listed as unsupported, the implementation takes precedence.
    private static readonly FrozenDictionary<string, CommandSpec>.AlternateLookup<ReadOnlySpan<char>> ByName = Implemented
        .Concat(UnsupportedCommands.All.ExceptBy(Implemented.Select(c => c.Name), c => c.Name))
        .ToFrozenDictionary(c => c.Name, StringComparer.OrdinalIgnoreCase)
        .GetAlternateLookup<ReadOnlySpan<char>>();

    /// <summary>Gets the supported commands, sorted by name.</summary>
    public static IReadOnlyList<CommandSpec> Supported { get; } = [.. Implemented.OrderBy(c => c.Name, StringComparer.Ordinal)];

    /// <summary>Returns the definition of a command, or null if the name is unknown.</summary>
    /// <param name="name">The command name, which is matched case-insensitively.</param>
    public static CommandSpec? Find(ReadOnlySpan<byte> name)
    {
        if (name.Length is 0 or > MaxNameLength)
            return null;
        Span<char> text = stackalloc char[MaxNameLength];
        var length = Encoding.Latin1.GetChars(name, text);
        return ByName.TryGetValue(text[..length], out var spec) ? spec : null;
    }

    // The collection types share handlers, which derive the type from the group (see CommandSpec.RequiredKind).
    private static IEnumerable<CommandSpec> InGroup(string group, params CommandSpec[][] tables) =>
        tables.SelectMany(table => table).Select(spec => spec with { Group = group });
}
