using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>Deletes the keys of a prefix. <see cref="IFirecloudClient.DeletePrefixAsync"/> describes the guarantees.</summary>
internal static class PrefixDeletion
{
    public const string EmptyPrefixError = "The prefix is empty, which would delete every key. Specify at least one byte.";

    private const int BatchSize = 1024;

    // A blind write is the cheapest way to delete, and the listing has already shown that the key exists.
    private static readonly Operation BlindDelete = Operation.Delete();

    public static Task<long> RunAsync(
        FirecloudClient client,
        StoreKey prefix,
        IProgress<long>? progress,
        CancellationToken stop
    ) =>
        prefix.Bytes is not { Length: > 0 }
            ? throw new ArgumentException(EmptyPrefixError, nameof(prefix))
            : DeleteAsync(client, FirecloudScans.ReadPagesAsync(client, KeyRange.Prefix(prefix), null, false), progress, stop);

    private static async Task<long> DeleteAsync(
        FirecloudClient client,
        IAsyncEnumerable<RangeResponse> pages,
        IProgress<long>? progress,
        CancellationToken stop
    )
    {
        var (deleted, unknown) = (0L, 0);
        try
        {
            await foreach (var page in pages.WithCancellation(stop).ConfigureAwait(false))
            {
                foreach (var batch in page.Entries.Select(e => (new StoreKey(e.Key.Bytes), BlindDelete)).Chunk(BatchSize))
                {
                    var results = await client.RunAsync(batch, null, stop).ConfigureAwait(false);
                    deleted += results.Count(r => r.Kind == ResultKind.Done);
                    unknown += results.Count(r => r.Kind == ResultKind.Unknown);
                    if (Array.FindIndex(results, r => r.Kind != ResultKind.Done) is >= 0 and var failed)
                        throw ResultConverter.GetException(results[failed], stop)!;
                    progress?.Report(deleted);
                }
            }
            return deleted;
        }
        // A refusal and a cancellation both promise that nothing was written, so neither may end a partial deletion.
        catch (Exception e) when (e is FirecloudException or OperationCanceledException && deleted + unknown > 0)
        {
            throw new FirecloudOutcomeUnknownException(
                $"The deletion stopped after {deleted} keys were deleted, and {unknown} more deletes have an unknown outcome. "
                    + $"Run it again to delete the remaining keys. The cause was: {e.Message}",
                stop.IsCancellationRequested ? new OperationCanceledException(stop) : e
            );
        }
    }
}
