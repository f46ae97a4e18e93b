using System.CommandLine;
using Firecloud.Host.Shared;

namespace Firecloud.Host.Commands;

/// <summary>Defines the <c>scan</c> command, which lists the keys that have a given prefix.</summary>
internal static class ScanCommand
{
    public static Command Create(Option<bool> json)
    {
        var prefix = new Argument<string>("PREFIX")
        {
            Description = "List only the keys that have this prefix.",
            DefaultValueFactory = _ => "",
        };
        var values = new Option<bool>("--values")
        {
            Description = "Also print the value of each key, separated from the key by a tab.",
        };
        var command = ClientCommands.AddConnectionOptions(
            new Command(
                "scan",
                "List keys, one per line, in no particular order. Special characters are printed as backslash escapes."
            )
        );
        command.Arguments.Add(prefix);
        command.Options.Add(values);
        command.Options.Add(json);
        command.SetAction((parseResult, cancellationToken) => ClientCommands.RunAsync(parseResult, async (client, _) =>
                {
                    var keyPrefix = parseResult.GetValue(prefix)!;
                    if (parseResult.GetValue(values))
                        await foreach (var (key, entry) in client.EntriesAsync(keyPrefix, cancellationToken))
                            Printer.PrintRow(parseResult.GetValue(json), null, key.Bytes, entry);
                    else
                        await foreach (var key in client.KeysAsync(keyPrefix, cancellationToken))
                            Printer.PrintRow(parseResult.GetValue(json), null, key.Bytes, null);
                    return ExitCodes.Success;
                }));
        return command;
    }
}
