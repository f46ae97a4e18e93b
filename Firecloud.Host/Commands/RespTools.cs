using System.CommandLine;
using Firecloud.Actors.Settings;
using Firecloud.Host.Shared;
using Firecloud.Server.Resp.Commands;

namespace Firecloud.Host.Commands;

/// <summary>
/// Defines the <c>hash-password</c> command and the hidden <c>commands-md</c> command, which generates
/// docs/reference/redis-commands.md.
/// </summary>
internal static class RespTools
{
    private const int MinPasswordLength = 8;

    public static IEnumerable<Command> CreateAll()
    {
        var hash = new Command(
            "hash-password",
            "Read a password from the first line of standard input and print its hash for use in firecloud.security.users."
        );
        hash.SetAction(_ => HashPassword());
        yield return hash;
        var commands = new Command("commands-md", "Generate the contents of docs/reference/redis-commands.md.") { Hidden = true };
        commands.SetAction(_ =>
        {
            Console.Write(CommandsMarkdown.Print());
            return ExitCodes.Success;
        });
        yield return commands;
    }

    private static int HashPassword()
    {
        var password = Console.ReadLine() ?? "";
        if (password.Length < MinPasswordLength)
        {
            Printer.PrintError(
                $"The password is too short ({Printer.FormatCount(password.Length, "character")}). Use at least {MinPasswordLength} characters."
            );
            return ExitCodes.BadInput;
        }
        Console.WriteLine(PasswordHash.Create(password));
        return ExitCodes.Success;
    }
}
