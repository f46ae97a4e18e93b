// A key scan reads the keys from members that together hold a quorum of votes. The scan returns every key that exists for its
// whole duration and no key that was deleted before it started. Keys that are created or deleted during the scan may or may not
// be returned.
//
// The cursor is the index of a leaf in the shards' Merkle trees, so its meaning depends only on the number of shards. The scan
// therefore keeps no state between calls and can continue on any node. Each call reads complete leaves, so that no key is
// returned twice.
using Akka.Actor;
using Firecloud.Protocol.Cluster;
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
internal sealed class KeyScan(FirecloudNode node)
{
    private const int BatchSize = 64;
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(2);

    private ulong _nonce;

    /// <summary>Gets a predicate that selects the data types of the keys to return. By default, all types are returned.</summary>
    public Predicate<ValueKind> KindFilter { get; init; } = _ => true;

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
    /// <exception cref="KeyScanException">The members that respond do not form a quorum.</exception>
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
        var scan = new Scan(
            node.Configuration,
            from: new ScanPosition((int)(cursor / MerkleTree.LeafCount), (int)(cursor % MerkleTree.LeafCount), null),
            order: ScanOrder.Leaf
        );
        await AddVotingMembersAsync(scan, cancellationToken).ConfigureAwait(false);
        var (found, undecided, examinedCount, lastLeafIndex) = (new List<Key>(), new List<Key>(), 0, cursor - 1);
        while (true)
        {
            var keys = scan.TakeKeys(BatchSize);
            foreach (var key in keys)
            {
                var leafIndex = GetLeafIndex(key.Key);
                if (leafIndex > lastLeafIndex && examinedCount >= count)
                    return await GetPageAsync(found, undecided, leafIndex, cancellationToken).ConfigureAwait(false);
                (lastLeafIndex, examinedCount) = (leafIndex, examinedCount + 1);
                if (ReservedKeys.Contains(key.Key) || !filter(key.Key))
                    continue;
                if (!key.IsDecided || Rules.Protocol.Ranges.MayHaveExpired(key, node.UnixMs))
                    undecided.Add(key.Key);
                else if (KindFilter(key.ValueKind))
                    found.Add(key.Key);
            }
            if (scan.IsDone)
                return await GetPageAsync(found, undecided, 0, cancellationToken).ConfigureAwait(false);
            if (keys.Count == BatchSize)
                continue;
            // The scan can return only at a leaf boundary, because a cursor cannot represent a partially read leaf.
            var nextCursor = ((long)scan.Position.Shard * MerkleTree.LeafCount) + scan.Position.Leaf;
            if (scan.Position.Key is null && nextCursor > cursor && (examinedCount >= count || maxPages <= 0))
                return await GetPageAsync(found, undecided, nextCursor, cancellationToken).ConfigureAwait(false);
            maxPages--;
            await FetchPagesAsync(scan, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Returns the cursor at which a scan reads the leaf that contains a key.</summary>
    public static long GetLeafIndex(Key key, int shards) => ((long)key.Shard(shards) * MerkleTree.LeafCount) + key.Leaf;

    private long GetLeafIndex(Key key) => GetLeafIndex(key, node.Configuration.Shards);

    private async Task AddVotingMembersAsync(Scan scan, CancellationToken cancellationToken)
    {
        try
        {
            var status = await node.StatusAsync(RequestTimeout).WaitAsync(cancellationToken).ConfigureAwait(false);
            foreach (var member in status.Members.Where(m => m.Reachable && m.Voting))
                scan.AddMember(member.Node);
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
        EnsureQuorum(scan);
    }

    private void EnsureQuorum(Scan scan)
    {
        if (scan.HasQuorum)
            return;
        var votes = node.Configuration.Votes;
        var reachableVotes = votes.CountVotes(scan.Members);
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

    private async Task FetchPagesAsync(Scan scan, CancellationToken cancellationToken)
    {
        var members = Enumerable
            .Range(0, node.Configuration.Members.Count)
            .Where(m => scan.Members.Contains(m) && scan.NeedsPage(m))
            .ToArray();
        var pages = await Task.WhenAll(members.Select(m => GetPageAsync(m, scan.GetNextPosition(m), cancellationToken)))
            .ConfigureAwait(false);
        for (var i = 0; i < members.Length; i++)
        {
            if (pages[i] is not { } page || !scan.AddPage(page))
                scan.RemoveMember(members[i]);
        }
        EnsureQuorum(scan);
    }

    private async Task<ScanResponse?> GetPageAsync(int member, ScanPosition after, CancellationToken cancellationToken)
    {
        try
        {
            var nonce = Interlocked.Increment(ref _nonce);
            var request = new ScanRequest(node.Configuration.Epoch, nonce, after, WithValues: false, ScanOrder.Leaf);
            return await node.ScanPageAsync(member, request, RequestTimeout).WaitAsync(cancellationToken).ConfigureAwait(false);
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
        foreach (var chunk in undecided.Chunk(BatchSize))
        {
            var gets = chunk
                .Select(key => new PendingCall(key, Operation.Get, node.Settings.RequestTimeoutMs) { IsInternal = true })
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
