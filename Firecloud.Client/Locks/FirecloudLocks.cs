using System.Diagnostics;
using System.Text;
using Firecloud.Client.Calls;
using Firecloud.Common.Logs;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Locks;

/// <summary>Acquires distributed locks, and waits while a lock has another holder or the cluster is unavailable.</summary>
internal static class FirecloudLocks
{
    private const int MinRetryDelayMs = 10;
    private const int MaxRetryDelayMs = 250;

    public static async Task<IFirecloudLock> LockAsync(
        StoreOperations store,
        StoreKey name,
        LockOptions options,
        CancellationToken cancellationToken
    ) =>
        await AcquireAsync(store, name, options, Timeout.InfiniteTimeSpan, cancellationToken).ConfigureAwait(false)
        ?? throw new FirecloudRefusedException(
            RefusalReason.TimedOut,
            $"The lock was not acquired within {options.Wait?.TotalSeconds:0.###} s, because another holder has it."
        );

    /// <summary>Returns the lock, or null if another holder still has it at the end of the wait.</summary>
    public static async Task<IFirecloudLock?> AcquireAsync(
        StoreOperations store,
        StoreKey name,
        LockOptions options,
        TimeSpan defaultWait,
        CancellationToken cancellationToken
    )
    {
        store.ThrowIfClosed();
        if (name.Bytes is not { Length: > 0 })
            throw new ArgumentException(LockNames.EmptyNameError, nameof(name));
        var wait = options.Wait ?? defaultWait;
        var key = LockKey.Create(name, options);
        var clock = Stopwatch.StartNew();
        var lastSuccess = TimeSpan.Zero;
        var isFailureLogged = false;
        var delayMs = MinRetryDelayMs;
        while (true)
        {
            var remainingMs = wait == Timeout.InfiniteTimeSpan ? int.MaxValue : (wait - clock.Elapsed).TotalMilliseconds;
            var waitMs = (int)Math.Clamp(Math.Ceiling(remainingMs), 0, int.MaxValue);
            // Return an acquired lock even if the call was cancelled. Throwing would leak a lock that is renewed forever.
            var result = await key.TryAcquireAsync(store, null, waitMs, cancellationToken).ConfigureAwait(false);
            if (result is Done<FirecloudLock?>({ } acquired))
                return acquired;
            if (result.IsDone)
                lastSuccess = clock.Elapsed;
            var keepsFailing = !result.IsDone && clock.Elapsed - lastSuccess >= store.Timeout;
            var hasTimedOut =
                (wait != Timeout.InfiniteTimeSpan && clock.Elapsed >= wait) || (options.Wait is null && keepsFailing);
            var isPermanent =
                result is Refused<FirecloudLock?> { Reason: RefusalReason.InvalidRequest or RefusalReason.PermissionDenied };
            if (hasTimedOut || isPermanent || cancellationToken.IsCancellationRequested || !store.IsOpen)
            {
                key.Withdraw(store);
                cancellationToken.ThrowIfCancellationRequested();
                // If the wait ended early because the client was closed, throw. Returning null would wrongly imply that another
                // holder had the lock for the entire wait.
                if (result is not Refused<FirecloudLock?> && !hasTimedOut)
                    store.ThrowIfClosed();
                return key.GetOverallResult(result).GetValueOrThrow();
            }
            if (keepsFailing && !isFailureLogged)
                store.Log.ReportError(
                    $"The lock {Escaping.Word(name.Bytes)} cannot be acquired. The client keeps retrying. {GetMessage(result)}"
                );
            isFailureLogged = keepsFailing;
            if (result.IsDone)
                continue; // The shard owner has held back its response until the next attempt was due.
            await Task.Delay(Random.Shared.Next(delayMs / 2, delayMs + 1), cancellationToken)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            delayMs = Math.Min(2 * delayMs, MaxRetryDelayMs);
        }
    }

    public static Task<LockHolder?> GetHolderAsync(StoreOperations store, StoreKey name, CancellationToken cancellationToken)
    {
        store.ThrowIfClosed();
        if (name.Bytes is not { Length: > 0 })
            throw new ArgumentException(LockNames.EmptyNameError, nameof(name));
        return store.CallAsync(StoreKey.ForLock(name), Operation.Get, ToHolder, cancellationToken);

        static LockHolder? ToHolder(OperationResult read) =>
            read.Value is null ? null : new LockHolder(Encoding.UTF8.GetString(read.Value), read.Version.ToToken());
    }

    private static string? GetMessage(FirecloudResult<FirecloudLock?> failure) =>
        (failure as Refused<FirecloudLock?>)?.Message ?? (failure as Unknown<FirecloudLock?>)?.Message;
}
