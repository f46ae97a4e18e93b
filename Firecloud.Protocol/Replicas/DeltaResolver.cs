using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Replicas;

/// <summary>Restores the values of one request that were sent as deltas, before the acceptor sees them.</summary>
/// <param name="store">The replica's record store.</param>
/// <param name="shards">The number of shards in the cluster.</param>
internal sealed class DeltaResolver(IRecordStore store, int shards)
{
    private readonly Dictionary<Key, Record> _earlier = []; // The records of the request so far, which are not stored yet.

    /// <summary>Turns every AcceptDelta operation whose bases are available into an Accept.</summary>
    public static ReplicaRequest Resolve(ReplicaRequest request, IRecordStore store, int shards) =>
        request.Contains(static item => item.Operation == ReplicaOperation.AcceptDelta)
            ? request with
            {
                Items = [.. request.Items.Select(new DeltaResolver(store, shards).Resolve)],
            }
            : request;

    private ReplicaItem Resolve(ReplicaItem item)
    {
        if (
            item.Operation == ReplicaOperation.AcceptDelta
            && DeltaCodec.TryDecode(item.Record!.Value ?? [], FindBase) is { } value
        )
            item = item with { Operation = ReplicaOperation.Accept, Record = item.Record.WithValue(value) };
        if (item.Operation == ReplicaOperation.Accept)
            _earlier[item.Key] = item.Record!;
        return item;
    }

    // A version has only one value, so even an unaccepted or undecided record is a valid base.
    private byte[]? FindBase(Key key, RecordVersion version)
    {
        var record = _earlier.GetValueOrDefault(key) ?? store.Get(key.Shard(shards), key).Record;
        return record.Version == version ? record.Value : null;
    }
}
