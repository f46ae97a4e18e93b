// Path MTU discovery with probe packets and without ICMP (RFC 8899, and RFC 9000, section 14.3). A probe is a PING frame padded
// to the size under test, and its acknowledgement confirms that size. The caller passes in the time.
//
// The search first tries the size that worked before the last path change, then common sizes in descending order, and finally a
// binary search between the largest confirmed size and the smallest failed size. A size fails after MaxProbes lost probes.
//
// The size falls back to BaseSize when the path changes or a black hole is detected, which means that large datagrams are lost
// while small datagrams arrive.
//
// A lost probe does not indicate congestion, so the session must not report it to the congestion window.
namespace Firecloud.Transport.Congestion;

/// <param name="maxSize">
/// The largest UDP payload size to probe, in bytes. A value of <see cref="BaseSize"/> or less disables the search.
/// </param>
internal sealed class PathMtu(int maxSize)
{
    /// <summary>
    /// The UDP payload size, in bytes, that every path is assumed to support (RFC 8899, section 5.1.2, and RFC 9000, section 14).
    /// </summary>
    public const int BaseSize = 1_200;

    /// <summary>The number of lost probes after which a size is considered unsupported (RFC 8899, section 5.1.2).</summary>
    public const int MaxProbes = 3;

    /// <summary>
    /// The number of consecutive losses of large datagrams that indicates a path MTU black hole, provided that smaller datagrams
    /// are still acknowledged. At 10 % random loss, a false detection occurs once in 10,000 datagrams and costs one round trip.
    /// </summary>
    public const int BlackHoleLosses = 4;

    /// <summary>
    /// The delay in microseconds before the search for a larger path MTU restarts (PMTU_RAISE_TIMER in RFC 8899, section 5.1.1).
    /// </summary>
    public const long RaiseAfterUs = 600_000_000;

    /// <summary>
    /// The precision of the path MTU search in bytes. The search ends when the largest working size is this close to the smallest
    /// failed size.
    /// </summary>
    private const int PrecisionBytes = 16;

    // The maximum UDP payload sizes of common network types, from largest to smallest: loopback, jumbo frames (IPv4 and
    // IPv6), standard Ethernet (IPv4 and IPv6), and tunneled Ethernet.
    private static readonly int[] CommonSizes = [65_507, 32_768, 16_384, 8_972, 8_952, 1_472, 1_452, 1_372];

    private readonly int _maxSize = Math.Max(maxSize, BaseSize);
    private int _failedSize = Math.Max(maxSize, BaseSize) + 1; // The smallest size that is assumed to fail.
    private int _preferredSize = Math.Max(maxSize, BaseSize); // This size is probed first if it lies within the search range.
    private int _inFlightProbeSize; // The size of the probe in flight, or 0 if there is none.
    private int _probesLost;
    private int _consecutiveLargeLosses; // The number of consecutive lost datagrams that were larger than the base size.

    // The size in bytes of the smallest datagram in the current run of consecutive losses.
    private int _minLostSize = int.MaxValue;
    private bool _smallerAcked;
    private long _raiseAtUs = long.MaxValue;

    /// <summary>Gets the current maximum UDP payload size in bytes, which is the largest size known to work.</summary>
    public int Size { get; private set; } = BaseSize;

    /// <summary>Gets the number of path MTU black holes detected.</summary>
    public long BlackHoles { get; private set; }

    /// <summary>
    /// Gets the time at which <see cref="OnTimer"/> must be called, in microseconds, or long.MaxValue if no timer is needed.
    /// </summary>
    public long DeadlineUs => _raiseAtUs;

    /// <summary>Gets the size of the probe to send now, in bytes, or 0 if no probe is due.</summary>
    public int ProbeSize => _inFlightProbeSize > 0 ? 0 : NextProbeSize;

    private int NextProbeSize
    {
        get
        {
            if (_failedSize - Size <= PrecisionBytes && !IsInSearchRange(_preferredSize))
                return 0;
            if (IsInSearchRange(_preferredSize))
                return _preferredSize;
            foreach (var size in CommonSizes)
            {
                if (IsInSearchRange(size))
                    return size;
            }
            return Size + ((_failedSize - Size) / 2);
        }
    }

    public void OnProbeSent(int size) => _inFlightProbeSize = size;

    /// <summary>Records an acknowledged datagram.</summary>
    /// <param name="size">The size of the datagram in bytes.</param>
    /// <param name="isProbe">True if the datagram was a path MTU probe.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void OnAcked(int size, bool isProbe, long nowUs)
    {
        if (size >= _minLostSize)
        {
            _consecutiveLargeLosses = 0;
            _minLostSize = int.MaxValue;
            _smallerAcked = false;
        }
        else
        {
            _smallerAcked = true;
        }
        // Only the acknowledgement of the current probe raises the path MTU. A probe sent before the last path change is ignored.
        if (!isProbe || size != _inFlightProbeSize)
            return;
        _inFlightProbeSize = 0;
        _probesLost = 0;
        Size = size;
        EndSearch(nowUs);
    }

    /// <summary>Records a lost datagram.</summary>
    /// <param name="size">The size of the datagram in bytes.</param>
    /// <param name="isProbe">True if the datagram was a path MTU probe.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void OnLost(int size, bool isProbe, long nowUs)
    {
        if (isProbe)
        {
            if (size != _inFlightProbeSize)
                return;
            _inFlightProbeSize = 0;
            if (++_probesLost < MaxProbes)
                return;
            _failedSize = size;
            _probesLost = 0;
            EndSearch(nowUs);
        }
        else if (size > BaseSize)
        {
            if (_consecutiveLargeLosses++ == 0)
                _smallerAcked = false;
            _minLostSize = Math.Min(_minLostSize, size);
        }
    }

    /// <summary>
    /// Falls back to the base size if a black hole is detected. For each ACK frame, report the lost datagrams, then the
    /// acknowledged datagrams, and then call this method.
    /// </summary>
    /// <returns>True if the size was reset to the base size.</returns>
    public bool DetectBlackHole()
    {
        if (_consecutiveLargeLosses < BlackHoleLosses || !_smallerAcked || Size == BaseSize)
            return false;
        BlackHoles++;
        OnPathChanged();
        return true;
    }

    /// <summary>
    /// Resets the datagram size to the safe minimum after a known or suspected path change. The old size is probed first, so that
    /// recovery takes only one round trip if the path MTU is unchanged.
    /// </summary>
    public void OnPathChanged()
    {
        if (Size > BaseSize)
            _preferredSize = Size;
        Size = BaseSize;
        _failedSize = _maxSize + 1;
        _inFlightProbeSize = 0;
        _probesLost = 0;
        _raiseAtUs = long.MaxValue;
        _consecutiveLargeLosses = 0;
        _minLostSize = int.MaxValue;
        _smallerAcked = false;
    }

    /// <summary>Restarts the search for a larger path MTU if the delay since the last search has elapsed.</summary>
    public void OnTimer(long nowUs)
    {
        if (nowUs < _raiseAtUs)
            return;
        _failedSize = _maxSize + 1;
        _raiseAtUs = long.MaxValue;
    }

    private bool IsInSearchRange(int size) => size > Size && size < _failedSize;

    private void EndSearch(long nowUs)
    {
        if (NextProbeSize == 0 && Size < _maxSize)
            _raiseAtUs = nowUs + RaiseAfterUs;
    }
}
