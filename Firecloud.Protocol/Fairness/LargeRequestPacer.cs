using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Fairness;

/// <summary>
/// Limits large requests to a 50% duty cycle while they delay another user of any member. Every member stores each large value,
/// so merely limiting the bytes in flight would leave the small requests waiting behind a large one at all times.
/// </summary>
/// <param name="contention">The signal that decides whether large requests are limited.</param>
/// <remarks>
/// Large requests then run one at a time, and each is followed by a pause as long as the request took. The rate therefore adapts
/// to the hardware.
/// </remarks>
internal sealed class LargeRequestPacer(Contention contention)
{
    /// <summary>The minimum estimated size of a request that counts as large, in bytes.</summary>
    public const int MinBytes = 256 << 10;

    private const int MaxPauseMs = 100;

    private int _inFlight;
    private long _startedMs;
    private long _resumeMs;

    /// <summary>Gets or sets the current time of a monotonic clock, in milliseconds.</summary>
    public long NowMs { get; set; }

    /// <summary>
    /// Gets a value indicating whether large requests are paused. The caller must start the waiting requests when the pause ends.
    /// </summary>
    public bool IsPausing => NowMs < _resumeMs;

    /// <summary>Returns true if a request may start now.</summary>
    public bool MayStart(Flow flow, int bytes) =>
        bytes < MinBytes || (_inFlight == 0 && !IsPausing) || !contention.MustYield(flow, NowMs);

    public void OnStarted(Flow flow, int bytes)
    {
        if (bytes >= MinBytes)
        {
            _inFlight++;
            _startedMs = NowMs;
        }
        else
        {
            contention.OnRequest(flow, NowMs);
        }
    }

    public void OnEnded(IScheduledRequest request)
    {
        if (request.Charge.Bytes >= MinBytes)
        {
            _inFlight--;
            _resumeMs = NowMs + Math.Min(NowMs - _startedMs, MaxPauseMs);
        }
        else if (!LockNames.IsLockKey(request.Key.Span)) // The wait for a named lock is not caused by heavy work.
        {
            contention.OnCompleted(request.Flow, NowMs - request.Charge.Transfer.StartedMs, NowMs);
        }
    }
}
