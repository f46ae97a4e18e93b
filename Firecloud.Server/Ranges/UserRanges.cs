using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Client.Bulk;
using Firecloud.Client.Keys;
using Firecloud.Client.Ranges;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Wire;

namespace Firecloud.Server.Ranges;

/// <summary>The exception that is thrown when the node refuses a range read.</summary>
/// <param name="result">The refusal.</param>
internal sealed class RangeRefusedException(in OperationResult result) : Exception(result.Message)
{
    public OperationResult Result { get; } = result;
}

/// <summary>The result of a read in hash bucket order.</summary>
/// <param name="Entries">The stored keys.</param>
/// <param name="End">The first hash bucket that was not read completely.</param>
/// <param name="Next">The first unread key of that bucket, or null if the read did not enter the bucket.</param>
internal sealed record LeafScanResult(List<RangeEntry> Entries, long End, Key? Next = null);

/// <summary>Reads, counts and deletes ranges of keys for one user. Keys that the user may not access are skipped.</summary>
/// <param name="node">The local node.</param>
/// <param name="user">The user, whose access level the caller has already checked.</param>
/// <param name="cancellationToken">A token that stops the work.</param>
/// <param name="flow">The flow to which the work is charged, or null for a new flow of the user.</param>
internal sealed class UserRanges(FirecloudNode node, Principal user, CancellationToken cancellationToken, Flow? flow = null)
{
    /// <summary>The limit of an operation that processes its whole range.</summary>
    public const long NoLimit = long.MaxValue;

    private const int MaxDeletionPageKeys = 1024;
    private const int KeysPerResponse = 256;
    private const int MinResponses = 2;
    private const int MaxCountDelayMs = 128;

    // A read in hash bucket order may fetch this many extra pages, because a page ends early where another cell's shards begin.
    private const int ExtraLeafResponses = 6;

    // Reading a few more keys than requested usually completes the last hash bucket.
    private const int ExtraLeafKeys = 8;

    public Principal User => user;

    public Flow Flow { get; } = flow ?? new Flow(user.Name);

    public CancellationToken CancellationToken => cancellationToken;

    /// <summary>Gets the shards whose keys are skipped. They must be all the shards of some cells.</summary>
    public ShardSet OmittedShards { get; init; }

    /// <summary>Gets the database whose names the methods accept and return, or null for all stored keys.</summary>
    public int? Database { get; init; } = 0;

    /// <summary>Gets a value indicating whether all keys lie under a few prefixes, which key order finds fastest.</summary>
    public bool HasPrefixes => user.Prefixes.Count > 0 || Database > 0;

    private RangeScope Scope =>
        field ??= Database switch
        {
            null => RangeScope.ForAllDatabases(user.Prefixes),
            0 => user.Scope,
            { } database => new RangeScope(user.Prefixes, database),
        };

    private bool OmitsAllShards =>
        !OmittedShards.IsEmpty && Enumerable.Range(0, node.Configuration.Shards).All(OmittedShards.Contains);

    /// <summary>Returns the same operations for another <see cref="Database"/>.</summary>
    public UserRanges WithDatabase(int? database) =>
        new(node, user, cancellationToken, Flow) { OmittedShards = OmittedShards, Database = database };

    /// <summary>Returns the stored key for a name.</summary>
    public Key ToKey(byte[] name) => new(DatabaseKeys.ToKey(Database ?? 0, name));

    /// <summary>Reads a range as a sequence of at least one page. A page can be empty although keys remain.</summary>
    /// <remarks>The limit also bounds the number of pages, so the sequence can end before the limit is reached.</remarks>
    /// <param name="interval">The keys to read.</param>
    /// <param name="limit">The maximum number of keys in all pages together, at least 1.</param>
    /// <param name="extent">How much one page contains, and how consistent it is.</param>
    /// <param name="isReverse">True to read in descending order.</param>
    /// <param name="withValues">True to read the values.</param>
    /// <exception cref="RangeRefusedException">The node refused to read a page.</exception>
    public IAsyncEnumerable<RangeResponse> ReadPagesAsync(
        KeyInterval interval,
        long limit,
        RangeExtent extent,
        bool isReverse = false,
        bool withValues = false
    ) =>
        ReadResponsesAsync(CreateRequest(interval, extent) with { IsReverse = isReverse, WithValues = withValues }, limit)
            .Select(ThrowIfRefused);

    /// <summary>Reads the first keys of a range. Fewer keys than the limit are returned only if the range has no more.</summary>
    /// <exception cref="RangeRefusedException">The node refused to read a page.</exception>
    public async Task<List<RangeEntry>> ReadKeysAsync(KeyInterval interval, int limit, bool isReverse = false)
    {
        var entries = new List<RangeEntry>();
        for (var remaining = interval; remaining is not null && entries.Count < limit; )
        {
            var page = ThrowIfRefused(
                await ReadPageAsync(
                    CreateRequest(remaining, RangeExtent.Keys) with
                    {
                        Limit = limit - entries.Count,
                        IsReverse = isReverse,
                    }
                )
            );
            entries.AddRange(page.Entries);
            remaining = page.Remaining;
        }
        return entries;
    }

    /// <summary>
    /// Reads hash buckets (see <see cref="LeafOrder"/>). The read ends within a bucket only if that bucket exceeds the count.
    /// </summary>
    /// <remarks>
    /// The read can end early to bound its work, or before an unavailable cell. It never does so for a user with key prefixes,
    /// because the result must not depend on the keys of other users.
    /// </remarks>
    /// <param name="first">The first hash bucket to read.</param>
    /// <param name="end">The exclusive upper bound of the buckets to read.</param>
    /// <param name="count">The number of keys to read, which may be exceeded by a few to complete a bucket.</param>
    /// <param name="start">The key of the first bucket at which the read starts, or null to read the whole bucket.</param>
    /// <exception cref="RangeRefusedException">The node refused to read a page.</exception>
    public async Task<LeafScanResult> ReadLeavesAsync(long first, long end, int count, Key? start = null)
    {
        var entries = new List<RangeEntry>();
        var shards = node.Configuration.Shards;
        first = SkipShards(first, end, areOmitted: true);
        if (first == end)
            return EndBefore(end);
        if (!OmittedShards.IsEmpty)
            end = SkipShards(first, end, areOmitted: false);
        var responses = GetMaxResponses(count) + ExtraLeafResponses;
        var maxEntries = count + ExtraLeafKeys;
        var unread = start is { } key ? new KeyInterval(LeafOrder.GetPosition(key, shards), null) : KeyInterval.All;
        for (var remaining = unread.Intersect(LeafOrder.GetInterval(first, end)); remaining is not null; responses--)
        {
            cancellationToken.ThrowIfCancellationRequested();
            var leaf = LeafOrder.GetLeaves(remaining, shards).First;
            var canEndEarly = user.Prefixes.Count == 0 && leaf > first;
            if (canEndEarly && responses <= 0)
                return EndBefore(leaf);
            var limit = maxEntries - entries.Count;
            var request = new RangeRequest(remaining, limit, node.Settings.RequestTimeoutMs) { InLeafOrder = true };
            var page = await node.ReadRangeAsync(request, user, cancellationToken, Flow, Scope);
            if (canEndEarly && page.Refusal is not null)
                return EndBefore(leaf);
            entries.AddRange(ThrowIfRefused(page).Entries);
            if (entries.Count >= count)
                end = GetLeaf(entries[count - 1]) + 1;
            var last = end - 1;
            if (entries.Count >= maxEntries && GetLeaf(entries[^1]) == last)
                return GetLeaf(entries[0]) < last
                    ? EndBefore(last)
                    : new LeafScanResult(entries[..count], last, entries[count].Key);
            remaining = page.Remaining?.Intersect(LeafOrder.GetInterval(first, end));
        }
        return EndBefore(end);

        LeafScanResult EndBefore(long next) => new(entries.FindAll(entry => GetLeaf(entry) < next), next);

        long GetLeaf(RangeEntry entry) => LeafOrder.GetLeaf(entry.Key, shards);
    }

    /// <summary>Counts the keys of a range up to a limit, and returns the part of the range that was not counted.</summary>
    /// <exception cref="RangeRefusedException">The node refused to read a page.</exception>
    public async Task<(long Count, KeyInterval? Remaining)> CountAsync(
        KeyInterval interval,
        long limit,
        RangeExtent extent,
        bool isReverse = false
    )
    {
        var count = 0L;
        KeyInterval? remaining = null;
        var request = CreateRequest(interval, extent) with { IsReverse = isReverse, IsCount = true };
        await foreach (var page in ReadResponsesAsync(request, limit).Select(ThrowIfRefused))
        {
            count += page.Count;
            remaining = page.Remaining;
        }
        return (count, remaining);
    }

    /// <summary>Returns the replicas' counts of the keys of all users.</summary>
    /// <param name="timeoutMs">The maximum time to wait for a quorum of each cell, in milliseconds.</param>
    /// <param name="isSufficient">
    /// Returns false to repeat the read, which continues for a short time. Under continuous writes, the replicas may never agree.
    /// </param>
    /// <exception cref="RangeRefusedException">A cell did not respond.</exception>
    public async Task<RangeStatistics> CountAllAsync(int timeoutMs, Predicate<RangeStatistics> isSufficient)
    {
        if (OmitsAllShards)
            return new RangeStatistics(0, 0, 0, 0, IsCurrent: true);
        for (var delayMs = 1; ; delayMs *= 2)
        {
            var request = RangeRequest.ForStatistics(timeoutMs) with { MissingShards = OmittedShards };
            var page = await node.ReadRangeAsync(request, AccessPolicy.Member, cancellationToken, Flow);
            var statistics = ThrowIfRefused(page).Statistics!;
            if (statistics.HasDuplicates || isSufficient(statistics) || delayMs > MaxCountDelayMs)
                return statistics;
            await Task.Delay(TimeSpan.FromMilliseconds(delayMs), node.Time, cancellationToken);
        }
    }

    /// <summary>Counts the keys of any database by listing them.</summary>
    /// <exception cref="RangeRefusedException">A cell did not respond.</exception>
    public async Task<DatabaseSize> ListSizeAsync(int database)
    {
        var ranges = new UserRanges(node, user, cancellationToken, Flow) { Database = database, OmittedShards = OmittedShards };
        var pages = ranges.ReadResponsesAsync(ranges.CreateRequest(KeyInterval.All, RangeExtent.Keys), NoLimit);
        var size = new DatabaseSize(0, 0, IsCurrent: true);
        await foreach (var page in pages.Select(ThrowIfRefused))
            size = DatabaseSize.Add(size, new(page.Entries.Count, page.Entries.Count(entry => entry.ExpiresAt != 0), true));
        return size;
    }

    /// <summary>Deletes the keys of a range in order, until the range ends, the limit is reached or a step fails.</summary>
    /// <param name="interval">The keys to delete.</param>
    /// <param name="limit">The maximum number of keys to delete, which also bounds the number of pages that are read.</param>
    /// <param name="needsCount">False if the caller ignores the number of deleted keys, which may then be too low.</param>
    public async Task<RangeDeletion> DeleteAsync(KeyInterval interval, long limit, bool needsCount = true)
    {
        if (limit == NoLimit && await TryDeleteRangeAsync(interval, needsCount) is { } deletion)
            return deletion;
        var pages = ReadResponsesAsync(CreateRequest(interval, RangeExtent.Keys) with { Limit = MaxDeletionPageKeys }, limit);
        return await PrefixDeletion.DeletePagesAsync(
            interval,
            pages,
            ClientOperations.Delete, // Not a blind write, so that two concurrent commands cannot both count the same key.
            DeleteKeysAsync,
            new ProgressStep("delete", null),
            cancellationToken
        );
    }

    // Returns null if the keys must be deleted individually.
    private async Task<RangeDeletion?> TryDeleteRangeAsync(KeyInterval names, bool needsCount)
    {
        if (!node.MayDeleteRanges)
            return null;
        long count;
        try
        {
            count = needsCount
                ? (await CountAsync(names, NoLimit, RangeExtent.Large)).Count
                : (await ReadKeysAsync(names, PrefixDeletion.MinRangeKeys)).Count;
        }
        catch (RangeRefusedException e)
        {
            return new RangeDeletion(Deleted: 0, names, e.Result);
        }
        if (count < PrefixDeletion.MinRangeKeys)
            return null;
        var operation = RangeDeletionCodec.CreateOperation([.. Scope.GetParts(DatabaseKeys.ToKeys(Database ?? 0, names))]);
        var call = new PendingCall(ConfigurationRecord.Key, operation, node.Settings.RequestTimeoutMs) { Flow = Flow };
        node.Submit([call]);
        return RangeDeletion.FromResult(await call.Task.WaitAsync(cancellationToken), names, count);
    }

    private static RangeResponse ThrowIfRefused(RangeResponse page) =>
        page.Refusal is { } refusal ? throw new RangeRefusedException(refusal) : page;

    // Returns how many responses an operation may request from the node. The work for one response is bounded, so the work of
    // the operation is proportional to its limit even if the range holds only tombstones.
    private static long GetMaxResponses(long limit) => MinResponses + limit / KeysPerResponse;

    // Returns the hash bucket that follows a run of omitted or of included shards, but at most the end.
    private long SkipShards(long leaf, long end, bool areOmitted)
    {
        while (leaf < end && OmittedShards.Contains(LeafOrder.GetShard(leaf)) == areOmitted)
            leaf = LeafOrder.CountLeaves(LeafOrder.GetShard(leaf) + 1);
        return Math.Min(leaf, end);
    }

    private RangeRequest CreateRequest(KeyInterval names, RangeExtent extent) =>
        new RangeRequest(names, int.MaxValue, node.Settings.RequestTimeoutMs) { MissingShards = OmittedShards }.WithExtent(
            extent
        );

    // Yields the responses of a range read. A refusal ends the sequence, because it has no remaining interval.
    private async IAsyncEnumerable<RangeResponse> ReadResponsesAsync(RangeRequest first, long limit)
    {
        var responses = GetMaxResponses(limit);
        var hasLimit = limit != NoLimit;
        for (var remaining = first.Interval; remaining is not null && limit > 0 && responses > 0; responses--)
        {
            var request = first with { Interval = remaining, Limit = (int)Math.Min(limit, first.Limit), MaxPages = responses };
            var page = await ReadPageAsync(request);
            yield return page;
            // A cursor continues a read that has a limit, so its result can remain one snapshot.
            if (page.IsSnapshot && hasLimit)
                yield break;
            remaining = page.Remaining;
            limit -= page.Count;
        }
    }

    // The request and the response contain names instead of stored keys.
    private async Task<RangeResponse> ReadPageAsync(RangeRequest request)
    {
        cancellationToken.ThrowIfCancellationRequested();
        if (OmitsAllShards)
            return new RangeResponse([], null);
        request = request with { Interval = DatabaseKeys.ToKeys(Database ?? 0, request.Interval) };
        var page = await node.ReadRangeAsync(request, user, cancellationToken, Flow, Scope);
        return page.ToNames(Database ?? 0);
    }

    private Task<OperationResult[]> DeleteKeysAsync(IReadOnlyList<(StoreKey Key, Operation Operation)> writes)
    {
        cancellationToken.ThrowIfCancellationRequested();
        var deletes = writes
            .Select(w => new PendingCall(ToKey(w.Key.Bytes), w.Operation, node.Settings.RequestTimeoutMs) { Flow = Flow })
            .ToArray();
        node.Submit(deletes);
        return Task.WhenAll(deletes.Select(delete => delete.Task)).WaitAsync(cancellationToken);
    }
}
