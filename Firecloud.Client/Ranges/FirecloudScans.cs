using System.Runtime.CompilerServices;
using Firecloud.Client.Bulk;
using Firecloud.Client.Calls;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Ranges;

/// <summary>Reads ranges of keys page by page. <see cref="IFirecloudClient.KeysAsync"/> describes the guarantees.</summary>
internal static class FirecloudScans
{
    // The page of a bulk read can wait for several seconds behind the paced steps of a recovery and a backup.
    private const long BulkTimeoutFactor = 6;

    public static IAsyncEnumerable<StoreKey> KeysAsync(
        StoreOperations store,
        KeyRange range,
        int? limit,
        CancellationToken cancellationToken
    ) =>
        FlattenAsync(
            ReadPagesAsync(store, range, limit, new(RangeExtent.Page)),
            e => new StoreKey([.. e.Key.Bytes]),
            cancellationToken
        );

    public static IAsyncEnumerable<KeyValuePair<StoreKey, Entry>> EntriesAsync(
        StoreOperations store,
        KeyRange range,
        int? limit,
        CancellationToken cancellationToken
    ) =>
        FlattenAsync(
            ReadPagesAsync(store, range, limit, new(RangeExtent.Page) { WithValues = true }),
            ToEntry,
            cancellationToken
        );

    public static Task<EntryPage> GetPageAsync(StoreOperations store, KeyRange range, int limit, CancellationToken stop)
    {
        Validate(store, range, limit);
        return ReadAsync();

        // A response is empty if the node found only tombstones within its work limit, so several requests may be needed.
        async Task<EntryPage> ReadAsync()
        {
            var request = CreateRequest(store, range, limit, withValues: true);
            var deadlineMs = RangeCalls.NowMs + request.TimeoutMs;
            for (KeyInterval? unread = null; ; )
            {
                var response = await store.Ranges.ReadAsync(request, stop).ConfigureAwait(false);
                if (unread is not null && response.Refusal is { Reason: RefusalCode.TimedOut or RefusalCode.Busy })
                    return new EntryPage([], range.FormatCursor(unread));
                ThrowIfFailed(store, range, response, stop);
                unread = response.Remaining;
                var remainingMs = deadlineMs - RangeCalls.NowMs;
                if (response.Entries.Count > 0 || unread is null || remainingMs <= 0)
                    return new EntryPage([.. response.Entries.Select(ToEntry)], range.FormatCursor(unread));
                // A larger snapshot starts at the same key, so that the page shows one instant.
                var startsAgain = response.IsSnapshot && request.Extent == RangeExtent.Page;
                request = request with
                {
                    Interval = startsAgain ? request.Interval : unread,
                    Extent = startsAgain ? RangeExtent.Large : request.Extent,
                    AcceptsParts = true,
                    TimeoutMs = (int)remainingMs,
                };
            }
        }
    }

    public static Task<IReadOnlyList<KeyValuePair<StoreKey, Entry>>> SnapshotAsync(
        StoreOperations store,
        KeyRange range,
        CancellationToken stop
    )
    {
        Validate(store, range, limit: null);
        return ReadAsync();

        async Task<IReadOnlyList<KeyValuePair<StoreKey, Entry>>> ReadAsync()
        {
            var request = CreateRequest(store, range, int.MaxValue, withValues: true).WithExtent(RangeExtent.Whole);
            var response = await store.Ranges.ReadAsync(request, stop).ConfigureAwait(false);
            ThrowIfFailed(store, range, response, stop);
            return [.. response.Entries.Select(ToEntry)];
        }
    }

    public static Task<long> CountAsync(StoreOperations store, KeyRange range, CancellationToken stop) =>
        ReadPagesAsync(store, range, limit: null, new(RangeExtent.Large) { IsCount = true })
            .AggregateAsync(0L, (sum, page) => sum + page.Count, stop)
            .AsTask();

    /// <summary>
    /// Reads a range as a sequence of result pages, some of which may be empty. The arguments are validated before enumeration
    /// starts.
    /// </summary>
    /// <param name="store">The store that reads the range.</param>
    /// <param name="range">The keys to read.</param>
    /// <param name="limit">The maximum number of keys in all responses together, or null to read the whole range.</param>
    /// <param name="options">What the responses contain.</param>
    public static IAsyncEnumerable<RangeResponse> ReadPagesAsync(
        StoreOperations store,
        KeyRange range,
        int? limit,
        ScanOptions options
    )
    {
        Validate(store, range, limit);
        return ReadAsync(limit, CancellationToken.None);

        async IAsyncEnumerable<RangeResponse> ReadAsync(int? wanted, [EnumeratorCancellation] CancellationToken stop)
        {
            var request = CreateRequest(store, range, wanted ?? int.MaxValue, options.WithValues).WithExtent(options.Extent) with
            {
                IsCount = options.IsCount,
                AcceptsParts = options.AcceptsParts,
            };
            if (options.IsBulk)
                request = request with { IsBulk = true, TimeoutMs = int.CreateSaturating(BulkTimeoutFactor * request.TimeoutMs) };
            for (var next = store.Ranges.ReadAsync(request, stop); next is not null; )
            {
                var response = await next.ConfigureAwait(false);
                if (options.ReturnsRefusal)
                    ValidateBounds(store, range);
                else
                    ThrowIfFailed(store, range, response, stop);
                wanted -= (int)response.Count;
                // Prefetch the next page while the caller consumes this one. An unused prefetch completes in the background.
                next =
                    response.Remaining is { } remaining && wanted is not <= 0
                        ? store.Ranges.ReadAsync(request with { Interval = remaining, Limit = wanted ?? int.MaxValue }, stop)
                        : null;
                yield return response;
            }
        }
    }

    public static KeyValuePair<StoreKey, Entry> ToEntry(RangeEntry entry) =>
        new(entry.Key.Span.ToArray(), ResultConverter.ToEntry(entry.ToResult())!);

    /// <summary>
    /// Counts the keys in ranges, so that a bulk operation can report its progress against a total. Returns 0 without counting
    /// if <paramref name="progress"/> is null.
    /// </summary>
    public static async Task<long> CountForProgressAsync(
        StoreOperations store,
        KeyRange[] ranges,
        IProgress<BulkProgress>? progress,
        CancellationToken stop
    )
    {
        if (progress is null)
            return 0;
        var step = new ProgressStep("count", progress);
        var pages = ranges.ToAsyncEnumerable().SelectMany(range => ReadPagesAsync(store, range, null, ScanOptions.Bulk));
        await foreach (var page in pages.WithCancellation(stop).ConfigureAwait(false))
            step.Add(page.Entries.Count, 0);
        return step.Complete();
    }

    private static async IAsyncEnumerable<T> FlattenAsync<T>(
        IAsyncEnumerable<RangeResponse> pages,
        Func<RangeEntry, T> convert,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        await foreach (var page in pages.WithCancellation(cancellationToken).ConfigureAwait(false))
        {
            foreach (var entry in page.Entries)
            {
                cancellationToken.ThrowIfCancellationRequested();
                yield return convert(entry);
            }
        }
    }

    private static RangeRequest CreateRequest(StoreOperations store, KeyRange range, int limit, bool withValues) =>
        new(DatabaseKeys.ToKeys(range.Database, range.Remaining), limit, (int)store.Timeout.TotalMilliseconds)
        {
            InAllDatabases = range.Database != 0,
            IsReverse = range.IsReverse,
            WithValues = withValues,
        };

    private static void Validate(StoreOperations store, KeyRange range, int? limit)
    {
        ArgumentNullException.ThrowIfNull(range);
        ArgumentOutOfRangeException.ThrowIfLessThan(limit ?? 1, 1, nameof(limit));
        store.ThrowIfClosed();
        ValidateBounds(store, range);
    }

    private static void ThrowIfFailed(StoreOperations store, KeyRange range, RangeResponse response, CancellationToken stop)
    {
        // The bounds are checked again, because the client learns the key size limit only when it connects.
        ValidateBounds(store, range);
        if (response.Refusal is { } refusal)
            throw ResultConverter.GetException(refusal, stop)!;
    }

    private static void ValidateBounds(StoreOperations store, KeyRange range)
    {
        var length = Math.Max(range.Bounds.Start.Length, range.Bounds.End?.Length ?? 0);
        if (store.Nodes.Membership.Limits is { MaxKeyBytes: var max } && length > max)
            throw new ArgumentException(
                $"A prefix or bound of the range has {length} bytes, but keys have at most {max} (firecloud.limits.key). Shorten it."
            );
    }
}
