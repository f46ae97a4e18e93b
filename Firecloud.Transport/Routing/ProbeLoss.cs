namespace Firecloud.Transport.Routing;

/// <summary>
/// Measures the current packet loss from one member by the gaps in the sequence numbers of its link probes. Unlike session
/// packets, probes are also sent on an idle link, and are never relayed.
/// </summary>
internal struct ProbeLoss
{
    private const int WindowProbes = 128;

    // A longer gap is an outage and is not counted. One gap of this length is less than 5 % of the window.
    private const int MaxGapProbes = 6;

    private UInt128 _lost; // Bit n is set if the probe with the number _sequence - n is missing.
    private ulong _bootId;
    private long _sequence;
    private volatile int _percent;

    /// <summary>Gets the share of the recent probes that were lost, from 0 to 100. This property is thread-safe.</summary>
    public readonly int Percent => _percent;

    public void OnProbe(ulong bootId, long sequence)
    {
        var advance = sequence - _sequence;
        if (bootId != _bootId || advance >= WindowProbes)
        {
            _bootId = bootId;
            _sequence = sequence;
            _lost = 0;
        }
        else if (advance > 0)
        {
            _sequence = sequence;
            _lost <<= (int)advance;
            if (advance - 1 <= MaxGapProbes)
                _lost |= (1u << (int)advance) - 2;
        }
        else if (advance > -WindowProbes)
            _lost &= ~(UInt128.One << (int)-advance);
        _percent = 100 * (int)UInt128.PopCount(_lost) / WindowProbes;
    }
}
