using System.CommandLine;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Common.Files;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands;

/// <summary>Defines the <c>new-password</c> command.</summary>
internal static class NewPasswordCommand
{
    private static readonly Argument<string> FileArgument = new("FILE")
    {
        Description = "The file that receives the password. It must not exist.",
    };

    public static Command Create()
    {
        var command = new Command(
            "new-password",
            "Generate a random password, save it to a private file and print its hash for use in firecloud.security.users."
        );
        command.Arguments.Add(FileArgument);
        command.SetAction(parseResult => Generate(parseResult.GetValue(FileArgument)!));
        return command;
    }

    private static int Generate(string path)
    {
        var (password, hash) = PasswordHash.Generate();
        try
        {
            // The file has no line break, which would become part of the password in a Kubernetes Secret.
            using var file = new FileStream(path, FileMode.CreateNew, FileAccess.Write);
            file.Write(Encoding.UTF8.GetBytes(password));
            DurableFiles.Sync(file);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException)
        {
            Printer.PrintError($"Failed to save the password: {e.Message} Specify a new file in a writable directory.");
            return ExitCodes.BadInput;
        }
        Console.WriteLine(hash);
        return ExitCodes.Success;
    }
}
