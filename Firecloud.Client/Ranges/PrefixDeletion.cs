using Firecloud.Client.Calls;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Ranges;

/// <summary>
/// Deletes the keys of a prefix, for the client and the servers. <see cref="IFirecloudClient.DeletePrefixAsync"/> describes the
/// guarantees.
/// </summary>
internal static class PrefixDeletion
{
    public const string EmptyPrefixError = "The prefix is empty, which would delete every key. Specify at least one byte.";

    private const int BatchSize = 1024;

    // A blind write is the cheapest way to delete, and the listing has already shown that the key exists.
    private static readonly Operation BlindDelete = Operation.Delete();

    public static Task<long> RunAsync(StoreOperations store, StoreKey prefix, IProgress<long>? progress, CancellationToken stop)
    {
        if (prefix.Bytes is not { Length: > 0 })
            throw new ArgumentException(EmptyPrefixError, nameof(prefix));
        var range = KeyRange.Prefix(prefix);
        var pages = FirecloudScans.ReadPagesAsync(store, range, null, withValues: false, returnsRefusal: true);
        return ThrowIfFailedAsync(DeletePagesAsync(range.Remaining, pages, DeleteAsync, progress, stop), stop);

        Task<OperationResult[]> DeleteAsync(RangeEntry[] entries) =>
            store.RunBatchAsync(
                Array.ConvertAll(entries, e => (new StoreKey(e.Key.Bytes), BlindDelete)),
                store.Timeout,
                isInternal: false,
                stop
            );
    }

    /// <summary>Deletes the listed keys in order, until the pages end or a step fails.</summary>
    /// <param name="interval">The range that the pages list.</param>
    /// <param name="pages">The pages of the range. The last one may be a refusal.</param>
    /// <param name="delete">Deletes a batch of keys, and returns one result for each key.</param>
    /// <param name="progress">Receives the total number of deleted keys after each successful batch, or null.</param>
    /// <param name="stop">A token that cancels the listing.</param>
    public static async Task<RangeDeletion> DeletePagesAsync(
        KeyInterval interval,
        IAsyncEnumerable<RangeResponse> pages,
        Func<RangeEntry[], Task<OperationResult[]>> delete,
        IProgress<long>? progress,
        CancellationToken stop
    )
    {
        var (deleted, remaining) = (0L, (KeyInterval?)interval);
        await foreach (var page in pages.WithCancellation(stop).ConfigureAwait(false))
        {
            if (page.Refusal is { } refusal)
                return new(deleted, remaining, refusal);
            foreach (var batch in page.Entries.Chunk(BatchSize))
            {
                var results = await delete(batch).ConfigureAwait(false);
                deleted += results.Count(r => r is { Kind: ResultKind.Done, Outcome: Outcome.Applied });
                if (RangeDeletion.SelectFailure(results) is { } failure)
                    return new(deleted, remaining, failure) { Unknown = results.Count(r => r.Kind == ResultKind.Unknown) };
                progress?.Report(deleted);
            }
            remaining = page.Remaining;
        }
        return new(deleted, remaining, null);
    }

    private static async Task<long> ThrowIfFailedAsync(Task<RangeDeletion> running, CancellationToken stop)
    {
        var deletion = await running.ConfigureAwait(false);
        if (deletion.Failure is not { } failure)
            return deletion.Deleted;
        var cause = ResultConverter.GetException(failure, stop)!;
        // A refusal and a cancellation both promise that nothing was written, so neither may end a partial deletion.
        throw deletion.Deleted + deletion.Unknown == 0
            ? cause
            : new FirecloudOutcomeUnknownException(
                $"The deletion stopped after {deletion.Deleted} keys were deleted, and {deletion.Unknown} more deletes have an "
                    + $"unknown outcome. Run it again to delete the remaining keys. The cause was: {cause.Message}",
                stop.IsCancellationRequested ? new OperationCanceledException(stop) : cause
            );
    }
}
