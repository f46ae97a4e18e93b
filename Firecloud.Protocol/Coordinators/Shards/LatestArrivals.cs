using System.Runtime.CompilerServices;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// The latest arrival among some writes of a key. Times in milliseconds are on the owner's monotonic clock, and 0 means never.
/// </summary>
internal struct LatestArrival
{
    // The gateway of the last write, and the latest arrival there on its own clock, which orders its writes exactly.
    private ulong _gateway;
    private long _gatewayUs;

    // The latest arrival at any other gateway.
    private long _otherMs;

    public long Ms { get; private set; }

    /// <summary>Returns one write that may have come from any gateway.</summary>
    public static LatestArrival At(long arrivedMs) => new() { _otherMs = arrivedMs, Ms = arrivedMs };

    /// <summary>Returns the time since an arrival, or the maximum if there was none.</summary>
    public static int ToAgeMs(long ms, long nowMs) => ms == 0 ? int.MaxValue : (int)Math.Clamp(nowMs - ms, 0, int.MaxValue);

    /// <summary>Reverses <see cref="ToAgeMs"/>.</summary>
    public static long FromAgeMs(int ageMs, long nowMs) => ageMs == int.MaxValue ? 0 : nowMs - ageMs;

    /// <summary>Adds a write whose arrival is known on the clock of its gateway.</summary>
    public void Add(ulong gateway, long arrivedUs, long arrivedMs)
    {
        if (_gateway != gateway)
        {
            _otherMs = Ms;
            _gateway = gateway;
            _gatewayUs = 0;
        }
        _gatewayUs = Math.Max(_gatewayUs, arrivedUs);
        Ms = Math.Max(Ms, arrivedMs);
    }

    /// <summary>Adds a write that may have come from any gateway.</summary>
    public void Add(long arrivedMs)
    {
        _otherMs = Math.Max(_otherMs, arrivedMs);
        Ms = Math.Max(Ms, arrivedMs);
    }

    /// <summary>Adds all the writes of another instance.</summary>
    public void Add(LatestArrival other)
    {
        if (other._gatewayUs > 0)
            Add(other._gateway, other._gatewayUs, other.Ms);
        Add(other._otherMs);
    }

    /// <summary>
    /// Returns the latest arrival at any other gateway, or the maximum if a write reached the given gateway after the given time.
    /// </summary>
    public readonly long GetOtherMs(ulong gateway, long afterUs) =>
        _gateway != gateway ? Ms
        : _gatewayUs > afterUs ? long.MaxValue
        : _otherMs;
}

/// <summary>The latest arrivals of all writes, of those that may undo an addition, and of the replacements.</summary>
[InlineArray(3)]
internal struct LatestArrivals
{
    private LatestArrival _first;

    /// <summary>Returns the index of the writes that have at least the given effect.</summary>
    public static int IndexOf(WriteEffect effect) =>
        effect switch
        {
            WriteEffect.Replaces => 2,
            WriteEffect.Unknown => 1,
            _ => 0,
        };
}
