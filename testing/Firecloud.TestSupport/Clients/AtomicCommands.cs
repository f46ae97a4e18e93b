using System.Globalization;

namespace Firecloud.TestSupport.Clients;

/// <summary>
/// Wraps Redis commands so that they run atomically. The last reply is an array with the reply of each command.
/// </summary>
internal static class AtomicCommands
{
    // The script's arguments list the commands to run. Each command is preceded by its length, which includes the command name.
    private const string Script = """
        local replies, at = {}, 1
        while at <= #ARGV do
          local count = tonumber(ARGV[at])
          replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, at + count))
          at = at + count + 1
        end
        return replies
        """;

    /// <summary>Wraps the commands in MULTI and EXEC.</summary>
    public static string[][] InMulti(IEnumerable<string[]> commands) =>
        [
            ["MULTI"],
            .. commands,
            ["EXEC"],
        ];

    /// <summary>Returns an EVAL command whose script calls the commands and declares the given keys.</summary>
    public static string[] InScript(IEnumerable<string[]> commands, IReadOnlyCollection<string> keys) =>
        ["EVAL", Script, Format(keys.Count), .. keys, .. commands.SelectMany(words => words.Prepend(Format(words.Length)))];

    private static string Format(int number) => number.ToString(CultureInfo.InvariantCulture);
}
