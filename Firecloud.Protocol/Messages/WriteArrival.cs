using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>
/// States when the write of a Redis or HTTP client reached its gateway. See "Overtaken writes" in docs/internals/protocol.md.
/// </summary>
/// <param name="ArrivedUs">The time of the arrival, in microseconds of the gateway's monotonic clock.</param>
/// <param name="AgeMs">The time from the arrival until the gateway sent this attempt, in milliseconds.</param>
internal sealed record WriteArrival(long ArrivedUs, int AgeMs)
{
    /// <summary>The protocol version that all members must support before a gateway sends arrivals.</summary>
    public const byte FirstVersion = 12;

    public WriteScope Scope { get; init; } = WriteScope.Unknown;

    /// <summary>Gets the last time at which the client was waiting, on the gateway's clock, or 0 if it still waits.</summary>
    public long DepartureUs { get; init; }

    /// <summary>Gets the writes that overtake this one if they arrived after the departure.</summary>
    public OvertakenBy OvertakenBy { get; init; } = OvertakenBy.AnyWrite;

    /// <summary>
    /// Gets the <see cref="LaterWrite.Token"/> of the writes that the gateway has found to precede the departure, or 0.
    /// </summary>
    public long ClearedToken { get; init; }
}

/// <summary>The later writes that stop the write of a client that has left.</summary>
internal enum OvertakenBy : byte
{
    /// <summary>Every write of the key.</summary>
    AnyWrite = 1,

    /// <summary>The writes that it could undo, or that could have undone it.</summary>
    Conflict = 2,

    /// <summary>The writes that are known to replace what it changes, so that nothing is lost by stopping it.</summary>
    Replacement = 3,
}

/// <summary>Describes the writes that may have overtaken the write of a client that has left.</summary>
/// <param name="Token">A number that identifies the writes at the owner, or 0 if one is known to have arrived later.</param>
/// <param name="AgeMs">The minimum time since the last write from another gateway arrived, in milliseconds.</param>
internal sealed record LaterWrite(long Token, int AgeMs)
{
    /// <summary>Gets the minimum time since the last write of an earlier owner, in milliseconds.</summary>
    public int EarlierAgeMs { get; init; } = int.MaxValue;

    /// <summary>Gets the request number of that write if it came from the same gateway, and otherwise 0.</summary>
    public ulong EarlierRequest { get; init; }
}
