using Firecloud.Client.Ranges;
using Firecloud.Client.Transactions;

namespace Firecloud.Client;

/// <summary>The view that <see cref="FirecloudClientExtensions.WithPrefix"/> returns.</summary>
internal sealed class PrefixedClient(IFirecloudClient inner, KeyPrefix keyPrefix) : IFirecloudClient
{
    public IFirecloudClient Inner { get; } = inner;

    public KeyPrefix Prefix { get; } = keyPrefix;

    public IFirecloudClient WithTimeout(TimeSpan timeout) => new PrefixedClient(Inner.WithTimeout(timeout), Prefix);

    public Task<FirecloudLimits> GetLimitsAsync(CancellationToken cancellationToken = default) =>
        Inner.GetLimitsAsync(cancellationToken);

    public Task<Entry?> GetAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        Inner.GetAsync(Prefix.Add(key), cancellationToken);

    public Task<Entry?> GetAndRenewAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        Inner.GetAndRenewAsync(Prefix.Add(key), cancellationToken);

    public Task<EntryVersion> PutAsync(
        StoreKey key,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => Inner.PutAsync(Prefix.Add(key), value, expiry, cancellationToken);

    public Task<ReplaceResult> GetAndPutAsync(
        StoreKey key,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => Inner.GetAndPutAsync(Prefix.Add(key), value, expiry, cancellationToken);

    public Task<bool> DeleteAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        Inner.DeleteAsync(Prefix.Add(key), cancellationToken);

    public Task<ReplaceResult> GetAndDeleteAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        Inner.GetAndDeleteAsync(Prefix.Add(key), cancellationToken);

    public Task<CompareAndSetResult> CompareAndSetAsync(
        StoreKey key,
        EntryVersion expected,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => Inner.CompareAndSetAsync(Prefix.Add(key), expected, value, expiry, cancellationToken);

    public Task<CompareAndSetResult> CompareAndSetAsync(
        StoreKey key,
        StoreValue expected,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => Inner.CompareAndSetAsync(Prefix.Add(key), expected, value, expiry, cancellationToken);

    public Task<CompareAndSetResult> CompareAndDeleteAsync(
        StoreKey key,
        EntryVersion expected,
        CancellationToken cancellationToken = default
    ) => Inner.CompareAndDeleteAsync(Prefix.Add(key), expected, cancellationToken);

    public Task<CompareAndSetResult> CompareAndDeleteAsync(
        StoreKey key,
        StoreValue expected,
        CancellationToken cancellationToken = default
    ) => Inner.CompareAndDeleteAsync(Prefix.Add(key), expected, cancellationToken);

    public Task<Entry?> UpdateAsync(
        StoreKey key,
        Func<Entry?, EntryChange> update,
        CancellationToken cancellationToken = default
    ) => Inner.UpdateAsync(Prefix.Add(key), update, cancellationToken);

    public Task<bool> ExpireAsync(StoreKey key, Expiry expiry, CancellationToken cancellationToken = default) =>
        Inner.ExpireAsync(Prefix.Add(key), expiry, cancellationToken);

    public Task<long> IncrementAsync(
        StoreKey key,
        long delta = 1,
        Expiry initialExpiry = default,
        CancellationToken cancellationToken = default
    ) => Inner.IncrementAsync(Prefix.Add(key), delta, initialExpiry, cancellationToken);

    public Task<IReadOnlyList<Entry?>> SnapshotAsync(IEnumerable<StoreKey> keys, CancellationToken cancellationToken = default) =>
        Inner.SnapshotAsync(AddPrefix(keys), cancellationToken);

    public Task<IReadOnlyList<Entry?>> GetManyAsync(IEnumerable<StoreKey> keys, CancellationToken cancellationToken = default) =>
        Inner.GetManyAsync(AddPrefix(keys), cancellationToken);

    public Task<int> DeleteManyAsync(IEnumerable<StoreKey> keys, CancellationToken cancellationToken = default) =>
        Inner.DeleteManyAsync(AddPrefix(keys), cancellationToken);

    public Task<IReadOnlyList<EntryVersion>> PutManyAsync(
        IEnumerable<KeyValuePair<StoreKey, StoreValue>> entries,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) =>
        Inner.PutManyAsync(entries.Select(row => KeyValuePair.Create(Prefix.Add(row.Key), row.Value)), expiry, cancellationToken);

    public Task<StoreValue?> HashGetAsync(StoreKey key, StoreKey field, CancellationToken cancellationToken = default) =>
        Inner.HashGetAsync(Prefix.Add(key), field, cancellationToken);

    public Task<IReadOnlyDictionary<StoreKey, StoreValue>> HashGetAllAsync(
        StoreKey key,
        CancellationToken cancellationToken = default
    ) => Inner.HashGetAllAsync(Prefix.Add(key), cancellationToken);

    public Task<bool> HashSetAsync(
        StoreKey key,
        StoreKey field,
        StoreValue value,
        CancellationToken cancellationToken = default
    ) => Inner.HashSetAsync(Prefix.Add(key), field, value, cancellationToken);

    public Task<int> HashSetAsync(
        StoreKey key,
        IEnumerable<KeyValuePair<StoreKey, StoreValue>> fields,
        CancellationToken cancellationToken = default
    ) => Inner.HashSetAsync(Prefix.Add(key), fields, cancellationToken);

    public Task<bool> HashDeleteAsync(StoreKey key, StoreKey field, CancellationToken cancellationToken = default) =>
        Inner.HashDeleteAsync(Prefix.Add(key), field, cancellationToken);

    public Task<long> HashIncrementAsync(
        StoreKey key,
        StoreKey field,
        long delta = 1,
        CancellationToken cancellationToken = default
    ) => Inner.HashIncrementAsync(Prefix.Add(key), field, delta, cancellationToken);

    public IAsyncEnumerable<CollectionElement> ElementsAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        Inner.ElementsAsync(Prefix.Add(key), cancellationToken);

    public Task<long> DeletePrefixAsync(
        StoreKey prefix,
        IProgress<BulkProgress>? progress = null,
        CancellationToken cancellationToken = default
    ) => Inner.DeletePrefixAsync(Prefix.Add(prefix), progress, cancellationToken);

    public Task<IFirecloudLock> LockAsync(
        StoreKey name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    ) => Inner.LockAsync(Prefix.Add(name), options, cancellationToken);

    public Task<IFirecloudLock?> TryLockAsync(
        StoreKey name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    ) => Inner.TryLockAsync(Prefix.Add(name), options, cancellationToken);

    public Task<LockHolder?> GetLockHolderAsync(StoreKey name, CancellationToken cancellationToken = default) =>
        Inner.GetLockHolderAsync(Prefix.Add(name), cancellationToken);

    public FirecloudLog<StoreValue> GetLog(StoreKey key, LogOptions? options = null) => Inner.GetLog(Prefix.Add(key), options);

    public FirecloudQueue<StoreValue> GetQueue(StoreKey key, QueueOptions? options = null) =>
        Inner.GetQueue(Prefix.Add(key), options);

    public async Task<TxnResult> ExecuteAsync(Txn txn, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(txn);
        var result = await Inner.ExecuteAsync(txn.WithPrefix(Prefix), cancellationToken).ConfigureAwait(false);
        return result with { Ranges = [.. result.Ranges.Select(range => range with { Entries = Prefix.Remove(range.Entries) })] };
    }

    public Task<T> TransactAsync<T>(Func<ITransaction, Task<T>> body, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(body);
        return Inner.TransactAsync(transaction => body(new PrefixedTransaction(transaction, Prefix)), cancellationToken);
    }

    public async Task<IReadOnlyList<KeyValuePair<StoreKey, Entry>>> SnapshotAsync(
        KeyRange range,
        CancellationToken cancellationToken = default
    ) => Prefix.Remove(await Inner.SnapshotAsync(Prefix.Add(range), cancellationToken).ConfigureAwait(false));

    public IAsyncEnumerable<StoreKey> KeysAsync(
        KeyRange range,
        int? limit = null,
        CancellationToken cancellationToken = default
    ) => Inner.KeysAsync(Prefix.Add(range), limit, cancellationToken).Select(key => Prefix.Remove(key));

    public IAsyncEnumerable<KeyValuePair<StoreKey, Entry>> EntriesAsync(
        KeyRange range,
        int? limit = null,
        CancellationToken cancellationToken = default
    ) => Inner.EntriesAsync(Prefix.Add(range), limit, cancellationToken).Select(row => Prefix.Remove(row));

    public async Task<EntryPage> GetPageAsync(KeyRange range, int limit, CancellationToken cancellationToken = default) =>
        Prefix.Remove(await Inner.GetPageAsync(Prefix.Add(range), limit, cancellationToken).ConfigureAwait(false), range);

    public IAsyncEnumerable<WatchEvent> WatchAsync(
        string prefix = "",
        WatchOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(prefix);
        return RemovePrefix(Inner.WatchAsync(Prefix.Text + prefix, options, cancellationToken));
    }

    public IAsyncEnumerable<WatchEvent> WatchKeyAsync(
        StoreKey key,
        WatchOptions? options = null,
        CancellationToken cancellationToken = default
    ) => RemovePrefix(Inner.WatchKeyAsync(Prefix.Add(key), options, cancellationToken));

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    public void Dispose() { }

    private IEnumerable<StoreKey> AddPrefix(IEnumerable<StoreKey> keys) => keys.Select(key => Prefix.Add(key));

    private IAsyncEnumerable<WatchEvent> RemovePrefix(IAsyncEnumerable<WatchEvent> events) =>
        events
            .Select(change => HasKey(change) ? change with { Key = Prefix.Remove(change.Key) } : change)
            .Where(change => !HasKey(change) || change.Key.Bytes.Length > 0);

    private static bool HasKey(WatchEvent change) => change.Kind is WatchEventKind.Set or WatchEventKind.Deleted;
}
