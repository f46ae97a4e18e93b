using Firecloud.Client.Ranges;

namespace Firecloud.Client.Transactions;

/// <summary>The view of a transaction in which every key, range and lock name has a prefix.</summary>
internal sealed class PrefixedTransaction(ITransaction inner, KeyPrefix prefix) : ITransaction
{
    /// <summary>Returns the view of a transaction in which the stored keys have exactly the given prefix.</summary>
    /// <exception cref="ArgumentException">The transaction has a prefix that excludes those keys.</exception>
    public static ITransaction Narrow(ITransaction transaction, string storedPrefix)
    {
        var outer = GetStoredPrefix(transaction);
        if (!storedPrefix.StartsWith(outer, StringComparison.Ordinal))
        {
            throw new ArgumentException(
                $"The transaction is limited to the prefix '{outer}', but the view has the prefix '{storedPrefix}'. Start the "
                    + "transaction on a client that contains all of its keys.",
                nameof(transaction)
            );
        }
        return storedPrefix == outer
            ? transaction
            : new PrefixedTransaction(transaction, new KeyPrefix(storedPrefix[outer.Length..]));
    }

    public Task<Entry?> GetAsync(StoreKey key) => inner.GetAsync(prefix.Add(key));

    public Task<bool> IsLockHeldAsync(StoreKey name, string fencingToken) =>
        inner.IsLockHeldAsync(prefix.Add(name), fencingToken);

    public async Task<IReadOnlyList<KeyValuePair<StoreKey, Entry>>> EntriesAsync(KeyRange range, int? limit = null) =>
        prefix.Remove(await inner.EntriesAsync(prefix.Add(range), limit).ConfigureAwait(false));

    public Task<long> CountAsync(KeyRange range) => inner.CountAsync(prefix.Add(range));

    public Task<long> DeleteRangeAsync(KeyRange range)
    {
        ArgumentNullException.ThrowIfNull(range);
        TransactionRanges.ThrowIfAllKeys(range);
        return inner.DeleteRangeAsync(prefix.Add(range));
    }

    public void Put(StoreKey key, StoreValue value, Expiry expiry = default) => inner.Put(prefix.Add(key), value, expiry);

    public void Delete(StoreKey key) => inner.Delete(prefix.Add(key));

    public void Append<T>(FirecloudLog<T> log, T value) => inner.Append(log, value);

    public void Enqueue<T>(FirecloudQueue<T> queue, T value) => inner.Enqueue(queue, value);

    private static string GetStoredPrefix(ITransaction transaction) =>
        transaction switch
        {
            PrefixedTransaction view => view.StoredPrefix,
            WriteOnlyTransaction writeOnly => GetStoredPrefix(writeOnly.Inner),
            _ => "",
        };

    private string StoredPrefix => GetStoredPrefix(inner) + prefix.Text;
}
