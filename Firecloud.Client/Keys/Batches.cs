using Firecloud.Client.Calls;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Keys;

/// <summary>Executes independent operations on many keys, and reports their results as one success or failure.</summary>
internal static class Batches
{
    // These limits keep a batch well below the client's limits on the requests and bytes in flight.
    private const int MaxBatchSize = 4096;
    private const int MaxBatchBytes = 4 << 20;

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
        return results.ConvertAll(ResultConverter.ToEntry);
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
        return (await RunAsync(store, puts, cancellationToken).ConfigureAwait(false)).ConvertAll(ResultConverter.ToVersion);
    }

    public static async Task<int> DeleteAsync(
        StoreOperations store,
        IEnumerable<StoreKey> keys,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(keys);
        var deletes = keys.Select(k => (k, ClientOperations.Delete));
        return (await RunAsync(store, deletes, cancellationToken).ConfigureAwait(false)).Count(ResultConverter.IsApplied);
    }

    // Executes operations of one kind in batches, and stops after the first batch that contains a failure.
    private static async Task<List<OperationResult>> RunAsync(
        StoreOperations store,
        IEnumerable<(StoreKey Key, Operation Operation)> operations,
        CancellationToken cancellationToken
    )
    {
        var all = operations.Select(o => (Key: o.Key.Copy(), o.Operation)).ToList();
        var results = new List<OperationResult>();
        store.ThrowIfClosed();
        cancellationToken.ThrowIfCancellationRequested();
        var batches = all.Chunk(MaxBatchSize)
            .SelectMany(chunk =>
                Batching.Split(chunk, MaxBatchBytes, o => o.Key.Bytes.Length + (o.Operation.Value?.Length ?? 0))
            );
        foreach (var batch in batches)
        {
            results.AddRange(
                await store.RunBatchAsync(batch, store.Timeout, isInternal: false, cancellationToken).ConfigureAwait(false)
            );
            var failed = results.FindIndex(results.Count - batch.Count, r => r.Kind != ResultKind.Done);
            if (failed < 0)
                continue;
            var cause = ResultConverter.GetException(results[failed], cancellationToken)!;
            // A refusal promises that nothing was written, so a partially applied batch must not report one.
            if (batch[0].Operation.IsGet || results.TrueForAll(r => r.Kind == ResultKind.Refused))
                throw cause;
            var done = results.Count(r => r.Kind == ResultKind.Done);
            var unknown = results.Count(r => r.Kind == ResultKind.Unknown);
            throw new FirecloudOutcomeUnknownException(
                $"{done} of {all.Count} writes were applied, {unknown} have an unknown outcome, and the others were not applied. "
                    + $"The first failure was at index {failed}: {cause.Message}",
                cancellationToken.IsCancellationRequested ? new OperationCanceledException(cancellationToken) : cause
            );
        }
        return results;
    }
}
