using System.CommandLine;
using Firecloud.Actors.Settings;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands;

/// <summary>Defines the <c>hash-password</c> command.</summary>
internal static class HashPasswordCommand
{
    private const int MinPasswordLength = 8;

    public static Command Create()
    {
        var hash = new Command(
            "hash-password",
            "Read a chosen password from the first line of standard input and print its hash for use in firecloud.security.users. The hash is slow to check, so use new-password for applications."
        );
        hash.SetAction(_ => HashPassword());
        return hash;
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
