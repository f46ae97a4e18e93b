// The function first runs against ordinary gets, which shows the keys that it uses. A transaction then locks and reads those
// keys. If their versions are unchanged, it commits the buffered writes. Otherwise, the function runs again against the
// transaction's values while the locks are held, so that a client cannot starve on keys that others keep changing.
//
// If the rerun reads a key that is not locked, the locks are released immediately, and the rerun continues with ordinary gets. If
// the rerun only writes a new key, such as one named after a counter, the transaction adds that key and keeps its locks.
//
// A range is treated like a key that is only read. The transaction reads it again while it holds its locks, and compares the
// result.
//
// Many functions may append to one stream or attach keys to one lock. The first run of such a function therefore commits in a
// group, with the versions that it has read as conditions, and only a conflict leads to a transaction of its own.
using Firecloud.Client.Calls;
using Firecloud.Client.Entries;
using Firecloud.Client.Streams;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Transactions;

/// <summary>One run of the function passed to <see cref="IFirecloudClient.TransactAsync"/>.</summary>
/// <param name="call">The call that the run belongs to.</param>
/// <param name="known">The state of the keys that a transaction has read, or null for the first run.</param>
/// <param name="knownRanges">The contents of the ranges that the same transaction has read, or null for the first run.</param>
internal sealed class FunctionTransaction(
    TransactionCall call,
    Dictionary<Key, OperationResult>? known,
    Dictionary<RangeRequest, RangeResponse>? knownRanges
) : ITransaction
{
    private static readonly OperationResult NeedsOtherKeys = new(ResultKind.Done) { Outcome = Outcome.Conflict };

    private readonly Dictionary<Key, KeyAccess> _keys = [];
    private readonly TaskCompletionSource _usedOtherKey = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Dictionary<RangeRequest, Task<RangeResponse>> _ranges = [];
    private readonly WriteSet _writes = new();
    private int _runningRangeCalls;
    private bool _hasEnded;

    public static async Task<T> RunAsync<T>(
        StoreOperations store,
        Func<ITransaction, Task<T>> function,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(function);
        store.ThrowIfClosed();
        cancellationToken.ThrowIfCancellationRequested();
        using var call = new TransactionCall(store, cancellationToken);
        var run = new FunctionTransaction(call, known: null, knownRanges: null);
        var task = run.InvokeAsync(function);
        await ((Task)task).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (task.IsCompletedSuccessfully && await run.TryCommitInGroupAsync().ConfigureAwait(false))
            return await task.ConfigureAwait(false);
        while (true)
        {
            await ((Task)task).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            // Propagate cancellations and store failures immediately. Any other exception may have been caused by inconsistent
            // reads, so it is rethrown only after the reads have been validated.
            if (task.IsCanceled || task.Exception?.InnerException is FirecloudException)
                return await task.ConfigureAwait(false);
            TransactionKey[] keys = [.. run._keys.Select(use => new TransactionKey(use.Key, use.Value.MayWrite))];
            if (keys.Length + run._ranges.Count <= 1 && !Array.Exists(keys, key => key.MayWrite))
                return await task.ConfigureAwait(false);
            var result = await call.RunAsync(keys, EvaluateAsync, ranges: [.. run._ranges.Keys]).ConfigureAwait(false);
            if (result.Outcome != NeedsOtherKeys.Outcome)
                return await task.ConfigureAwait(false);
        }

        async ValueTask EvaluateAsync(Transaction transaction)
        {
            var ranges = transaction.Ranges.Zip(transaction.RangeResults).ToDictionary();
            if (!transaction.Keys.All(run.HasCurrentRead) || !ranges.All(run.HasCurrentRead))
            {
                run = new FunctionTransaction(call, transaction.Keys.ToDictionary(key => key.Key, key => key.Read), ranges);
                task = run.InvokeAsync(function);
                await Task.WhenAny(task, run._usedOtherKey.Task).ConfigureAwait(false);
            }
            if (!task.IsCompleted || !run._ranges.Keys.All(ranges.ContainsKey))
                transaction.Abort(NeedsOtherKeys);
            else if (!run.UsesOnly(transaction.Keys))
            {
                if (!task.IsCompletedSuccessfully || !run.TryAcquireWrittenKeys(transaction, store.Transactions))
                    transaction.Abort(NeedsOtherKeys);
            }
            else if (task.IsCompletedSuccessfully)
            {
                var fetches = run._writes.Apply(new TransactionKeySet(transaction, store.Transactions.Context));
                await store.Transactions.RunAsync(fetches, store.Flow, cancellationToken).ConfigureAwait(false);
                if (run._writes.Failure is { } failure)
                    transaction.Abort(failure);
            }
        }
    }

    public async Task<Entry?> GetAsync(StoreKey key)
    {
        var (pending, lastWrite, lastExpiryChange) = StartRead(key.CopyToKey());
        if (lastWrite is null)
            return ResultConverter.ToEntry(await pending!.ConfigureAwait(false));
        var expiresAt = lastExpiryChange?.ResolveExpiry(call.WallMs) ?? (await pending!.ConfigureAwait(false)).ExpiresAt;
        // A put with a past expiration acts as a delete, which leaves no expiration for a later put to keep.
        var hasExpired = lastExpiryChange is { ExpiresFromNow: false } && expiresAt != 0 && expiresAt <= call.WallMs;
        if (hasExpired)
        {
            if (!KeepsExpiry(lastWrite))
                return null;
            expiresAt = 0;
        }
        return ResultConverter.ToEntry(new(ResultKind.Done) { Value = lastWrite.Value, ExpiresAt = expiresAt });
    }

    public async Task<bool> IsLockHeldAsync(StoreKey name, string fencingToken)
    {
        var condition = TxnCondition.LockHeld(name, fencingToken);
        return condition.Holds(await StartRead(condition.Key).Pending!.ConfigureAwait(false));
    }

    public Task<IReadOnlyList<KeyValuePair<StoreKey, Entry>>> EntriesAsync(KeyRange range, int? limit = null)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(limit ?? 1, 1, nameof(limit));
        return RunOnRangeAsync<IReadOnlyList<KeyValuePair<StoreKey, Entry>>>(range, async writes =>
        {
            var request = TransactionRanges.ForEntries(range, limit, writes.Count(write => write.Entry is null));
            return TransactionRanges.Merge(range, limit, await ReadAsync(request).ConfigureAwait(false), writes);
        });
    }

    public Task<long> CountAsync(KeyRange range) => RunOnRangeAsync(range, async writes =>
        {
            var stored = ReadAsync(TransactionRanges.ForCount(range));
            var replaced = Task.WhenAll(writes.Select(write => ReadStoredAsync(write.Key)));
            await Task.WhenAll(stored, replaced).ConfigureAwait(false);
            return (await stored.ConfigureAwait(false)).Count
                - (await replaced.ConfigureAwait(false)).Count(read => read.Value is not null)
                + writes.Count(write => write.Entry is not null);
        });

    public Task<long> DeleteRangeAsync(KeyRange range) => RunOnRangeAsync(range, async writes =>
        {
            TransactionRanges.ThrowIfAllKeys(range);
            var stored = await ReadAsync(TransactionRanges.ForDeletion(range)).ConfigureAwait(false);
            Key[] keys =
            [
                .. stored.Entries.Select(entry => entry.Key).Except(writes.Select(write => write.Key)),
                .. writes.Where(write => write.Entry is not null).Select(write => write.Key),
            ];
            lock (_keys)
            {
                // Refuse before the first delete, so that a function that catches the refusal cannot commit a part of them.
                if (Transaction.ValidateKeyCount(_keys.Count + keys.Count(key => !_keys.ContainsKey(key))) is { } refusal)
                    call.ThrowIfFailed(refusal);
                foreach (var key in keys)
                    Delete(key.Bytes);
            }
            return keys.LongLength;
        });

    public void Put(StoreKey key, StoreValue value, Expiry expiry = default) => Add(TxnOperation.Put(key, value, expiry));

    public void Delete(StoreKey key) => Add(TxnOperation.Delete(key));

    public void Append<T>(FirecloudLog<T> log, T value)
    {
        ArgumentNullException.ThrowIfNull(log);
        Add(log.CreateAppend(value));
    }

    public void Enqueue<T>(FirecloudQueue<T> queue, T value)
    {
        ArgumentNullException.ThrowIfNull(queue);
        Add(queue.CreateAppend(value));
    }

    /// <summary>Returns true if the type is a task whose result is another task.</summary>
    public static bool IsNestedTask(Type? type) =>
        type is not null
        && (IsGeneric(type, typeof(Task<>)) ? IsTask(type.GenericTypeArguments[0]) : IsNestedTask(type.BaseType));

    private static bool IsTask(Type? type) => type is not null && (type.IsAssignableTo(typeof(Task)) || IsValueTask(type));

    private static bool IsValueTask(Type type) => type == typeof(ValueTask) || IsGeneric(type, typeof(ValueTask<>));

    private static bool IsGeneric(Type type, Type definition) =>
        type.IsGenericType && type.GetGenericTypeDefinition() == definition;

    private static bool KeepsExpiry(Operation write) =>
        write is { Kind: OperationKind.Update, Value: not null, Update.Expiry: ExpiryRule.Keep };

    private async Task<T> InvokeAsync<T>(Func<ITransaction, Task<T>> function)
    {
        try
        {
            var result = await function(this).ConfigureAwait(false);
            lock (_keys)
            {
                // The code that follows an unfinished operation may write, so a commit could apply only a part of the function.
                var isReading = _runningRangeCalls > 0 || _keys.Values.Any(use => use.Read is { IsCompleted: false });
                if (!IsTask(result?.GetType()) && !isReading)
                    return result;
            }
            throw new InvalidOperationException(
                "The transaction's function returned without awaiting a read or a nested task. Nothing was written."
            );
        }
        finally
        {
            lock (_keys)
                _hasEnded = true;
        }
    }

    private (Task<OperationResult>? Pending, Operation? LastWrite, Operation? LastExpiryChange) StartRead(Key key)
    {
        lock (_keys)
        {
            var use = Use(key);
            if (use.Writes.FindLast(write => !KeepsExpiry(write)) is { } change)
                return (null, use.Writes[^1], change);
            return (ReadStoredAsync(key), use.Writes.LastOrDefault(), null);
        }
    }

    // Returns the state of a key without this run's writes.
    private Task<OperationResult> ReadStoredAsync(Key key)
    {
        lock (_keys)
        {
            var use = Use(key);
            var isFirstReadOfOtherKey = use.Read is null && known is not null && !known.ContainsKey(key);
            if (isFirstReadOfOtherKey)
                _usedOtherKey.TrySetResult();
            return use.Read ??= known?.TryGetValue(key, out var state) == true ? Task.FromResult(state) : call.ReadAsync(key);
        }
    }

    // Passes the writes into a range that precede the call to a function.
    private async Task<T> RunOnRangeAsync<T>(KeyRange range, Func<(Key Key, Entry? Entry)[], Task<T>> function)
    {
        ArgumentNullException.ThrowIfNull(range);
        Key[] written;
        Task<Entry?[]> entries;
        lock (_keys)
        {
            ThrowIfEnded();
            _runningRangeCalls++;
            written = [.. _keys.Keys.Where(key => _keys[key].Writes.Count > 0 && range.Remaining.Contains(key.Span))];
            entries = Task.WhenAll(written.Select(key => GetAsync(key.Bytes)));
        }
        try
        {
            return await function([.. written.Zip(await entries.ConfigureAwait(false))]).ConfigureAwait(false);
        }
        finally
        {
            lock (_keys)
                _runningRangeCalls--;
        }
    }

    // Returns the contents of a range without this run's writes.
    private Task<RangeResponse> ReadAsync(RangeRequest range)
    {
        lock (_keys)
        {
            ThrowIfEnded();
            if (_ranges.TryGetValue(range, out var earlier))
                return earlier;
            if (Transaction.ValidateRangeCount(_ranges.Count + 1) is { } refusal)
                call.ThrowIfFailed(refusal);
            if (knownRanges?.GetValueOrDefault(range) is { } response)
                return _ranges[range] = Task.FromResult(response);
            _usedOtherKey.TrySetResult();
            return _ranges[range] = call.ReadAsync(range);
        }
    }

    private void Add(TxnOperation write)
    {
        lock (_keys)
        {
            Use(write.Key);
            if (write.Operation is AttachedOperation attached)
                Array.ForEach(attached.Attachment.GetKeys(write.Key), use => Use(use.Key).MayWrite |= use.MayWrite);
            _keys[write.Key].MayWrite = true;
            _keys[write.Key].Writes.Add(write.Operation);
            _writes.Add(write.Key, write.Operation);
        }
    }

    private void Add(StreamAppend append)
    {
        lock (_keys)
        {
            Use(append.Key).MayWrite = true;
            _writes.Add(append.Key, append.Apply, append.Bytes);
        }
    }

    // Returns false if the function needs a transaction of its own. Nothing has been written in that case.
    private async ValueTask<bool> TryCommitInGroupAsync()
    {
        if (!_writes.HasSharedKeys || _ranges.Count > 0)
            return false;
        List<(Key, RecordVersion)> conditions = [];
        foreach (var (key, use) in _keys)
        {
            if (use.Read is { IsCompletedSuccessfully: true } read)
                conditions.Add((key, (await read.ConfigureAwait(false)).Version));
        }
        var write = new GroupWrite(_writes, conditions);
        await call.RunAsync(write).ConfigureAwait(false);
        return !write.HasFailedCondition;
    }

    private void ThrowIfEnded()
    {
        if (_hasEnded)
            throw new InvalidOperationException(
                "The transaction's function has returned. Await all of its operations inside it."
            );
    }

    private KeyAccess Use(Key key)
    {
        ThrowIfEnded();
        if (_keys.TryGetValue(key, out var use))
            return use;
        if (Transaction.ValidateKeyCount(_keys.Count + 1) is { } refusal)
            call.ThrowIfFailed(refusal);
        var added = new KeyAccess();
        _keys[key] = added;
        return added;
    }

    // A read that has not succeeded returned no value, so the function's result cannot depend on the key.
#pragma warning disable RS0030 // The task has completed.
    private bool HasCurrentRead(TransactionKey key) =>
        _keys.GetValueOrDefault(key.Key)?.Read is not { IsCompletedSuccessfully: true } done
        || done.Result.Version == key.Read.Version;

    private bool HasCurrentRead(KeyValuePair<RangeRequest, RangeResponse> range) =>
        _ranges.GetValueOrDefault(range.Key) is not { IsCompletedSuccessfully: true } done
        || TransactionRanges.AreEqual(done.Result, range.Value);
#pragma warning restore RS0030

    private bool UsesOnly(IReadOnlyList<TransactionKey> keys) => keys.Count(IsUsedAsDeclared) == _keys.Count;

    private bool IsUsedAsDeclared(TransactionKey key) =>
        _keys.TryGetValue(key.Key, out var use) && (key.MayWrite || !use.MayWrite);

    private bool IsValidBlindWrite(Key key, TransactionRunner runner) =>
        _keys[key].Read is null && runner.Validate(key, mayWrite: true) is null;

    private bool TryAcquireWrittenKeys(Transaction transaction, TransactionRunner runner)
    {
        Key[] added = [.. _keys.Keys.Except(transaction.Keys.Select(key => key.Key))];
        if (added.Length == 0)
            return false;
        var exceedsKeyLimit = transaction.Keys.Count + added.Length > Transaction.MaxKeys;
        if (exceedsKeyLimit || !added.All(key => IsValidBlindWrite(key, runner)))
            return false;
        foreach (var key in added)
            transaction.Acquire(new TransactionKey(key, true));
        return true;
    }

    private sealed class KeyAccess
    {
        public Task<OperationResult>? Read { get; set; }

        public bool MayWrite { get; set; }

        // The puts and deletes, which later reads of the function must see.
        public List<Operation> Writes { get; } = [];
    }
}
