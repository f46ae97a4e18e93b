// CUBIC (RFC 9438), with the recovery period of QUIC (RFC 9002, section 7.3.2). "Congestion control" in
// docs/internals/transport.md lists the departures from the RFCs.
namespace Firecloud.Transport.Congestion;

/// <param name="rtt">The round-trip time of the path.</param>
/// <param name="queue">The queueing delay of the path.</param>
/// <param name="mtu">The path MTU, which is the segment size.</param>
/// <param name="maxBytes">The maximum window in bytes, which protects the receiver's socket buffer.</param>
internal sealed class Cubic(RttEstimator rtt, QueueingDelay queue, PathMtu mtu, long maxBytes) : ICongestionController
{
    // The constants of RFC 9438, section 4.1.1. The unit of C is segments per second cubed.
    private const double Beta = 0.7;
    private const double C = 0.4;
    private const double RenoFriendlyAlpha = 3 * (1 - Beta) / (1 + Beta);

    // A window below this number of segments grows more slowly, which keeps the loss rate at a small queue near 2 %.
    private const double SmallWindowSegments = 10;

    // The initial window is sent in one burst. It is four segments on a short path, where the further round trips of slow start
    // cost little. On a longer path, it is what 100 Mbit/s carry in one round trip, up to a limit.
    private const int MinInitialSegments = 4;
    private const double InitialBytesPerUs = 12.5;
    private const long MaxInitialBytes = 64 << 10;

    // The bounds of the queueing delay that ends slow start (RFC 9406, section 4.3).
    private const long MinSlowStartDelayUs = 4_000;
    private const long MaxSlowStartDelayUs = 16_000;

    // An underused window halves with each period of this many round trips (RFC 2861).
    private const int DecayRoundTrips = 40;
    private const long MinDecayPeriodUs = 10_000;

    private double? _window; // Null while the initial window applies.
    private double _slowStartThreshold = double.MaxValue;
    private long _recoveryStartUs = -1;
    private long _lastUsedUs;

    // The state of congestion avoidance: cwnd_prior, W_max, W_est, K and t in RFC 9438. Windows are in bytes.
    private double _priorWindow;
    private double _plateauWindow;
    private double _renoWindow;
    private double _plateauSeconds;
    private double? _elapsedSeconds; // Null until the next acknowledgement starts a new curve.

    public long WindowBytes => (long)Window;

    private double Window
    {
        get => Math.Max(Math.Min(_window ?? InitialWindow, maxBytes), mtu.Size);
        set => _window = value;
    }

    private double InitialWindow =>
        Math.Max(MinInitialSegments * mtu.Size, Math.Min(InitialBytesPerUs * queue.BaseRttUs, MaxInitialBytes));

    private bool IsInSlowStart =>
        Window < _slowStartThreshold
        && queue.LatestOwnUs < Math.Clamp(queue.BaseRttUs / 8, MinSlowStartDelayUs, MaxSlowStartDelayUs);

    public void OnSent(long bytesInFlight, long nowUs)
    {
        var periodUs = Math.Max(DecayRoundTrips * queue.BaseRttUs, MinDecayPeriodUs);
        var halvings = (nowUs - _lastUsedUs) / periodUs;
        if (IsUsed(bytesInFlight))
            _lastUsedUs = nowUs;
        else if (halvings > 0)
            Decay(halvings, nowUs);
    }

    public void OnAcked(int bytes, long sentAtUs, long bytesInFlight, long nowUs)
    {
        if (!IsUsed(bytesInFlight))
            return;
        // The curve does not advance while the sender has too little data (RFC 9438, section 5.8).
        var usedUs = Math.Min(nowUs - _lastUsedUs, rtt.SmoothedUs);
        _lastUsedUs = nowUs;
        if (sentAtUs <= _recoveryStartUs)
            return;
        if (!IsInSlowStart)
        {
            AvoidCongestion(bytes, usedUs);
            return;
        }
        Window += bytes;
        _elapsedSeconds = null;
    }

    public void OnCongestion(long sentAtUs, long nowUs)
    {
        if (sentAtUs <= _recoveryStartUs)
            return;
        _recoveryStartUs = nowUs;
        // Fast convergence (RFC 9438, section 4.7): a shrinking share makes room for a new flow.
        _plateauWindow = Window < _plateauWindow ? Window * (1 + Beta) / 2 : Window;
        _priorWindow = Window;
        Window *= Beta;
        _slowStartThreshold = Window;
        _elapsedSeconds = null;
    }

    public void Reset()
    {
        _window = null;
        _slowStartThreshold = double.MaxValue;
        ForgetCurve();
    }

    // The next curve starts at its plateau, as after a timeout (RFC 9438, section 4.8).
    private void ForgetCurve()
    {
        _priorWindow = 0;
        _plateauWindow = 0;
        _elapsedSeconds = null;
    }

    private bool IsUsed(long bytesInFlight) => 2 * bytesInFlight >= Window;

    // An old window would leave as one burst, and could fill the queue of a slow link before any acknowledgement returns.
    private void Decay(long halvings, long nowUs)
    {
        _lastUsedUs = nowUs;
        if (Window <= InitialWindow)
            return;
        _slowStartThreshold = Math.Max(_slowStartThreshold, 0.75 * Window);
        Window = Math.Max(Window / Math.Pow(2, halvings), InitialWindow);
        ForgetCurve();
    }

    // RFC 9438, sections 4.2 to 4.5.
    private void AvoidCongestion(int ackedBytes, long usedUs)
    {
        var window = Window;
        if (_elapsedSeconds is null)
        {
            _renoWindow = window;
            _plateauWindow = Math.Max(_plateauWindow, window);
            _plateauSeconds = Math.Cbrt((_plateauWindow - window) / mtu.Size / C);
        }
        var seconds = (_elapsedSeconds ?? 0) + (usedUs / 1e6);
        _elapsedSeconds = seconds;
        var alpha = _renoWindow < _priorWindow ? RenoFriendlyAlpha : 1;
        var scale = Math.Min(1, window / mtu.Size / SmallWindowSegments);
        _renoWindow += alpha * scale * scale * mtu.Size * ackedBytes / window;
        if (GetCubicWindow(seconds) < _renoWindow)
        {
            Window = Math.Max(window, _renoWindow);
            return;
        }
        var target = Math.Clamp(GetCubicWindow(seconds + (rtt.SmoothedUs / 1e6)), window, 1.5 * window);
        Window = window + ((target - window) * ackedBytes / window);
    }

    private double GetCubicWindow(double seconds)
    {
        var offset = seconds - _plateauSeconds;
        return _plateauWindow + (C * mtu.Size * offset * offset * offset);
    }
}
