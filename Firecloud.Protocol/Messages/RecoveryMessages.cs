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
/// Confirms that a new incarnation number has been synced to disk, and contains the state of the responder's shards.
/// </summary>
/// <param name="From">The member index of the responding replica.</param>
/// <param name="Nonce">The nonce of the <see cref="RegisterIncarnation"/>.</param>
/// <param name="CrashVector">The responder's crash vector, including the newly registered incarnation number.</param>
/// <param name="Promised">The ballots that the responder has promised, indexed by shard.</param>
/// <param name="PurgeWatermarks">The responder's purge watermarks, indexed by shard.</param>
internal sealed record RegisterIncarnationAck(
    int From,
    ulong Nonce,
    CrashVector CrashVector,
    IReadOnlyList<Ballot> Promised,
    IReadOnlyList<RecordVersion> PurgeWatermarks
);
