using System.CommandLine;
using System.Text;
using Firecloud.Client;

namespace Firecloud.Host.Commands;

/// <summary>watch: says what changes.</summary>
internal static class WatchCommand
{
    public static Command Create()
    {
        var prefix = new Argument<string>("PREFIX") { Description = "What the keys begin with.", DefaultValueFactory = _ => "" };
        var changes = new Option<bool>("--changes") { Description = "Only what changes from now on, not what is there." };
        var command = ClientCommands.AddOptionsTo(
            new Command(
                "watch",
                "Print each change of a key: set or deleted, a tab, the key, a tab, the value. current: what follows are changes. gap: some may have been missed; all keys "
                    + "that are there follow."
            )
        );
        command.Arguments.Add(prefix);
        command.Options.Add(changes);
        command.SetAction((parsed, stop) => ClientCommands.RunAsync(parsed, async (client, _) =>
                {
                    var options = new WatchOptions { OnlyChanges = parsed.GetValue(changes) };
                    try
                    {
                        await foreach (var told in client.WatchAsync(parsed.GetValue(prefix)!, options, stop))
                        {
                            var what = told.Kind.ToString().ToLowerInvariant();
                            var key = told.Key.Bytes is null ? "" : $"\t{Encoding.UTF8.GetString(told.Key.Bytes)}";
                            Console.WriteLine($"{what}{key}{(told.Entry is null ? "" : $"\t{told.Entry.Text}")}");
                        }
                    }
                    catch (ArgumentException e)
                    {
                        throw new BadInputException(e.Message);
                    }
                    return ExitCodes.Done;
                }));
        return command;
    }
}
