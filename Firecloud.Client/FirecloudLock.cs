// A lock is a key with a lease, and its value identifies the holder (see "Expiration" in docs/internals/protocol.md). The lock
// expires automatically unless the holder renews it.
//
// The holder measures the lease on a monotonic clock, starting before it sent the request, and treats the lock as lost after 90%
// of the lease. The shard owner starts measuring later, when it processes the request. The holder therefore detects the loss
// before another process can acquire the lock.
//
// A paused process, for example in a suspended virtual machine or a long garbage collection, cannot detect the loss until it
// resumes. A resource that requires strict mutual exclusion must therefore check the fencing token, which is higher for each
// later holder.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Watch;

namespace Firecloud.Client;

/// <summary>The options for acquiring and holding a distributed lock.</summary>
public sealed record LockOptions
{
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
                value >= TimeSpan.FromSeconds(1) && value <= TimeSpan.FromHours(1)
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

/// <summary>
/// A distributed lock that this process has acquired. The lock is renewed automatically. Dispose the lock to release it.
/// </summary>
public interface IFirecloudLock : IAsyncDisposable
{
    /// <summary>
    /// Gets a token that is cancelled when the lock is lost. If the lease expires, the token is cancelled before another process
    /// can acquire the lock. Releasing the lock does not cancel the token.
    /// </summary>
    CancellationToken Lost { get; }

    /// <summary>
    /// Gets a value indicating whether the lock is still held, according to the local monotonic clock. The value is false after
    /// the lock was lost or released.
    /// </summary>
    bool IsHeld { get; }

    /// <summary>
    /// Gets the fencing token. In ordinal string order, the token is greater than the token of every earlier holder. Pass the
    /// token to the protected resource, which should reject lower tokens. Renewals do not change it.
    /// </summary>
    string FencingToken { get; }
}

/// <summary>Renews an acquired lock in the background and detects its loss.</summary>
internal sealed class FirecloudLock : IFirecloudLock
{
    // The delay before the lock's key is watched. Most locks are released within this time and never need a watch.
    private static readonly TimeSpan WatchDelay = TimeSpan.FromMilliseconds(250);

    private readonly FirecloudClient _client;
    private readonly LockKey _key;
    private readonly TimeProvider _time;
    private readonly CancellationTokenSource _lost = new();
    private readonly CancellationTokenSource _released = new();
    private readonly ITimer _expiryTimer;
    private readonly Task _renewalTask;
    private long _heldUntil; // The monotonic clock timestamp until which the lock is considered held.

    /// <param name="client">The client that renews and releases the lock.</param>
    /// <param name="key">The key and holder name of the acquired lock.</param>
    /// <param name="version">The version of the write that acquired the lock, which becomes the fencing token.</param>
    /// <param name="sentAt">The monotonic clock timestamp taken just before the write that acquired the lock was sent.</param>
    /// <param name="time">The provider of the monotonic clock that measures the lease.</param>
    internal FirecloudLock(FirecloudClient client, LockKey key, RecordVersion version, long sentAt, TimeProvider time)
    {
        (_client, _key, _time, FencingToken, Lost) = (client, key, time, version.ToToken(), _lost.Token);
        _expiryTimer = time.CreateTimer(_ => CheckExpiry(), null, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        ExtendFrom(sentAt);
        _renewalTask = RenewAsync(sentAt);
        if (key.IsWatched)
            _ = WatchAsync();
    }

    public CancellationToken Lost { get; }

    public bool IsHeld =>
        !_lost.IsCancellationRequested
        && !_released.IsCancellationRequested
        && _time.GetTimestamp() < Volatile.Read(ref _heldUntil);

    public string FencingToken { get; }

    /// <summary>Releases the lock. If no node is reachable, the lock expires when its lease ends.</summary>
    public async ValueTask DisposeAsync()
    {
        if (_released.IsCancellationRequested)
            return;
        var wasHeld = IsHeld;
        await _released.CancelAsync().ConfigureAwait(false);
        await _renewalTask.ConfigureAwait(false);
        await _expiryTimer.DisposeAsync().ConfigureAwait(false);
        if (wasHeld)
            await _key.ReleaseAsync(_client).ConfigureAwait(false);
    }

    /// <summary>Stops the renewals and reports the lock as lost. The key stays until its lease ends.</summary>
    internal void Abandon() => SignalLost();

    private void ExtendFrom(long sentAt)
    {
        Volatile.Write(ref _heldUntil, sentAt + (long)(_key.Lease.TotalSeconds * 0.9 * _time.TimestampFrequency));
        CheckExpiry();
    }

    // Reports the lock as lost if its deadline has passed, and otherwise restarts the timer. The timer can fire before the
    // deadline, because it uses a coarser clock or because the lock was renewed in the meantime.
    private void CheckExpiry()
    {
        var remaining = _time.GetElapsedTime(_time.GetTimestamp(), Volatile.Read(ref _heldUntil));
        if (remaining <= TimeSpan.Zero)
            SignalLost();
        else
            _expiryTimer.Change(remaining + TimeSpan.FromMilliseconds(1), Timeout.InfiniteTimeSpan);
    }

    // Cancels the Lost token asynchronously. Running the callbacks inline could deadlock, because a callback that releases the
    // lock waits for the timer that calls this method.
    private void SignalLost()
    {
        if (!_released.IsCancellationRequested)
            _ = _lost.CancelAsync();
    }

    private async Task WatchAsync()
    {
        using var stopSource = CancellationTokenSource.CreateLinkedTokenSource(_released.Token, Lost);
        await Task.Delay(WatchDelay, _time, stopSource.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        var slotTask = _client.Watches.LockWatchSlots.WaitAsync(stopSource.Token);
        await slotTask.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!slotTask.IsCompletedSuccessfully)
            return;
        // Errors of the watch are ignored, because the renewals and the expiration timer detect a lost lock without the watch.
        var removed = _key.WaitUntilRemovedAsync(_client, stopSource.Token);
        await removed.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (removed.IsCompletedSuccessfully)
            SignalLost();
        // The semaphore limits the number of open watches. The node keeps this watch open until its idle timeout, so wait that
        // long before releasing the semaphore.
        await Task.Delay(WatchChannels.SingleKeyIdleTimeoutMs).ConfigureAwait(false);
        _client.Watches.LockWatchSlots.Release();
    }

    // Renews the lock periodically. Each renewal is scheduled relative to when the previous request was sent, because the client
    // measures the lease from that time.
    private async Task RenewAsync(long sentAt)
    {
        var interval = _key.RenewalInterval;
        while (true)
        {
            var delay = interval - _time.GetElapsedTime(sentAt);
            await Task.Delay(delay > TimeSpan.Zero ? delay : TimeSpan.Zero, _time, _released.Token)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (!IsHeld)
                return;
            sentAt = _time.GetTimestamp();
            var renewed = await _key.RenewAsync(_client, null, _released.Token).ConfigureAwait(false);
            if (!IsHeld)
                return; // A late response must not revive a lock that was already reported as not held.
            if (renewed is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
            {
                ExtendFrom(sentAt);
            }
            else if (renewed.Kind == ResultKind.Done)
            {
                // The renewal failed its condition, so the lock key was deleted or overwritten.
                Volatile.Write(ref _heldUntil, 0);
                SignalLost();
                return;
            }
            interval = renewed.Kind == ResultKind.Done ? _key.RenewalInterval : _key.RenewalInterval / 5;
        }
    }
}
