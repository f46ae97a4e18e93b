// Implements the replica operations in docs/internals/protocol.md without any I/O. Writes go to the store, and the Replica class
// releases each response only after the store has synced. The output is a deterministic function of the store and the request.
//
// Requests come from coordinators and may be delayed, duplicated or lost. The codec has already checked that shards and members
// are in range.
//
// A replica that has lost its state must not receive any request until it has recovered.
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Replicas;

/// <summary>The acceptor role of a replica, which makes promises, accepts records and rejects outdated ballots.</summary>
/// <param name="store">The replica's record store.</param>
/// <param name="self">The replica's member index.</param>
/// <param name="epoch">The epoch of the replica's configuration.</param>
internal sealed class Acceptor(IRecordStore store, int self, uint epoch)
{
    /// <summary>
    /// Gets the maximum size in bytes of a value that is returned for another member's Read. Larger values are omitted, because
    /// the requester can usually read them from its own replica.
    /// </summary>
    internal int MaxRemoteReadBytes { get; init; } = 4096;

    internal Rules Rules { get; init; } = Rules.Protocol;

    /// <summary>
    /// Gets the cell's shard placement. Reads of a shard that is moving away always include the value, because the target cell
    /// copies it.
    /// </summary>
    internal Placement? Placement { get; init; }

    /// <summary>Gets the ranges whose older records count as absent, although the store may still have them.</summary>
    internal DeletedRanges DeletedRanges { get; init; } = DeletedRanges.None;

    /// <summary>
    /// Gets the callback that stores a record received through read repair. See <see cref="AntiEntropy.StoreUnaccepted"/>.
    /// </summary>
    internal Func<Key, Record, bool>? StoreUnaccepted { get; init; }

    /// <summary>Gets the callback that is invoked for each newly accepted record. See <see cref="ChangeLog.Add"/>.</summary>
    internal Action<Key, Record, RecordMetadata>? OnAccepted { get; init; }

    /// <summary>Gets the marks of the commit log.</summary>
    internal required LogMarks Marks { get; init; }

    /// <summary>Gets the callback that is invoked for each purged key.</summary>
    internal Action<Key>? OnPurged { get; init; }

    /// <summary>
    /// Splits a batch into the operations that can complete now and those that must wait for the store's next sync.
    /// </summary>
    /// <param name="request">The batch of replica operations.</param>
    /// <returns>The two parts of the batch. A part is null if it has no operations.</returns>
    public (ReplicaRequest? Immediate, ReplicaRequest? AfterSync) SplitBySyncRequirement(ReplicaRequest request)
    {
        var items = request.Items;
        var immediateCount = 0;
        for (var i = 0; i < items.Count; i++)
            immediateCount += CanRespondImmediately(items[i]) ? 1 : 0;
        if (immediateCount == 0)
            return (null, request);
        if (immediateCount == items.Count)
            return (request, null);
        return (
            request with
            {
                Items = [.. items.Where(CanRespondImmediately)],
            },
            request with
            {
                Items = [.. items.Where(i => !CanRespondImmediately(i))],
            }
        );
    }

    private bool CanRespondImmediately(ReplicaItem item) =>
        item.Operation switch
        {
            ReplicaOperation.Read => IsRecordSynced(item),
            ReplicaOperation.Confirm => IsPromiseSynced(item),
            ReplicaOperation.Prepare => IsPromiseSynced(item) && IsRecordSynced(item),
            _ => item.Operation == ReplicaOperation.AcceptDelta,
        };

    private bool IsRecordSynced(in ReplicaItem item) => store.IsSynced(item.Shard, item.Key);

    private bool IsPromiseSynced(in ReplicaItem item) =>
        item.Ballot == store.GetPromised(item.Shard) && store.IsPromiseSynced(item.Shard);

    /// <summary>Executes a batch of replica operations.</summary>
    /// <param name="request">The batch of replica operations.</param>
    /// <returns>The response to send after the store has synced, or null if the request belongs to another epoch.</returns>
    public ReplicaResponse? Handle(ReplicaRequest request)
    {
        // Requests from another epoch are ignored, because a quorum must never combine responses from different epochs.
        if (!Rules.Reconfiguration.IsSameEpoch(request.Epoch, epoch))
            return null;
        var items = new List<ReplicaResponseItem>(request.Items.Count);
        foreach (var item in request.Items)
        {
            if (item.Operation == ReplicaOperation.Purge)
                PurgeTombstone(item);
            else if (item.Operation == ReplicaOperation.Repair)
                StoreUnaccepted?.Invoke(item.Key, item.Record!);
            else if (item.Operation == ReplicaOperation.Read)
                items.Add(Read(item, request.From));
            else if (item.Operation == ReplicaOperation.AcceptDelta) // DeltaResolver could not restore this value.
                items.Add(new ReplicaResponseItem(ReplicaStatus.BaseMissing, item.CallId));
            else
                items.Add(Handle(item));
        }
        return new ReplicaResponse(self, epoch, request.Boot, store.CrashVector, items) { GapNumber = Marks.GapNumber };
    }

    /// <summary>Registers a recovering member's new incarnation. The response must wait for the next sync.</summary>
    public RegisterIncarnationAck Handle(RegisterIncarnation registration, int shardCount)
    {
        // From now on, the responses that the member sent before it lost its state no longer count towards quorums.
        var crashVector = store.CrashVector.WithIncarnation(registration.From, registration.Incarnation);
        if (store.CrashVector[registration.From] < registration.Incarnation)
            store.CrashVector = crashVector;
        var shards = Enumerable.Range(0, shardCount);
        return new(
            self,
            registration.Nonce,
            crashVector,
            [.. shards.Select(store.GetPromised)],
            [.. shards.Select(store.GetPurgeWatermark)]
        );
    }

    private ReplicaResponseItem Handle(in ReplicaItem item)
    {
        var promised = store.GetPromised(item.Shard);
        if (item.Ballot < promised)
            return CreateRejection(item, promised);
        if (item.Ballot > promised && Rules.Ballots.MakesPromise(item.Operation))
            store.SetPromised(item.Shard, item.Ballot);
        return item.Operation switch
        {
            ReplicaOperation.Prepare => CreateRecordResponse(item, GetRecord(item)),
            ReplicaOperation.Accept => Accept(item),
            _ => CreateOkResponse(item),
        };
    }

    private ReplicaResponseItem Accept(in ReplicaItem item)
    {
        var record = item.Record;
        Invariant.That(record is { Exists: true } && record.Version.Ballot == item.Ballot);
        var local = store.GetMetadata(item.Shard, item.Key);
        if (Rules.Purging.IsTooOld(local.Version, record.Version, store.GetPurgeWatermark(item.Shard)))
            return new ReplicaResponseItem(ReplicaStatus.TooOld, item.CallId);
        if (Rules.Ballots.IsBelowStoredBallot(item.Ballot, local.Version))
            return CreateRejection(item, local.Version.Ballot);
        // Store the record if it is newer. If recovery or repair has already copied this version, store it again to mark it as
        // accepted.
        var hasUnacceptedCopy = local.Version == record.Version && local.IsUnaccepted;
        if (local.Version < record.Version || hasUnacceptedCopy)
        {
            store.Replace(item.Shard, item.Key, local, new StoredRecord(record, IsUnaccepted: false));
            OnAccepted?.Invoke(item.Key, record, local);
        }
        return CreateOkResponse(item);
    }

    // Purges the tombstone only if the stored version matches exactly. See tombstone purging in docs/internals/protocol.md.
    private void PurgeTombstone(in ReplicaItem item)
    {
        var version = item.Record!.Version;
        var local = store.GetMetadata(item.Shard, item.Key);
        if (!local.IsTombstone || local.Version != version)
            return;
        store.RaisePurgeWatermark(item.Shard, version);
        store.Replace(item.Shard, item.Key, local, StoredRecord.None);
        OnPurged?.Invoke(item.Key);
    }

    private ReplicaResponseItem Read(in ReplicaItem item, int from)
    {
        var stored = GetRecord(item);
        // A mark in a sealed shard stems from an outdated log slot, and a pull has no owner to turn to.
        if (Marks.IsMarked(item.Key, stored.Record) && Placement?.GetRole(item.Shard) != ShardRole.Exporting)
            return new ReplicaResponseItem(ReplicaStatus.Marked, item.CallId);
        var isLarge = stored.Record.Value?.Length > MaxRemoteReadBytes && Placement?.GetRole(item.Shard) != ShardRole.Exporting;
        return CreateRecordResponse(item, isLarge && from != self ? stored.WithoutValue() : stored);
    }

    private StoredRecord GetRecord(in ReplicaItem item)
    {
        var stored = store.Get(item.Shard, item.Key);
        return DeletedRanges.Covers(item.Key, stored.Record.Version) ? StoredRecord.None : stored;
    }

    // Like a purge, the deletion of a range removes the history of a key.
    private ReplicaResponseItem CreateRecordResponse(in ReplicaItem item, in StoredRecord stored)
    {
        var watermark = RecordVersion.Max(store.GetPurgeWatermark(item.Shard), DeletedRanges.GetVersion(item.Key));
        return ReplicaResponseItem.WithRecord(item.CallId, stored, watermark);
    }

    private static ReplicaResponseItem CreateRejection(in ReplicaItem item, Ballot promised) =>
        ReplicaResponseItem.Refused(item.CallId, promised);

    private static ReplicaResponseItem CreateOkResponse(in ReplicaItem item) => new(ReplicaStatus.Ok, item.CallId);
}
