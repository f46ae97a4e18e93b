using System.Diagnostics;
using System.Text;
using Firecloud.Protocol.Messages;

namespace Firecloud.Client;

public sealed partial class FirecloudClient
{
    private const int MaxLockRetryDelayMs = 250;

    /// <inheritdoc/>
    public IAsyncEnumerable<StoreKey> KeysAsync(string prefix = "", CancellationToken cancellationToken = default) =>
        FirecloudScans.KeysAsync(this, CheckPrefix(prefix), cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<KeyValuePair<StoreKey, Entry>> EntriesAsync(
        string prefix = "",
        CancellationToken cancellationToken = default
    ) => FirecloudScans.EntriesAsync(this, CheckPrefix(prefix), cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<WatchEvent> WatchAsync(
        string prefix = "",
        WatchOptions? options = null,
        CancellationToken cancellationToken = default
    ) => FirecloudWatches.RunAsync(this, new WatchRequest(CheckPrefix(prefix), 0, 0, null), options, cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<WatchEvent> WatchKeyAsync(
        StoreKey key,
        WatchOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        var request = new WatchRequest(CheckCall(key).Bytes, 0, 0, null) { IsExactKey = true };
        return FirecloudWatches.RunAsync(this, request, options, cancellationToken);
    }

    /// <inheritdoc/>
    public async Task<IFirecloudLock> LockAsync(
        StoreKey name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    ) =>
        await AcquireLockAsync(name, options ?? new(), Timeout.InfiniteTimeSpan, cancellationToken).ConfigureAwait(false)
        ?? throw new FirecloudRefusedException(
            RefusalReason.TimedOut,
            $"The lock was not acquired within {options?.Wait?.TotalSeconds:0.###} s, because another holder has it."
        );

    /// <inheritdoc/>
    public Task<IFirecloudLock?> TryLockAsync(
        StoreKey name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    ) => AcquireLockAsync(name, options ?? new(), TimeSpan.Zero, cancellationToken);

    // Returns the lock, or null if another holder still has it at the end of the wait.
    private async Task<IFirecloudLock?> AcquireLockAsync(
        StoreKey name,
        LockOptions options,
        TimeSpan defaultWait,
        CancellationToken cancellationToken
    )
    {
        ObjectDisposedException.ThrowIf(!IsOpen, this);
        var (wait, key) = (options.Wait ?? defaultWait, LockKey.Create(name.RequireNotEmpty(nameof(name)), options));
        var (clock, lastSuccess) = (Stopwatch.StartNew(), TimeSpan.Zero);
        for (var delayMs = 10; ; delayMs = Math.Min(2 * delayMs, MaxLockRetryDelayMs))
        {
            // Return an acquired lock even if the call was cancelled. Throwing would leak a lock that is renewed forever.
            var result = await key.TryAcquireAsync(this, null, cancellationToken).ConfigureAwait(false);
            if (result is Done<FirecloudLock?>({ } acquired))
                return acquired;
            lastSuccess = result.IsDone ? clock.Elapsed : lastSuccess;
            var hasTimedOut =
                (wait != Timeout.InfiniteTimeSpan && clock.Elapsed >= wait)
                || (options.Wait is null && !result.IsDone && clock.Elapsed - lastSuccess >= _timeout);
            var isInvalid = result is Refused<FirecloudLock?> { Reason: RefusalReason.InvalidRequest };
            if (hasTimedOut || isInvalid || cancellationToken.IsCancellationRequested || !IsOpen)
            {
                key.ReleaseIfUnconfirmed(this);
                cancellationToken.ThrowIfCancellationRequested();
                // A closed client must not report that another holder had the lock for the entire wait.
                ObjectDisposedException.ThrowIf(result.IsDone && !hasTimedOut, this);
                return key.GetOverallResult(result).GetValueOrThrow();
            }
            await Task.Delay(Random.Shared.Next(delayMs / 2, delayMs + 1), cancellationToken)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private byte[] CheckPrefix(string prefix)
    {
        ArgumentNullException.ThrowIfNull(prefix);
        ObjectDisposedException.ThrowIf(!IsOpen, this);
        return Encoding.UTF8.GetBytes(prefix);
    }
}
