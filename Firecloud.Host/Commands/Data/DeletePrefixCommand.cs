using System.CommandLine;
using Firecloud.Client.Ranges;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands.Data;

/// <summary>Defines the <c>delete-prefix</c> command, which deletes all keys that have a given prefix.</summary>
internal static class DeletePrefixCommand
{
    public static Command Create(Option<bool> json)
    {
        var prefix = new Argument<string>("PREFIX") { Description = "The prefix of the keys to delete. It must not be empty." };
        prefix.Validators.Add(result =>
        {
            if (result.Tokens is [{ Value: "" }])
                result.AddError(PrefixDeletion.EmptyPrefixError);
        });
        var command = ClientCommands.AddConnectionOptions(
            new Command(
                "delete-prefix",
                "Delete a database's keys that have a prefix. If the command is interrupted, run it again."
            )
        );
        command.Arguments.Add(prefix);
        command.Options.Add(KeyValueArguments.DatabaseOption);
        command.Options.Add(json);
        command.SetAction((parseResult, cancellationToken) => ClientCommands.RunOnRangeAsync(parseResult, async client =>
                {
                    var isJson = parseResult.GetValue(json);
                    var database = KeyValueArguments.GetDatabase(parseResult);
                    var keys = await ProgressBar.RunAsync(isJson, bar =>
                        PrefixDeletion.RunAsync(
                            client.Operations,
                            parseResult.GetValue(prefix)!,
                            database,
                            bar,
                            cancellationToken
                        )
                    );
                    var text = $"Deleted {Printer.FormatCount(keys, "key")}";
                    return Printer.PrintResult(isJson, ExitCodes.Success, text, ("keys", keys));
                }));
        return command;
    }
}
