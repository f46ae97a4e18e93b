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

    /// <summary>
    /// Returns the last time at which a client that has given up was still waiting, on the clock of <see cref="ArrivedUs"/>, or 0
    /// if it has not given up. Its writes run unless a write that arrived after that time has overtaken them.
    /// </summary>
    long GetDepartureUs(long nowMs) => 0;
}
