namespace Firecloud.Protocol.Gateways;

/// <summary>A period in which a node served no requests, so that its clients may have continued at another node.</summary>
/// <param name="StartMs">The start of the period, in monotonic milliseconds.</param>
/// <param name="EndMs">The end of the period, in monotonic milliseconds.</param>
internal sealed record Interruption(long StartMs, long EndMs)
{
    private const int MaxRetransmissionDelayMs = 10_000;

    /// <summary>
    /// Gets the time until which input from this period can still arrive. TCP doubles the interval between its retransmissions,
    /// so the delay is about as long as the interruption.
    /// </summary>
    public long InputEndMs => EndMs + Math.Min(EndMs - StartMs, MaxRetransmissionDelayMs);
}

/// <summary>
/// Detects the process pauses and the quorum losses of a node. See "Clients that have left" in docs/internals/protocol.md. Only
/// the coordinator supplies input, and any thread may read the results.
/// </summary>
internal sealed class Interruptions
{
    /// <summary>The minimum duration of an interruption, after which the other members replace a primary.</summary>
    public const int ThresholdMs = 500;

    private volatile Interruption? _pause;
    private volatile Interruption? _outage;
    private long _awakeUntilMs = long.MaxValue;
    private long _cutOffMs = long.MinValue;
    private long _lastInputMs;
    private long? _quorumLostMs;
    private bool _hasHadQuorum;

    /// <summary>Gets the latest loss of the quorum that has ended, or null.</summary>
    public Interruption? Outage => _outage;

    /// <summary>Returns the latest process pause, or null. The pause may be one that the coordinator has yet to notice.</summary>
    public Interruption? GetPause(long nowMs)
    {
        var awakeUntilMs = Volatile.Read(ref _awakeUntilMs);
        return nowMs > awakeUntilMs ? new Interruption(awakeUntilMs - ThresholdMs, nowMs) : _pause;
    }

    /// <summary>Returns true if a command that arrived at the given time has waited through an outage.</summary>
    public bool HasWaitedThroughOutage(long receivedMs) => receivedMs <= Volatile.Read(ref _cutOffMs);

    /// <summary>Advances the clock before an input is processed, and returns true if a process pause has just ended.</summary>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    /// <param name="tickMs">The interval between timer ticks, in milliseconds.</param>
    /// <param name="quorumGraceMs">The time for which requests wait for a lost quorum without an error, in milliseconds.</param>
    public bool Wake(long nowMs, int tickMs, long quorumGraceMs)
    {
        var wasPaused = nowMs > _awakeUntilMs;
        if (wasPaused)
            _pause = new Interruption(_lastInputMs, nowMs);
        if (nowMs != _lastInputMs)
        {
            _lastInputMs = nowMs;
            Volatile.Write(ref _awakeUntilMs, nowMs + tickMs + ThresholdMs);
        }
        var cutOffMs = nowMs - Math.Max(ThresholdMs, quorumGraceMs);
        if (_quorumLostMs <= cutOffMs && cutOffMs > _cutOffMs)
            Volatile.Write(ref _cutOffMs, cutOffMs);
        return wasPaused;
    }

    /// <summary>Records whether the node reaches a quorum, and returns true if an outage has just ended.</summary>
    public bool SetQuorum(bool hasQuorum)
    {
        _hasHadQuorum |= hasQuorum;
        if (!hasQuorum)
        {
            if (_hasHadQuorum)
                _quorumLostMs ??= _lastInputMs;
            return false;
        }
        var lostMs = _quorumLostMs ?? _lastInputMs;
        _quorumLostMs = null;
        if (_lastInputMs - lostMs < ThresholdMs)
            return false;
        _outage = new Interruption(lostMs, _lastInputMs);
        return true;
    }
}
