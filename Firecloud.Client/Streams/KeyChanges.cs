using Firecloud.Client.Calls;
using Firecloud.Client.Watches;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Streams;

/// <summary>
/// Wakes the readers of one key when it may have changed. They share one watch, which runs from the first wait until the last
/// reader has left. This class is thread-safe.
/// </summary>
internal sealed class KeyChanges(StoreOperations store, Key key)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);
    private static readonly WatchOptions Options = new() { OnlyChanges = true, NeedsValue = _ => false };

    private readonly Lock _lock = new();
    private TaskCompletionSource _next = CreateSignal();
    private Action? _stopWatch;
    private int _readers;

    /// <summary>Gets the signal for <see cref="WaitAsync"/>. Get it before reading the key, so that no change is missed.</summary>
    public Task Next => Volatile.Read(ref _next).Task;

    /// <summary>Repeats a call while the cluster is unavailable, so that a reader outlasts an outage as a watch does.</summary>
    public async Task<T> RetryAsync<T>(Func<Task<T>> call, CancellationToken token)
    {
        while (true)
        {
            try
            {
                return await call().ConfigureAwait(false);
            }
            catch (FirecloudException e) when (IsTransient(e))
            {
                store.ThrowIfClosed();
                await Task.Delay(RetryDelay, token).ConfigureAwait(false);
            }
        }
    }

    public void AddReader()
    {
        lock (_lock)
            _readers++;
    }

    public void RemoveReader()
    {
        lock (_lock)
        {
            _readers--;
            if (_readers == 0)
                _stopWatch?.Invoke();
        }
    }

    /// <summary>Waits until the key may have changed, or the timeout has passed. Only a reader may call this method.</summary>
    public async Task WaitAsync(Task signal, TimeSpan timeout, CancellationToken token)
    {
        lock (_lock)
        {
            // The first event of the watch gives the signal, which covers the changes before its start.
            if (_stopWatch is null)
                _ = WatchAsync();
        }
        await signal.WaitAsync(timeout, store.Time, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        token.ThrowIfCancellationRequested();
        store.ThrowIfClosed();
        if (signal.IsFaulted)
            await signal.ConfigureAwait(false);
    }

    private static TaskCompletionSource CreateSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    private static bool IsTransient(FirecloudException e) =>
        e
            is not FirecloudRefusedException
            {
                Reason: RefusalReason.InvalidRequest or RefusalReason.WrongType or RefusalReason.PermissionDenied
            };

    private async Task WatchAsync()
    {
        using var stop = new CancellationTokenSource();
        _stopWatch = () =>
        {
            _stopWatch = null;
            _ = stop.CancelAsync();
        };
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        try
        {
            await foreach (var _ in FirecloudWatches.WatchKeyAsync(store, key.Bytes, Options, stop.Token).ConfigureAwait(false))
                Interlocked.Exchange(ref _next, CreateSignal()).SetResult();
        }
        catch (Exception e)
        {
            lock (_lock)
            {
                if (stop.IsCancellationRequested)
                    return;
                _stopWatch = null;
                var failed = Interlocked.Exchange(ref _next, CreateSignal());
                failed.SetException(e);
                failed.Task.Abandon();
            }
        }
    }
}
