namespace Firecloud.Transport.Congestion;

/// <summary>
/// Limits the bytes that a session has in flight. An implementation does no I/O and reads no clock. All times are in
/// microseconds.
/// </summary>
internal interface ICongestionController
{
    /// <summary>Gets the congestion window in bytes.</summary>
    long WindowBytes { get; }

    /// <summary>Records a sent packet.</summary>
    /// <param name="bytesInFlight">The number of bytes in flight, including the packet.</param>
    /// <param name="nowUs">The current time.</param>
    void OnSent(long bytesInFlight, long nowUs);

    /// <summary>Records an acknowledged packet. The caller must first report the losses of the same ACK frame.</summary>
    /// <param name="bytes">The size of the packet.</param>
    /// <param name="sentAtUs">The time at which the packet was sent.</param>
    /// <param name="bytesInFlight">The number of bytes in flight before the acknowledgement.</param>
    /// <param name="nowUs">The current time.</param>
    void OnAcked(int bytes, long sentAtUs, long bytesInFlight, long nowUs);

    /// <summary>Records that a packet was lost through congestion.</summary>
    /// <param name="sentAtUs">The time at which the packet was sent.</param>
    /// <param name="nowUs">The current time.</param>
    void OnCongestion(long sentAtUs, long nowUs);

    /// <summary>Forgets the capacity of the path, because the peer has become unreachable.</summary>
    void Reset();
}
