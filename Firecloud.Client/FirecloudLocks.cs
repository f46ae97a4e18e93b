using System.Diagnostics;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>Provides extension methods that acquire distributed locks. Each lock has at most one holder at a time.</summary>
public static class FirecloudLocks
{
    private const int MaxRetryDelayMs = 250;

    /// <summary>Acquires a distributed lock, and waits while another holder has the lock.</summary>
    /// <param name="client">The client that acquires and renews the lock.</param>
    /// <param name="name">The key that stores the lock. Do not use this key for other data.</param>
    /// <param name="options">The lease duration and the maximum wait time, or null to use the defaults.</param>
    /// <param name="cancellationToken">A token that cancels waiting for the lock.</param>
    /// <returns>
    /// The acquired lock, which is released when it is disposed: <c>await using var report = await
    /// client.LockAsync("report");</c>
    /// </returns>
    /// <exception cref="FirecloudException">
    /// Another holder had the lock for the entire wait time, or the cluster was unavailable.
    /// </exception>
    /// <exception cref="OperationCanceledException">The wait was cancelled before the lock was acquired.</exception>
    public static async Task<FirecloudLock> LockAsync(
        this FirecloudClient client,
        StoreKey name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        options ??= new LockOptions();
        var result = await client.LockUnlessCancelledAsync(name, options, cancellationToken).ConfigureAwait(false);
        return result.Result
            ?? throw new FirecloudException(
                $"The lock was not acquired within {options.Wait.TotalSeconds:0.###} s, because another holder has it."
            );
    }

    /// <summary>
    /// Tries to acquire a lock like <see cref="TryLockAsync"/>, but throws on cancellation instead of returning a result.
    /// </summary>
    /// <exception cref="OperationCanceledException">The wait was cancelled before the lock was acquired.</exception>
    internal static async Task<FirecloudResult<FirecloudLock?>> LockUnlessCancelledAsync(
        this FirecloudClient client,
        StoreKey name,
        LockOptions options,
        CancellationToken cancellationToken
    )
    {
        var result = await client.TryLockAsync(name, options, cancellationToken).ConfigureAwait(false);
        // If the lock was acquired, return it even if the call was cancelled. Throwing would leak a lock that is renewed forever.
        if (result is not Done<FirecloudLock?>({ }))
            cancellationToken.ThrowIfCancellationRequested();
        return result;
    }

    /// <summary>
    /// Tries to acquire a distributed lock, and reports failure through the result instead of throwing. The call waits for up to
    /// <see cref="LockOptions.Wait"/>, which is unlimited by default.
    /// </summary>
    /// <param name="client">The client that acquires and renews the lock.</param>
    /// <param name="name">The key that stores the lock. Do not use this key for other data.</param>
    /// <param name="options">The lease duration and the maximum wait time, or null to use the defaults.</param>
    /// <param name="cancellationToken">
    /// A token that cancels waiting for the lock. The result is then Unknown if an attempt may have acquired the lock.
    /// </param>
    /// <returns>
    /// A result that contains the lock, or null if another holder has it. A returned lock has at least half of its lease left. If
    /// the result is Unknown, the caller does not hold the lock, but the lock's key may have been written. That key blocks other
    /// callers until this client deletes it or its lease ends.
    /// </returns>
    public static async Task<FirecloudResult<FirecloudLock?>> TryLockAsync(
        this FirecloudClient client,
        StoreKey name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        options ??= new LockOptions();
        var (clock, key) = (Stopwatch.StartNew(), LockKey.Create(name, options));
        for (var delayMs = 10; ; delayMs = Math.Min(2 * delayMs, MaxRetryDelayMs))
        {
            var result = await key.TryAcquireAsync(client, null, cancellationToken).ConfigureAwait(false);
            if (result is Done<FirecloudLock?>({ }))
                return result;
            var hasTimedOut = options.Wait != Timeout.InfiniteTimeSpan && clock.Elapsed >= options.Wait;
            if (hasTimedOut || cancellationToken.IsCancellationRequested || !(IsRetryable(result) && client.IsOpen))
            {
                key.ReleaseIfUnconfirmed(client);
                return key.GetOverallResult(result);
            }
            await Task.Delay(Random.Shared.Next(delayMs / 2, delayMs + 1), cancellationToken)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    // Returns true if a retry may succeed. This is the case if the lock has another holder, the outcome is unknown, or the
    // refusal is transient.
    private static bool IsRetryable(FirecloudResult<FirecloudLock?> result) =>
        result is not Refused<FirecloudLock?> refused
        || refused.Reason
            is RefusalCode.NoQuorum
                or RefusalCode.Busy
                or RefusalCode.TimedOut
                or RefusalCode.NotReady
                or RefusalCode.DiskFull;
}
