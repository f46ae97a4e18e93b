// Measures how late the local process runs, like the local health multiplier of Lifeguard (Dadgar et al., 2018). See "Failure
// detection under CPU starvation" in docs/internals/transport.md.
//
// This class does no I/O and reads no clock. Only the timer thread calls OnTimer.
namespace Firecloud.Common.Timing;

/// <summary>
/// Detects pauses of the transport's threads, and derives a multiplier that extends the failure detection timeouts.
/// </summary>
/// <param name="startUs">The current time in microseconds.</param>
internal sealed class LocalHealth(long startUs)
{
    /// <summary>The upper limit of <see cref="Multiplier"/>, so that a starved node still detects a real failure.</summary>
    public const int MaxMultiplier = 16;

    /// <summary>The lower limit of the multiplier while the node is overloaded.</summary>
    public const int OverloadMultiplier = 8;

    /// <summary>The delay, in microseconds, above which a late thread counts as paused.</summary>
    private const long PauseThresholdUs = 50_000;

    /// <summary>
    /// The pause duration, in microseconds, that adds one to the multiplier. The value is half of the default suspicion timeout,
    /// so that the stretched timeout is about twice as long as the recent pauses.
    /// </summary>
    private const long StepUs = 25_000;

    /// <summary>
    /// The cap on a recorded pause duration, in microseconds, which bounds the time that the multiplier takes to decay.
    /// </summary>
    private const long MaxPauseUs = 500_000;

    private const double HalfLifeUs = 5_000_000;

    private long _lastTimerUs = startUs;
    private long _currentPauseUs;

    // The two longest recent pause durations, which decay exponentially. The multiplier is based on the second longest, because a
    // single pause, such as a garbage collection or a virtual machine migration, does not predict another.
    private double _longestUs;
    private double _secondLongestUs;
    private volatile int _multiplier = 1;

    /// <summary>
    /// Gets the factor for failure detection timeouts, from 1 to <see cref="MaxMultiplier"/>. This property is thread-safe.
    /// </summary>
    public int Multiplier => IsOverloaded ? Math.Max(_multiplier, OverloadMultiplier) : _multiplier;

    /// <summary>Gets the timeout multiplier that results from recent pauses, ignoring overload.</summary>
    public int PauseMultiplier => _multiplier;

    /// <summary>
    /// Gets or sets a value indicating whether the node receives more requests than it can serve. An overloaded node is likely to
    /// pause, so the failure detection timeouts are extended in advance to avoid a needless failover.
    /// </summary>
    public bool IsOverloaded { get; set; }

    /// <summary>Records one run of the timer thread.</summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="timerLateUs">The time by which this run is late, in microseconds.</param>
    /// <param name="isReceiverStalled">
    /// True if datagrams have been waiting since the previous run and the receive thread has processed none of them.
    /// </param>
    /// <returns>
    /// The local pause time since the previous run, in microseconds, which must not count toward peer timeouts.
    /// </returns>
    public long OnTimer(long nowUs, long timerLateUs, bool isReceiverStalled)
    {
        var elapsedUs = nowUs - _lastTimerUs;
        _lastTimerUs = nowUs;
        var decay = Math.Pow(0.5, elapsedUs / HalfLifeUs);
        _longestUs *= decay;
        _secondLongestUs *= decay;

        // A stall of the receive thread spans several runs of the timer thread, but counts as one pause.
        var reportedUs = _currentPauseUs > PauseThresholdUs ? _currentPauseUs : 0;
        _currentPauseUs += isReceiverStalled ? elapsedUs : timerLateUs;
        var pauseUs = _currentPauseUs > PauseThresholdUs ? _currentPauseUs : 0;
        var countedUs = Math.Min(pauseUs, MaxPauseUs);
        _secondLongestUs = Math.Max(_secondLongestUs, Math.Min(countedUs, _longestUs));
        if (!isReceiverStalled)
        {
            _longestUs = Math.Max(_longestUs, countedUs);
            _currentPauseUs = 0;
        }
        _multiplier = Math.Clamp((int)(_secondLongestUs / StepUs) - 1, 1, MaxMultiplier);
        return pauseUs - reportedUs;
    }
}
