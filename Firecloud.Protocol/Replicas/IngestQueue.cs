using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// An acknowledgement of the records copied by a shard move, addressed to the source cell member that sent them.
/// </summary>
internal sealed record IngestReply(Member To, IngestAck Ack);

/// <summary>
/// Queues and stores the records that the source cell sends during a shard move. Each instance serves one epoch. See "Ingesting
/// records" in docs/internals/cells.md.
/// </summary>
/// <param name="store">The replica's record store.</param>
/// <param name="configuration">The configuration of the epoch.</param>
/// <param name="self">The replica's member index.</param>
/// <param name="afterSync">The outbox whose messages wait for the next sync.</param>
/// <param name="rules">The protocol rules.</param>
internal sealed class IngestQueue(IRecordStore store, Configuration configuration, int self, ReplicaOutbox afterSync, Rules rules)
    : IBulkTask
{
    /// <summary>The maximum number of queued messages. It is higher than the number that one sender can have in flight.</summary>
    public const int MaxLength = 32;

    private readonly Queue<(Ingest Ingest, Member Sender)> _queue = new();

    public bool HasWork => _queue.Count > 0;

    /// <summary>Queues a batch of records from the source cell, unless it is already queued or the queue is full.</summary>
    /// <param name="ingest">The message.</param>
    /// <param name="sender">The authenticated address of the sender.</param>
    public void Add(Ingest ingest, Member sender)
    {
        if (_queue.Count < MaxLength && !_queue.Any(queued => queued.Ingest.Nonce == ingest.Nonce))
            _queue.Enqueue((ingest, sender));
    }

    /// <summary>
    /// Stores the records of the next queued message, provided that all their shards are moving here from the sender's cell.
    /// </summary>
    public void Step()
    {
        var (ingest, sender) = _queue.Dequeue();
        if (!IsAllowed(ingest, sender))
            return;
        foreach (var (key, sent) in ingest.Records)
        {
            var shard = key.Shard(configuration.Shards);
            var adopted = rules.Moves.AdoptIngested(sent, ingest.MoveEpoch);
            var local = store.GetMetadata(shard, key);
            var isRepeated = local.Version == adopted.Version && !local.IsUnaccepted;
            if (isRepeated || !rules.Moves.StoresIngested(local.Version, adopted.Version))
                continue;
            store.RaisePromised(shard, adopted.Version.Ballot);
            store.ReplaceUncached(shard, key, local, new StoredRecord(adopted, IsUnaccepted: false));
        }
        var ack = new IngestAck(self, configuration.Epoch, ingest.Nonce, configuration.Votes, store.CrashVector);
        afterSync.Add(ReplicaReceiver.OtherCell, self, new IngestReply(sender, ack));
    }

    private bool IsAllowed(Ingest ingest, Member sender)
    {
        var placement = configuration.Placement;
        // Use the latest stored cluster map, because its entries for other cells can change without a new epoch in this cell.
        var map = (store.Configuration?.Configuration ?? configuration).Placement.Map;
        return ingest.ClusterId == map.ClusterId
            && map.FindCell(sender) is { } source
            && !source.HasLostStateSince(ingest.MoveEpoch)
            && ingest.Records.All(item => IsImported(item.Key.Shard(configuration.Shards), source.Id));

        bool IsImported(int shard, int from) =>
            rules.Moves.AcceptsIngest(placement, shard, ingest.MoveEpoch) && !HasOtherSource(shard, from);

        bool HasOtherSource(int shard, int from) => placement.Map.Shards[shard].Source is { } previous && previous.Cell != from;
    }
}
