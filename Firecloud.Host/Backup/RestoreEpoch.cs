using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>
/// Raises the epoch of a cluster during a restore or import, so that new versions and fencing tokens are higher than those of the
/// cluster that the data came from. See "Epoch jumps" in docs/internals/protocol.md.
/// </summary>
/// <param name="client">A client of the target cluster.</param>
/// <param name="savedAt">The time at which the data was saved, or null for an import.</param>
internal sealed class RestoreEpoch(FirecloudClient client, DateTimeOffset? savedAt)
{
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan AdoptionTimeout = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);

    private readonly DateTimeOffset _startedAt = client.Time.GetUtcNow();
    private long _raisedEpoch;
    private bool _mayHaveChanged;
    private bool? _hadKeys;

    /// <summary>
    /// Raises the target cluster's epoch. After the task completes, every new write gets a higher version than any version of the
    /// source cluster.
    /// </summary>
    /// <param name="savedEpoch">The epoch that the source cluster had when the data was saved.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="FirecloudException">The epoch could not be raised.</exception>
    public async Task RaiseAboveAsync(uint savedEpoch, CancellationToken cancellationToken)
    {
        var target = GetTarget(savedEpoch);
        if (target <= _raisedEpoch)
            return;
        try
        {
            await RaiseCellsAsync(target, cancellationToken).ConfigureAwait(false);
        }
        catch (FirecloudException e) when (_mayHaveChanged)
        {
            throw new FirecloudOutcomeUnknownException(e.Message);
        }
        await WaitForNextSecondAsync(cancellationToken).ConfigureAwait(false);
        _raisedEpoch = target;
    }

    /// <summary>Raises the epoch of a cluster whose only cell awaits a restore, and therefore serves no range reads.</summary>
    /// <exception cref="FirecloudException">The epoch could not be raised.</exception>
    public async Task RaiseSuspendedAsync(uint savedEpoch, ClusterMap map, CancellationToken cancellationToken)
    {
        await ProposeAsync(GetTarget(savedEpoch), map, map.FindCell(0)!, cancellationToken).ConfigureAwait(false);
        await WaitForNextSecondAsync(cancellationToken).ConfigureAwait(false);
    }

    /// <summary>
    /// Performs the checks of <see cref="RaiseAboveAsync"/> without raising the epoch, and throws if one fails.
    /// </summary>
    public Task CheckAsync(uint savedEpoch, CancellationToken cancellationToken) =>
        CheckLowestEpochAsync(GetTarget(savedEpoch), cancellationToken);

    private static FirecloudRefusedException CreateError(long epoch, string? reason) =>
        new(
            $"The epoch could not be raised to {epoch}, which is required to keep fencing tokens increasing. {reason} "
                + "Use --ignore-versions if the data comes from this cluster, or if no client relies on its tokens or versions."
        );

    // The new epoch is computed from the start time of this restore, in whole seconds. Wait for the next second, so that another
    // restore of the same data computes a higher epoch than this one.
    private async Task WaitForNextSecondAsync(CancellationToken cancellationToken)
    {
        while (client.Time.GetUtcNow().ToUnixTimeSeconds() == _startedAt.ToUnixTimeSeconds())
            await Task.Delay(RetryDelay, client.Time, cancellationToken).ConfigureAwait(false);
    }

    private uint GetTarget(uint savedEpoch)
    {
        var nowMs = _startedAt.ToUnixTimeMilliseconds();
        var target = Epochs.AfterRestore(savedEpoch, savedAt?.ToUnixTimeMilliseconds() ?? nowMs, nowMs);
        return target <= Epochs.MaxRestored
            ? (uint)target
            : throw CreateError(
                target,
                $"This exceeds the maximum epoch of {Epochs.MaxRestored}. The new epoch is computed from the epoch of the saved data ({savedEpoch}) and the local time ({_startedAt:u}), so check that the clock is correct."
            );
    }

    // Raises each cell's epoch until a single range read confirms that all shards have reached the new epoch. Cells without data
    // are skipped, because moving a shard to them never lowers its epoch.
    private async Task RaiseCellsAsync(uint epoch, CancellationToken cancellationToken)
    {
        var clock = Stopwatch.StartNew();
        while (await CheckLowestEpochAsync(epoch, cancellationToken).ConfigureAwait(false) is var lowest && lowest < epoch)
        {
            try
            {
                var home = await ClusterView.FetchAsync(client, cancellationToken).ConfigureAwait(false);
                var map = home.Configuration.Placement.Map;
                var cells = map.LiveCells.Where(cell => map.HasData(cell.Id));
                await Task.WhenAll(cells.Select(cell => ProposeAsync(epoch, map, cell, cancellationToken))).ConfigureAwait(false);
            }
            catch (FirecloudException) when (clock.Elapsed <= AdoptionTimeout)
            {
                // Retry, because the epoch proposal may have conflicted with a concurrent cluster map change.
            }
            if (clock.Elapsed > 2 * AdoptionTimeout)
                throw CreateError(epoch, $"A cell is still at epoch {lowest}.");
            await Task.Delay(RetryDelay, cancellationToken).ConfigureAwait(false);
        }
    }

    // Returns the lowest epoch of any shard. Throws if it is unsafe to raise the cluster to the given epoch.
    private async Task<uint> CheckLowestEpochAsync(uint epoch, CancellationToken cancellationToken)
    {
        var reader = new RangeScanReader(client);
        uint lowest;
        try
        {
            lowest = (await reader.GetStatisticsAsync(cancellationToken).ConfigureAwait(false)).LowestEpoch;
        }
        catch (FirecloudException e)
        {
            throw CreateError(epoch, e.Message);
        }
        if (lowest < epoch && savedAt is null)
            await ThrowIfAheadOfRestoresAsync(epoch, reader, cancellationToken).ConfigureAwait(false);
        return lowest;
    }

    // A restore of an earlier backup cannot know about this import, and is only certain to exceed the epoch that the clock gives.
    // An import must therefore not raise a cluster that is in use any further.
    private async Task ThrowIfAheadOfRestoresAsync(uint epoch, RangeScanReader reader, CancellationToken cancellationToken)
    {
        _hadKeys ??= await reader
            .ReadAsync(withValues: false, cancellationToken)
            .AnyAsync(cancellationToken)
            .ConfigureAwait(false);
        var nowMs = _startedAt.ToUnixTimeMilliseconds();
        var secondsAhead = epoch - Epochs.AfterRestore(Epochs.First, nowMs, nowMs);
        if (secondsAhead > 0 && (_hadKeys is true || await WasBackedUpAsync(cancellationToken).ConfigureAwait(false)))
        {
            throw CreateError(
                epoch,
                "The cluster already has keys or was backed up. If its epoch were raised this far, restoring one of its "
                    + "earlier backups could make fencing tokens decrease. Import into a new cluster, or retry after "
                    + $"{_startedAt.AddSeconds(secondsAhead):u}."
            );
        }
    }

    private async Task<bool> WasBackedUpAsync(CancellationToken cancellationToken)
    {
        var result = await client.RunAsync(LastBackup.Key.Bytes, Operation.Get, null, cancellationToken).ConfigureAwait(false);
        return ResultConverter.GetException(result, cancellationToken) is { } error ? throw error : result.Value is not null;
    }

    // Asks the members in turn to propose the new epoch; any member can do so. A proposal that appears to have failed may still
    // have been chosen, so the cluster's epoch is read again after a failure.
    private async Task ProposeAsync(uint epoch, ClusterMap map, Cell cell, CancellationToken cancellationToken)
    {
        var request = new MemberRequest(MembershipCommand.RaiseEpoch, "", "", (int)epoch);
        var cluster = await ClusterView.FetchAsync(client, map, cell, cancellationToken).ConfigureAwait(false);
        var nodes = new Queue<string>(ClusterView.GetNodes(client, cell));
        string? refusal = null;
        string? timeoutMessage = null;
        while (cluster.Configuration.Epoch < epoch)
        {
            if (!nodes.TryDequeue(out var node))
                throw CreateError(epoch, refusal ?? timeoutMessage);
            try
            {
                var reply = await client
                    .Nodes.ExecuteCommandAsync(node, request, RequestTimeout, cancellationToken)
                    .ConfigureAwait(false);
                if (reply.Done)
                {
                    _mayHaveChanged = true;
                    return;
                }
                refusal = reply.Message;
            }
            catch (FirecloudException e)
            {
                timeoutMessage = e.Message;
                if (e.IsOutcomeUnknown)
                    _mayHaveChanged = true;
            }
            cluster = await ClusterView.FetchAsync(client, map, cell, cancellationToken).ConfigureAwait(false);
        }
    }
}
