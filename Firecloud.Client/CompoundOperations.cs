using System.Diagnostics;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>Implements the operations on one key that may need more than one request.</summary>
internal static class CompoundOperations
{
    public static async Task<Entry?> GetAndRenewAsync(FirecloudClient client, StoreKey key, CancellationToken cancellationToken)
    {
        var result = await client.RunAsync(key, ClientOperations.Renew, null, cancellationToken).ConfigureAwait(false);
        cancellationToken.ThrowIfCancellationRequested();
        // A renewal normally returns the value. Read the key separately if another write has replaced the value since the
        // renewal, or if the renewal was refused because the disks are full.
        if (result is not ({ Kind: ResultKind.Done, ValueKnown: false } or { Reason: RefusalCode.DiskFull }))
            return ResultConverter.ToResult(result, ResultConverter.ToEntry).GetValueOrThrow();
        try
        {
            return await client.GetAsync(key, cancellationToken).ConfigureAwait(false);
        }
        catch (FirecloudRefusedException e) when (result is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
        {
            throw new FirecloudOutcomeUnknownException(
                $"The expiration was renewed, but the value could not be read ({e.Reason}). Try again.",
                e
            );
        }
    }

    public static async Task<Entry?> UpdateAsync(
        FirecloudClient client,
        StoreKey key,
        Func<Entry?, EntryChange> update,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(update);
        var start = Stopwatch.GetTimestamp();
        var existing = await client.GetAsync(key, cancellationToken).ConfigureAwait(false);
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
                var entry = ResultConverter.ToEntry(result with { Value = operation.Value });
                return entry is not null && change.Expiry.Rule == ExpiryRule.Keep
                    ? entry with
                    {
                        ExpiresAt = existing?.ExpiresAt,
                    }
                    : entry;
            }
            existing = result.ValueKnown
                ? ResultConverter.ToEntry(result)
                : await WithRemainingTime().GetAsync(key, cancellationToken).ConfigureAwait(false);
        }

        FirecloudClient WithRemainingTime() =>
            client.OperationTimeout - Stopwatch.GetElapsedTime(start) is var remaining && remaining > TimeSpan.Zero
                ? client.WithTimeout(
                    remaining > FirecloudClientOptions.MinTimeout ? remaining : FirecloudClientOptions.MinTimeout
                )
                : throw new FirecloudRefusedException(
                    RefusalReason.TimedOut,
                    $"The update timed out after {client.OperationTimeout.TotalMilliseconds:0} ms, for example because other clients kept "
                        + "modifying the key. Nothing was written. Try again later."
                );
    }
}
