using System.Runtime.CompilerServices;

namespace Firecloud.Client.Transactions;

/// <summary>
/// Runs a transaction function that returns no task. Such a function cannot await a read, so the transaction would commit without
/// the writes that follow the read.
/// </summary>
internal sealed class WriteOnlyTransaction(ITransaction inner) : ITransaction
{
    private bool _hasRead;

    public ITransaction Inner => inner;

    /// <exception cref="InvalidOperationException">The function is async void or has started a read.</exception>
    public static void Run(ITransaction transaction, Action<ITransaction> function)
    {
        if (function.Method.IsDefined(typeof(AsyncStateMachineAttribute), inherit: false))
            throw CreateError();
        var writeOnly = new WriteOnlyTransaction(transaction);
        function(writeOnly);
        // The exception of the read may have ended in a task that the function has discarded.
        if (writeOnly._hasRead)
            throw CreateError();
    }

    public Task<Entry?> GetAsync(StoreKey key) => throw RejectRead();

    public Task<bool> IsLockHeldAsync(StoreKey name, string fencingToken) => throw RejectRead();

    public Task<IReadOnlyList<KeyValuePair<StoreKey, Entry>>> EntriesAsync(KeyRange range, int? limit = null) =>
        throw RejectRead();

    public Task<long> CountAsync(KeyRange range) => throw RejectRead();

    public Task<long> DeleteRangeAsync(KeyRange range) => throw RejectRead();

    public void Put(StoreKey key, StoreValue value, Expiry expiry = default) => inner.Put(key, value, expiry);

    public void Delete(StoreKey key) => inner.Delete(key);

    public void Append<T>(FirecloudLog<T> log, T value) => inner.Append(log, value);

    public void Enqueue<T>(FirecloudQueue<T> queue, T value) => inner.Enqueue(queue, value);

    private static InvalidOperationException CreateError() =>
        new("A transaction function that reads or awaits must return a Task or a ValueTask. Nothing was written.");

    private InvalidOperationException RejectRead()
    {
        _hasRead = true;
        return CreateError();
    }
}
