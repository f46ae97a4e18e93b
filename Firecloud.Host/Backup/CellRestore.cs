using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Client.Bulk;
using Firecloud.Client.Calls;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>Restores the shards of a cell that has lost its state. See docs/internals/backups.md.</summary>
/// <param name="client">A client that has admin rights.</param>
/// <param name="cell">The number of the cell.</param>
internal sealed class CellRestore(FirecloudClient client, int cell)
{
    private const int RightsCheckTimeoutMs = 1000;

    // The timeout exceeds the interval at which the cells resend their cluster maps to each other.
    private static readonly TimeSpan StepTimeout = TimeSpan.FromSeconds(45);
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(100);

    private RecordLoader? _loader;
    private bool _mayHaveChangedState;

    /// <summary>Gets a value indicating whether a backup from a different cluster is accepted.</summary>
    public bool AllowsOtherCluster { get; init; }

    /// <summary>Gets a value indicating whether a partial backup that lacks some of the cell's shards is accepted.</summary>
    public bool AllowsPartial { get; init; }

    /// <summary>
    /// Gets a value indicating whether the cell is the whole cluster, so that it does not wait for the maps of other cells.
    /// </summary>
    public bool IsOnlyCell { get; init; }

    /// <summary>Gets a value indicating whether the only cell keeps its epoch instead of exceeding that of the backup.</summary>
    public bool IgnoresVersions { get; init; }

    private bool MayHaveChanged => _mayHaveChangedState || _loader is { MayHaveWritten: true };

    /// <summary>
    /// Restores the keys that belong to the cell, and returns the cell to service. The returned summary counts only those keys.
    /// </summary>
    /// <exception cref="BackupFileException">The file failed verification. Nothing was written.</exception>
    /// <exception cref="FirecloudException">The restore was refused or interrupted.</exception>
    public async Task<BackupSummary> RunAsync(string file, IProgress<BulkProgress>? progress, CancellationToken stop) =>
        await RunAsync(FirecloudBackup.Verify(file, progress, stop), progress, stop).ConfigureAwait(false);

    /// <summary>Restores the cell from a file that has been verified.</summary>
    /// <exception cref="FirecloudException">The restore was refused or interrupted.</exception>
    public async Task<BackupSummary> RunAsync(BackupSummary summary, IProgress<BulkProgress>? progress, CancellationToken stop)
    {
        var home = await ClusterView.FetchAsync(client, stop).ConfigureAwait(false);
        FirecloudBackup.CheckLimits(summary, home);
        if (home.Configuration.Placement is { IsSuspended: false, Map: var known } && !known.HasData(cell))
            throw new FirecloudRefusedException($"Cell {cell} does not exist or has no shards. Run 'firecloud cell list'.");
        var lost = await UntilAsync(own => own.HasLostState || own.Status != PlacementStatus.Empty, null, stop)
            .ConfigureAwait(false);
        if (lost.Status == PlacementStatus.Outdated)
            throw new FirecloudRefusedException($"{lost.SuspensionReason} Nothing was written.");
        if (!lost.HasLostState && !lost.AwaitsRestore)
            throw new FirecloudRefusedException(
                $"Cell {cell} has not lost its data, or has already resumed. Nothing was written. "
                    + "To overwrite the keys of all cells, use --overwrite without --cell."
            );
        CheckFile(summary.Header, lost);
        Placement ready;
        BackupSummary written;
        try
        {
            // Put the cell into restore mode. If it then becomes active with AwaitsRestore unset, another operator has resumed it
            // with the accept-loss command.
            await UntilAsync(own => !own.HasLostState, CellCommand.StartRestore, stop).ConfigureAwait(false);
            CellCommand? resume = IsOnlyCell ? CellCommand.ResumeAlone : null;
            ready = await UntilAsync(own => own.Status == PlacementStatus.Active, resume, stop).ConfigureAwait(false);
            if (!ready.AwaitsRestore)
                throw new FirecloudRefusedException($"Another admin command resumed cell {cell} before it was restored.");
            CheckFile(summary.Header, ready); // Check again, because a newer cluster map may assign more shards to the cell.
            if (IsOnlyCell)
                await PrepareOnlyCellAsync(summary, ready, stop).ConfigureAwait(false);
            written = await WriteAsync(summary, ready, progress, stop).ConfigureAwait(false);
            var last = await UntilAsync(own => !own.AwaitsRestore || !HasKeptState(own), CellCommand.AcceptLoss, stop)
                .ConfigureAwait(false);
            if (!HasKeptState(last))
                throw new FirecloudRefusedException($"Cell {cell} lost its data again while it was being restored.");

            bool HasKeptState(Placement own) => own.Status == PlacementStatus.Active && own.Incarnation == ready.Incarnation;
        }
        catch (Exception e) when (MayHaveChanged && e is FirecloudException or BackupFileException or IOException)
        {
            throw new FirecloudOutcomeUnknownException($"{e.Message} It is safe to repeat the restore.");
        }
        try
        {
            return await ReplaceIncompleteTreesAsync(written, ready, progress, stop).ConfigureAwait(false);
        }
        catch (Exception e) when (e is FirecloudException or BackupFileException or IOException)
        {
            throw new FirecloudOutcomeUnknownException(
                $"Cell {cell} has resumed, but collections in the shards that were moving to another cell may be incomplete. "
                    + $"Run a backup, which reports the affected keys as corrupt. {e.Message}"
            );
        }
    }

    // No other cell remembers the lost epoch, so only the backup can keep the fencing tokens increasing.
    private async Task PrepareOnlyCellAsync(BackupSummary summary, Placement own, CancellationToken stop)
    {
        if (!own.IsOnlyKnownCell)
            throw new FirecloudRefusedException("Another cell of the cluster is running. Restore only this one, with --cell 0.");
        if (IgnoresVersions)
            return;
        var savedEpoch = Math.Max(summary.HighestEpoch, summary.Header.Epoch);
        await new RestoreEpoch(client, summary.Header.Begun).RaiseSuspendedAsync(savedEpoch, own.Map, stop).ConfigureAwait(false);
    }

    // Restores the collections that an interrupted shard move has left incomplete: the target cell has the B-tree root, but some
    // pages were lost with the source cell. Missing pages can be detected only after the source cell has resumed.
    private async Task<BackupSummary> ReplaceIncompleteTreesAsync(
        BackupSummary summary,
        Placement own,
        IProgress<BulkProgress>? progress,
        CancellationToken stop
    )
    {
        var shards = Enumerable.Range(0, own.Map.Shards.Count).ToArray();
        var exported = Array.FindAll(shards, shard => own.GetRole(shard) == ShardRole.Exporting);
        if (exported.Length == 0)
            return summary;
        var registration = await BackupRegistration
            .TryProtectPagesAsync(client, exported, isRestore: true, stop)
            .ConfigureAwait(false)
            ?? throw new FirecloudRefusedException(RefusalReason.PermissionDenied, "The client has lost its admin rights.");
        await using var disposal = registration.ConfigureAwait(false);
        var scan = new RangeScanReader(client) { MissingShards = ShardSet.Of([.. shards.Except(exported)]) };
        var trees = new ChunkReader(client, stop);
        var incomplete = new HashSet<Key>();
        var replaced = new HashSet<Key>();
        await foreach (var root in scan.ReadAsync(withValues: true, stop).Where(record => record.IsRoot).ConfigureAwait(false))
        {
            var key = new Key(root.Key);
            if (!scan.MissingShards.Contains(key, shards.Length) && !await trees.IsCompleteAsync(root).ConfigureAwait(false))
                incomplete.Add(key);
        }
        if (incomplete.Count == 0)
            return summary;
        await registration.RenewAsync(stop).ConfigureAwait(false); // Proves that no page was garbage-collected.
        using var reader = new BackupReader(summary.File);
        var step = new ProgressStep("repair", progress) { GetFraction = () => reader.Fraction };
        await new RecordLoader(client, step, stop).WriteAsync(ReadSaved().ToAsyncEnumerable()).ConfigureAwait(false);
        var corrupt = incomplete.Except(replaced).Select(key => new StoreKey(key.Bytes)).Concat(summary.CorruptKeys);
        return summary with { CorruptKeys = [.. corrupt.Take(BackupSummary.MaxCorruptKeys)] };

        IEnumerable<BackupRecord> ReadSaved()
        {
            foreach (var record in reader.ReadRecords().Where(record => incomplete.Contains(new Key(record.Key))))
            {
                replaced.Add(new Key(record.Key));
                yield return record;
            }
        }
    }

    private void CheckFile(BackupHeader header, Placement own)
    {
        if (header.ClusterId != own.Map.ClusterId && !AllowsOtherCluster)
            throw new FirecloudRefusedException(
                $"The backup was taken from cluster {header.ClusterId:x16}, but this is cluster {own.Map.ClusterId:x16}. "
                    + "Use --other-cluster to restore it anyway."
            );
        var shards = own.Map.Shards.Count;
        var missing = header.MissingShards.Count(shard =>
            !header.HasSameShards(shards) || shard >= shards || own.GetRole(shard) != ShardRole.Absent
        );
        if (missing > 0 && !AllowsPartial)
            throw new FirecloudRefusedException(
                $"The backup is partial and lacks {missing} shards with keys of cell {cell}. "
                    + "Use a full backup, or --partial to accept the loss of the keys in those shards."
            );
    }

    private async Task<BackupSummary> WriteAsync(
        BackupSummary summary,
        Placement own,
        IProgress<BulkProgress>? progress,
        CancellationToken stop
    )
    {
        using var reader = new BackupReader(summary.File);
        var step = new ProgressStep("restore", progress) { GetFraction = () => reader.Fraction };
        var records = reader
            .ReadRecords()
            .Where(record => own.GetRole(new Key(record.Key).Shard(own.Map.Shards.Count)) != ShardRole.Absent);
        _loader = new RecordLoader(client, step, stop) { RestoresCell = true };
        await _loader.WriteAsync(records.ToAsyncEnumerable()).ConfigureAwait(false);
        return summary with { Records = step.Records, Bytes = step.Bytes };
    }

    // Polls the cell's placement until it meets the condition. Between polls, sends the command, if any, to the members in turn.
    private async Task<Placement> UntilAsync(Predicate<Placement> condition, CellCommand? command, CancellationToken stop)
    {
        var clock = Stopwatch.StartNew();
        for (var attempt = 0; ; attempt++)
        {
            stop.ThrowIfCancellationRequested();
            string? obstacle;
            try
            {
                var own = await FetchAsync(stop).ConfigureAwait(false);
                if (condition(own))
                    return own;
                obstacle = own.SuspensionReason;
                if (command is { } next)
                {
                    var nodes = ClusterView.GetNodes(client, own.Map.FindCell(cell)!);
                    var request = new CellRequest(next) { Cell = cell };
                    var reply = await client
                        .Nodes.ExecuteCommandAsync(nodes[attempt % nodes.Length], request, RequestTimeout, stop)
                        .ConfigureAwait(false);
                    obstacle = reply.Message;
                    _mayHaveChangedState |= reply.Done;
                    if (reply.Done)
                        command = null;
                }
            }
            catch (FirecloudException e)
            {
                _mayHaveChangedState |= e.IsOutcomeUnknown;
                await ThrowIfNotAdminAsync(stop).ConfigureAwait(false);
                obstacle = $"Check that all members of cell {cell} are running. {e.Message}";
            }
            if (clock.Elapsed > StepTimeout)
                throw new FirecloudRefusedException(
                    $"Cell {cell} was not ready within {StepTimeout.TotalSeconds:0} s. {obstacle}"
                );
            await Task.Delay(RetryDelay, stop).ConfigureAwait(false);
        }
    }

    // Checks for admin rights by requesting statistics. A node rejects that request with an error if the client lacks the rights,
    // whereas it silently ignores an admin command.
    private async Task ThrowIfNotAdminAsync(CancellationToken stop)
    {
        var response = await client
            .Ranges.ReadAsync(RangeRequest.ForStatistics(RightsCheckTimeoutMs), stop)
            .ConfigureAwait(false);
        if (response.Refusal is { Reason: RefusalCode.PermissionDenied } denial)
            throw ResultConverter.GetException(denial, stop)!;
    }

    private async Task<Placement> FetchAsync(CancellationToken stop)
    {
        var view = await ClusterView.FetchAsync(client, stop).ConfigureAwait(false);
        var (home, map) = view.Configuration.Placement;
        if (home != cell && map.FindCell(cell) is { } listed)
            view = await ClusterView.FetchAsync(client, map, listed, stop).ConfigureAwait(false);
        // Require a cluster ID, because members cannot detect a loss of state until they have bootstrapped their cell.
        return view is { ClusterId: not 0, Configuration.Placement: var own } && own.Cell == cell
            ? own
            : throw new FirecloudRefusedException("The cell has not started, or has not received the cluster map.");
    }
}
