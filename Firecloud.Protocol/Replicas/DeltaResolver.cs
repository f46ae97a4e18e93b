using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Replicas;

/// <summary>Restores the values that were sent as deltas, before the acceptor sees them.</summary>
/// <param name="store">The replica's record store.</param>
/// <param name="shards">The number of shards in the cluster.</param>
/// <param name="nowMicros">A monotonic clock, in microseconds.</param>
internal sealed class DeltaResolver(IRecordStore store, int shards, Func<long> nowMicros)
{
    // Reading a base from disk can take longer than receiving the complete value, and make the replica fall behind. Slow reads
    // may therefore take only a quarter of the replica's time, in bursts of 50 ms. Beyond that, the bases count as missing.
    private const long SlowReadMicros = 100;
    private const long ChargePerReadMicro = 4;
    private const long MaxAllowedDebtMicros = 200_000;
    private const long MaxChargeMicros = 1_000_000;

    // The records that the request has read or will store. All keys of a logged commit have the same log slot as their base.
    private readonly Dictionary<Key, Record> _earlier = [];
    private long _paidUntilMicros;

    /// <summary>Turns every AcceptDelta operation whose bases are available into an Accept.</summary>
    public ReplicaRequest Resolve(ReplicaRequest request)
    {
        if (!request.Contains(static item => item.Operation == ReplicaOperation.AcceptDelta))
            return request;
        ReplicaItem[] items = [.. request.Items.Select(Resolve)];
        _earlier.Clear();
        return request with { Items = items };
    }

    private ReplicaItem Resolve(ReplicaItem item)
    {
        var isDelta = item.Operation == ReplicaOperation.AcceptDelta;
        if (isDelta && DeltaCodec.TryDecode(item.Record!.Value ?? [], FindBase) is { } value)
            item = item with { Operation = ReplicaOperation.Accept, Record = item.Record.WithValue(value) };
        if (item.Operation == ReplicaOperation.Accept)
            _earlier[item.Key] = item.Record!;
        return item;
    }

    // A version has only one value, so even an unaccepted or undecided record is a valid base.
    private byte[]? FindBase(Key key, RecordVersion version)
    {
        if (!_earlier.TryGetValue(key, out var record))
        {
            record = ReadWithinBudget(key);
            _earlier[key] = record;
        }
        return record.Version == version ? record.Value : null;
    }

    private Record ReadWithinBudget(Key key)
    {
        var startMicros = nowMicros();
        if (_paidUntilMicros - startMicros > MaxAllowedDebtMicros)
            return Record.None;
        var record = store.Get(key.Shard(shards), key).Record;
        var readMicros = nowMicros() - startMicros;
        if (readMicros >= SlowReadMicros)
            _paidUntilMicros =
                Math.Max(_paidUntilMicros, startMicros) + Math.Min(ChargePerReadMicro * readMicros, MaxChargeMicros);
        return record;
    }
}
