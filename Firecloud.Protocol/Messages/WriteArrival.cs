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

    /// <summary>Gets the last time at which the client was waiting, on the gateway's clock, or 0 if it still waits.</summary>
    public long DepartureUs { get; init; }

    /// <summary>
    /// Gets the <see cref="LaterWrite.Token"/> of another gateway's write that the gateway has found to precede the departure, or 0.
    /// </summary>
    public long ClearedToken { get; init; }
}

/// <summary>Describes the write that may have overtaken the write of a client that has left.</summary>
/// <param name="Token">A number that identifies the write at its owner, or 0 if the write is known to have arrived later.</param>
/// <param name="AgeMs">The time since the write arrived, in milliseconds. The actual time can be longer.</param>
internal sealed record LaterWrite(long Token, int AgeMs);
