namespace Firecloud.Protocol.Fairness;

/// <summary>
/// A client outside the gateway's process, which can give up without canceling its requests. The gateway uses these members on
/// its own thread. See "Clients that have left" in docs/internals/protocol.md.
/// </summary>
internal interface IRemoteClient
{
    /// <summary>
    /// Gets the time at which the client's current commands arrived, in microseconds of the node's monotonic clock, or 0 if the
    /// time is unknown.
    /// </summary>
    long ArrivedUs => 0;

    /// <summary>
    /// Returns true if an interruption has delayed the client's current commands and hides whether the client still waits. Its
    /// writes then stop.
    /// </summary>
    bool MayHaveLeft();

    /// <summary>Returns the departure of a client that has closed its connection, or null.</summary>
    ClientDeparture? GetDeparture(long nowMs) => null;
}

/// <summary>The end of a client's connection.</summary>
/// <param name="Us">The last time at which the client was waiting, on the clock of <see cref="IRemoteClient.ArrivedUs"/>.</param>
/// <param name="HasGivenUp">False if the client has closed its connection without waiting for a response.</param>
internal readonly record struct ClientDeparture(long Us, bool HasGivenUp)
{
    /// <summary>
    /// Gets a value indicating whether the client may not have waited after all. The time of a reset is unknown, and so is that
    /// of any unread input but the last.
    /// </summary>
    public bool IsEstimate { get; init; }

    public bool HasCertainlyGivenUp => HasGivenUp && !IsEstimate;
}
