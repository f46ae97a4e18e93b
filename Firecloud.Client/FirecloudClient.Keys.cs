using System.Diagnostics;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

public sealed partial class FirecloudClient
{
    private const int MaxBatchSize = 4096; // A quarter of the client's limit on in-flight requests.

    /// <inheritdoc/>
    public Task<Entry?> GetAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        CallAsync(key, ClientOperations.Get, ResultConverter.ToEntry, cancellationToken);

    /// <inheritdoc/>
    public async Task<Entry?> GetAndRenewAsync(StoreKey key, CancellationToken cancellationToken = default)
    {
        var result = await RunAsync(CheckCall(key), ClientOperations.Renew, null, cancellationToken).ConfigureAwait(false);
        cancellationToken.ThrowIfCancellationRequested();
        // A renewal normally returns the value. Read the key separately if another write has replaced the value since the
        // renewal, or if the renewal was refused because the disks are full.
        if (result is not ({ Kind: ResultKind.Done, ValueKnown: false } or { Reason: RefusalCode.DiskFull }))
            return ResultConverter.ToResult(result, ResultConverter.ToEntry).GetValueOrThrow();
        try
        {
            return await GetAsync(key, cancellationToken).ConfigureAwait(false);
        }
        catch (FirecloudRefusedException e) when (result is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
        {
            throw new FirecloudOutcomeUnknownException(
                $"The expiration was renewed, but the value could not be read ({e.Reason}). Try again.",
                e
            );
        }
    }

    /// <inheritdoc/>
    public Task<EntryVersion> PutAsync(
        StoreKey key,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => CallAsync(key, ClientOperations.CreatePut(value, expiry), ResultConverter.ToVersion, cancellationToken);

    /// <inheritdoc/>
    public Task<ReplaceResult> GetAndPutAsync(
        StoreKey key,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    )
    {
        var put = ClientOperations.CreatePut(value, expiry) with { ReturnsOld = true };
        return CallAsync(key, put, ResultConverter.ToReplaceResult, cancellationToken);
    }

    /// <inheritdoc/>
    public Task<bool> DeleteAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        CallAsync(key, ClientOperations.Delete, ResultConverter.IsApplied, cancellationToken);

    /// <inheritdoc/>
    public Task<ReplaceResult> GetAndDeleteAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        CallAsync(key, Operation.Delete(returnsOld: true), ResultConverter.ToReplaceResult, cancellationToken);

    /// <inheritdoc/>
    public Task<CompareAndSetResult> CompareAndSetAsync(
        StoreKey key,
        EntryVersion expected,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => CompareAsync(key, ClientOperations.CreateCompareAndSet(expected, value, expiry), cancellationToken);

    /// <inheritdoc/>
    public Task<CompareAndSetResult> CompareAndSetAsync(
        StoreKey key,
        StoreValue expected,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => CompareAsync(key, ClientOperations.CreateCompareAndSet(expected, value, expiry), cancellationToken);

    /// <inheritdoc/>
    public Task<CompareAndSetResult> CompareAndDeleteAsync(
        StoreKey key,
        EntryVersion expected,
        CancellationToken cancellationToken = default
    ) =>
        // Deleting a key only if it is absent never changes anything, so a read decides the comparison.
        expected.IsNone
            ? CallAsync(
                key,
                ClientOperations.Get,
                result => new CompareAndSetResult(result.Value is null, EntryVersion.None, ResultConverter.ToEntry(result)),
                cancellationToken
            )
            : CompareAsync(key, ClientOperations.CreateCompareAndDelete(expected), cancellationToken);

    /// <inheritdoc/>
    public Task<CompareAndSetResult> CompareAndDeleteAsync(
        StoreKey key,
        StoreValue expected,
        CancellationToken cancellationToken = default
    ) => CompareAsync(key, ClientOperations.CreateCompareAndDelete(expected), cancellationToken);

    /// <inheritdoc/>
    public async Task<Entry?> UpdateAsync(
        StoreKey key,
        Func<Entry?, EntryChange> update,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(update);
        var start = Stopwatch.GetTimestamp();
        var existing = await GetAsync(key, cancellationToken).ConfigureAwait(false);
        while (true)
        {
            var change = update(existing);
            if (change.Value is null && (!change.IsDelete || existing is null))
                return existing;
            var expected = existing?.Version ?? EntryVersion.None;
            var operation = change.Value is { } value
                ? ClientOperations.CreateCompareAndSet(expected, value, change.Expiry)
                : ClientOperations.CreateCompareAndDelete(expected);
            var result = await WithRemainingTime().CallAsync(key, operation, r => r, cancellationToken).ConfigureAwait(false);
            if (ResultConverter.IsApplied(result))
            {
                // The response to a retried write may lack the expiration time, so a kept expiration is taken from the old entry.
                var entry = ResultConverter.ToEntry(result with { Value = change.Value?.Bytes });
                return entry is not null && change.Expiry.Rule == ExpiryRule.Keep ? entry with { ExpiresAt = existing?.ExpiresAt } : entry;
            }
            existing = result.ValueKnown
                ? ResultConverter.ToEntry(result)
                : await WithRemainingTime().GetAsync(key, cancellationToken).ConfigureAwait(false);
        }

        FirecloudClient WithRemainingTime() =>
            _timeout - Stopwatch.GetElapsedTime(start) is var remaining && remaining >= FirecloudClientOptions.MinTimeout
                ? WithTimeout(remaining)
                : throw new FirecloudRefusedException(
                    RefusalReason.TimedOut,
                    $"The update timed out after {_timeout.TotalMilliseconds:0} ms, for example because other clients kept "
                        + "modifying the key. Nothing was written. Try again later."
                );
    }

    /// <inheritdoc/>
    public Task<bool> ExpireAsync(StoreKey key, Expiry expiry, CancellationToken cancellationToken = default)
    {
        var touch = expiry.ApplyTo(Operation.FromUpdate(new Update { Change = UpdateChange.Keep, Expiry = expiry.Rule }));
        return CallAsync(key, touch, ResultConverter.IsApplied, cancellationToken);
    }

    /// <inheritdoc/>
    public Task<long> IncrementAsync(
        StoreKey key,
        long delta = 1,
        Expiry initialExpiry = default,
        CancellationToken cancellationToken = default
    ) => CallAsync(key, initialExpiry.ApplyTo(Operation.Increment(delta)), result => result.Number, cancellationToken);

    /// <inheritdoc/>
    public async Task<IReadOnlyList<Entry?>> GetManyAsync(IEnumerable<StoreKey> keys, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(keys);
        var results = await CallManyAsync(keys.Select(k => (k, ClientOperations.Get)), cancellationToken).ConfigureAwait(false);
        return results.ConvertAll(ResultConverter.ToEntry);
    }

    /// <inheritdoc/>
    public async Task<IReadOnlyList<EntryVersion>> PutManyAsync(
        IEnumerable<KeyValuePair<StoreKey, StoreValue>> entries,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(entries);
        var puts = entries.Select(e => (e.Key, ClientOperations.CreatePut(e.Value, expiry)));
        return (await CallManyAsync(puts, cancellationToken).ConfigureAwait(false)).ConvertAll(ResultConverter.ToVersion);
    }

    /// <inheritdoc/>
    public async Task<int> DeleteManyAsync(IEnumerable<StoreKey> keys, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(keys);
        var deletes = keys.Select(k => (k, ClientOperations.Delete));
        return (await CallManyAsync(deletes, cancellationToken).ConfigureAwait(false)).Count(ResultConverter.IsApplied);
    }

    private Task<CompareAndSetResult> CompareAsync(StoreKey key, Operation operation, CancellationToken cancellationToken) =>
        CallAsync(key, operation, ResultConverter.ToCompareAndSetResult, cancellationToken);

    // Executes operations of one kind in batches, and stops after the first batch that contains a failure.
    private async Task<List<OperationResult>> CallManyAsync(
        IEnumerable<(StoreKey Key, Operation Operation)> operations,
        CancellationToken cancellationToken
    )
    {
        var (all, results) = (operations.Select(o => (Key: CheckCall(o.Key), o.Operation)).ToList(), new List<OperationResult>());
        cancellationToken.ThrowIfCancellationRequested();
        foreach (var batch in all.Chunk(MaxBatchSize))
        {
            results.AddRange(await RunAsync(batch, null, cancellationToken).ConfigureAwait(false));
            var failed = results.FindIndex(results.Count - batch.Length, r => r.Kind != ResultKind.Done);
            if (failed < 0)
                continue;
            var cause = ResultConverter.GetException(results[failed], cancellationToken)!;
            // A refusal promises that nothing was written, so a partially applied batch must not report one.
            if (batch[0].Operation.IsGet || results.TrueForAll(r => r.Kind == ResultKind.Refused))
                throw cause;
            var (done, unknown) = (results.Count(r => r.Kind == ResultKind.Done), results.Count(r => r.Kind == ResultKind.Unknown));
            throw new FirecloudOutcomeUnknownException(
                $"{done} of {all.Count} writes were applied, {unknown} have an unknown outcome, and the others were not applied. "
                    + $"The first failure was at index {failed}: {cause.Message}",
                cancellationToken.IsCancellationRequested ? new OperationCanceledException(cancellationToken) : cause
            );
        }
        return results;
    }
}
