using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Server.Shared;

/// <summary>The result of deleting a range of keys.</summary>
/// <param name="Deleted">The number of keys that existed and were certainly deleted.</param>
/// <param name="Remaining">The part of the range that may still contain keys, or null if the deletion is complete.</param>
/// <param name="Failure">The failure that ended the deletion early, or null.</param>
internal sealed record RangeDeletion(long Deleted, KeyInterval? Remaining, OperationResult? Failure)
{
    /// <summary>Returns the failure to report for a batch of deletes, or null if all of them completed.</summary>
    /// <remarks>An unknown outcome takes precedence, because a refusal would claim that nothing else was deleted.</remarks>
    public static OperationResult? SelectFailure(OperationResult[] results) =>
        results
            .Where(r => r.Kind != ResultKind.Done)
            .OrderByDescending(r => r.Kind == ResultKind.Unknown)
            .Cast<OperationResult?>()
            .FirstOrDefault();
}

/// <summary>Reads, counts and deletes ranges of keys for one user. Keys that the user may not access are skipped.</summary>
/// <param name="node">The local node.</param>
/// <param name="user">The user, whose access level the caller has already checked.</param>
/// <param name="cancellationToken">A token that stops the work.</param>
/// <param name="flow">The flow to which the work is charged, or null for a new flow of the user.</param>
internal sealed class UserRanges(FirecloudNode node, Principal user, CancellationToken cancellationToken, Flow? flow = null)
{
    /// <summary>The limit of an operation that processes its whole range.</summary>
    public const long NoLimit = long.MaxValue;

    private const int MaxConcurrentDeletes = 256;
    private const int MinResponses = 2;

    public Principal User => user;

    public Flow Flow { get; } = flow ?? new Flow(user.Name);

    public CancellationToken CancellationToken => cancellationToken;

    /// <summary>Reads a range as a sequence of at least one page. A page can be empty although keys remain.</summary>
    /// <remarks>The limit also bounds the number of pages, so the sequence can end before the limit is reached.</remarks>
    /// <param name="interval">The keys to read.</param>
    /// <param name="limit">The maximum number of keys in all pages together, at least 1.</param>
    /// <param name="isReverse">True to read in descending order.</param>
    /// <param name="withValues">True to read the values.</param>
    /// <exception cref="KeyScanException">The node refused to read a page.</exception>
    public async IAsyncEnumerable<RangeResponse> ReadPagesAsync(
        KeyInterval interval,
        long limit,
        bool isReverse = false,
        bool withValues = false
    )
    {
        var responses = GetMaxResponses(limit);
        for (var remaining = interval; remaining is not null && limit > 0 && responses > 0; responses--)
        {
            var page = await ReadPageAsync(remaining, limit, isReverse, withValues);
            yield return page;
            (remaining, limit) = (page.Remaining, limit - page.Entries.Count);
        }
    }

    /// <summary>Reads the first keys of a range. Fewer keys than the limit are returned only if the range has no more.</summary>
    /// <exception cref="KeyScanException">The node refused to read a page.</exception>
    public async Task<List<RangeEntry>> ReadKeysAsync(KeyInterval interval, int limit, bool isReverse = false)
    {
        var entries = new List<RangeEntry>();
        for (var remaining = interval; remaining is not null && entries.Count < limit; )
        {
            var page = await ReadPageAsync(remaining, limit - entries.Count, isReverse, withValues: false);
            entries.AddRange(page.Entries);
            remaining = page.Remaining;
        }
        return entries;
    }

    /// <summary>Counts the keys of a range up to a limit, and returns the part of the range that was not counted.</summary>
    /// <exception cref="KeyScanException">The node refused to read a page.</exception>
    public async Task<(long Count, KeyInterval? Remaining)> CountAsync(KeyInterval interval, long limit, bool isReverse)
    {
        var (count, remaining) = (0L, default(KeyInterval));
        await foreach (var page in ReadPagesAsync(interval, limit, isReverse))
            (count, remaining) = (count + page.Entries.Count, page.Remaining);
        return (count, remaining);
    }

    /// <summary>Returns the number of records of all users in one replica of each cell, including tombstones.</summary>
    /// <param name="timeoutMs">The maximum time to wait for the other cells, in milliseconds.</param>
    /// <exception cref="KeyScanException">A cell did not respond.</exception>
    public async Task<long> CountRecordsAsync(int timeoutMs)
    {
        if (node.Configuration.Placement is null)
            return node.Counters.Keys;
        var request = RangeRequest.ForStatistics(timeoutMs);
        var page = await node.ReadRangeAsync(request, AccessPolicy.Member, cancellationToken, Flow);
        return page.Refusal is { } refusal ? throw new KeyScanException(refusal) : page.Statistics!.Records;
    }

    /// <summary>Deletes the keys of a range in order, until the range ends, the limit is reached or a step fails.</summary>
    /// <param name="interval">The keys to delete.</param>
    /// <param name="limit">The maximum number of keys to delete, which also bounds the number of pages that are read.</param>
    public async Task<RangeDeletion> DeleteAsync(KeyInterval interval, long limit)
    {
        var (deleted, remaining) = (0L, (KeyInterval?)interval);
        try
        {
            for (var responses = GetMaxResponses(limit); remaining is not null && deleted < limit && responses > 0; responses--)
            {
                var page = await ReadPageAsync(remaining, Math.Min(limit - deleted, MaxConcurrentDeletes), false, false);
                var results = await DeleteKeysAsync(page.Entries);
                deleted += results.Count(r => r is { Kind: ResultKind.Done, Outcome: Outcome.Applied });
                if (RangeDeletion.SelectFailure(results) is { } failure)
                    return new(deleted, remaining, failure);
                remaining = page.Remaining;
            }
            return new(deleted, remaining, null);
        }
        catch (KeyScanException e)
        {
            return new(deleted, remaining, e.Result);
        }
    }

    // Returns how many responses an operation may request from the node. The work for one response is bounded, so the work of
    // the operation is proportional to its limit even if the range holds only tombstones.
    private static long GetMaxResponses(long limit) => MinResponses + limit / MaxConcurrentDeletes;

    private async Task<RangeResponse> ReadPageAsync(KeyInterval interval, long limit, bool isReverse, bool withValues)
    {
        cancellationToken.ThrowIfCancellationRequested();
        var request = new RangeRequest(interval, (int)Math.Min(limit, int.MaxValue), node.Settings.RequestTimeoutMs)
        {
            IsReverse = isReverse,
            WithValues = withValues,
        };
        var page = await node.ReadRangeAsync(request, user, cancellationToken, Flow);
        return page.Refusal is { } refusal ? throw new KeyScanException(refusal) : page;
    }

    private Task<OperationResult[]> DeleteKeysAsync(IReadOnlyList<RangeEntry> entries)
    {
        cancellationToken.ThrowIfCancellationRequested();
        var deletes = entries
            .Select(e => new PendingCall(e.Key, ClientOperations.Delete, node.Settings.RequestTimeoutMs) { Flow = Flow })
            .ToArray();
        if (deletes.Length > 0)
            node.Submit(deletes);
        return Task.WhenAll(deletes.Select(delete => delete.Task)).WaitAsync(cancellationToken);
    }
}
