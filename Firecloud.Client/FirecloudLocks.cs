using System.Diagnostics;
using Firecloud.Protocol;

namespace Firecloud.Client;

/// <summary>Locks: at most one process has each.</summary>
public static class FirecloudLocks
{
    private const int MostPauseMs = 250;

    /// <summary>Waits until this process has a lock.</summary>
    /// <param name="client">The client.</param>
    /// <param name="name">The lock's key. Use it for nothing else.</param>
    /// <param name="options">How long it lasts, and how long to wait.</param>
    /// <param name="cancellationToken">Stops waiting.</param>
    /// <returns>The lock: <c>await using var report = await client.LockAsync("report");</c></returns>
    /// <exception cref="FirecloudException">Somebody else had it all the while, or the nodes did not answer.</exception>
    /// <exception cref="OperationCanceledException">It was cancelled.</exception>
    public static async Task<FirecloudLock> LockAsync(
        this FirecloudClient client,
        StoreKey name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        options ??= new LockOptions();
        var answer = await client.LockUnlessCancelledAsync(name, options, cancellationToken).ConfigureAwait(false);
        return answer.Result
            ?? throw new FirecloudException($"Somebody else has the lock, and did for {options.Wait.TotalSeconds:0.###} s.");
    }

    /// <summary>As <see cref="TryLockAsync"/>, but cancelling is an exception.</summary>
    /// <exception cref="OperationCanceledException">It was cancelled.</exception>
    internal static async Task<Answer<FirecloudLock?>> LockUnlessCancelledAsync(
        this FirecloudClient client,
        StoreKey name,
        LockOptions options,
        CancellationToken cancellationToken
    )
    {
        var answer = await client.TryLockAsync(name, options, cancellationToken).ConfigureAwait(false);
        // One that was had is returned, cancelled or not: else it would be held for nobody.
        if (answer is not Done<FirecloudLock?>({ }))
            cancellationToken.ThrowIfCancellationRequested();
        return answer;
    }

    /// <summary>Tries to have a lock.</summary>
    /// <param name="client">The client.</param>
    /// <param name="name">The lock's key. Use it for nothing else.</param>
    /// <param name="options">How long it lasts, and how long to wait.</param>
    /// <param name="cancellationToken">Stops waiting. The result is Unknown if an attempt may have taken the lock.</param>
    /// <returns>
    /// The lock, with at least half of its lease left, or null if it has another holder. If the result is Unknown, the caller
    /// does not hold the lock, but other callers may have to wait until the client has released it or the lease has ended.
    /// </returns>
    public static async Task<Answer<FirecloudLock?>> TryLockAsync(
        this FirecloudClient client,
        StoreKey name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        options ??= new LockOptions();
        var (clock, key) = (Stopwatch.StartNew(), LockKey.New(name, options));
        for (var pauseMs = 10; ; pauseMs = Math.Min(2 * pauseMs, MostPauseMs))
        {
            var taken = await key.TakeAsync(client, null, cancellationToken).ConfigureAwait(false);
            if (taken is Done<FirecloudLock?>({ }))
                return taken;
            var isOver = options.Wait != Timeout.InfiniteTimeSpan && clock.Elapsed >= options.Wait;
            if (isOver || cancellationToken.IsCancellationRequested || !(MayPass(taken) && client.IsOpen))
            {
                key.Forget(client);
                return key.Overall(taken);
            }
            await Task.Delay(Random.Shared.Next(pauseMs / 2, pauseMs + 1), cancellationToken)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    // Somebody else has it, or nobody can tell now: both may be over in a moment.
    private static bool MayPass(Answer<FirecloudLock?> result) =>
        result is not Refused<FirecloudLock?> refused
        || refused.Reason
            is RefusalReason.NoQuorum
                or RefusalReason.Busy
                or RefusalReason.TimedOut
                or RefusalReason.NotReady
                or RefusalReason.DiskFull;
}
