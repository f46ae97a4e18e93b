using Firecloud.Client.Entries;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client;

/// <summary>Specifies when a value expires.</summary>
/// <remarks>
/// The default value specifies nothing. A put then stores a value that never expires. Every operation that depends on the
/// existing value, such as a compare-and-set, an update or an increment, then keeps the existing expiration.
/// </remarks>
public readonly record struct Expiry
{
    /// <summary>The longest duration that an "expiresMs" parameter or property accepts, which is about 100 years.</summary>
    internal const long MaxExpiresMs = 3_153_600_000_000;

    private readonly Kind _kind;
    private readonly long _ms; // A duration, or the time since the Unix epoch for an absolute expiration.
    private readonly Attachment? _attachment;

    private Expiry(Kind kind, long ms = 0, Attachment? attachment = null)
    {
        _kind = kind;
        _ms = ms;
        _attachment = attachment;
    }

    private enum Kind
    {
        Default,
        Never,
        Keep,
        At,
        After,
        Sliding,
        WithLock,
    }

    /// <summary>Gets an option that specifies that the value never expires.</summary>
    public static Expiry Never { get; } = new(Kind.Never);

    /// <summary>Gets an option that keeps the key's current expiration when its value is replaced.</summary>
    public static Expiry Keep { get; } = new(Kind.Keep);

    /// <summary>
    /// Gets a value indicating whether the value marks cached data as removed, in which case even a full store accepts it. The
    /// flag is part of this type, because it must pass through any decorator of <see cref="IFirecloudClient"/>.
    /// </summary>
    internal bool IsInvalidation { get; init; }

    /// <summary>Gets the equivalent protocol rule. An unspecified expiration maps to keeping the existing one.</summary>
    internal ExpiryRule Rule =>
        _kind switch
        {
            Kind.Default or Kind.Keep => ExpiryRule.Keep,
            Kind.Never => ExpiryRule.None,
            _ => ExpiryRule.At,
        };

    /// <inheritdoc cref="After"/>
    public static implicit operator Expiry(TimeSpan duration) => After(duration);

    /// <inheritdoc cref="At"/>
    public static implicit operator Expiry(DateTimeOffset time) => At(time);

    /// <summary>Creates a relative expiration, measured from the time at which the cluster applies the write.</summary>
    /// <param name="duration">
    /// A positive duration, which is rounded up to whole milliseconds. <see cref="Timeout.InfiniteTimeSpan"/> and
    /// <see cref="TimeSpan.MaxValue"/> mean <see cref="Never"/>.
    /// </param>
    /// <exception cref="ArgumentOutOfRangeException">The duration is zero or negative.</exception>
    public static Expiry After(TimeSpan duration) => FromDuration(Kind.After, duration);

    /// <summary>
    /// Creates a sliding expiration. The value expires when the duration has passed since the key was last written or was
    /// last read with <see cref="IFirecloudClient.GetAndRenewAsync"/>. Restarts, failovers and restores do not extend the
    /// duration.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">The duration is zero, negative or longer than 366 days.</exception>
    /// <inheritdoc cref="After" path="/param"/>
    public static Expiry Sliding(TimeSpan duration) =>
        FromDuration(Kind.Sliding, duration) is { _ms: <= Operation.MaxLeaseMs } expiry
            ? expiry
            : throw new ArgumentOutOfRangeException(nameof(duration), duration, "A sliding expiration must not exceed 366 days.");

    /// <summary>Creates an expiration at an absolute time, measured by the clock of the node that owns the key.</summary>
    /// <param name="time">
    /// The expiration time. With a time in the past, the value expires immediately. <see cref="DateTimeOffset.MaxValue"/> means
    /// <see cref="Never"/>.
    /// </param>
    /// <exception cref="ArgumentOutOfRangeException">The time is before 1970, as an uninitialized time is.</exception>
    public static Expiry At(DateTimeOffset time)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(time, DateTimeOffset.UnixEpoch);
        return time == DateTimeOffset.MaxValue ? Never : new Expiry(Kind.At, Math.Max(1, time.ToUnixTimeMilliseconds()));
    }

    /// <summary>
    /// Attaches the value to a lock or a lease, so that the key is deleted when the lock is released, lost or broken. Renewals of
    /// the lock do not change the key.
    /// </summary>
    /// <remarks>
    /// The write is refused with <see cref="RefusalReason.LockLost"/> if the lock has already ended. A later write that keeps the
    /// expiration keeps the key attached, and any other write detaches it. Backups and exports omit attached keys.
    /// </remarks>
    /// <param name="held">A lock that a Firecloud client has returned.</param>
    /// <exception cref="ArgumentException">The lock is null or another implementation of the interface.</exception>
    public static Expiry With(IFirecloudLock held)
    {
        ArgumentNullException.ThrowIfNull(held);
        return held is IAttachmentTarget target
            ? new Expiry(Kind.WithLock, attachment: target.UseAttachment())
            : throw new ArgumentException(
                "Keys can be attached only to a lock that a Firecloud client has returned.",
                nameof(held)
            );
    }

    /// <summary>Returns a description of the expiration, such as "After 00:05:00".</summary>
    public override string ToString() =>
        _ms == 0 ? $"{_kind}"
        : _kind == Kind.At ? $"At {DateTimeOffset.FromUnixTimeMilliseconds(_ms):O}"
        : $"{_kind} {TimeSpan.FromMilliseconds((double)_ms)}";

    internal Operation ApplyTo(Operation operation) =>
        _attachment is not null ? new AttachedOperation(operation, _attachment)
        : _ms == 0 ? operation
        : operation with
        {
            ExpiresAt = _ms,
            ExpiresFromNow = _kind != Kind.At,
            IsLease = _kind == Kind.Sliding,
            FreesSpace = IsInvalidation,
        };

    private static Expiry FromDuration(Kind kind, TimeSpan duration) =>
        duration == Timeout.InfiniteTimeSpan || duration == TimeSpan.MaxValue ? Never
        : duration > TimeSpan.Zero ? new Expiry(kind, (long)Math.Ceiling(duration.TotalMilliseconds))
        : throw new ArgumentOutOfRangeException(
            nameof(duration),
            duration,
            "The duration must be positive. Use Expiry.Never for a value that does not expire, or delete the key."
        );
}
