// The function first runs against ordinary gets, which shows the keys that it uses. A transaction then locks and reads those
// keys. If their versions are unchanged, it commits the buffered writes. Otherwise, the function runs again against the
// transaction's values while the locks are held, so that a client cannot starve on keys that others keep changing.
//
// If that run uses another key, the locks are released at once, and the run continues like the first one.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client;

/// <summary>One run of the function passed to <see cref="IFirecloudClient.TransactAsync"/>.</summary>
/// <param name="read">Reads a key with an ordinary get.</param>
/// <param name="known">The state of the keys that a transaction has read, or null for the first run.</param>
internal sealed class FunctionTransaction(Func<Key, Task<OperationResult>> read, Dictionary<Key, OperationResult>? known)
    : ITransaction
{
    private static readonly OperationResult NeedsOtherKeys = new(ResultKind.Done) { Outcome = Outcome.Conflict };

    private readonly Dictionary<Key, KeyUse> _keys = [];
    private readonly TaskCompletionSource _usedOtherKey = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private bool _hasEnded;

    public static async Task<T> RunAsync<T>(
        FirecloudClient client,
        Func<ITransaction, Task<T>> function,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(function);
        ObjectDisposedException.ThrowIf(!client.IsOpen, client);
        cancellationToken.ThrowIfCancellationRequested();
        var (startedAt, priority) = (client.Time.GetTimestamp(), client.Transactions.CreatePriority());
        var run = new FunctionTransaction(ReadAsync, known: null);
        var task = run.InvokeAsync(function);
        while (true)
        {
            await ((Task)task).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            // Any other exception may have been caused by inconsistent reads, so it is rethrown only if the reads are valid.
            if (task.IsCanceled || task.Exception?.InnerException is FirecloudException)
                return await task.ConfigureAwait(false);
            TransactionKey[] keys = [.. run._keys.Select(use => new TransactionKey(use.Key, use.Value.Writes.Count > 0))];
            if (keys is [] or [{ MayWrite: false }])
                return await task.ConfigureAwait(false);
            var result = await client
                .Transactions.RunAsync(keys, EvaluateAsync, GetRemaining(), client.Flow, cancellationToken, priority)
                .ConfigureAwait(false);
            if (ResultConverter.GetException(result, cancellationToken) is { } failure)
                throw failure;
            if (result.Outcome != NeedsOtherKeys.Outcome)
                return await task.ConfigureAwait(false);
        }

        async ValueTask EvaluateAsync(Transaction transaction)
        {
            if (!transaction.Keys.All(run.HasCurrentRead))
            {
                run = new FunctionTransaction(ReadAsync, transaction.Keys.ToDictionary(key => key.Key, key => key.Read));
                task = run.InvokeAsync(function);
                await Task.WhenAny(task, run._usedOtherKey.Task).ConfigureAwait(false);
            }
            if (!task.IsCompleted || !run.UsesOnly(transaction.Keys))
                transaction.Abort(NeedsOtherKeys);
            else if (task.IsCompletedSuccessfully)
                run.Apply(transaction, client.Transactions.Limits.MaxValueBytes);
        }

        Task<OperationResult> ReadAsync(Key key) =>
            client
                .WithTimeout(GetRemaining())
                .CallAsync(new StoreKey(key.Bytes) { AllowsLock = true }, ClientOperations.Get, r => r, cancellationToken);

        TimeSpan GetRemaining() =>
            client.OperationTimeout - client.Time.GetElapsedTime(startedAt) is var remaining && remaining > TimeSpan.Zero
                ? remaining > FirecloudClientOptions.MinTimeout
                    ? remaining
                    : FirecloudClientOptions.MinTimeout
                : throw new FirecloudRefusedException(
                    RefusalReason.TimedOut,
                    $"The transaction did not complete within {client.OperationTimeout.TotalMilliseconds:0} ms, including the time of its "
                        + "function. Nothing was written. Try again, or use a longer timeout."
                );
    }

    public async Task<Entry?> GetAsync(StoreKey key)
    {
        var (pending, lastWrite) = StartRead(key.CopyToKey());
        if (lastWrite is null)
            return ResultConverter.ToEntry(await pending!.ConfigureAwait(false));
        return lastWrite.Value is { } value ? new Entry(value, EntryVersion.None) : null;
    }

    public async Task<bool> IsLockHeldAsync(StoreKey name, string fencingToken)
    {
        var condition = TxnCondition.LockHeld(name, fencingToken);
        return condition.Holds(await StartRead(condition.Key).Pending!.ConfigureAwait(false));
    }

    public void Put(StoreKey key, StoreValue value, Expiry expiry = default) => Add(TxnOperation.Put(key, value, expiry));

    public void Delete(StoreKey key) => Add(TxnOperation.Delete(key));

    private async Task<T> InvokeAsync<T>(Func<ITransaction, Task<T>> function)
    {
        try
        {
            return await function(this).ConfigureAwait(false);
        }
        finally
        {
            lock (_keys)
                _hasEnded = true;
        }
    }

    private (Task<OperationResult>? Pending, Operation? LastWrite) StartRead(Key key)
    {
        lock (_keys)
        {
            var use = Use(key);
            if (use.Writes.Count > 0)
                return (null, use.Writes[^1]);
            if (use.Read is null && known is not null && !known.ContainsKey(key))
                _usedOtherKey.TrySetResult();
            return (use.Read ??= known?.TryGetValue(key, out var state) == true ? Task.FromResult(state) : read(key), null);
        }
    }

    private void Add(TxnOperation write)
    {
        lock (_keys)
            Use(write.Key).Writes.Add(write.Operation);
    }

    private KeyUse Use(Key key)
    {
        if (_hasEnded)
            throw new InvalidOperationException(
                "The transaction's function has returned. Await all of its operations inside it."
            );
        if (_keys.TryGetValue(key, out var use))
            return use;
        if (Transaction.ValidateKeyCount(_keys.Count + 1) is { } refusal)
            throw ResultConverter.GetException(refusal, CancellationToken.None)!;
        return _keys[key] = new KeyUse();
    }

    // A read that has not succeeded returned no value, so the function's result cannot depend on the key.
    private bool HasCurrentRead(TransactionKey key) =>
        _keys.GetValueOrDefault(key.Key)?.Read is not { IsCompletedSuccessfully: true } done
        || done.Result.Version == key.Read.Version;

    private bool UsesOnly(IReadOnlyList<TransactionKey> keys) =>
        keys.Count(key => _keys.TryGetValue(key.Key, out var use) && (key.MayWrite || use.Writes.Count == 0)) == _keys.Count;

    private void Apply(Transaction transaction, int maxValueBytes)
    {
        foreach (var key in transaction.Keys)
        {
            foreach (var write in _keys.GetValueOrDefault(key.Key)?.Writes ?? [])
            {
                if (key.Run(write, maxValueBytes) is { Outcome: Outcome.TooLarge } failed)
                    transaction.Abort(failed);
            }
        }
    }

    private sealed class KeyUse
    {
        public Task<OperationResult>? Read { get; set; }

        public List<Operation> Writes { get; } = [];
    }
}
