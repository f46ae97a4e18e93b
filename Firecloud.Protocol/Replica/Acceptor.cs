// Implements the replica operations in docs/protocol.md without any I/O. Writes go to the store, and the Replica class releases
// each response only after the store has synced. The output is a deterministic function of the store and the request.
//
// Requests come from coordinators and may be delayed, duplicated or lost. The codec has already checked that shards and members
// are in range.
//
// A replica that has lost its state must not receive any request until it has recovered.
namespace Firecloud.Protocol;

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
    internal int MostReadElsewhere { get; init; } = 4096;

    internal Rules Rules { get; init; } = Rules.Protocol;

    /// <summary>Gets the callback that stores a record received through read repair. See <see cref="CatchUp.Hear"/>.</summary>
    internal Func<Key, Record, bool>? Hear { get; init; }

    /// <summary>Gets the callback that is invoked for each newly accepted record. See <see cref="ChangeLog.Add"/>.</summary>
    internal Action<Key, EntryVersion>? Accepted { get; init; }

    /// <summary>Splits a batch, so that operations that depend only on synced state do not wait for the next sync.</summary>
    /// <param name="request">The batch of replica operations.</param>
    /// <returns>
    /// The operations that can be completed immediately and the operations that must wait for a sync. An empty part is null.
    /// </returns>
    public (ReplicaRequest? AtOnce, ReplicaRequest? AfterSync) Part(ReplicaRequest request)
    {
        var items = request.Items;
        var atOnce = 0;
        for (var i = 0; i < items.Count; i++)
            atOnce += MayAnswerAtOnce(items[i]) ? 1 : 0;
        if (atOnce == 0)
            return (null, request);
        if (atOnce == items.Count)
            return (request, null);
        return (
            request with
            {
                Items = [.. items.Where(MayAnswerAtOnce)],
            },
            request with
            {
                Items = [.. items.Where(i => !MayAnswerAtOnce(i))],
            }
        );
    }

    private bool MayAnswerAtOnce(ReplicaItem item) =>
        item.Ask switch
        {
            ReplicaAsk.Read => Rules.IsRecordSynced(store, item),
            ReplicaAsk.Confirm => Rules.IsPromiseSynced(store, item),
            ReplicaAsk.Lookup => Rules.IsPromiseSynced(store, item) && Rules.IsRecordSynced(store, item),
            _ => false,
        };

    /// <summary>Executes a batch of replica operations.</summary>
    /// <param name="request">The batch of replica operations.</param>
    /// <returns>The response to send after the store has synced, or null if the request belongs to another epoch.</returns>
    public ReplicaAnswer? Handle(ReplicaRequest request)
    {
        // Requests from another epoch are ignored, because a quorum must never combine responses from different epochs.
        if (!Rules.SameEpoch(request.Epoch, epoch))
            return null;
        var items = new List<ReplicaAnswerItem>(request.Items.Count);
        foreach (var item in request.Items)
        {
            if (item.Ask == ReplicaAsk.Drop)
                Drop(item);
            else if (item.Ask == ReplicaAsk.Repair)
                Hear?.Invoke(item.Key, item.Record!);
            else if (item.Ask == ReplicaAsk.Read)
                items.Add(Read(item, request.From));
            else
                items.Add(Handle(item));
        }
        return new ReplicaAnswer(self, epoch, request.Boot, store.Lives, items);
    }

    private ReplicaAnswerItem Handle(in ReplicaItem item)
    {
        var promised = store.GetPromised(item.Shard);
        if (item.Ballot < promised)
            return Refused(item, promised);
        if (item.Ballot > promised && Rules.Promises(item.Ask))
            store.SetPromised(item.Shard, item.Ballot);
        return item.Ask switch
        {
            ReplicaAsk.Lookup => Held(item, store.Get(item.Shard, item.Key)),
            ReplicaAsk.Accept => Accept(item),
            _ => Ok(item),
        };
    }

    private ReplicaAnswerItem Accept(in ReplicaItem item)
    {
        var record = item.Record;
        Invariant.That(record is { Held: true } && record.Version.Ballot == item.Ballot);
        var own = store.GetFacts(item.Shard, item.Key);
        if (Rules.IsTooOld(own, record.Version, store.GetDropped(item.Shard)))
            return new ReplicaAnswerItem(ReplicaVerdict.TooOld, item.Round);
        if (Rules.IsBelow(item.Ballot, own))
            return Refused(item, own.Version.Ballot);
        // An Accept for a version that is stored as unaccepted (copied by recovery or repair) marks that version as accepted.
        var keeps = own.Version < record.Version || (own.Version == record.Version && own.Heard);
        if (keeps)
        {
            store.Replace(item.Shard, item.Key, own, new StoredRecord(record, Heard: false));
            Accepted?.Invoke(item.Key, record.Version);
        }
        return Ok(item);
    }

    // Purges the tombstone only if the stored version matches exactly. See tombstone purging in docs/protocol.md.
    private void Drop(in ReplicaItem item)
    {
        var version = item.Record!.Version;
        var own = store.GetFacts(item.Shard, item.Key);
        if (!own.IsTombstone || own.Version != version)
            return;
        store.RaiseDropped(item.Shard, version);
        store.Replace(item.Shard, item.Key, own, StoredRecord.None);
    }

    private ReplicaAnswerItem Read(in ReplicaItem item, int from)
    {
        var stored = store.Get(item.Shard, item.Key);
        var isLarge = stored.Record.Value?.Length > MostReadElsewhere;
        return Held(item, isLarge && from != self ? stored.WithoutValue() : stored);
    }

    private ReplicaAnswerItem Held(in ReplicaItem item, in StoredRecord stored) =>
        ReplicaAnswerItem.Held(item.Round, stored, store.GetDropped(item.Shard));

    private static ReplicaAnswerItem Refused(in ReplicaItem item, Ballot promised) =>
        ReplicaAnswerItem.Refused(item.Round, promised);

    private static ReplicaAnswerItem Ok(in ReplicaItem item) => new(ReplicaVerdict.Ok, item.Round);
}
