using System.Diagnostics;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Backup;

/// <summary>
/// Raises the epoch of a cluster during a restore or import, so that new versions and fencing tokens are higher than those of the
/// cluster that the data came from. See "Epoch jumps" in docs/internals/protocol.md.
/// </summary>
/// <param name="client">A client of the target cluster.</param>
/// <param name="limits">The size limits of the target cluster.</param>
/// <param name="savedAt">The time at which the data was saved, or null if that is unknown.</param>
internal sealed class RestoreEpoch(FirecloudClient client, SizeLimits limits, DateTimeOffset? savedAt)
{
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan AdoptionTimeout = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);

    private readonly DateTimeOffset _startedAt = client.Time.GetUtcNow();
    private long _raisedEpoch;
    private bool _mayHaveChanged;

    /// <summary>
    /// Raises the target cluster's epoch. After the task completes, every new write gets a higher version than any version of the
    /// source cluster.
    /// </summary>
    /// <param name="savedEpoch">The epoch that the source cluster had when the data was saved.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="FirecloudException">The epoch could not be raised.</exception>
    public async Task RaiseAboveAsync(uint savedEpoch, CancellationToken cancellationToken)
    {
        var nowMs = _startedAt.ToUnixTimeMilliseconds();
        var target = Epochs.AfterRestore(savedEpoch, savedAt?.ToUnixTimeMilliseconds() ?? nowMs, nowMs);
        if (target <= _raisedEpoch)
            return;
        if (target > Epochs.MaxRestored)
        {
            throw CreateError(
                target,
                $"The maximum epoch is {Epochs.MaxRestored}. The new epoch is computed from the epoch of the saved data ({savedEpoch}) and the local time ({_startedAt:u}), so check that the clock is correct."
            );
        }
        try
        {
            await RaiseAsync((uint)target, cancellationToken).ConfigureAwait(false);
        }
        catch (FirecloudException e) when (_mayHaveChanged)
        {
            throw new FirecloudOutcomeUnknownException(e.Message);
        }

        // The new epoch is computed from the start time of this restore, in whole seconds. Wait for the next second, so that
        // another restore of the same data computes a higher epoch than this one.
        while (client.Time.GetUtcNow().ToUnixTimeSeconds() == _startedAt.ToUnixTimeSeconds())
            await Task.Delay(RetryDelay, client.Time, cancellationToken).ConfigureAwait(false);
        _raisedEpoch = target;
    }

    private static FirecloudRefusedException CreateError(long epoch, string? reason) =>
        new(
            $"The epoch could not be raised to {epoch}, which is required to keep fencing tokens increasing. {reason} "
                + "If no client relies on tokens or versions of the old cluster, use --ignore-versions."
        );

    private async Task RaiseAsync(uint epoch, CancellationToken cancellationToken)
    {
        var cluster = await FetchAsync().ConfigureAwait(false);
        if (cluster.Configuration.Placement is null)
        {
            await ProposeAsync(epoch, client.Nodes.Contacts, FetchAsync, cancellationToken).ConfigureAwait(false);
            cluster = await FetchAsync().ConfigureAwait(false);
        }
        // If the cluster has no map in the new epoch, every cell that receives a shard later starts in a higher epoch.
        if (cluster.Configuration.Placement is null && cluster.Configuration.Epoch >= epoch)
            await WaitForQuorumAsync(epoch, cancellationToken).ConfigureAwait(false);
        else
            await RaiseCellsAsync(epoch, cancellationToken).ConfigureAwait(false);

        Task<ClusterView> FetchAsync() => ClusterView.FetchAsync(client, cancellationToken);
    }

    // Raises the cells until one range read proves that every shard is stored in the new epoch. A move never lowers the epoch of
    // a shard, so cells without data need no change. No floor is set, because a floor would also apply to such cells.
    private async Task RaiseCellsAsync(uint epoch, CancellationToken cancellationToken)
    {
        var (reader, clock) = (new RangeScanReader(client, AdoptionTimeout), Stopwatch.StartNew());
        while (await GetLowestEpochAsync().ConfigureAwait(false) is var lowest && lowest < epoch)
        {
            try
            {
                var home = await ClusterView.FetchAsync(client, cancellationToken).ConfigureAwait(false);
                if (home.Configuration.Placement?.Map is { } map)
                    await Task.WhenAll(map.LiveCells.Where(c => map.HasData(c.Id)).Select(c => RaiseCellAsync(map, c)))
                        .ConfigureAwait(false);
            }
            catch (FirecloudException) when (clock.Elapsed <= AdoptionTimeout)
            {
                // A proposal can lose against a concurrent change of the map.
            }
            if (clock.Elapsed > 2 * AdoptionTimeout)
                throw CreateError(epoch, $"A cell is still at epoch {lowest}.");
            await Task.Delay(RetryDelay, cancellationToken).ConfigureAwait(false);
        }

        async Task<uint> GetLowestEpochAsync()
        {
            try
            {
                return await reader.GetLowestEpochAsync(cancellationToken).ConfigureAwait(false);
            }
            catch (FirecloudException e)
            {
                throw CreateError(epoch, e.Message);
            }
        }

        Task RaiseCellAsync(ClusterMap map, Cell cell) =>
            ProposeAsync(epoch, [], () => ClusterView.FetchAsync(client, map, cell, cancellationToken), cancellationToken);
    }

    // Asks the members in turn to propose the new epoch; any member can do so. A proposal that appears to have failed may still
    // have been chosen, so the cluster's epoch is read again after a failure.
    private async Task ProposeAsync(
        uint epoch,
        IReadOnlyList<string> contacts,
        Func<Task<ClusterView>> fetch,
        CancellationToken cancellationToken
    )
    {
        var request = new MemberRequest(MembershipCommand.RaiseEpoch, "", "", (int)epoch);
        var cluster = await fetch().ConfigureAwait(false);
        var nodes = new Queue<string>(contacts.Union(Membership.From(cluster.Configuration.Members).Nodes));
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
            cluster = await fetch().ConfigureAwait(false);
        }
    }

    // Waits until a quorum has installed the new epoch, after which no shard can commit a version of an older epoch. The method
    // detects this by retrying a probe write that requires a version in the new epoch. Such a write succeeds only after a quorum
    // has installed the epoch (see docs/internals/protocol.md).
    private async Task WaitForQuorumAsync(uint epoch, CancellationToken cancellationToken)
    {
        var floor = new RecordVersion(new Ballot(epoch, 0, 0, 0), 0);
        await client.RaiseFloorsAsync(floor, cancellationToken).ConfigureAwait(false);
        var deleteIfAbsent = Operation.CompareAndSet(RecordVersion.None, value: null);
        for (var clock = Stopwatch.StartNew(); ; )
        {
            // The random probe key is truncated to the key size limit, so it may match an existing key. A match is harmless,
            // because the probe is conditional on the key being absent and therefore never changes an existing value.
            var name = $"firecloud restore {Guid.NewGuid():n}";
            var key = name[Math.Max(0, name.Length - limits.MaxKeyBytes)..];
            var result = await client.RunAsync(key, deleteIfAbsent, RequestTimeout, cancellationToken).ConfigureAwait(false);
            if (result.Kind == ResultKind.Done && result.Chosen > floor)
                return;
            cancellationToken.ThrowIfCancellationRequested();
            if (clock.Elapsed > AdoptionTimeout)
                throw CreateError(epoch, result.Message);
            await Task.Delay(RetryDelay, cancellationToken).ConfigureAwait(false);
        }
    }
}
