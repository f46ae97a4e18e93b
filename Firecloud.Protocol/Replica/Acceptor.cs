// Acceptor.cs - one replica's side of protocol.md section 4: promises, records, refusals. Without I/O: what it writes goes to
// the store, what it answers comes back, and Replica lets an answer go only after the store is synced.
//
// INPUTS   requests of coordinators, checked by the codec (shards and members in range). Each may come late, twice or never.
// OUTPUTS  one answer item per item asked. Same store, same input: same output.
// WATCH    a replica that lost its memory must not be given requests at all before it has recovered (section 7).
namespace Firecloud.Protocol;

/// <summary>Decides what one replica answers.</summary>
/// <param name="store">What it keeps.</param>
/// <param name="self">Its member index.</param>
/// <param name="epoch">The epoch of its configuration.</param>
internal sealed class Acceptor(IRecordStore store, int self, uint epoch)
{
    /// <summary>
    /// Bytes of a value up to which another member's Read is answered with it. That member's own replica has it too, mostly.
    /// </summary>
    internal int MostReadElsewhere { get; init; } = 4096;

    internal Rules Rules { get; init; } = Rules.Protocol;

    /// <summary>Takes a record that is only heard of: <see cref="CatchUp.Hear"/>.</summary>
    internal Func<Key, Record, bool>? Hear { get; init; }

    /// <summary>Told of each record that was accepted and is new here: <see cref="ChangeLog.Add"/>.</summary>
    internal Action<Key, EntryVersion>? Accepted { get; init; }

    /// <summary>Parts a batch: answers that rest on synced state only need not wait behind a sync.</summary>
    /// <param name="request">The batch.</param>
    /// <returns>What may be answered at once, and what only after a sync; null for none.</returns>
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

    /// <summary>Handles one batch.</summary>
    /// <param name="request">The batch.</param>
    /// <returns>One answer, to be sent once the store is synced; null for a request of another epoch.</returns>
    public ReplicaAnswer? Handle(ReplicaRequest request)
    {
        // A count never mixes epochs (section 9). With one fixed configuration another epoch is another cluster's mistake.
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
        // The same version again clears the mark "heard": now it was accepted.
        var keeps = own.Version < record.Version || (own.Version == record.Version && own.Heard);
        if (keeps)
        {
            store.Replace(item.Shard, item.Key, own, new StoredRecord(record, Heard: false));
            Accepted?.Invoke(item.Key, record.Version);
        }
        return Ok(item);
    }

    // Exactly that version, or nothing: section 8.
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
