// Messages between coordinators and replicas (see "Replica operations" in docs/internals/protocol.md). Each message is a batch
// that can cover many keys and shards.
//
// The encoders are in Wire/. Fields and enum values may only be appended, because they are part of the wire format.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>Specifies the operation that a coordinator requests from a replica.</summary>
internal enum ReplicaOperation : byte
{
    /// <summary>Promises the ballot and returns the key's record (Paxos phase 1).</summary>
    Prepare = 1,

    /// <summary>Promises the ballot and stores the record if it is newer than the stored record (Paxos phase 2).</summary>
    Accept = 2,

    /// <summary>
    /// Promises the ballot without reading or writing a record. An owner uses this operation to verify that it still owns the
    /// shard.
    /// </summary>
    Confirm = 3,

    /// <summary>Returns the key's record without making a promise.</summary>
    Read = 4,

    /// <summary>Purges the key's tombstone if it has exactly the given version. The replica sends no response.</summary>
    Purge = 5,

    /// <summary>
    /// Stores a record that a quorum read found missing on this replica (read repair). The copy does not count towards a quorum.
    /// The replica sends no response.
    /// </summary>
    Repair = 6,

    /// <summary>An Accept whose record has a delta in place of its value.</summary>
    AcceptDelta = 7,
}

/// <summary>The status of a replica's response to one operation.</summary>
internal enum ReplicaStatus : byte
{
    /// <summary>The Accept or Confirm operation succeeded.</summary>
    Ok = 1,

    /// <summary>The Prepare or Read operation succeeded, and the response contains the key's record.</summary>
    RecordReturned = 2,

    /// <summary>The operation was rejected, because the replica has promised a higher ballot.</summary>
    Refused = 3,

    /// <summary>
    /// The record was rejected, because it could resurrect a deleted key. The replica has no record of the key and has purged a
    /// tombstone of the same or a higher version in the shard.
    /// </summary>
    TooOld = 4,

    /// <summary>The Read returns no record, because the replica's commit log has a newer write to the key.</summary>
    Marked = 5,

    /// <summary>The AcceptDelta operation had no effect, because the replica cannot restore its value.</summary>
    BaseMissing = 6,
}

/// <summary>One operation in a <see cref="ReplicaRequest"/>.</summary>
/// <param name="Operation">The operation to perform.</param>
/// <param name="CallId">The correlation ID that the coordinator uses to match responses to this operation.</param>
/// <param name="Shard">The shard index.</param>
/// <param name="Ballot">The coordinator's ballot, or none for a Read operation.</param>
/// <param name="Key">The key to operate on, or the default value for a Confirm operation.</param>
/// <param name="Record">The record for an Accept, Purge or Repair operation, or null for other operations.</param>
internal readonly record struct ReplicaItem(
    ReplicaOperation Operation,
    ulong CallId,
    int Shard,
    Ballot Ballot,
    Key Key,
    Record? Record
)
{
    /// <summary>Gets the delta that may be sent instead of the value of an Accept operation, or null.</summary>
    public byte[]? Delta { get; init; }
}

/// <summary>A batch of operations that a coordinator sends to replicas.</summary>
/// <param name="From">The coordinator's member index.</param>
/// <param name="Epoch">The epoch of the coordinator's configuration.</param>
/// <param name="Boot">The ID of the coordinator's current run, which changes on restart. The response echoes the ID.</param>
/// <param name="Items">The operations to perform.</param>
internal sealed record ReplicaRequest(int From, uint Epoch, ulong Boot, IReadOnlyList<ReplicaItem> Items)
{
    /// <summary>Returns true if an operation matches a predicate. Unlike LINQ, the method allocates nothing.</summary>
    public bool Contains(Predicate<ReplicaItem> match)
    {
        for (var i = 0; i < Items.Count; i++)
        {
            if (match(Items[i]))
                return true;
        }
        return false;
    }

    /// <summary>Returns the equivalent request in which deltas replace the values, or null if no operation has a delta.</summary>
    public ReplicaRequest? ToDeltas() =>
        Contains(static item => item.Delta is not null) ? this with { Items = [.. Items.Select(ToDelta)] } : null;

    private static ReplicaItem ToDelta(ReplicaItem item) =>
        item.Delta is { } delta
            ? new(ReplicaOperation.AcceptDelta, item.CallId, item.Shard, item.Ballot, item.Key, item.Record!.WithValue(delta))
            : item;
}

/// <summary>A replica's response to one operation.</summary>
/// <param name="Status">The status of the operation.</param>
/// <param name="CallId">The correlation ID, copied from the request.</param>
internal readonly record struct ReplicaResponseItem(ReplicaStatus Status, ulong CallId)
{
    // The payload is a separate object to keep this frequently copied struct small. Responses to writes have no payload.
    private readonly Payload? _payload;

    /// <summary>
    /// Gets the ballot that the replica has promised. Set only if the status is <see cref="ReplicaStatus.Refused"/>.
    /// </summary>
    public Ballot Promised => _payload?.Promised ?? default;

    /// <summary>
    /// Gets the replica's record, with a flag that is set if the record came from repair or recovery rather than from an Accept
    /// request. Set only if the status is <see cref="ReplicaStatus.RecordReturned"/>.
    /// </summary>
    public StoredRecord Stored => _payload?.Stored ?? StoredRecord.None;

    /// <summary>
    /// Gets the highest version of a tombstone that the replica has purged in the shard. Set only if the status is
    /// <see cref="ReplicaStatus.RecordReturned"/>.
    /// </summary>
    public RecordVersion PurgeWatermark => _payload?.PurgeWatermark ?? default;

    public static ReplicaResponseItem Refused(ulong callId, Ballot promised) =>
        new(ReplicaStatus.Refused, callId, new Payload(promised, StoredRecord.None, default));

    public static ReplicaResponseItem WithRecord(ulong callId, in StoredRecord stored, RecordVersion purgeWatermark) =>
        new(ReplicaStatus.RecordReturned, callId, new Payload(default, stored, purgeWatermark));

    private ReplicaResponseItem(ReplicaStatus status, ulong callId, Payload payload)
        : this(status, callId) => _payload = payload;

    private sealed record Payload(Ballot Promised, StoredRecord Stored, RecordVersion PurgeWatermark);
}

/// <summary>A replica's response to one or more requests from the same coordinator.</summary>
/// <param name="From">The replica's member index.</param>
/// <param name="Epoch">The epoch of the replica's configuration.</param>
/// <param name="Boot">The ID of the coordinator's current run, copied from the request.</param>
/// <param name="CrashVector">
/// The replica's crash vector, which contains the latest known incarnation number of each member.
/// </param>
/// <param name="Items">The responses to the individual operations.</param>
internal sealed record ReplicaResponse(
    int From,
    uint Epoch,
    ulong Boot,
    CrashVector CrashVector,
    IReadOnlyList<ReplicaResponseItem> Items
)
{
    /// <summary>Gets a number that changes whenever the replica may have lost track of a write in the commit log.</summary>
    public ulong GapNumber { get; init; }
}
