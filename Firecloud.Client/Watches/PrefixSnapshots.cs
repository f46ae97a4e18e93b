namespace Firecloud.Client.Watches;

/// <summary>Reads all keys with a prefix at one instant, and retries until the cluster serves the read.</summary>
/// <param name="readSnapshot">A function that reads the keys at one instant.</param>
/// <param name="list">A function that reads the keys page by page.</param>
/// <param name="monitor">The monitor that reports a read that keeps failing, or null.</param>
internal sealed class PrefixSnapshots(
    Func<CancellationToken, Task<IReadOnlyList<KeyValuePair<StoreKey, Entry>>>> readSnapshot,
    Func<IAsyncEnumerable<KeyValuePair<StoreKey, Entry>>> list,
    StallMonitor? monitor
)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(500);

    private string _lastError = "";

    public static bool AreEqual(
        IReadOnlyList<KeyValuePair<StoreKey, Entry>> left,
        IReadOnlyList<KeyValuePair<StoreKey, Entry>> right
    ) =>
        left.Count == right.Count
        && Enumerable.Range(0, left.Count).All(i => left[i].Key == right[i].Key && left[i].Value == right[i].Value);

    /// <exception cref="FirecloudRefusedException">A retry cannot succeed, or the client was disposed.</exception>
    public Task<IReadOnlyList<KeyValuePair<StoreKey, Entry>>> ReadAsync(CancellationToken stop)
    {
        var read = RetryAsync(stop);
        return monitor?.WaitAsync(read, () => _lastError) ?? read;
    }

    private async Task<IReadOnlyList<KeyValuePair<StoreKey, Entry>>> RetryAsync(CancellationToken stop)
    {
        _lastError = "";
        while (true)
        {
            try
            {
                if (await TryReadAsync(stop).ConfigureAwait(false) is { } entries)
                    return entries;
            }
            catch (FirecloudRefusedException e)
                when (e.Reason is not (RefusalReason.PermissionDenied or RefusalReason.InvalidRequest))
            {
                _lastError = $"The keys cannot be listed. {e.Message}";
            }
            catch (ObjectDisposedException e)
            {
                throw new FirecloudRefusedException("The client was closed.", e);
            }
            await Task.Delay(RetryDelay, stop).ConfigureAwait(false);
        }
    }

    private async Task<IReadOnlyList<KeyValuePair<StoreKey, Entry>>?> TryReadAsync(CancellationToken stop)
    {
        try
        {
            return await readSnapshot(stop).ConfigureAwait(false);
        }
        catch (FirecloudRefusedException e) when (e.Reason == RefusalReason.InvalidRequest)
        {
            _lastError = $"The keys keep changing while they are listed in pages. {e.Message}";
        }
        // The prefix is too large for a snapshot, or a node does not support snapshots yet. If two listings have the same
        // versions, each listed key had its version at the instant between them.
        var first = await list().ToListAsync(stop).ConfigureAwait(false);
        var second = await list().ToListAsync(stop).ConfigureAwait(false);
        return AreEqual(first, second) ? second : null;
    }
}
