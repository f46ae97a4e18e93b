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
using Firecloud.Client.Calls;
using Firecloud.Client.Entries;
using Firecloud.Common.Dispatching;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Protocol.Watch;

namespace Firecloud.Client.Locks;

/// <summary>Renews an acquired lock in the background and detects its loss.</summary>
internal sealed class FirecloudLock : IFirecloudLock, IAttachmentTarget
{
    // The delay before the lock's key is watched. Most locks are released within this time and never need a watch.
    private static readonly TimeSpan WatchDelay = TimeSpan.FromMilliseconds(250);

    private readonly StoreOperations _store;
    private readonly LockKey _key;
    private readonly TimeProvider _time;
    private readonly CancellationTokenSource _lost = new();
    private readonly CancellationTokenSource _released = new();
    private readonly ITimer _expiryTimer;
    private readonly ITimer _renewalTimer;
    private long _heldUntil; // The monotonic clock timestamp until which the lock is considered held.
    private Attachment? _attachment;

    /// <param name="store">The store that renews and releases the lock.</param>
    /// <param name="key">The key and holder name of the acquired lock.</param>
    /// <param name="version">The version of the write that acquired the lock, which becomes the fencing token.</param>
    /// <param name="sentAt">The monotonic clock timestamp taken just before the write that acquired the lock was sent.</param>
    /// <param name="time">The provider of the monotonic clock that measures the lease.</param>
    internal FirecloudLock(StoreOperations store, LockKey key, RecordVersion version, long sentAt, TimeProvider time)
    {
        _store = store;
        _key = key;
        _time = time;
        FencingToken = version.ToToken();
        Lost = _lost.Token;
        // Renewals use timers and callbacks instead of tasks, so that a blocked thread pool cannot delay them.
        var timers = time.RunTimersOn(DedicatedThread.Shared);
        _expiryTimer = timers.CreateStoppedTimer(_ => CheckExpiry(), this);
        _renewalTimer = timers.CreateStoppedTimer(_ => Renew(), this);
        ExtendFrom(sentAt);
        if (key.IsWatched)
            _ = WatchAsync();
    }

    public CancellationToken Lost { get; }

    public bool IsHeld =>
        !_lost.IsCancellationRequested
        && !_released.IsCancellationRequested
        && _time.GetTimestamp() < Volatile.Read(ref _heldUntil);

    public string FencingToken { get; }

    public Attachment UseAttachment() => LazyInitializer.EnsureInitialized(ref _attachment, _key.CreateAttachment);

    /// <summary>Releases the lock and removes its keys. If no node is reachable, both end with the lease.</summary>
    public async ValueTask DisposeAsync()
    {
        if (_released.IsCancellationRequested)
            return;
        var wasHeld = IsHeld;
        _ = _released.CancelAsync(); // The token changes immediately, and only its callbacks need the thread pool.
        _renewalTimer.Dispose();
        _expiryTimer.Dispose();
        if (wasHeld && await _key.ReleaseAsync(_store).ConfigureAwait(false) is { Kind: not ResultKind.Done })
            return;
        if (Volatile.Read(ref _attachment) is not null)
            await AttachedKeys.RemoveIfEndedAsync(_store, _key.Name, CancellationToken.None).ConfigureAwait(false);
    }

    /// <summary>Stops the renewals and reports the lock as lost. The key stays until its lease ends.</summary>
    internal void Abandon() => SignalLost();

    private void ExtendFrom(long sentAt)
    {
        Volatile.Write(ref _heldUntil, sentAt + (long)(_key.Lease.TotalSeconds * 0.9 * _time.TimestampFrequency));
        CheckExpiry();
        ScheduleRenewal(sentAt, _key.RenewalInterval);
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

    // Cancels the Lost token asynchronously. The application's callbacks could otherwise block the renewals of other locks.
    private void SignalLost()
    {
        if (!_released.IsCancellationRequested)
            _ = _lost.CancelAsync();
    }

    private async Task WatchAsync()
    {
        using var stopSource = CancellationTokenSource.CreateLinkedTokenSource(_released.Token, Lost);
        await Task.Delay(WatchDelay, _time, stopSource.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        var slotTask = _store.Watches.LockWatchSlots.WaitAsync(stopSource.Token);
        await slotTask.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!slotTask.IsCompletedSuccessfully)
            return;
        // Errors of the watch are ignored, because the renewals and the expiration timer detect a lost lock without the watch.
        var removed = _key.WaitUntilRemovedAsync(_store, stopSource.Token);
        await removed.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (removed.IsCompletedSuccessfully)
            SignalLost();
        // The semaphore limits the number of open watches. The node keeps this watch open until its idle timeout, so wait that
        // long before releasing the semaphore.
        await Task.Delay(WatchChannels.SingleKeyIdleTimeoutMs).ConfigureAwait(false);
        _store.Watches.LockWatchSlots.Release();
    }

    // The interval starts when the previous request was sent, because the client measures the lease from that time.
    private void ScheduleRenewal(long sentAt, TimeSpan interval)
    {
        var delay = interval - _time.GetElapsedTime(sentAt);
        _renewalTimer.Change(delay > TimeSpan.Zero ? delay : TimeSpan.Zero, Timeout.InfiniteTimeSpan);
    }

    private void Renew()
    {
        if (!IsHeld)
            return;
        var sentAt = _time.GetTimestamp();
        _key.Renew(_store, result => OnRenewed(result, sentAt));
    }

    private void OnRenewed(OperationResult result, long sentAt)
    {
        if (!IsHeld)
            return; // A late response must not revive a lock that was already reported as not held.
        if (result.Kind != ResultKind.Done)
        {
            ScheduleRenewal(sentAt, _key.RenewalInterval / 5);
        }
        else if (result.Outcome == Outcome.Applied)
        {
            ExtendFrom(sentAt);
        }
        else
        {
            // The renewal failed its condition, so the lock key was deleted or overwritten.
            Volatile.Write(ref _heldUntil, 0);
            SignalLost();
        }
    }
}
