using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Commands.Backups;

/// <summary>Determines what a <see cref="TransferCommand"/> reports and changes.</summary>
internal sealed record TransferPolicy(string StepName, bool IsDryRun, bool SkipsUnsupported, bool Overwrites)
{
    /// <summary>Gets a value indicating whether the command only writes JSON lines, so that no other keys matter.</summary>
    public bool OnlyWritesLines { get; init; }

    /// <summary>Gets a value indicating whether different keys are kept and reported, instead of causing a refusal.</summary>
    public bool KeepsDifferentKeys { get; init; }

    public bool Verifies { get; init; }

    public bool DeletesExtraKeys { get; init; }

    /// <inheritdoc cref="Transfer.DeletablePrefixes"/>
    public IReadOnlyList<byte[]> DeletablePrefixes { get; init; } = [];

    /// <summary>Gets a value indicating whether the extra keys of unknown origin are neither differences nor deleted.</summary>
    public bool IgnoresForeignKeys { get; init; }

    /// <summary>Gets a value indicating whether a follower takes over the copied keys afterwards.</summary>
    public bool Follows { get; init; }

    /// <summary>Gets the status of the keys that a dry run counts but does not list.</summary>
    public KeyStatus Unlisted { get; init; } = KeyStatus.Missing;
}

/// <summary>Runs the <see cref="Transfer"/> of a command, and prints the report.</summary>
internal sealed class TransferCommand(TransferPolicy policy, bool json, CancellationToken stop)
{
    public bool HasStartedWriting { get; private set; }

    /// <summary>Returns a function that prints the summary and returns the exit code.</summary>
    public async Task<Func<int>> RunAsync(ITransferSource from, ITransferTarget to, SizeLimits limits, CopiedKeys? copied = null)
    {
        using var transfer = new Transfer(from, to, stop)
        {
            Copied = copied,
            DeletablePrefixes = policy.DeletablePrefixes,
            FindsExtraKeys = !policy.OnlyWritesLines,
            IsFollowed = policy.Follows,
        };
        // Without a comparison, an import can also replace a corrupt collection.
        if (policy is { OnlyWritesLines: true, Overwrites: true })
            await ShowProgressAsync(json, transfer.CheckAsync, stop);
        else
            await ShowProgressAsync(json, progress => transfer.CompareAsync(limits, TimeProvider.System, progress), stop);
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
        PrintFindings(transfer);
        if (policy.Verifies)
        {
            var extra = policy.IgnoresForeignKeys ? transfer.DeletableKeys : transfer.Count(KeyStatus.Extra);
            var total =
                transfer.Count(KeyStatus.Missing) + transfer.Count(KeyStatus.Different) + extra + CountUnaccepted(transfer);
            var code = total == 0 ? ExitCodes.Success : ExitCodes.NegativeResult;
            return () => PrintSummary(transfer, code, $"Found {Printer.FormatCount(total, "difference")}");
        }
        if (GetRefusals(transfer).ToList() is [_, ..] refusals)
            throw new FirecloudRefusedException($"No keys were written. {string.Join(' ', refusals)}");

        var toWrite = transfer.SelectedKeys;
        var deleted = policy.DeletesExtraKeys ? transfer.DeletableKeys : 0;
        var kept = target.KeepsExistingKeys ? transfer.Count(KeyStatus.Different) : 0;
        if (policy.IsDryRun)
        {
            await transfer.CheckTargetAsync(policy.DeletesExtraKeys);
            return () => PrintChanges(transfer, kept, $"Would write {Printer.FormatCount(toWrite, "key")} and delete {deleted}");
        }
        HasStartedWriting = true;
        await ShowProgressAsync(json, progress => transfer.WriteAsync(policy.StepName, policy.DeletesExtraKeys, progress), stop);
        // A key that is in use, such as a queue, can be absent during the comparison and exist again a moment later.
        foreach (var key in target.KeptKeys)
            Printer.PrintFinding(json, GetName(KeyStatus.Different), key, $"The key was created during the {policy.StepName}.");
        var written = Printer.FormatCount(toWrite - target.KeptKeys.Count, "key");
        if (!policy.OnlyWritesLines || target.KeptKeys.Count > 0)
            return () => PrintChanges(transfer, kept + target.KeptKeys.Count, $"Wrote {written} and deleted {deleted}");
        var lines = transfer.SourceRecords;
        return () =>
            Printer.PrintResult(json, ExitCodes.Success, $"Imported {Printer.FormatCount(lines, "line")}", ("lines", lines));
    }

    private void PrintFindings(Transfer transfer)
    {
        foreach (var (status, key, reason) in transfer.ReadFindings())
        {
            var isForeign = reason == Transfer.ForeignReason;
            if (isForeign && policy.IgnoresForeignKeys)
                continue;
            var needsConsent =
                status == KeyStatus.Unsupported
                || (status == KeyStatus.Different && !policy.Overwrites)
                || reason == Transfer.CollisionReason
                || (isForeign && IsOriginInDoubt(transfer));
            if (policy.Verifies || needsConsent || (policy.IsDryRun && status != policy.Unlisted))
                Printer.PrintFinding(json, GetName(status), key, reason);
        }
    }

    private IEnumerable<string> GetRefusals(Transfer transfer)
    {
        var different = transfer.Count(KeyStatus.Different);
        var equal = transfer.Count(KeyStatus.Equal);
        var missing = transfer.Count(KeyStatus.Missing);
        if (CountUnaccepted(transfer) is > 0 and var unaccepted)
            yield return $"{Printer.FormatCount(unaccepted, "key")} cannot be copied. To accept that, add --skip-unsupported.";
        if (different > 0 && !policy.Overwrites && !policy.KeepsDifferentKeys)
            yield return $"{Printer.FormatCount(different, "key")} would be replaced. To accept that, add --overwrite.";
        if (transfer.CollidingKeys > 0)
            yield return $"{Printer.FormatCount(transfer.CollidingKeys, "key")} in the target may belong to another application "
                + "that uses the same names. If so, give the applications different databases or prefixes. If not, as after a "
                + "restart of Redis, add --delete-extra --delete-foreign PREFIX, which also deletes the extra keys with that prefix.";
        if (policy.DeletesExtraKeys && transfer.DeletableKeys > 0 && different + equal + missing == 0)
            yield return "The source has no keys to copy, so --delete-extra would delete all keys. Check the source.";
        if (IsOriginInDoubt(transfer))
            yield return $"{Printer.FormatCount(transfer.ForeignKeys, "extra key")} may belong to another application, or "
                + "may have been deleted in the source after a copy that is not recorded, such as one before a restart of Redis or "
                + "with another server. To keep them, add --ignore-foreign. To delete those that have a prefix, use --delete-extra "
                + "--delete-foreign PREFIX.";
        if (!policy.Follows)
            yield break;
        if (transfer.DeletableKeys > 0 && !policy.DeletesExtraKeys)
            yield return $"The source no longer has {Printer.FormatCount(transfer.DeletableKeys, "key")} of an earlier import. "
                + "To delete only those, add --delete-extra.";
        // The application may have deleted the missing keys and created the extra ones since an earlier switch.
        if (different == 0 && equal > 0 && missing + transfer.ForeignKeys > 0 && !policy.Overwrites)
            yield return "The cluster has the keys of an earlier import. If the application still uses Redis, add --overwrite.";
    }

    private long CountUnaccepted(Transfer transfer) => policy.SkipsUnsupported ? 0 : transfer.Count(KeyStatus.Unsupported);

    // Without a complete list of the copied keys, neither deleting nor keeping an extra key is known to be right.
    private bool IsOriginInDoubt(Transfer transfer)
    {
        if (transfer.ForeignKeys == 0 || policy.IgnoresForeignKeys || policy.DeletablePrefixes.Count > 0)
            return false;
        return policy.DeletesExtraKeys
            ? transfer.Copied is not { HasHistory: true, IsIncomplete: false }
            : policy.Follows && transfer.Copied is { IsIncomplete: true };
    }

    private int PrintChanges(Transfer transfer, long keptKeys, string text)
    {
        if (transfer.ForeignKeys > 0 && (policy.DeletesExtraKeys || policy.Follows))
            text += $"\nKept {Printer.FormatCount(transfer.ForeignKeys, "extra key")} of unknown origin";
        if (keptKeys == 0)
            return PrintSummary(transfer, ExitCodes.Success, text);
        var keys = Printer.FormatCount(keptKeys, "existing key");
        var advice = policy.KeepsDifferentKeys
            ? $"The backup's version of {keys} is not restored. "
                + "To restore it under another name, use --add-prefix with an unused prefix, such as restored:"
            : $"The source's version of {keys} is not copied. To replace them, add --overwrite.";
        return PrintSummary(transfer, ExitCodes.KeysKept, $"{text}\n{advice}");
    }

    private int PrintSummary(Transfer transfer, int code, string text)
    {
        var counts = Array.ConvertAll(Enum.GetValues<KeyStatus>(), each =>
            (Name: GetName(each), Keys: (JsonNode?)transfer.Count(each))
        );
        var comparison = string.Join(", ", counts.Select(count => $"{count.Keys} {count.Name}"));
        return Printer.PrintResult(
            json,
            code,
            $"Compared the keys: {comparison}\n{text}",
            [.. counts, ("foreign", transfer.ForeignKeys)]
        );
    }
}
