namespace Firecloud.Protocol.Fairness;

/// <summary>
/// Limits large requests to a 50% duty cycle while another principal sends small requests to any member. Every member stores each
/// large value, so merely limiting the bytes in flight would leave the small requests waiting behind a large one at all times.
/// </summary>
/// <remarks>
/// Large requests then run one at a time, and each is followed by a pause as long as the request took. The rate therefore adapts
/// to the hardware. A principal that has the cluster to itself is not slowed down.
/// </remarks>
internal sealed class LargeRequestPacer
{
    /// <summary>The minimum estimated size of a request that counts as large, in bytes.</summary>
    public const int MinBytes = 256 << 10;

    /// <summary>The interval at which a node reports its active principals to the other members, in milliseconds.</summary>
    public const int ReportIntervalMs = 250;

    private const int ActiveForMs = 4 * ReportIntervalMs;
    private const int MaxPauseMs = 100;

    private RecentPrincipals _local;
    private RecentPrincipals _remote;
    private int _inFlight;
    private long _startedMs;
    private long _resumeMs;
    private long _reportedMs;

    /// <summary>Gets or sets the current time of a monotonic clock, in milliseconds.</summary>
    public long NowMs { get; set; }

    /// <summary>
    /// Gets a value indicating whether large requests are paused. The caller must start the waiting requests when the pause ends.
    /// </summary>
    public bool IsPausing => NowMs < _resumeMs;

    /// <summary>Returns true if a request may start now.</summary>
    public bool MayStart(Flow flow, int bytes) => bytes < MinBytes || (_inFlight == 0 && !IsPausing) || !IsContended(flow);

    public void OnStarted(Flow flow, int bytes)
    {
        if (bytes >= MinBytes)
        {
            _inFlight++;
            _startedMs = NowMs;
        }
        else if (flow != Flow.Internal && flow != Flow.Watches)
        {
            _local.Add(flow.PrincipalId, NowMs + ActiveForMs);
        }
    }

    public void OnEnded(int bytes)
    {
        if (bytes >= MinBytes)
        {
            _inFlight--;
            _resumeMs = NowMs + Math.Min(NowMs - _startedMs, MaxPauseMs);
        }
    }

    /// <summary>Returns the IDs of the principals to report to the other members now, or null if no report is due.</summary>
    public ulong[]? TakeReport()
    {
        if (NowMs - _reportedMs < ReportIntervalMs)
            return null;
        var ids = _local.GetActive(Math.Max(NowMs, _reportedMs + ActiveForMs - 1));
        _reportedMs = NowMs;
        return ids.Length > 0 ? ids : null;
    }

    /// <summary>Handles the result of <see cref="TakeReport"/> from another member.</summary>
    public void OnReport(IReadOnlyList<ulong> ids)
    {
        foreach (var id in ids)
            _remote.Add(id, NowMs + ActiveForMs);
    }

    private bool IsContended(Flow flow) =>
        _local.HasOtherThan(flow.PrincipalId, NowMs) || _remote.HasOtherThan(flow.PrincipalId, NowMs);

    // The two most recently active principals, which is enough to decide whether any principal differs from a given one.
    private struct RecentPrincipals
    {
        private (ulong Id, long UntilMs) _latest;
        private (ulong Id, long UntilMs) _previous;

        public void Add(ulong id, long untilMs)
        {
            if (id != _latest.Id)
                _previous = _latest;
            _latest = (id, untilMs);
        }

        public readonly bool HasOtherThan(ulong id, long nowMs) => (_latest.Id == id ? _previous : _latest).UntilMs > nowMs;

        public readonly ulong[] GetActive(long atMs) =>
            _previous.UntilMs > atMs ? [_previous.Id, _latest.Id]
            : _latest.UntilMs > atMs ? [_latest.Id]
            : [];
    }
}
