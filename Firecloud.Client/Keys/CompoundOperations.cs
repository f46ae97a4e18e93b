using System.Diagnostics;
using Firecloud.Client.Calls;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Keys;

/// <summary>Implements the operations on one key that may need more than one request.</summary>
internal static class CompoundOperations
{
    public static async Task<Entry?> GetAndRenewAsync(StoreOperations store, StoreKey key, CancellationToken cancellationToken)
    {
        var result = await store.RunAsync(key, ClientOperations.Renew, null, cancellationToken).ConfigureAwait(false);
        cancellationToken.ThrowIfCancellationRequested();
        // A renewal normally returns the value. Read the key separately if another write has replaced the value since the
        // renewal, if the outcome of the renewal is unknown, or if it was refused because the disks are full.
        var needsRead =
            result
            is { Kind: ResultKind.Done, ValueKnown: false }
                or { Kind: ResultKind.Unknown }
                or { Reason: RefusalCode.DiskFull };
        return needsRead
            ? await GetAsync(store, key, cancellationToken).ConfigureAwait(false)
            : ResultConverter.ToResult(result, ResultConverter.ToEntry).GetValueOrThrow();
    }

    public static async Task<Entry?> UpdateAsync(
        StoreOperations store,
        StoreKey key,
        Func<Entry?, EntryChange> update,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(update);
        var start = Stopwatch.GetTimestamp();
        var existing = await GetAsync(store, key, cancellationToken).ConfigureAwait(false);
        while (true)
        {
            var change = update(existing);
            if (change.Value is null && (!change.IsDelete || existing is null))
                return existing;
            var expected = existing?.Version ?? EntryVersion.None;
            var operation = change.Value is { } value
                ? ClientOperations.CreateCompareAndSet(expected, value, change.Expiry)
                : ClientOperations.CreateCompareAndDelete(expected);
            // Each write has the full timeout, because a write that ran out of time would have an unknown outcome.
            var result = await store.CallAsync(key, operation, r => r, cancellationToken).ConfigureAwait(false);
            if (ResultConverter.IsApplied(result))
            {
                // The response to a retried write may lack the expiration time. If the update did not change the expiration, copy
                // it from the old entry.
                var entry = ResultConverter.ToEntry(result with { Value = operation.Value });
                return entry is not null && change.Expiry.Rule == ExpiryRule.Keep
                    ? entry with
                    {
                        ExpiresAt = existing?.ExpiresAt,
                    }
                    : entry;
            }
            if (Stopwatch.GetElapsedTime(start) >= store.Timeout)
                throw new FirecloudRefusedException(
                    RefusalReason.TimedOut,
                    $"The update timed out after {store.Timeout.TotalMilliseconds:0} ms, because other clients kept "
                        + "modifying the key. Nothing was written. Try again later."
                );
            existing = result.ValueKnown
                ? ResultConverter.ToEntry(result)
                : await GetAsync(store, key, cancellationToken).ConfigureAwait(false);
        }
    }

    private static Task<Entry?> GetAsync(StoreOperations store, StoreKey key, CancellationToken cancellationToken) =>
        store.CallAsync(key, ClientOperations.Get, ResultConverter.ToEntry, cancellationToken);
}
