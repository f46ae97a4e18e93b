namespace Firecloud.Transport.Congestion;

/// <summary>Measures how long packets wait in the queues of a path, as the excess of the round-trip time (RTT).</summary>
/// <remarks>
/// A busy processor delays some acknowledgements, whereas a queue delays all of them. The current RTT is therefore the minimum of
/// the last few samples, as in LEDBAT (RFC 6817, section 2.4.2).
/// </remarks>
internal sealed class QueueingDelay
{
    private readonly long[] _samplesUs = new long[8];
    private int _next;
    private long _currentUs;
    private long _minUs = long.MaxValue;
    private long _baseUs = long.MaxValue; // The minimum RTT since the last sample that the session's packets had not delayed.

    /// <summary>Gets the queueing delay from all traffic, in microseconds.</summary>
    public long TotalUs => Math.Max(0, _currentUs - _minUs);

    /// <summary>Gets the queueing delay that has built up while the session was sending continuously, in microseconds.</summary>
    public long OwnUs => Math.Max(0, _currentUs - _baseUs);

    /// <summary>Gets the current RTT without <see cref="OwnUs"/>, in microseconds, or 0 before the first samples.</summary>
    public long BaseRttUs => Math.Min(_currentUs, _baseUs);

    /// <summary>Gets the value of <see cref="OwnUs"/> according to the latest sample alone.</summary>
    public long LatestOwnUs { get; private set; }

    /// <summary>Adds an RTT sample.</summary>
    /// <param name="rttUs">The RTT without the peer's acknowledgement delay, in microseconds.</param>
    /// <param name="isBase">True if the session's earlier packets do not explain the sample.</param>
    public void OnSample(long rttUs, bool isBase)
    {
        _samplesUs[_next] = rttUs;
        _next = (_next + 1) % _samplesUs.Length;
        _currentUs = _samplesUs.Min();
        _minUs = Math.Min(_minUs, rttUs);
        _baseUs = isBase ? rttUs : Math.Min(_baseUs, rttUs);
        LatestOwnUs = rttUs - _baseUs;
    }

    /// <summary>Forgets the minimum RTT, so that a longer path is not mistaken for a queue.</summary>
    public void OnPathChanged()
    {
        _minUs = long.MaxValue;
        _baseUs = long.MaxValue;
    }
}
