// Messages with which a node reads one cell's part of a range (see "Range reads" in docs/internals/cells.md). They
// require the members' secret, carry no cluster ID and are accepted in any epoch.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>Requests the first keys of an interval among the keys that the receiver's cell stores.</summary>
/// <param name="Nonce">The ID of the request, which the response echoes.</param>
/// <param name="Request">The interval, the direction and the limits of the read.</param>
/// <param name="Scope">The parts of the interval that the user may read, in ascending order.</param>
/// <param name="Principal">The name to which the read is charged.</param>
/// <param name="MaxBytes">The size in bytes at which the response is sent even if the limit has not been reached.</param>
internal sealed record CellRangeRequest(
    ulong Nonce,
    RangeRequest Request,
    IReadOnlyList<KeyInterval> Scope,
    string Principal,
    int MaxBytes
);

/// <summary>The response to a <see cref="CellRangeRequest"/>. All of its keys were listed in one epoch of the cell.</summary>
/// <param name="Nonce">The nonce of the request.</param>
/// <param name="Response">The keys, or the refusal.</param>
/// <param name="Claims">The cell's role for each shard in that epoch. Shards with the role Absent are omitted.</param>
internal sealed record CellRangeResponse(ulong Nonce, RangeResponse Response, IReadOnlyList<ShardClaim> Claims);

/// <summary>The role that a cell had for a shard while it listed keys.</summary>
/// <param name="Shard">The index of the shard.</param>
/// <param name="Role">The role of the cell.</param>
/// <param name="MoveEpoch">The epoch in which the shard's latest move began, which identifies that move.</param>
internal readonly record struct ShardClaim(int Shard, ShardRole Role, uint MoveEpoch);
