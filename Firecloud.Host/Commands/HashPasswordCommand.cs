using System.CommandLine;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands;

/// <summary>Defines the <c>hash-password</c> command.</summary>
internal static class HashPasswordCommand
{
    private const int MinPasswordLength = 8;
    private const char EndOfInput = '\u0004'; // Ctrl-D
    private const char EraseLine = '\u0015'; // Ctrl-U

    public static Command Create()
    {
        var hash = new Command(
            "hash-password",
            "Prompt for a chosen password, or read it from the first line of standard input, and print its hash for use in firecloud.security.users. The hash is slow to check, so use new-password for applications."
        );
        hash.SetAction(_ => HashPassword());
        return hash;
    }

    private static int HashPassword()
    {
        var password = Console.IsInputRedirected ? ReadFirstLine() : Prompt();
        if (password.AsSpan().ContainsAny('\0', '\uFFFD'))
        {
            Printer.PrintError("The password is not valid UTF-8. Save it as UTF-8.");
            return ExitCodes.BadInput;
        }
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

    private static string ReadFirstLine()
    {
        using var reader = new StreamReader(Console.OpenStandardInput());
        return reader.ReadLine() ?? "";
    }

    private static string Prompt()
    {
        // This call turns off the terminal's echo, which must happen before the user starts to type.
        _ = Console.KeyAvailable;
        Console.Error.Write("Password: ");
        var password = new StringBuilder();
        while (Console.ReadKey(intercept: true) is { Key: not ConsoleKey.Enter, KeyChar: not EndOfInput } key)
        {
            if (key.Key == ConsoleKey.Backspace)
                password.Length = Math.Max(0, password.Length - 1);
            else if (key.KeyChar == EraseLine)
                password.Clear();
            else if (!char.IsControl(key.KeyChar))
                password.Append(key.KeyChar);
        }
        Console.Error.WriteLine();
        return password.ToString();
    }
}
