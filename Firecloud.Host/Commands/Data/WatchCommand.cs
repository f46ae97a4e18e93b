using System.CommandLine;
using Firecloud.Client;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands.Data;

/// <summary>Defines the <c>watch</c> command, which prints changes to keys as they occur.</summary>
internal static class WatchCommand
{
    public static Command Create(Option<bool> json)
    {
        var prefix = new Argument<string>("PREFIX")
        {
            Description = "Watch only the keys that have this prefix.",
            DefaultValueFactory = _ => "",
        };
        var changes = new Option<bool>("--changes")
        {
            Description = "Print only new changes, without first listing the existing keys.",
        };
        var command = ClientCommands.AddConnectionOptions(
            new Command(
                "watch",
                "Watch keys for changes. Each line contains the event (set or deleted), the key and the value, separated by tabs and with backslash escapes. The "
                    + "'caughtup' event marks the end of the existing keys. The 'gap' event means that changes may have been missed, and all existing keys are listed again."
            )
        );
        command.Arguments.Add(prefix);
        command.Options.Add(changes);
        command.Options.Add(json);
        command.SetAction((parseResult, cancellationToken) => ClientCommands.RunOnRangeAsync(parseResult, async client =>
                {
                    var options = new WatchOptions { OnlyChanges = parseResult.GetValue(changes) };
                    var closed = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
                    StandardOutput.OnClosed(() => closed.SetException(new IOException("Broken pipe")));
                    var events = client.WatchAsync(parseResult.GetValue(prefix)!, options, cancellationToken);
                    await await Task.WhenAny(PrintAsync(events, parseResult.GetValue(json)), closed.Task);
                    return ExitCodes.Success;
                }));
        return command;
    }

    private static async Task PrintAsync(IAsyncEnumerable<WatchEvent> events, bool json)
    {
        await foreach (var change in events)
            Printer.PrintRow(json, change.Kind.ToString().ToLowerInvariant(), change.Key.Bytes, change.Entry);
    }
}
