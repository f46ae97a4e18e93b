namespace Firecloud.Client;

/// <summary>The options for acquiring and holding a distributed lock.</summary>
public sealed record LockOptions
{
    internal static readonly TimeSpan MinLease = TimeSpan.FromSeconds(1);
    internal static readonly TimeSpan MaxLease = TimeSpan.FromHours(1);

    /// <summary>
    /// Gets how long the lock remains valid after its last renewal. If the holder crashes, other processes wait up to this long
    /// to acquire the lock. The default is 15 seconds.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">The value is less than 1 second or greater than 1 hour.</exception>
    public TimeSpan Lease
    {
        get;
        init =>
            field =
                value >= MinLease && value <= MaxLease
                    ? value
                    : throw new ArgumentOutOfRangeException(
                        nameof(Lease),
                        value,
                        "The lease must be between 1 s and 1 hour, for example 15 s."
                    );
    } = TimeSpan.FromSeconds(15);

    /// <summary>
    /// Gets the maximum time to keep trying while another holder has the lock or the cluster is unavailable. Zero makes a single
    /// attempt, and <see cref="Timeout.InfiniteTimeSpan"/> keeps trying until the call is cancelled.
    /// </summary>
    /// <remarks>
    /// By default, <see cref="IFirecloudClient.TryLockAsync"/> makes a single attempt. <see cref="IFirecloudClient.LockAsync"/>
    /// waits indefinitely for another holder, but throws if the cluster is unavailable for longer than the operation timeout.
    /// </remarks>
    /// <exception cref="ArgumentOutOfRangeException">The value is negative and not infinite.</exception>
    public TimeSpan? Wait
    {
        get;
        init =>
            field =
                value < TimeSpan.Zero && value != Timeout.InfiniteTimeSpan
                    ? throw new ArgumentOutOfRangeException(
                        nameof(Wait),
                        value,
                        "The wait time must be zero, positive or infinite."
                    )
                    : value;
    }

    /// <summary>
    /// Gets a value indicating whether the client watches the lock, so that <see cref="IFirecloudLock.Lost"/> is cancelled
    /// immediately if an operator breaks the lock. Without a watch, the next renewal detects the loss. The watch starts 250
    /// ms after the lock is acquired, and a client watches at most 32 locks at a time. The default is true.
    /// </summary>
    public bool Watch { get; init; } = true;
}
