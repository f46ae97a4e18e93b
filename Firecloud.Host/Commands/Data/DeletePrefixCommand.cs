using System.CommandLine;
using Firecloud.Client;
using Firecloud.Client.Backup;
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
            new Command("delete-prefix", "Delete all keys that have a prefix. If the command is interrupted, run it again.")
        );
        command.Arguments.Add(prefix);
        command.Options.Add(json);
        command.SetAction((parseResult, cancellationToken) => ClientCommands.RunOnRangeAsync(parseResult, async client =>
                {
                    var isJson = parseResult.GetValue(json);
                    var keys = await ProgressBar.RunAsync(isJson, bar =>
                        DeleteAsync(client, parseResult.GetValue(prefix)!, bar, cancellationToken)
                    );
                    var text = $"Deleted {Printer.FormatCount(keys, "key")}";
                    return Printer.PrintResult(isJson, ExitCodes.Success, text, ("keys", keys));
                }));
        return command;
    }

    private static async Task<long> DeleteAsync(
        FirecloudClient client,
        string prefix,
        IProgress<BackupProgress>? bar,
        CancellationToken stop
    )
    {
        // The progress bar needs the total. Counting the keys takes much less time than deleting them.
        var progress = bar is null ? null : new DeletionProgress(bar, await client.CountAsync(KeyRange.Prefix(prefix), stop));
        return await client.DeletePrefixAsync(prefix, progress, stop);
    }

    private sealed class DeletionProgress(IProgress<BackupProgress> bar, long total) : IProgress<long>
    {
        public void Report(long value) =>
            bar.Report(new BackupProgress("delete", (double)value / Math.Max(value, total), value, 0));
    }
}
