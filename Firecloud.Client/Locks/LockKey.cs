using System.Security.Cryptography;
using System.Text;
using Firecloud.Client.Calls;
using Firecloud.Client.Watches;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Locks;

/// <summary>Acquires, renews and releases a lock key on behalf of one holder. This class is not thread-safe.</summary>
/// <param name="name">The name of the lock, which is independent of the data key with the same name.</param>
/// <param name="holder">The unique name of the holder, which is stored as the key's value while the lock is held.</param>
/// <param name="lease">The time for which the lock remains valid without a renewal.</param>
internal sealed class LockKey(StoreKey name, byte[] holder, TimeSpan lease)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);
    private static readonly string HolderPrefix = $"{Environment.MachineName} pid {Environment.ProcessId} ";

    private readonly StoreKey _key = StoreKey.ForLock(name);
    private bool _mayBeAcquired; // True if an attempt acquired the lock or had an unknown outcome.
    private bool _mayBeQueued;

    public TimeSpan Lease { get; } = lease;

    public byte[] Name => LockNames.TrimPrefix(_key.Bytes).ToArray();

    public Attachment CreateAttachment() => new(Name, holder);

    public TimeSpan RenewalInterval { get; init; } = lease / 3;

    /// <summary>Gets a value indicating whether the lock's key is watched. See <see cref="LockOptions.Watch"/>.</summary>
    public bool IsWatched { get; init; }

    /// <summary>
    /// Gets the timeout of one renewal attempt, which is a fraction of the lease so that there is time for further attempts.
    /// </summary>
    private TimeSpan AttemptTimeout => TimeSpan.FromSeconds(Math.Clamp(Lease.TotalSeconds / 3, 0.1, 10));

    private Operation Renewal => WithLease(LockOperations.Renew(holder));

    /// <summary>Creates a lock key whose holder name consists of the host, the process ID and a new random ID.</summary>
    public static LockKey Create(StoreKey name, LockOptions options) =>
        new(name, Encoding.UTF8.GetBytes(HolderPrefix + RandomNumberGenerator.GetHexString(32, lowercase: true)), options.Lease)
        {
            IsWatched = options.Watch,
        };

    /// <summary>
    /// Makes one attempt to acquire the lock. If the outcome is unknown or the response takes half of the lease or more, the
    /// method renews the lock to confirm that it is held. A returned lock therefore has enough time left for its next renewal.
    /// </summary>
    /// <param name="store">The operations that send the requests.</param>
    /// <param name="timeout">The timeout of each request, or null for the default.</param>
    /// <param name="waitMs">How long the caller will keep trying. See <see cref="LockOperations.Acquire"/>.</param>
    /// <param name="cancellationToken">A token that cancels the attempt.</param>
    /// <returns>The lock, or a Done result whose value is null if another caller has the lock or is ahead in its queue.</returns>
    public async Task<FirecloudResult<FirecloudLock?>> TryAcquireAsync(
        StoreOperations store,
        TimeSpan? timeout,
        int waitMs,
        CancellationToken cancellationToken
    )
    {
        var acquire = WithLease(LockOperations.Acquire(holder, waitMs));
        var pollTime = TimeSpan.FromMilliseconds(Math.Min(waitMs, LockOperations.MaxPollMs));
        var sentAt = store.Time.GetTimestamp();
        var result = await store
            .RunAsync(_key, acquire, (timeout ?? store.Timeout) + pollTime, cancellationToken)
            .ConfigureAwait(false);
        _mayBeQueued |= LockOperations.IsWait(acquire, result.Outcome);
        _mayBeAcquired |= result.Kind == ResultKind.Unknown || IsGranted();
        if (_mayBeAcquired && !IsUsable() && !cancellationToken.IsCancellationRequested)
        {
            sentAt = store.Time.GetTimestamp();
            result = await store.RunAsync(_key, Renewal, timeout ?? AttemptTimeout, cancellationToken).ConfigureAwait(false);
        }
        if (IsUsable())
        {
            var acquired = new FirecloudLock(store, this, result.Version, sentAt, store.Time);
            return await RemoveEarlierKeysAsync(store.WithTimeout(timeout ?? store.Timeout), acquired).ConfigureAwait(false);
        }
        if (IsGranted())
        {
            return new Unknown<FirecloudLock?>(
                $"The lock was granted after {store.Time.GetElapsedTime(sentAt).TotalMilliseconds:0} ms, which is at least "
                    + $"half of its lease of {Lease.TotalMilliseconds:0} ms. Try again, or use a longer lease."
            );
        }
        // An attempt with an unknown outcome may still hold or acquire the lock. After such an attempt, report that another
        // holder has the lock only if the response names that holder. Otherwise, report Unknown.
        var hasOtherHolder = result.Value is { } value && !value.AsSpan().SequenceEqual(holder);
        return _mayBeAcquired && result.Kind == ResultKind.Done && !hasOtherHolder
            ? Unconfirmed("it is not confirmed")
            : ResultConverter.ToResult(result, _ => default(FirecloudLock));

        bool IsGranted() => result is { Kind: ResultKind.Done, Outcome: Outcome.Applied };

        bool IsUsable() => IsGranted() && store.Time.GetElapsedTime(sentAt) < Lease / 2;
    }

    /// <summary>
    /// Returns the final result of the acquisition. A refusal of the last attempt becomes Unknown if any attempt may have
    /// acquired the lock.
    /// </summary>
    public FirecloudResult<FirecloudLock?> GetOverallResult(FirecloudResult<FirecloudLock?> last) =>
        _mayBeAcquired && last is Refused<FirecloudLock?> refused
            ? Unconfirmed($"the last attempt failed ({refused.Reason})")
            : last;

    /// <summary>Extends the lock by a full lease duration, if this holder still has the lock.</summary>
    /// <param name="store">The operations that send the request.</param>
    /// <param name="onResult">Receives the result, and must neither block nor throw.</param>
    public void Renew(StoreOperations store, Action<OperationResult> onResult) =>
        store.Submit(_key, Renewal, AttemptTimeout, onResult);

    /// <summary>
    /// Cleans up after a failed acquisition. If any attempt may have acquired the lock or queued the caller, the lock is
    /// released in the background.
    /// </summary>
    public void Withdraw(StoreOperations store)
    {
        if (_mayBeAcquired || _mayBeQueued)
            _ = WithdrawAsync(store);
    }

    /// <summary>Releases the lock, if this holder still has the lock.</summary>
    public Task<OperationResult> ReleaseAsync(StoreOperations store) =>
        store.RunAsync(_key, LockOperations.Release(holder), TimeSpan.FromSeconds(2), CancellationToken.None);

    /// <summary>
    /// Watches the lock key and completes when the key no longer contains this holder's name. This method may run concurrently
    /// with the other methods.
    /// </summary>
    /// <exception cref="OperationCanceledException">The watch was cancelled.</exception>
    /// <exception cref="FirecloudException">The client was closed.</exception>
    public async Task WaitUntilRemovedAsync(StoreOperations store, CancellationToken stop)
    {
        await foreach (
            var watchEvent in FirecloudWatches
                .WatchKeyAsync(store, _key, new WatchOptions { OnlyChanges = true }, stop)
                .ConfigureAwait(false)
        )
        {
            if (watchEvent.Entry is { } entry && entry.Value.Span.SequenceEqual(holder))
                continue; // The event is a renewal by this holder.
            // Confirm the loss with a linearizable read, because the event may predate the acquisition of the lock.
            var current = await store.RunAsync(_key, Operation.Get, AttemptTimeout, stop).ConfigureAwait(false);
            // Retry the read until it succeeds. The watch reports a removal only once, so there is no later event that would
            // trigger another check.
            while (current.Kind != ResultKind.Done && store.IsOpen)
            {
                await Task.Delay(RetryDelay, stop).ConfigureAwait(false);
                current = await store.RunAsync(_key, Operation.Get, AttemptTimeout, stop).ConfigureAwait(false);
            }
            if (current.Kind == ResultKind.Done && !current.Value.AsSpan().SequenceEqual(holder))
                return;
        }
    }

    // The outage that has failed the acquisition usually fails the first release too. The unknown attempt could then take effect
    // when the outage ends, and block the lock for a whole lease. The time limit keeps a long outage from accumulating releases.
    private async Task WithdrawAsync(StoreOperations store)
    {
        var startedAt = store.Time.GetTimestamp();
        while (await ReleaseAsync(store).ConfigureAwait(false) is { Kind: not ResultKind.Done })
        {
            if (!_mayBeAcquired || !store.IsOpen || store.Time.GetElapsedTime(startedAt) >= Lease)
                return;
            await Task.Delay(RetryDelay, store.Time).ConfigureAwait(false);
        }
    }

    // The lock is renewed meanwhile. After a failure, the next attempt finds it still held by this holder.
    private async Task<FirecloudResult<FirecloudLock?>> RemoveEarlierKeysAsync(StoreOperations store, FirecloudLock acquired)
    {
        if (await AttachedKeys.RemoveIfEndedAsync(store, Name, CancellationToken.None).ConfigureAwait(false) is not { } failure)
            return new Done<FirecloudLock?>(acquired);
        acquired.Abandon();
        return Unconfirmed($"the keys of the previous holder may not have been removed ({failure.Reason})");
    }

    private static Unknown<FirecloudLock?> Unconfirmed(string reason) =>
        new($"An earlier attempt may have acquired the lock, but {reason}. The caller does not hold the lock. Try again.");

    private Operation WithLease(Operation operation) =>
        operation with
        {
            ExpiresAt = (long)Lease.TotalMilliseconds,
            ExpiresFromNow = true,
        };
}
