using System.Collections.Frozen;
using System.Text;

namespace Firecloud.Server.Resp.Commands;

/// <summary>
/// The table of all known Redis commands. Each definition is declared next to its handler and is collected here.
/// </summary>
internal static class CommandTable
{
    private const int MaxNameLength = 32;

    /// <summary>The placeholder definition for an unrecognized command name.</summary>
    public static readonly CommandSpec Unknown = new("UNKNOWN", -1, CommandFlags.None) { Summary = "", Group = "" };

    private static readonly FrozenDictionary<string, CommandSpec> ByName = (
        (IEnumerable<CommandSpec>)
            [
                .. ConnectionCommands.All,
                .. ClientCommand.All,
                .. ServerCommands.All,
                .. CommandCommand.All,
                .. StringCommands.All,
                .. SubstringCommands.All,
                .. BitCommands.All,
                .. HashCommands.All,
                .. SetCommands.All,
                .. SortedSetCommands.All,
                .. SortedSetRangeCommands.All,
                .. CombiningCommands.All,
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
                .. UnsupportedCommands.All,
            ]
    ).ToFrozenDictionary(c => c.Name, StringComparer.OrdinalIgnoreCase);

    /// <summary>Gets the supported commands, sorted by name.</summary>
    public static IReadOnlyList<CommandSpec> Supported { get; } =
    [.. ByName.Values.Where(c => c.Group != UnsupportedCommands.Group).OrderBy(c => c.Name, StringComparer.Ordinal)];

    /// <summary>Returns the definition of a command, or null if the name is unknown.</summary>
    /// <param name="name">The command name, which is matched case-insensitively.</param>
    public static CommandSpec? Find(ReadOnlySpan<byte> name)
    {
        if (name.Length is 0 or > MaxNameLength)
            return null;
        Span<char> text = stackalloc char[MaxNameLength];
        var length = Encoding.Latin1.GetChars(name, text);
        return ByName.GetAlternateLookup<ReadOnlySpan<char>>().TryGetValue(text[..length], out var spec) ? spec : null;
    }
}
