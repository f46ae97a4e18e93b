using System.CommandLine;
using Firecloud.Client;

namespace Firecloud.Host.Commands;

/// <summary>watch: says what changes.</summary>
internal static class WatchCommand
{
    public static Command Create(Option<bool> json)
    {
        var prefix = new Argument<string>("PREFIX") { Description = "What the keys begin with.", DefaultValueFactory = _ => "" };
        var changes = new Option<bool>("--changes") { Description = "Only what changes from now on, not what is there." };
        var command = ClientCommands.AddOptionsTo(
            new Command(
                "watch",
                "Print one line per event: set or deleted, the key and the value, separated by tabs and with backslash escapes. After "
                    + "'current', only changes follow. After 'gap', changes may have been missed and all existing keys follow."
            )
        );
        command.Arguments.Add(prefix);
        command.Options.Add(changes);
        command.Options.Add(json);
        command.SetAction((parsed, stop) => ClientCommands.RunAsync(parsed, async (client, _) =>
                {
                    var options = new WatchOptions { OnlyChanges = parsed.GetValue(changes) };
                    var closed = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
                    StandardOutput.WhenClosed(() => closed.SetException(new IOException("Broken pipe")));
                    var events = client.WatchAsync(parsed.GetValue(prefix)!, options, stop);
                    await await Task.WhenAny(PrintAsync(events, parsed.GetValue(json)), closed.Task);
                    return ExitCodes.Done;
                }));
        return command;
    }

    private static async Task PrintAsync(IAsyncEnumerable<WatchEvent> events, bool json)
    {
        try
        {
            await foreach (var change in events)
                Printer.Row(json, change.Kind.ToString().ToLowerInvariant(), change.Key.Bytes, change.Entry);
        }
        catch (ArgumentException e)
        {
            throw new BadInputException(e.Message);
        }
    }
}
