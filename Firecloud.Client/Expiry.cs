using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>Specifies when a value expires.</summary>
public readonly record struct Expiry
{
    // The expiration time in milliseconds since the Unix epoch, or a duration in milliseconds for a relative expiration. The
    // value 0 means no expiration.
    private readonly long _ms;

    private Expiry(long ms, bool isFromNow, bool keepsExisting) =>
        (_ms, IsFromNow, KeepsExisting) = (ms, isFromNow, keepsExisting);

    /// <summary>
    /// Creates a sliding expiration. The value expires when the given time has passed since the value was written or last read
    /// with <see cref="FirecloudClient.GetAndRenewAsync"/>. Node failures can delay the expiration, but never make the value
    /// expire early.
    /// </summary>
    public static Expiry Sliding(TimeSpan time) => After(time) with { IsLease = true };

    /// <summary>Gets an expiration that means the value never expires. This is the default.</summary>
    public static Expiry Never => default;

    /// <summary>Gets an expiration that makes the new value keep the expiration of the value that it replaces.</summary>
    public static Expiry Same { get; } = new(0, false, keepsExisting: true);

    internal bool KeepsExisting { get; }

    private bool IsFromNow { get; }

    private bool IsLease { get; init; }

    /// <summary>
    /// Creates an expiration that is a duration after the write, measured from when the key's owner node processes the write. The
    /// duration has millisecond precision. With a duration below 1 ms, the value expires immediately.
    /// </summary>
    public static Expiry After(TimeSpan time) =>
        time.TotalMilliseconds < 1
            ? At(DateTimeOffset.UnixEpoch)
            : new((long)time.TotalMilliseconds, isFromNow: true, keepsExisting: false);

    /// <summary>
    /// Creates an expiration at an absolute time, measured by the clock of the node that owns the key. With a time in the past,
    /// the value expires immediately.
    /// </summary>
    public static Expiry At(DateTimeOffset time) => new(Math.Max(1, time.ToUnixTimeMilliseconds()), false, false);

    internal ExpiryRule Rule =>
        KeepsExisting ? ExpiryRule.Keep
        : _ms == 0 ? ExpiryRule.None
        : ExpiryRule.At;

    internal Operation ApplyTo(Operation operation) =>
        _ms == 0 ? operation : operation with { ExpiresAt = _ms, ExpiresFromNow = IsFromNow, IsLease = IsLease };
}
