using System.Security.Cryptography;
using Firecloud.Protocol;

namespace Firecloud.Client;

/// <summary>A lock's key, and who wants to have it. Not to be used by two at a time.</summary>
/// <param name="key">The lock's.</param>
/// <param name="holder">The value while it is held: a name that nobody else has.</param>
/// <param name="lease">How long it lasts without a renewal.</param>
internal sealed class LockKey(StoreKey key, byte[] holder, TimeSpan lease)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);

    private bool _isDoubtful; // something may have taken it in this name without our knowing

    public TimeSpan Lease { get; } = lease;

    public TimeSpan RenewEvery { get; init; } = lease / 3;

    /// <summary>See <see cref="LockOptions.Watch"/>.</summary>
    public bool IsWatched { get; init; }

    /// <summary>For one try to renew it; there is time for others then.</summary>
    private TimeSpan Patience => TimeSpan.FromSeconds(Math.Clamp(Lease.TotalSeconds / 3, 0.1, 10));

    /// <summary>In a name that nobody has had.</summary>
    public static LockKey New(StoreKey key, LockOptions options) =>
        new(key, System.Text.Encoding.ASCII.GetBytes(RandomNumberGenerator.GetHexString(32, lowercase: true)), options.Lease)
        {
            IsWatched = options.Watch,
        };

    /// <summary>
    /// Tries once to take the lock. If the outcome is unknown or the response is late, the method confirms the lock by renewing
    /// it. A returned lock therefore always has enough time left for its next renewal.
    /// </summary>
    /// <returns>The lock, or a Done result whose value is null if the lock has another holder.</returns>
    public async Task<Answer<FirecloudLock?>> TakeAsync(
        FirecloudClient client,
        TimeSpan? timeout,
        CancellationToken cancellationToken
    )
    {
        var sentAt = client.Time.GetTimestamp();
        var result = await client
            .RunAsync(key, Lasting(LockOperations.Take(holder)), timeout, cancellationToken)
            .ConfigureAwait(false);
        _isDoubtful |= result.Kind == ResultKind.Unknown || IsGranted();
        if (_isDoubtful && !IsUsable() && !cancellationToken.IsCancellationRequested)
        {
            sentAt = client.Time.GetTimestamp();
            result = await RenewAsync(client, timeout, cancellationToken).ConfigureAwait(false);
        }
        if (IsUsable())
            return new Done<FirecloudLock?>(new FirecloudLock(client, this, result.Version, sentAt, client.Time));
        if (IsGranted())
        {
            return new Unknown<FirecloudLock?>(
                $"The lock was granted after {client.Time.GetElapsedTime(sentAt).TotalMilliseconds:0} ms, which is at least "
                    + $"half of its lease of {Lease.TotalMilliseconds:0} ms. Try again, or use a longer lease."
            );
        }
        // If an earlier attempt is unconfirmed, it may have acquired the lock or may still acquire it. The result is then
        // Unknown, unless the response shows that another holder has the lock.
        var hasOtherHolder = result.Value is { } value && !value.AsSpan().SequenceEqual(holder);
        return _isDoubtful && result.Kind == ResultKind.Done && !hasOtherHolder
            ? Unconfirmed("it is not confirmed")
            : Answers.Of(result, _ => default(FirecloudLock));

        bool IsGranted() => result is { Kind: ResultKind.Done, Outcome: Outcome.Applied };

        bool IsUsable() => IsGranted() && client.Time.GetElapsedTime(sentAt) < Lease / 2;
    }

    /// <summary>Converts the result of the last attempt into the result of all attempts.</summary>
    public Answer<FirecloudLock?> Overall(Answer<FirecloudLock?> last) =>
        _isDoubtful && last is Refused<FirecloudLock?> refused
            ? Unconfirmed($"the last attempt failed ({refused.Reason})")
            : last;

    /// <summary>Lets it last as long again, if this attempt has it.</summary>
    public Task<OperationResult> RenewAsync(FirecloudClient client, TimeSpan? timeout, CancellationToken cancellationToken) =>
        client.RunAsync(key, Lasting(LockOperations.Renew(holder)), timeout ?? Patience, cancellationToken);

    /// <summary>Nobody waits for it any more: what may have been taken without our knowing is given back.</summary>
    public void Forget(FirecloudClient client)
    {
        if (_isDoubtful)
            _ = ReleaseAsync(client);
    }

    /// <summary>Gives it back, if this attempt has it.</summary>
    public Task<OperationResult> ReleaseAsync(FirecloudClient client) =>
        client.RunAsync(key, LockOperations.Release(holder), TimeSpan.FromSeconds(2), CancellationToken.None);

    /// <summary>Watches the key, and ends when it does not name this holder any more. May run beside all else.</summary>
    /// <exception cref="OperationCanceledException">It was stopped.</exception>
    /// <exception cref="FirecloudException">The client was closed.</exception>
    public async Task UntilRemovedAsync(FirecloudClient client, CancellationToken stop)
    {
        await foreach (var told in client.WatchKeyAsync(key, new WatchOptions { OnlyChanges = true }, stop).ConfigureAwait(false))
        {
            if (told.Entry is { } entry && entry.Value.Span.SequenceEqual(holder))
                continue; // a renewal
            // What is told may be from before the lock was taken: only a get says what is now.
            var now = await client.RunAsync(key, Operation.Get, Patience, stop).ConfigureAwait(false);
            // Retry the read until it succeeds. The watch reports the removal of the lock key only once, so giving up here would
            // leave the loss of the lock undetected by the watch.
            while (now.Kind != ResultKind.Done && client.IsOpen)
            {
                await Task.Delay(RetryDelay, stop).ConfigureAwait(false);
                now = await client.RunAsync(key, Operation.Get, Patience, stop).ConfigureAwait(false);
            }
            if (now.Kind == ResultKind.Done && !now.Value.AsSpan().SequenceEqual(holder))
                return;
        }
    }

    private static Unknown<FirecloudLock?> Unconfirmed(string reason) =>
        new($"An earlier attempt may have taken the lock, but {reason}. The caller does not hold the lock; try again.");

    private Operation Lasting(Operation operation) =>
        operation with
        {
            ExpiresAt = (long)Lease.TotalMilliseconds,
            ExpiresFromNow = true,
        };
}
