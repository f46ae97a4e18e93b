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
}
