namespace Firecloud.Client;

/// <summary>
/// The view of the store that the function passed to <see cref="IFirecloudClient.TransactAsync"/> uses. Writes are buffered until
/// the function returns. The members are thread-safe, and throw <see cref="InvalidOperationException"/> after that.
/// </summary>
public interface ITransaction
{
    /// <summary>
    /// Reads a key. The read sees this transaction's uncommitted writes, whose entries have no version yet. Their expiration time
    /// is estimated from the local clock.
    /// </summary>
    /// <param name="key">The key.</param>
    /// <returns>The entry, or null if the key does not exist.</returns>
    /// <exception cref="ArgumentException">The key is empty or reserved.</exception>
    /// <exception cref="FirecloudRefusedException">The key could not be read, or the transaction has too many keys.</exception>
    Task<Entry?> GetAsync(StoreKey key);

    /// <summary>
    /// Returns true if a lock is still held under the given fencing token. The transaction commits only if this result is still
    /// valid at commit time.
    /// </summary>
    /// <param name="name">The name of the lock.</param>
    /// <param name="fencingToken">The holder's <see cref="IFirecloudLock.FencingToken"/>.</param>
    /// <inheritdoc cref="GetAsync" path="/exception"/>
    Task<bool> IsLockHeldAsync(StoreKey name, string fencingToken);

    /// <summary>
    /// Reads the first keys of a range, including this transaction's writes. The transaction commits only if the result is still
    /// valid then, so no key can appear among those that were read.
    /// </summary>
    /// <param name="range">The keys to read, and the direction.</param>
    /// <param name="limit">The maximum number of keys to return, or null to return all keys of the range.</param>
    /// <exception cref="ArgumentException">The range is null, or the limit is less than 1.</exception>
    /// <exception cref="FirecloudRefusedException">
    /// The range could not be read or exceeds the limit of a snapshot, or the transaction reads more than 128 ranges.
    /// </exception>
    Task<IReadOnlyList<KeyValuePair<StoreKey, Entry>>> EntriesAsync(KeyRange range, int? limit = null);

    /// <summary>
    /// Counts the keys of a range, including this transaction's writes. The transaction commits only if the count is still valid
    /// then.
    /// </summary>
    /// <param name="range">The keys to count.</param>
    /// <inheritdoc cref="EntriesAsync" path="/exception"/>
    Task<long> CountAsync(KeyRange range);

    /// <summary>Deletes all keys of a range when the transaction commits. They count toward its limit of 8,192 keys.</summary>
    /// <param name="range">The keys to delete, which must not be all keys.</param>
    /// <returns>The number of keys that are deleted.</returns>
    /// <inheritdoc cref="EntriesAsync" path="/exception"/>
    Task<long> DeleteRangeAsync(KeyRange range);

    /// <summary>Sets the value of a key when the transaction commits.</summary>
    /// <param name="key">The key.</param>
    /// <param name="value">The value, which is copied.</param>
    /// <param name="expiry">The expiration of the value. By default, the value never expires.</param>
    /// <exception cref="ArgumentException">The key is empty or reserved, or the value is null.</exception>
    /// <exception cref="FirecloudRefusedException">The transaction has too many keys.</exception>
    void Put(StoreKey key, StoreValue value, Expiry expiry = default);

    /// <summary>Deletes a key when the transaction commits.</summary>
    /// <param name="key">The key.</param>
    /// <inheritdoc cref="Put" path="/exception"/>
    void Delete(StoreKey key);

    /// <summary>
    /// Appends an entry to a log when the transaction commits. An append reads nothing, so other appends never make the function
    /// run again.
    /// </summary>
    /// <typeparam name="T">The type of the log's values.</typeparam>
    /// <param name="log">A log of the same cluster.</param>
    /// <param name="value">The value of the entry, which is copied.</param>
    /// <inheritdoc cref="Put" path="/exception"/>
    void Append<T>(FirecloudLog<T> log, T value);

    /// <summary>Adds a job to a queue when the transaction commits.</summary>
    /// <typeparam name="T">The type of the queue's values.</typeparam>
    /// <param name="queue">A queue of the same cluster.</param>
    /// <param name="value">The value of the job, which is copied.</param>
    /// <inheritdoc cref="Put" path="/exception"/>
    void Enqueue<T>(FirecloudQueue<T> queue, T value);
}
