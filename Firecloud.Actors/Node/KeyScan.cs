// A key scan reads the keys from members that together hold a quorum of votes. The scan returns every key that exists for its
// whole duration and no key that was deleted before it started. Keys that are created or deleted during the scan may or may not
// be returned.
//
// The cursor is the index of a leaf in the shards' Merkle trees, so its meaning depends only on the number of shards. The scan
// therefore keeps no state between calls and can continue on any node. Each call reads complete leaves, so that no key is
// returned twice.
//
// Each shard is read from the cells that store it (see docs/internals/cells.md).
using System.Diagnostics;
using Firecloud.Actors.Shared;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Safety;

namespace Firecloud.Actors.Node;

/// <summary>A page of keys and the cursor from which to continue the scan. The cursor is 0 when the scan is complete.</summary>
internal sealed record KeyPage(IReadOnlyList<Key> Keys, long Cursor);

/// <summary>The exception that is thrown when a key scan cannot read the keys from a quorum.</summary>
/// <param name="result">The result that describes why the scan failed.</param>
internal sealed class KeyScanException(in OperationResult result) : Exception(result.Message)
{
    public OperationResult Result { get; } = result;
}

/// <summary>Enumerates the keys of the cluster in the order of their shard and Merkle tree leaf.</summary>
/// <param name="node">The local node, which sends the scan requests to the members.</param>
/// <param name="flow">The flow to which the scan and its gets are charged.</param>
internal sealed class KeyScan(FirecloudNode node, Flow flow)
{
    private const int BatchSize = 64;
    private const int WindowsPerScan = 64;
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);

    /// <summary>Gets a predicate that selects the data types of the keys to return. By default, all types are returned.</summary>
    public Predicate<ValueKind> KindFilter { get; init; } = _ => true;

    /// <summary>
    /// Creates the semaphore that lets a node run one scan at a time. A second scan would keep all replicas busy without a pause.
    /// </summary>
    public static FairSemaphore CreateLimiter(TimeProvider time) => new(capacity: 1, time, (amount, _, free) => amount <= free);

    /// <summary>
    /// Returns the total number of Merkle tree leaves in all shards, which is the exclusive upper bound for cursors.
    /// </summary>
    public static long GetLeafCount(FirecloudNode node) => (long)node.Configuration.Shards * MerkleTree.LeafCount;

    /// <summary>Reads the next page of keys, starting at a cursor.</summary>
    /// <param name="cursor">The cursor returned with the previous page, or 0 to start a new scan.</param>
    /// <param name="count">
    /// The approximate number of keys to examine before filtering. The scan may examine more keys, because it always finishes the
    /// current Merkle tree leaf.
    /// </param>
    /// <param name="maxPages">
    /// The number of pages to request from each member. When this limit is reached, the method returns at the next Merkle tree
    /// leaf boundary.
    /// </param>
    /// <param name="filter">A predicate that selects the keys to return.</param>
    /// <param name="cancellationToken">A token that cancels the scan.</param>
    /// <exception cref="KeyScanException">The node is busy, or the members that respond do not form a quorum.</exception>
    public Task<KeyPage> ReadAsync(
        long cursor,
        int count,
        int maxPages,
        Predicate<Key> filter,
        CancellationToken cancellationToken
    ) => ReadPageAsync(new Query(cursor, GetLeafCount(node), count, maxPages, filter), cancellationToken);

    /// <summary>
    /// Reads a page whose keys and cursor do not depend on the keys that the filter hides. The page ends with the leaf in which
    /// it reaches <paramref name="count"/> visible keys, or after a fixed number of leaves.
    /// </summary>
    /// <inheritdoc cref="ReadAsync" path="/exception"/>
    public async Task<KeyPage> ReadVisibleAsync(
        long cursor,
        int count,
        int maxPages,
        Predicate<Key> filter,
        CancellationToken cancellationToken
    )
    {
        var (leafCount, keys) = (GetLeafCount(node), new List<Key>());
        var end = Math.Min(leafCount, Math.Min(cursor, leafCount) + (leafCount / WindowsPerScan));
        while (cursor < end && keys.Count < count)
        {
            var query = new Query(cursor, end, Math.Max(count, BatchSize), maxPages, filter);
            var page = await ReadPageAsync(query, cancellationToken).ConfigureAwait(false);
            keys.AddRange(page.Keys.OrderBy(key => ScanPosition.ForKey(key, ScanOrder.Leaf, node.Configuration.Shards)));
            cursor = page.Cursor == 0 ? end : page.Cursor;
        }
        if (keys.Count >= count)
            end = GetLeafIndex(keys[count - 1]) + 1;
        return new KeyPage(keys.FindAll(key => GetLeafIndex(key) < end), end % leafCount);
    }

    private async Task<KeyPage> ReadPageAsync(Query query, CancellationToken cancellationToken)
    {
        var leafCount = GetLeafCount(node);
        if (query.Cursor < 0 || query.Cursor >= leafCount)
            return new KeyPage([], 0);
        var timeoutMs = node.Settings.RequestTimeoutMs;
        var turn = node.ScanLimiter.TryAcquireAsync(flow, 1, TimeSpan.FromMilliseconds(timeoutMs), cancellationToken);
        if (!await turn.ConfigureAwait(false))
        {
            throw new KeyScanException(
                FailureResults.Busy(
                    $"The scan could not start within {timeoutMs} ms, because the node runs only one scan at a time."
                )
            );
        }
        Leaves page;
        try
        {
            page = await ReadCellsAsync(query, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            node.ScanLimiter.Release(flow.Principal, 1);
        }
        return await GetPageAsync(page.Found, page.Undecided, page.Cursor % leafCount, cancellationToken).ConfigureAwait(false);
    }

    // Reads one run of shards after another, and repeats a read that a move or a new epoch has interrupted.
    private async Task<Leaves> ReadCellsAsync(Query query, CancellationToken cancellationToken)
    {
        var (all, clock) = (new Leaves([], [], query.Cursor, 0), Stopwatch.StartNew());
        for (var runs = 0; ; )
        {
            try
            {
                var rest = query with { Cursor = all.Cursor, Count = query.Count - all.Examined };
                var (run, isComplete) = await ReadRunAsync(rest, cancellationToken).ConfigureAwait(false);
                all = new(
                    [.. all.Found, .. run.Found],
                    [.. all.Undecided, .. run.Undecided],
                    run.Cursor,
                    all.Examined + run.Examined
                );
                if (!isComplete || all.Cursor == query.End || all.Examined >= query.Count || ++runs > query.MaxPages)
                    return all;
            }
            catch (KeyScanException) when (runs > 0)
            {
                return all;
            }
            catch (KeyScanException e) when (clock.ElapsedMilliseconds < GetRetryLimitMs(e.Result.Reason))
            {
                await Task.Delay(RetryDelay, cancellationToken).ConfigureAwait(false);
            }
        }
    }

    // A cell has no quorum for a moment at the start of each epoch, but a longer outage must not block the node's other scans.
    private int GetRetryLimitMs(RefusalCode reason) =>
        reason == RefusalCode.NoQuorum ? node.Settings.Gateway.QuorumGraceMs : node.Settings.RequestTimeoutMs;

    // Reads from the cursor towards the end of its run, which consists of the consecutive shards that have the same location.
    private async Task<(Leaves Leaves, bool IsComplete)> ReadRunAsync(Query query, CancellationToken cancellationToken)
    {
        var placement = node.Cells.Placement;
        if (!placement.Map.IsComplete)
            throw Refuse(RefusalCode.NotReady, "The node has not received the cluster map yet.");
        var shards = placement.Map.Shards;
        var first = (int)(query.Cursor / MerkleTree.LeafCount);
        var location = shards[first];
        var end =
            first + shards.Skip(first).TakeWhile(s => s.Cell == location.Cell && s.Source?.Cell == location.Source?.Cell).Count();
        query = query with { End = Math.Min(query.End, (long)end * MerkleTree.LeafCount) };
        var (parts, claims) = (new List<Leaves>(), new List<ShardClaim>());
        foreach (var cell in location.Source is { } previous ? new[] { location.Cell, previous.Cell } : [location.Cell])
        {
            try
            {
                var source = await ScanSource.OpenAsync(node, cell).ConfigureAwait(false);
                if (FailureResults.IfSuspended(source.Configuration) is { } refusal)
                    throw new KeyScanException(refusal);
                claims.AddRange(ShardCoverage.GetClaims(source.Configuration));
                parts.Add(await ReadLeavesAsync(source, query, cancellationToken).ConfigureAwait(false));
            }
            catch (KeyScanException e) when (placement.HasOtherCells)
            {
                throw new KeyScanException(FailureResults.InCell(cell, e.Result));
            }
        }
        if (ShardCoverage.FindGap(claims, first, end, Rules.Protocol) is { } gap)
            throw Refuse(RefusalCode.TimedOut, $"Shard {gap} is moving to another cell.");
        var cursor = parts.Min(part => part.Cursor);
        var found = parts.SelectMany(part => part.Found).Where(key => GetLeafIndex(key) < cursor).Distinct().ToList();
        var undecided = parts.SelectMany(part => part.Undecided).Where(key => GetLeafIndex(key) < cursor).Except(found);
        return (new Leaves(found, [.. undecided], cursor, parts.Max(part => part.Examined)), cursor == query.End);

        static KeyScanException Refuse(RefusalCode reason, string message) =>
            new(OperationResult.Refused(reason, $"{message} Nothing was changed, and it is safe to try again."));
    }

    // Cancellation takes effect only between requests, so that the limiter also bounds the requests of cancelled scans.
    private async Task<Leaves> ReadLeavesAsync(ScanSource source, Query query, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        var (cursor, end, count, maxPages, filter) = query;
        var scan = new Scan(
            source.Configuration,
            from: new ScanPosition((int)(cursor / MerkleTree.LeafCount), (int)(cursor % MerkleTree.LeafCount), null),
            order: ScanOrder.Leaf
        );
        foreach (var member in await source.GetReachableQuorumAsync().ConfigureAwait(false))
            scan.AddMember(member);
        var (found, undecided, examinedCount, lastLeafIndex) = (new List<Key>(), new List<Key>(), 0, cursor - 1);
        while (true)
        {
            cancellationToken.ThrowIfCancellationRequested();
            var keys = scan.TakeKeys(BatchSize);
            foreach (var key in keys)
            {
                var leafIndex = GetLeafIndex(key.Key);
                if (leafIndex >= end || (leafIndex > lastLeafIndex && examinedCount >= count))
                    return new(found, undecided, Math.Min(leafIndex, end), examinedCount);
                (lastLeafIndex, examinedCount) = (leafIndex, examinedCount + 1);
                if (ReservedKeys.Contains(key.Key) || !filter(key.Key))
                    continue;
                if (!key.IsDecided || Rules.Protocol.Ranges.MayHaveExpired(key, node.UnixMs))
                    undecided.Add(key.Key);
                else if (KindFilter(key.ValueKind))
                    found.Add(key.Key);
            }
            var nextCursor = ((long)scan.Position.Shard * MerkleTree.LeafCount) + scan.Position.Leaf;
            if (nextCursor >= end)
                return new(found, undecided, end, examinedCount);
            if (keys.Count == BatchSize)
                continue;
            // The scan can return only at a leaf boundary, because a cursor cannot represent a partially read leaf.
            if (scan.Position.Key is null && nextCursor > cursor && (examinedCount >= count || maxPages <= 0))
                return new(found, undecided, nextCursor, examinedCount);
            maxPages--;
            await FetchPagesAsync(source, scan).ConfigureAwait(false);
        }
    }

    /// <summary>Returns the cursor at which a scan reads the leaf that contains a key.</summary>
    public static long GetLeafIndex(Key key, int shards) => ((long)key.Shard(shards) * MerkleTree.LeafCount) + key.Leaf;

    private long GetLeafIndex(Key key) => GetLeafIndex(key, node.Configuration.Shards);

    private static async Task FetchPagesAsync(ScanSource source, Scan scan)
    {
        var members = Enumerable
            .Range(0, source.Configuration.Members.Count)
            .Where(m => scan.Members.Contains(m) && scan.NeedsPage(m))
            .ToArray();
        var pages = await Task.WhenAll(members.Select(m => source.GetPageAsync(m, scan.GetNextPosition(m))))
            .ConfigureAwait(false);
        for (var i = 0; i < members.Length; i++)
        {
            if (pages[i] is not { } page || !scan.AddPage(page))
                scan.RemoveMember(members[i]);
        }
        if (scan.HasQuorum)
            return;
        // A member that is slow or busy is still reachable, so only the node's view of the members can show a lost quorum.
        await source.GetReachableQuorumAsync().ConfigureAwait(false);
        throw new KeyScanException(
            OperationResult.Refused(
                RefusalCode.TimedOut,
                $"A quorum is reachable, but too few members returned their keys within {ScanSource.RequestTimeout.TotalSeconds:0} s. "
                    + "Nothing was changed, and it is safe to try again."
            )
        );
    }

    // Builds the result page. A regular Get determines whether an undecided or possibly expired key exists.
    private async Task<KeyPage> GetPageAsync(
        List<Key> found,
        List<Key> undecided,
        long cursor,
        CancellationToken cancellationToken
    )
    {
        var timeoutMs = node.Settings.RequestTimeoutMs;
        foreach (var chunk in undecided.Chunk(BatchSize))
        {
            var gets = chunk
                .Select(key => new PendingCall(key, Operation.Get, timeoutMs) { IsInternal = true, Flow = flow })
                .ToArray();
            node.Submit(gets);
            foreach (var get in gets)
            {
                var result = await get.Task.WaitAsync(cancellationToken).ConfigureAwait(false);
                if (result.Kind != ResultKind.Done)
                    throw new KeyScanException(result);
                if (result.Value is not null && KindFilter(result.ValueKind))
                    found.Add(get.Key);
            }
        }
        return new KeyPage(found, cursor);
    }

    // The leaves from Cursor up to but not including End, and the limits of ReadAsync.
    private sealed record Query(long Cursor, long End, int Count, int MaxPages, Predicate<Key> Filter);

    // The keys of the leaves before Cursor, and the number of keys that were examined before filtering.
    private sealed record Leaves(List<Key> Found, List<Key> Undecided, long Cursor, int Examined);
}
