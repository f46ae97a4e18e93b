using Firecloud.Client.Bulk;
using Firecloud.Client.Calls;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Keys;

/// <summary>Executes independent operations on many keys, and reports their results as one success or failure.</summary>
internal static class Batches
{
    // A call within these limits is not paced, so that it takes one round trip.
    private const int MaxUnpacedKeys = 256;
    private const int MaxUnpacedBytes = 256 << 10;

    // Once a paced call has begun to succeed, its parts outwait a stall of the cluster, because giving up would leave the work
    // half done. Repeating a write after its timeout is no alternative, because it could then take effect twice.
    private const int StallTimeoutFactor = 10;
    private static readonly TimeSpan MaxStallTimeout = TimeSpan.FromSeconds(60);

    public static async Task<IReadOnlyList<Entry?>> GetAsync(
        StoreOperations store,
        IEnumerable<StoreKey> keys,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(keys);
        store.ThrowIfClosed();
        var all = keys.Select(key => key.Copy()).ToArray();
        var areValid = Array.TrueForAll(all, key => key.ValidationError is null);
        if (areValid && store.Transactions.TryCreateAtomicRead(Array.ConvertAll(all, key => new Key(key.Bytes))) is { } read)
        {
            var snapshot = await store.RunAsync(all[0], read, store.Timeout, cancellationToken).ConfigureAwait(false);
            if (!AtomicRead.IsDeclined(snapshot))
                return ResultConverter.GetException(snapshot, cancellationToken) is { } failure
                    ? throw failure
                    : [.. all.Select((_, i) => ResultConverter.ToEntry(AtomicRead.GetResult(snapshot, i)))];
        }
        var results = await RunAsync(store, all.Select(k => (k, ClientOperations.Get)), cancellationToken).ConfigureAwait(false);
        return results.ConvertAll(each => ResultConverter.ToEntry(each.Result));
    }

    public static async Task<IReadOnlyList<EntryVersion>> PutAsync(
        StoreOperations store,
        IEnumerable<KeyValuePair<StoreKey, StoreValue>> entries,
        Expiry expiry,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(entries);
        var puts = entries.Select(e => (e.Key, ClientOperations.CreatePut(e.Value, expiry)));
        var results = await RunAsync(store, puts, cancellationToken).ConfigureAwait(false);
        return results.ConvertAll(each => ResultConverter.ToVersion(each.Result));
    }

    public static async Task<int> DeleteAsync(
        StoreOperations store,
        IEnumerable<StoreKey> keys,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(keys);
        var deletes = keys.Select(k => (k, ClientOperations.Delete));
        var results = await RunAsync(store, deletes, cancellationToken).ConfigureAwait(false);
        return results.DistinctBy(each => each.Key).Count(each => ResultConverter.IsApplied(each.Result));
    }

    // Executes operations of one kind, and returns a row for each. The occurrences of a key share the row of the last one.
    private static async Task<List<Row>> RunAsync(
        StoreOperations store,
        IEnumerable<(StoreKey Key, Operation Operation)> operations,
        CancellationToken cancellationToken
    )
    {
        var all = operations.Select(o => (Key: o.Key.Copy(), o.Operation)).ToList();
        store.ThrowIfClosed();
        cancellationToken.ThrowIfCancellationRequested();
        if (all.Count == 0)
            return [];
        await ValidateAsync(store, all, cancellationToken).ConfigureAwait(false);
        var rowOfKey = new Dictionary<StoreKey, Row>();
        foreach (var (key, operation) in all)
            rowOfKey[key] = new Row(new Key(key.Bytes), operation);
        var bytes = rowOfKey.Values.Sum(row => row.Key.Length + (long)(row.Operation.Value?.Length ?? 0));
        BulkWriter writer = null!;
        writer = new BulkWriter(SendAsync, IsRetried, new ProgressStep("batch", progress: null))
        {
            RetryTimeout = store.Timeout,
            IsSingleBatch = rowOfKey.Count <= MaxUnpacedKeys && bytes <= MaxUnpacedBytes,
        };
        await writer.RunAsync(rowOfKey.Values.Select(row => (row.Key, row.Operation)).ToAsyncEnumerable()).ConfigureAwait(false);
        var rows = all.ConvertAll(o => rowOfKey[o.Key]);
        return writer.Failures.Count == 0
            ? rows
            : throw CreateException(rows, rowOfKey[writer.Failures[0].Key], cancellationToken);

        async Task<OperationResult[]> SendAsync(IReadOnlyList<(StoreKey Key, Operation Operation)> batch)
        {
            var results = await store
                .RunBatchAsync(batch, writer.RetryTimeout, isInternal: false, cancellationToken)
                .ConfigureAwait(false);
            for (var i = 0; i < results.Length; i++)
                rowOfKey[batch[i].Key].Result = results[i];
            if (!writer.IsSingleBatch && Array.Exists(results, result => result.Kind == ResultKind.Done))
                writer.RetryTimeout = GetStallTimeout(store.Timeout);
            return results;
        }
    }

    private static TimeSpan GetStallTimeout(TimeSpan timeout) =>
        TimeSpan.FromTicks(Math.Max(timeout.Ticks, Math.Min(StallTimeoutFactor * timeout.Ticks, MaxStallTimeout.Ticks)));

    private static async Task ValidateAsync(
        StoreOperations store,
        List<(StoreKey Key, Operation Operation)> operations,
        CancellationToken cancellationToken
    )
    {
        if (store.Connection.Store.Limits is null)
        {
            if (store.Connection.Outage?.Refusal is { } outage)
                throw ResultConverter.GetException(outage, cancellationToken)!;
            await store.Connection.WaitUntilConnectedAsync(store.Timeout, cancellationToken).ConfigureAwait(false);
        }
        var limits = store.Transactions.Limits;
        for (var i = 0; i < operations.Count; i++)
        {
            var (key, operation) = operations[i];
            if ((key.ValidationError ?? limits.ValidateRequest(new Key(key.Bytes), operation)) is { } error)
                throw new FirecloudRefusedException(
                    RefusalReason.InvalidRequest,
                    $"Nothing was sent, because of index {i}: {error}"
                );
        }
    }

    // A write with an unknown outcome is not repeated, because it could then take effect twice.
    private static bool IsRetried(OperationResult result) =>
        result is { Kind: ResultKind.Refused, Reason: RefusalCode.Busy or RefusalCode.TimedOut };

    private static Exception CreateException(List<Row> rows, Row failed, CancellationToken cancellationToken)
    {
        var cause = ResultConverter.GetException(failed.Result, cancellationToken)!;
        var writes = rows.ConvertAll(row => row.Outcome);
        // A refusal promises that nothing was written, so a partially applied batch must not report one.
        if (failed.Operation.IsGet || writes.TrueForAll(outcome => outcome == WriteOutcome.NotApplied))
            return cause;
        var applied = writes.Count(outcome => outcome == WriteOutcome.Applied);
        var unknown = writes.Count(outcome => outcome == WriteOutcome.Unknown);
        return new FirecloudOutcomeUnknownException(
            $"{applied} of {rows.Count} writes were applied, {unknown} have an unknown outcome, and the others were not applied. "
                + $"The first failure was at index {rows.IndexOf(failed)}: {cause.Message}",
            cancellationToken.IsCancellationRequested ? new OperationCanceledException(cancellationToken) : cause
        )
        {
            Writes = writes,
        };
    }

    private sealed class Row(Key key, Operation operation)
    {
        private static readonly OperationResult Unsent = new(ResultKind.Refused);

        public Key Key => key;

        public Operation Operation => operation;

        public OperationResult Result { get; set; } = Unsent;

        public WriteOutcome Outcome =>
            Result.Kind switch
            {
                ResultKind.Done => WriteOutcome.Applied,
                ResultKind.Refused => WriteOutcome.NotApplied,
                _ => WriteOutcome.Unknown,
            };
    }
}
