using Firecloud.Client.Bulk;
using Firecloud.Client.Calls;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Client.Ranges;

/// <summary>
/// Deletes all keys that start with a prefix. Both the client and the servers use this class.
/// <see cref="IFirecloudClient.DeletePrefixAsync"/> describes the guarantees.
/// </summary>
internal static class PrefixDeletion
{
    public const string EmptyPrefixError = "The prefix is empty, which would delete every key. Specify at least one byte.";

    /// <summary>The number of keys from which a range is deleted at once, which interrupts all clients briefly.</summary>
    public const int MinRangeKeys = 10_000;

    // A blind write is the cheapest way to delete, and the listing has already shown that the key exists.
    private static readonly Operation BlindDelete = Operation.Delete() with { IsBulk = true };

    public static Task<long> RunAsync(
        StoreOperations store,
        StoreKey prefix,
        int database,
        IProgress<BulkProgress>? progress,
        CancellationToken stop
    )
    {
        if (prefix.Bytes is not { Length: > 0 })
            throw new ArgumentException(EmptyPrefixError, nameof(prefix));
        var range = KeyRange.Prefix(prefix) with { Database = database };
        var pages = FirecloudScans.ReadPagesAsync(store, range, null, new(RangeExtent.Keys) { ReturnsRefusal = true });
        return DeleteAsync();

        async Task<long> DeleteAsync()
        {
            var mayDeleteRange = await SendNoticeAsync(store, range, stop).ConfigureAwait(false);
            var total = await FirecloudScans.CountForProgressAsync(store, [range], progress, stop).ConfigureAwait(false);
            var step = new ProgressStep("delete", progress) { Total = total };
            if (mayDeleteRange && progress is null)
                total = await FirecloudScans.CountAsync(store, range, stop).ConfigureAwait(false);
            if (mayDeleteRange && total >= MinRangeKeys)
            {
                var operation = RangeDeletionCodec.CreateOperation([DatabaseKeys.ToKeys(database, range.Remaining)]);
                var results = await store
                    .RunBatchAsync([(ConfigurationRecord.Key.Bytes, operation)], store.Timeout, isInternal: true, stop)
                    .ConfigureAwait(false);
                if (RangeDeletion.FromResult(results[0], range.Remaining, total) is { } deletion)
                {
                    ThrowIfFailed(deletion, stop);
                    step.Add(total, 0);
                    return step.Complete();
                }
            }
            BatchSender send = deletes => store.RunBatchAsync(deletes, store.Timeout, isInternal: false, stop);
            ThrowIfFailed(
                await DeletePagesAsync(range.Remaining, pages, BlindDelete, send, step, stop).ConfigureAwait(false),
                stop
            );
            return step.Complete();
        }
    }

    /// <summary>Deletes the keys that a range scan returns, until the scan ends or a read or delete fails.</summary>
    /// <param name="interval">The key range that the scan covers.</param>
    /// <param name="pages">The scan's result pages. The last one may be a refusal.</param>
    /// <param name="delete">The operation that deletes a key.</param>
    /// <param name="send">The function that submits a batch of deletes.</param>
    /// <param name="step">The progress counter for the deleted keys.</param>
    /// <param name="stop">A token that cancels the listing.</param>
    public static async Task<RangeDeletion> DeletePagesAsync(
        KeyInterval interval,
        IAsyncEnumerable<RangeResponse> pages,
        Operation delete,
        BatchSender send,
        ProgressStep step,
        CancellationToken stop
    )
    {
        var deleted = 0L;
        var remaining = (KeyInterval?)interval;
        OperationResult? refusal = null;
        // Do not retry a delete whose outcome is unknown. The original attempt could still be applied after the retry has
        // succeeded, and remove a key that the caller has since recreated.
        var writer = new BulkWriter(SendAsync, result => result is { Kind: ResultKind.Refused, Reason: RefusalCode.Busy }, step);
        await writer.RunAsync(ListAsync()).ConfigureAwait(false);
        OperationResult[] failures = [.. writer.Failures.Select(failure => failure.Result)];
        return new(deleted, failures.Length > 0 ? interval : remaining, RangeDeletion.SelectFailure(failures) ?? refusal)
        {
            Unknown = failures.Count(failure => failure.Kind == ResultKind.Unknown),
        };

        async Task<OperationResult[]> SendAsync(IReadOnlyList<(StoreKey Key, Operation Operation)> deletes)
        {
            var results = await send(deletes).ConfigureAwait(false);
            Interlocked.Add(ref deleted, results.Count(r => r is { Kind: ResultKind.Done, Outcome: Outcome.Applied }));
            // A key that has been written since the client left stays, as if it had been deleted before that write.
            return Array.ConvertAll(results, result => result == FailureResults.Overtaken ? OperationResult.Applied : result);
        }

        async IAsyncEnumerable<(Key, Operation)> ListAsync()
        {
            await foreach (var page in pages.WithCancellation(stop).ConfigureAwait(false))
            {
                if (page.Refusal is null)
                    remaining = page.Remaining;
                refusal = page.Refusal;
                foreach (var entry in page.Entries)
                    yield return (entry.Key, delete);
            }
        }
    }

    // Without this notice, the nodes would see only individual deletes, which they do not audit by default. Returns true
    // if the cluster can delete the range at once.
    private static async Task<bool> SendNoticeAsync(StoreOperations store, KeyRange range, CancellationToken stop)
    {
        var keys = DatabaseKeys.ToKeys(range.Database, range.Remaining);
        var notice = RangeRequest.ForDeletionNotice(keys, (int)store.Timeout.TotalMilliseconds) with
        {
            InAllDatabases = range.Database != 0,
        };
        var response = await store.Ranges.ReadAsync(notice, stop).ConfigureAwait(false);
        if (response.Refusal is { Reason: not RefusalCode.BadRequest } refusal)
            throw ResultConverter.GetException(refusal, stop)!;
        return response.Refusal is null;
    }

    private static void ThrowIfFailed(RangeDeletion deletion, CancellationToken stop)
    {
        if (deletion.Failure is not { } failure)
            return;
        var cause = ResultConverter.GetException(failure, stop)!;
        // Report a partial deletion as an unknown outcome, because a refusal or cancellation would imply that nothing changed.
        throw deletion.Deleted + deletion.Unknown == 0
            ? cause
            : new FirecloudOutcomeUnknownException(
                $"The deletion stopped after {deletion.Deleted} keys were deleted, and {deletion.Unknown} more deletes have an "
                    + $"unknown outcome. Run it again to delete the remaining keys. The cause was: {cause.Message}",
                stop.IsCancellationRequested ? new OperationCanceledException(stop) : cause
            );
    }
}
