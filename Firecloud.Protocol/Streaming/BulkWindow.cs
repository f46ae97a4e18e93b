// Limits how much a bulk transfer sends per round trip, so that clients keep their latency on a slow link (see sharing the
// network in docs/internals/protocol.md).
//
// A response takes a base time, plus the time that its bytes occupy the slowest link. Other messages wait for about as long as
// the second part. As in LEDBAT (RFC 6817), the window therefore follows the delay above the base time. The base time includes
// the queues of other traffic, because the transfer would otherwise starve beside it. A periodic probe of the minimum size
// measures it again.
namespace Firecloud.Protocol.Streaming;

/// <summary>The amount that a <see cref="BulkWindow"/> allowed to be in flight when a request started.</summary>
/// <param name="Bytes">The amount in bytes.</param>
/// <param name="Records">The same amount in records of the recent size, at least 1.</param>
/// <param name="StartedMs">The time of the request, on a monotonic clock in milliseconds.</param>
internal readonly record struct BulkAllowance(int Bytes, int Records, long StartedMs)
{
    /// <summary>Gets a value indicating whether the request is so small that it measures the base time.</summary>
    public bool IsProbe => Bytes == BulkWindow.MinBytes;
}

/// <summary>Adapts the bytes in flight and the timeout of one bulk transfer to its response times.</summary>
internal sealed class BulkWindow
{
    /// <summary>The smallest window, which takes 4 ms at 2 Mbit/s.</summary>
    public const int MinBytes = 1 << 10;

    /// <summary>The largest multiple of its minimum that a timeout can reach.</summary>
    public const int MaxTimeoutFactor = 8;

    private const int InitialBytes = 4 << 10;
    private const int MaxBytes = 4 << 20;
    private const int MaxGrowthFactor = 2;
    private const double FastGrowthFactor = 1.2;

    // The delay that a transfer may add on a short path without other traffic.
    private const int AddedDelayMs = 25;

    // Beside other traffic, a transfer may add this fraction of the base time, which gives it about a fifth of the link.
    private const double BusyDelayFraction = 0.25;
    private const int RoundsPerProbe = 16;

    // The weight of the earlier samples after each new one.
    private const double RecordSizeDecay = 0.5;
    private const double LongestTimeDecay = 0.875;

    private int _bytes = InitialBytes;
    private double _recentBytes;
    private double _recentRecords;
    private long? _probedAtMs;
    private double _longestMs;

    // The shortest response times of the whole transfer, since the latest probe, and between the two latest probes. A single
    // late probe therefore does not raise the base time.
    private long _shortestMs = int.MaxValue;
    private long _currentBaseMs = int.MaxValue;
    private long _previousBaseMs = int.MaxValue;

    /// <summary>Gets a value indicating whether the path may allow a much larger window than the responses have shown.</summary>
    public bool IsGrowing { get; private set; }

    // On a long path, the transfer may add a whole round trip. Otherwise, it would leave the link idle most of the time, and
    // would mistake the transport's slow start for a queue.
    private double TargetMs => BaseMs + AddedDelayMs + Math.Max(_shortestMs, BusyDelayFraction * BaseMs);

    private long BaseMs => Math.Min(_currentBaseMs, _previousBaseMs);

    /// <summary>Returns the amount that may be in flight now, including the next request.</summary>
    public BulkAllowance GetAllowance(long nowMs)
    {
        var isProbeDue = _probedAtMs is not { } probedAtMs || nowMs - probedAtMs >= RoundsPerProbe * TargetMs;
        var bytes = isProbeDue ? MinBytes : _bytes;
        var records = _recentRecords == 0 ? 1 : bytes * _recentRecords / Math.Max(1, _recentBytes);
        return new BulkAllowance(bytes, (int)Math.Clamp(records, 1, bytes), nowMs);
    }

    /// <summary>Returns the time after which a request counts as lost, in milliseconds.</summary>
    /// <param name="minTimeoutMs">The timeout for a path on which all responses are fast.</param>
    public int GetTimeoutMs(int minTimeoutMs) => (int)Math.Min(minTimeoutMs + 2 * _longestMs, MaxTimeoutFactor * minTimeoutMs);

    /// <summary>Updates the recent size of a record, for transfers whose requests can limit only the number of records.</summary>
    public void CountRecords(int records, long bytes)
    {
        _recentRecords = RecordSizeDecay * _recentRecords + records;
        _recentBytes = RecordSizeDecay * _recentBytes + bytes;
    }

    /// <summary>Adapts the window to the response time of a request.</summary>
    /// <param name="allowance">The allowance with which the request started.</param>
    /// <param name="bytes">The bytes of the request or its response, and of those that were in flight before it.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void OnResponse(BulkAllowance allowance, long bytes, long nowMs)
    {
        var elapsedMs = nowMs - allowance.StartedMs;
        OnWaited(elapsedMs);
        if (allowance.IsProbe)
        {
            _probedAtMs = nowMs;
            _previousBaseMs = _currentBaseMs;
            _currentBaseMs = elapsedMs;
        }
        _currentBaseMs = Math.Min(_currentBaseMs, elapsedMs);
        _shortestMs = Math.Min(_shortestMs, elapsedMs);
        // The window grows only from the bytes that were really sent, because the path has not been tested with more.
        var factor = Math.Min(TargetMs / Math.Max(1, elapsedMs), MaxGrowthFactor);
        var next = factor >= 1 ? Math.Max(_bytes, factor * bytes) : Math.Min(_bytes, factor * allowance.Bytes);
        IsGrowing = allowance.IsProbe || next >= FastGrowthFactor * _bytes;
        _bytes = (int)Math.Clamp(next, MinBytes, MaxBytes);
    }

    /// <summary>Adapts only the timeout, for a request that was abandoned or whose size the window does not control.</summary>
    public void OnWaited(long elapsedMs) => _longestMs = Math.Max(elapsedMs, LongestTimeDecay * _longestMs);
}
