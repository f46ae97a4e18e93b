// Recovery messages. A replica that has lost its state uses them to rebuild that state from the other replicas (see "Recovery" in
// docs/internals/protocol.md).
//
// The encoders are in Wire/. Fields may only be appended, to keep the wire format compatible.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>A key together with its stored record.</summary>
/// <param name="Key">The key of the record.</param>
/// <param name="Stored">
/// The record, with a flag that indicates whether it was copied from another replica instead of accepted in Paxos phase 2.
/// </param>
internal readonly record struct KeyedRecord(Key Key, StoredRecord Stored);

/// <summary>Requests the last known incarnation number of a recovering replica from another member.</summary>
/// <param name="From">The member index of the recovering replica.</param>
/// <param name="Nonce">The random ID of this recovery attempt, which the responses echo.</param>
internal sealed record IncarnationRequest(int From, ulong Nonce);

/// <summary>The response to an <see cref="IncarnationRequest"/>.</summary>
/// <param name="From">The member index of the responding replica.</param>
/// <param name="Nonce">The nonce of the request.</param>
/// <param name="CrashVector">
/// The responder's crash vector, which contains the latest known incarnation number of each member.
/// </param>
internal sealed record IncarnationResponse(int From, ulong Nonce, CrashVector CrashVector);

/// <summary>Asks another member to durably store the new incarnation number of a recovering replica.</summary>
/// <param name="From">The member index of the recovering replica.</param>
/// <param name="Nonce">The random ID of this recovery attempt.</param>
/// <param name="Incarnation">
/// The new incarnation number. Any member that knows this number ignores responses from the replica's earlier incarnations.
/// </param>
internal sealed record RegisterIncarnation(int From, ulong Nonce, long Incarnation);

/// <summary>
/// Confirms that a new incarnation number has been synced to disk, and contains the responder's promised ballots.
/// </summary>
/// <param name="From">The member index of the responding replica.</param>
/// <param name="Nonce">The nonce of the <see cref="RegisterIncarnation"/>.</param>
/// <param name="CrashVector">The responder's crash vector, including the newly registered incarnation number.</param>
/// <param name="Promised">The ballots that the responder has promised, indexed by shard.</param>
internal sealed record RegisterIncarnationAck(int From, ulong Nonce, CrashVector CrashVector, IReadOnlyList<Ballot> Promised);

/// <summary>Requests the next chunk of a shard's records during recovery.</summary>
/// <param name="From">The member index of the recovering replica.</param>
/// <param name="Nonce">The random ID of this recovery attempt.</param>
/// <param name="Shard">The index of the shard to transfer.</param>
/// <param name="Position">
/// The position to continue from. This is 0 for the first chunk of a shard, and otherwise the <see cref="StateChunk.Next"/> value
/// of the previous chunk.
/// </param>
internal sealed record StateTransferRequest(int From, ulong Nonce, int Shard, int Position);

/// <summary>A chunk of a shard's records that is sent to a recovering replica.</summary>
/// <param name="From">The member index of the responding replica.</param>
/// <param name="Nonce">The nonce of the request.</param>
/// <param name="CrashVector">
/// The responder's crash vector. All chunks from one member must come from the same incarnation of that member.
/// </param>
/// <param name="Shard">The index of the shard that the records belong to.</param>
/// <param name="Position">The position from the request, or 0 if the responder had to restart the transfer of the shard.</param>
/// <param name="Next">The position of the next chunk, or -1 if this is the last chunk of the shard.</param>
/// <param name="Records">The records in this chunk.</param>
/// <param name="PurgeWatermark">
/// The highest version of any tombstone that the responder had purged in the shard after it read the records of this chunk.
/// </param>
internal sealed record StateChunk(
    int From,
    ulong Nonce,
    CrashVector CrashVector,
    int Shard,
    int Position,
    int Next,
    IReadOnlyList<KeyedRecord> Records,
    RecordVersion PurgeWatermark
);
