// A key scan reads the keys from members that together hold a quorum of votes. The scan returns every key that exists for its
// whole duration and no key that was deleted before it started. Keys that are created or deleted during the scan may or may not
// be returned.
//
// The cursor is the index of a leaf in the shards' Merkle trees, so its meaning depends only on the number of shards. The scan
// therefore keeps no state between calls and can continue on any node. Each call reads complete leaves, so that no key is
// returned twice.
using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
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
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(2);

    private ulong _nonce;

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
    public async Task<KeyPage> ReadAsync(
        long cursor,
        int count,
        int maxPages,
        Predicate<Key> filter,
        CancellationToken cancellationToken
    )
    {
        var leafCount = GetLeafCount(node);
        if (cursor < 0 || cursor >= leafCount)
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
        (List<Key> Found, List<Key> Undecided, long Cursor) page;
        try
        {
            page = await ReadLeavesAsync(cursor, count, maxPages, filter, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            node.ScanLimiter.Release(flow.Principal, 1);
        }
        return await GetPageAsync(page.Found, page.Undecided, page.Cursor, cancellationToken).ConfigureAwait(false);
    }

    // Cancellation takes effect only between requests, so that the limiter also bounds the requests of cancelled scans.
    private async Task<(List<Key> Found, List<Key> Undecided, long Cursor)> ReadLeavesAsync(
        long cursor,
        int count,
        int maxPages,
        Predicate<Key> filter,
        CancellationToken cancellationToken
    )
    {
        cancellationToken.ThrowIfCancellationRequested();
        var scan = new Scan(
            node.Configuration,
            from: new ScanPosition((int)(cursor / MerkleTree.LeafCount), (int)(cursor % MerkleTree.LeafCount), null),
            order: ScanOrder.Leaf
        );
        foreach (var member in await GetReachableQuorumAsync().ConfigureAwait(false))
            scan.AddMember(member);
        var (found, undecided, examinedCount, lastLeafIndex) = (new List<Key>(), new List<Key>(), 0, cursor - 1);
        while (true)
        {
            cancellationToken.ThrowIfCancellationRequested();
            var keys = scan.TakeKeys(BatchSize);
            foreach (var key in keys)
            {
                var leafIndex = GetLeafIndex(key.Key);
                if (leafIndex > lastLeafIndex && examinedCount >= count)
                    return (found, undecided, leafIndex);
                (lastLeafIndex, examinedCount) = (leafIndex, examinedCount + 1);
                if (ReservedKeys.Contains(key.Key) || !filter(key.Key))
                    continue;
                if (!key.IsDecided || Rules.Protocol.Ranges.MayHaveExpired(key, node.UnixMs))
                    undecided.Add(key.Key);
                else if (KindFilter(key.ValueKind))
                    found.Add(key.Key);
            }
            if (scan.IsDone)
                return (found, undecided, 0);
            if (keys.Count == BatchSize)
                continue;
            // The scan can return only at a leaf boundary, because a cursor cannot represent a partially read leaf.
            var nextCursor = ((long)scan.Position.Shard * MerkleTree.LeafCount) + scan.Position.Leaf;
            if (scan.Position.Key is null && nextCursor > cursor && (examinedCount >= count || maxPages <= 0))
                return (found, undecided, nextCursor);
            maxPages--;
            await FetchPagesAsync(scan).ConfigureAwait(false);
        }
    }

    /// <summary>Returns the cursor at which a scan reads the leaf that contains a key.</summary>
    public static long GetLeafIndex(Key key, int shards) => ((long)key.Shard(shards) * MerkleTree.LeafCount) + key.Leaf;

    private long GetLeafIndex(Key key) => GetLeafIndex(key, node.Configuration.Shards);

    // Returns the reachable voting members, or throws if they do not form a quorum.
    private async Task<MemberSet> GetReachableQuorumAsync()
    {
        MemberSet members;
        try
        {
            var status = await node.StatusAsync(RequestTimeout).ConfigureAwait(false);
            members = [.. status.Members.Where(m => m.Reachable && m.Voting).Select(m => m.Node)];
        }
        catch (AskTimeoutException)
        {
            throw new KeyScanException(
                OperationResult.Refused(
                    RefusalCode.TimedOut,
                    $"The node did not report its reachable members within {RequestTimeout.TotalSeconds:0} s. Nothing was changed. Try again."
                )
            );
        }
        var votes = node.Configuration.Votes;
        if (votes.IsQuorum(members))
            return members;
        var reachableVotes = votes.CountVotes(members);
        throw new KeyScanException(
            OperationResult.Refused(
                RefusalCode.NoQuorum,
                $"The scan could read from members with only {reachableVotes} of the {votes.Quorum} required votes. Nothing was changed, and it is safe to try again."
            ) with
            {
                VotesReachable = reachableVotes,
                VotesNeeded = votes.Quorum,
            }
        );
    }

    private async Task FetchPagesAsync(Scan scan)
    {
        var members = Enumerable
            .Range(0, node.Configuration.Members.Count)
            .Where(m => scan.Members.Contains(m) && scan.NeedsPage(m))
            .ToArray();
        var pages = await Task.WhenAll(members.Select(m => GetPageAsync(m, scan.GetNextPosition(m)))).ConfigureAwait(false);
        for (var i = 0; i < members.Length; i++)
        {
            if (pages[i] is not { } page || !scan.AddPage(page))
                scan.RemoveMember(members[i]);
        }
        if (scan.HasQuorum)
            return;
        // A member that is slow or busy is still reachable, so only the node's view of the members can show a lost quorum.
        await GetReachableQuorumAsync().ConfigureAwait(false);
        throw new KeyScanException(
            OperationResult.Refused(
                RefusalCode.TimedOut,
                $"A quorum is reachable, but too few members returned their keys within {RequestTimeout.TotalSeconds:0} s. "
                    + "Nothing was changed, and it is safe to try again."
            )
        );
    }

    private async Task<ScanResponse?> GetPageAsync(int member, ScanPosition after)
    {
        try
        {
            var nonce = Interlocked.Increment(ref _nonce);
            var request = new ScanRequest(node.Configuration.Epoch, nonce, after, WithValues: false, ScanOrder.Leaf);
            return await node.ScanPageAsync(member, request, RequestTimeout).ConfigureAwait(false);
        }
        catch (AskTimeoutException)
        {
            return null;
        }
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
}
