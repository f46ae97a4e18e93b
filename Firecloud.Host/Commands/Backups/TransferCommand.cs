using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Commands.Backups;

/// <summary>Determines what a <see cref="TransferCommand"/> reports and changes.</summary>
internal sealed record TransferPolicy(string StepName, bool IsDryRun, bool SkipsUnsupported, bool Overwrites)
{
    public bool Compares { get; init; } = true;

    public bool Verifies { get; init; }

    public bool DeletesExtraKeys { get; init; }

    /// <summary>Gets a value indicating whether a follower takes over all keys of the target afterwards.</summary>
    public bool Follows { get; init; }

    /// <summary>Gets the status of the keys that a dry run counts but does not list.</summary>
    public KeyStatus Unlisted { get; init; } = KeyStatus.Missing;
}

/// <summary>Runs the <see cref="Transfer"/> of a command, and prints the report.</summary>
internal sealed class TransferCommand(TransferPolicy policy, bool json, CancellationToken stop)
{
    public bool HasStartedWriting { get; private set; }

    /// <summary>Returns a function that prints the summary and returns the exit code.</summary>
    public async Task<Func<int>> RunAsync(ITransferSource from, ITransferTarget to, SizeLimits limits, bool canReadTwice = false)
    {
        using var transfer = new Transfer(from, to, stop);
        if (policy.Compares)
            await ShowProgressAsync(json, progress => transfer.CompareAsync(limits, TimeProvider.System, progress), stop);
        else if (canReadTwice)
            await ShowProgressAsync(json, transfer.CheckAsync, stop);
        return await ReportAndWriteAsync(transfer, to);
    }

    public static async Task ShowProgressAsync(bool json, Func<IProgress<BulkProgress>?, Task> run, CancellationToken stop) =>
        await ProgressBar.RunAsync(json, async progress =>
        {
            // WaitAsync is needed because neither standard input nor StackExchange.Redis observes the cancellation token.
            await Task.Run(() => run(progress), stop).WaitAsync(stop);
            return true;
        });

    public static string GetName(KeyStatus status) => status.ToString().ToLowerInvariant();

    private async Task<Func<int>> ReportAndWriteAsync(Transfer transfer, ITransferTarget target)
    {
        foreach (var (status, key, reason) in transfer.ReadFindings())
        {
            var needsConsent = status == KeyStatus.Unsupported || (status == KeyStatus.Different && !policy.Overwrites);
            if (policy.Verifies || needsConsent || (policy.IsDryRun && status != policy.Unlisted))
                Printer.PrintFinding(json, GetName(status), key, reason);
        }
        var different = transfer.Count(KeyStatus.Different);
        var extra = transfer.Count(KeyStatus.Extra);
        var toWrite = transfer.SelectedKeys;
        var unaccepted = policy.SkipsUnsupported ? 0 : transfer.Count(KeyStatus.Unsupported);
        if (policy.Verifies)
        {
            var total = toWrite + extra + unaccepted;
            var code = total == 0 ? ExitCodes.Success : ExitCodes.NegativeResult;
            return () => PrintSummary(transfer, code, $"Found {Printer.FormatCount(total, "difference")}");
        }

        List<string> refusals = [];
        if (unaccepted > 0)
            refusals.Add($"{Printer.FormatCount(unaccepted, "key")} cannot be copied. To accept that, add --skip-unsupported.");
        if (different > 0 && !policy.Overwrites && !target.KeepsExistingKeys)
            refusals.Add($"{Printer.FormatCount(different, "key")} would be replaced. To accept that, add --overwrite.");
        if (policy.DeletesExtraKeys && extra > 0 && toWrite + transfer.Count(KeyStatus.Equal) == 0)
            refusals.Add("The source has no keys to copy, so --delete-extra would delete all keys. Check the source.");
        if (policy.Follows && extra > 0 && !policy.DeletesExtraKeys)
            refusals.Add(
                $"Following would delete {Printer.FormatCount(extra, "extra key")}. To accept that, add --delete-extra."
            );
        // The application may have deleted the missing keys since an earlier switch.
        if (policy.Follows && different == 0 && toWrite > 0 && transfer.Count(KeyStatus.Equal) > 0 && !policy.Overwrites)
            refusals.Add("The cluster has the keys of an earlier import. If the application still uses Redis, add --overwrite.");
        if (refusals.Count > 0)
            throw new FirecloudRefusedException($"No keys were written. {string.Join(' ', refusals)}");

        var deleted = policy.DeletesExtraKeys ? extra : 0;
        var kept = target.KeepsExistingKeys ? different : 0;
        if (policy.IsDryRun)
        {
            await transfer.CheckTargetAsync(policy.DeletesExtraKeys);
            return () => PrintChanges(transfer, kept, $"Would write {Printer.FormatCount(toWrite, "key")} and delete {deleted}");
        }
        HasStartedWriting = true;
        await ShowProgressAsync(json, progress => transfer.WriteAsync(policy.StepName, policy.DeletesExtraKeys, progress), stop);
        // A key that is in use, such as a queue, can be absent during the comparison and exist again a moment later.
        foreach (var key in target.KeptKeys)
            Printer.PrintFinding(json, GetName(KeyStatus.Different), key, "The key was created during the restore.");
        var written = Printer.FormatCount(toWrite - target.KeptKeys.Count, "key");
        if (policy.Compares)
            return () => PrintChanges(transfer, kept + target.KeptKeys.Count, $"Wrote {written} and deleted {deleted}");
        var lines = transfer.WrittenRecords;
        return () =>
            Printer.PrintResult(json, ExitCodes.Success, $"Imported {Printer.FormatCount(lines, "line")}", ("lines", lines));
    }

    private int PrintChanges(Transfer transfer, long keptKeys, string text)
    {
        if (keptKeys == 0)
            return PrintSummary(transfer, ExitCodes.Success, text);
        var advice =
            $"The backup's version of {Printer.FormatCount(keptKeys, "existing key")} is not restored. "
            + "To restore it under another name, use --add-prefix with an unused prefix, such as restored:";
        return PrintSummary(transfer, ExitCodes.KeysKept, $"{text}\n{advice}");
    }

    private int PrintSummary(Transfer transfer, int code, string text)
    {
        var counts = Array.ConvertAll(Enum.GetValues<KeyStatus>(), each =>
            (Name: GetName(each), Keys: (JsonNode?)transfer.Count(each))
        );
        var comparison = string.Join(", ", counts.Select(count => $"{count.Keys} {count.Name}"));
        return Printer.PrintResult(json, code, $"Compared the keys: {comparison}\n{text}", counts);
    }
}
