using System.CommandLine;
using Firecloud.Client;
using Firecloud.Client.Ranges;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Messages;

namespace Firecloud.Host.Commands.Data;

/// <summary>Defines the <c>delete-prefix</c> command, which deletes all keys that have a given prefix.</summary>
internal static class DeletePrefixCommand
{
    private const int SampleKeys = 10;

    private static readonly Option<bool> DryRun = new("--dry-run")
    {
        Description = $"Count the keys and list the first {SampleKeys}, but delete nothing.",
    };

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
        command.Options.Add(DryRun);
        command.Options.Add(json);
        command.SetAction((parseResult, stop) => ClientCommands.RunOnRangeAsync(parseResult, async client =>
                {
                    var isJson = parseResult.GetValue(json);
                    var database = KeyValueArguments.GetDatabase(parseResult);
                    var start = parseResult.GetValue(prefix)!;
                    var isDryRun = parseResult.GetValue(DryRun);
                    var keys = isDryRun
                        ? await PreviewAsync(client, KeyRange.Prefix(start) with { Database = database }, isJson, stop)
                        : await ProgressBar.RunAsync(isJson, bar =>
                            PrefixDeletion.RunAsync(client.Operations, start, database, bar, stop)
                        );
                    PrefixWildcards.ThrowIfUnmatched(start, keys);
                    var text = $"{(isDryRun ? "Would delete" : "Deleted")} {Printer.FormatCount(keys, "key")}";
                    return Printer.PrintResult(isJson, ExitCodes.Success, text, ("keys", keys));
                }));
        return command;
    }

    private static async Task<long> PreviewAsync(FirecloudClient client, KeyRange range, bool json, CancellationToken stop)
    {
        var keys = 0L;
        var pages = FirecloudScans.ReadPagesAsync(client.Operations, range, null, new(RangeExtent.Keys));
        await foreach (var page in pages.Select(each => each.ToNames(range.Database)).WithCancellation(stop))
        {
            foreach (var entry in page.Entries)
            {
                if (++keys <= SampleKeys)
                    Printer.PrintRow(json, null, entry.Key.Bytes, null);
            }
        }
        return keys;
    }
}
