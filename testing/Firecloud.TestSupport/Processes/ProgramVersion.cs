using System.Text.RegularExpressions;

namespace Firecloud.TestSupport.Processes;

/// <summary>Determines the version of an installed program.</summary>
internal static partial class ProgramVersion
{
    /// <summary>Returns the first version number that the program prints for the option --version.</summary>
    /// <exception cref="SetupException">The program is not installed or prints no version.</exception>
    public static async Task<string> ReadAsync(string program)
    {
        var result = await Command.RunAsync(Command.Program(Command.Find(program) ?? program, "--version"));
        var version = VersionNumber().Match(result.Output);
        return version.Success ? version.Value : throw new SetupException($"'{program} --version' printed no version: {result}");
    }

    [GeneratedRegex(@"\d+(\.\d+)+")]
    private static partial Regex VersionNumber();
}
