// A key scan reads the keys from members that together hold a quorum of votes. The scan returns every key that exists for its
// whole duration and no key that was deleted before it started. Keys that are created or deleted during the scan may or may not
// be returned.
//
// The cursor is the index of a leaf in the shards' Merkle trees, so its meaning depends only on the number of shards. The scan
// therefore keeps no state between calls and can continue on any node. Each call reads complete leaves, so that no key is
// returned twice.
using Akka.Actor;
using Firecloud.Protocol;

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
    private const int Batch = 64;
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(2);

    private ulong _nonce;

    /// <summary>
    /// Returns the total number of Merkle tree leaves in all shards, which is the exclusive upper bound for cursors.
    /// </summary>
    public static long Places(FirecloudNode node) => (long)node.Configuration.Shards * HashTree.Leaves;

    /// <summary>Reads the next page of keys, starting at a cursor.</summary>
    /// <param name="cursor">The cursor returned with the previous page, or 0 to start a new scan.</param>
    /// <param name="count">
    /// The approximate number of keys to examine before filtering. The number may be exceeded because Merkle tree leaves are read
    /// completely.
    /// </param>
    /// <param name="rounds">The number of pages to request from each member before returning at the next leaf boundary.</param>
    /// <param name="filter">A predicate that selects the keys to return.</param>
    /// <param name="stop">A token that cancels the scan.</param>
    /// <exception cref="KeyScanException">The members that respond do not form a quorum.</exception>
    public async Task<KeyPage> ReadAsync(long cursor, int count, int rounds, Predicate<Key> filter, CancellationToken stop)
    {
        var places = Places(node);
        if (cursor < 0 || cursor >= places)
            return new KeyPage([], 0);
        var scan = new Scan(
            node.Configuration,
            from: new ScanPosition((int)(cursor / HashTree.Leaves), (int)(cursor % HashTree.Leaves), null)
        );
        await JoinAsync(scan, stop).ConfigureAwait(false);
        var (found, open, seen, last) = (new List<Key>(), new List<Key>(), 0, cursor - 1);
        while (true)
        {
            var keys = scan.Take(Batch);
            foreach (var key in keys)
            {
                var place = PlaceOf(key.Key);
                if (place > last && seen >= count)
                    return await PageAsync(found, open, place, stop).ConfigureAwait(false);
                (last, seen) = (place, seen + 1);
                if (ReservedKeys.Contains(key.Key) || !filter(key.Key))
                    continue;
                (key.IsDecided ? found : open).Add(key.Key);
            }
            if (scan.IsDone)
                return await PageAsync(found, open, 0, stop).ConfigureAwait(false);
            if (keys.Count == Batch)
                continue;
            // The scan can return only at a leaf boundary, because a cursor cannot represent a partially read leaf.
            var at = ((long)scan.At.Shard * HashTree.Leaves) + scan.At.Leaf;
            if (scan.At.Key is null && at > cursor && (seen >= count || rounds <= 0))
                return await PageAsync(found, open, at, stop).ConfigureAwait(false);
            rounds--;
            await AskAsync(scan, stop).ConfigureAwait(false);
        }
    }

    private static long PlaceOf(Key key, int shards) => ((long)key.Shard(shards) * HashTree.Leaves) + key.Leaf;

    private long PlaceOf(Key key) => PlaceOf(key, node.Configuration.Shards);

    private async Task JoinAsync(Scan scan, CancellationToken stop)
    {
        try
        {
            var status = await node.StatusAsync(Patience).WaitAsync(stop).ConfigureAwait(false);
            foreach (var member in status.Members.Where(m => m.Reachable && m.Voting))
                scan.Join(member.Node);
        }
        catch (AskTimeoutException)
        {
            throw new KeyScanException(
                OperationResult.Refused(
                    RefusalReason.TimedOut,
                    $"The node did not report its reachable members within {Patience.TotalSeconds:0} s. Nothing was changed. Try again."
                )
            );
        }
        Check(scan);
    }

    private void Check(Scan scan)
    {
        if (scan.HasQuorum)
            return;
        var votes = node.Configuration.Votes;
        var reached = votes.Of(scan.Members);
        throw new KeyScanException(
            OperationResult.Refused(
                RefusalReason.NoQuorum,
                $"The scan could read from members with only {reached} of the {votes.Quorum} required votes. Nothing was changed, and it is safe to try again."
            ) with
            {
                VotesReachable = reached,
                VotesNeeded = votes.Quorum,
            }
        );
    }

    private async Task AskAsync(Scan scan, CancellationToken stop)
    {
        var members = Enumerable
            .Range(0, node.Configuration.Members.Count)
            .Where(m => (scan.Members >> m & 1) != 0 && scan.Wants(m))
            .ToArray();
        var pages = await Task.WhenAll(members.Select(m => PageAsync(m, scan.Next(m), stop))).ConfigureAwait(false);
        for (var i = 0; i < members.Length; i++)
        {
            if (pages[i] is not { } page || !scan.Add(page))
                scan.Leave(members[i]);
        }
        Check(scan);
    }

    private async Task<ScanAnswer?> PageAsync(int member, ScanPosition after, CancellationToken stop)
    {
        try
        {
            var question = new ScanQuestion(
                node.Configuration.Epoch,
                Interlocked.Increment(ref _nonce),
                after,
                WithValues: false
            );
            return await node.PageAsync(member, question, Patience).WaitAsync(stop).ConfigureAwait(false);
        }
        catch (AskTimeoutException)
        {
            return null;
        }
    }

    // Builds the result page. A key on which the members disagree is resolved with a regular Get operation.
    private async Task<KeyPage> PageAsync(List<Key> found, List<Key> open, long cursor, CancellationToken stop)
    {
        foreach (var part in open.Chunk(Batch))
        {
            var gets = part.Select(key => new PendingCall(key, Operation.Get, node.Settings.RequestTimeoutMs)).ToArray();
            node.Submit(gets);
            foreach (var get in gets)
            {
                var result = await get.Task.WaitAsync(stop).ConfigureAwait(false);
                if (result.Kind != ResultKind.Done)
                    throw new KeyScanException(result);
                if (result.Value is not null)
                    found.Add(get.Key);
            }
        }
        return new KeyPage(found, cursor);
    }
}
