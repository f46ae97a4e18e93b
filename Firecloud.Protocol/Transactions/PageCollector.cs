using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// Garbage-collects the unreachable B-tree pages of one collection, using one replica's store to find candidates. Any number of
/// collectors may run or stop at any time. See "Garbage collection" in docs/internals/collections.md.
/// </summary>
/// <param name="key">The key of the collection.</param>
/// <param name="shards">The number of shards in the cluster.</param>
/// <param name="rules">The protocol's safety rules.</param>
/// <param name="maxListedPages">The maximum number of candidate pages to check per traversal of the B-tree.</param>
internal sealed class PageCollector(Key key, int shards, Rules rules, int maxListedPages = PageCollector.MaxListedPages)
{
    public const int MaxListedPages = 65_536;

    /// <summary>The phase in which the host must call <see cref="List"/> once instead of sending requests.</summary>
    public static readonly Phase Listing = new([], 0);

    /// <summary>
    /// The phase in which the host should wait for reads of older B-tree versions to finish. Safety does not depend on this wait.
    /// </summary>
    public static readonly Phase GracePeriod = new([], 0);

    private const int TimeoutMs = 5000;
    private const int MaxRecordsPerStep = 512;
    private const int MaxBytesPerStep = 1 << 20;
    private const int MaxGetsPerPhase = 16;
    private const int MaxDeletesPerPhase = 256;

    // A depth-first walk of a valid tree stays far below this limit.
    private const int MaxUnvisitedPages = 65_536;

    private readonly HashSet<(UInt128 TreeId, ulong PageId)> _candidates = [];
    private KeyInterval? _unlisted = PageKeys.GetInterval(key);
    private int _unreadablePages;

    /// <summary>Gets a value indicating whether the run has ended without being stopped by a backup or a failure.</summary>
    public bool IsComplete { get; private set; }

    public long DeletedPages { get; private set; }

    /// <summary>Returns the phases of the garbage collection.</summary>
    public IEnumerable<Phase> Run()
    {
        var backups = TransactionKeys.ForBackupList(key.Shard(shards), shards);
        for (; _unlisted is not null; _candidates.Clear())
        {
            while (_unlisted is not null && _candidates.Count < maxListedPages)
                yield return Listing;
            if (_candidates.Count == 0)
                break;
            var before = new Phase([(backups, Operation.Get)], TimeoutMs);
            yield return before;
            if (!before.IsDone || !rules.Pages.AllowsRootRead(before.Results[0].Value))
                yield break;
            var read = new Phase([(key, rules.Pages.CreateRootRead())], TimeoutMs) { Filter = KeepOnlyRoot };
            yield return read;
            var after = new Phase([(backups, Operation.Get)], TimeoutMs);
            yield return after;
            var mayDelete = read.IsDone && after.IsDone && rules.Pages.AllowsDeletion(after.Results[0].Value);
            if (!mayDelete)
                yield break;
            foreach (var phase in ExcludeReachable(read.Results[0]))
                yield return phase;
            read.Results = []; // Free the memory, because thousands of collectors can be waiting concurrently.
            if (!rules.Pages.IsWalkComplete(_unreadablePages))
                yield break;
            if (_candidates.Count > 0)
                yield return GracePeriod;
            foreach (var pages in _candidates.Chunk(Math.Min(MaxDeletesPerPhase, MaxBytesPerStep / key.Length)))
            {
                var deletes = CreatePhase(pages, Operation.Delete());
                yield return deletes;
                if (!deletes.IsDone)
                    yield break;
                DeletedPages += pages.Length;
            }
        }
        IsComplete = true;
    }

    /// <summary>
    /// Adds the next few B-tree pages in the local store to the deletion candidates. No quorum read is needed, because a writer
    /// locks the collection's key before it stores any page, and the collector's read of the root waits for that lock.
    /// </summary>
    public void List(IRecordStore store)
    {
        var interval = _unlisted!;
        var records = 0;
        var bytes = 0L;
        _unlisted = null;
        foreach (var (page, stored) in store.GetRange(interval, isReverse: false, MaxRecordsPerStep))
        {
            if (stored.Record.Value is not null && PageKeys.TryParse(page.Span, out _, out var treeId, out var pageId))
                _candidates.Add((treeId, pageId));
            bytes += page.Length + stored.Record.SizeInBytes;
            records++;
            var isWithinLimits = records < MaxRecordsPerStep && bytes < MaxBytesPerStep && _candidates.Count < maxListedPages;
            if (isWithinLimits)
                continue;
            _unlisted = interval.After(page.Span, isReverse: false);
            break;
        }
    }

    // Discards any value that is not a tree root, because such a value is not needed and can be large.
    private static OperationResult KeepOnlyRoot(Key _, OperationResult result) =>
        ValueKinds.IsTree(result.ValueKind) ? result : result with { Value = null };

    // Removes the reachable B-tree pages from the deletion candidates. Only interior pages are read, because they list the leaf
    // IDs.
    private IEnumerable<Phase> ExcludeReachable(OperationResult read)
    {
        if (read.Value is null || !ValueKinds.IsTree(read.ValueKind))
            yield break;
        if (Decode(read, value => TreeRoot.Decode(read.ValueKind, value)) is not { } root)
            yield break;
        var unvisited = new Stack<TreeChild>();
        var interiorIds = new HashSet<ulong>();
        if (_candidates.Any(page => page.TreeId == root.Id))
            Exclude(root.GetPages());
        while (unvisited.Count > 0 && rules.Pages.IsWalkComplete(_unreadablePages))
        {
            List<TreeChild> parents = [];
            while (parents.Count < MaxGetsPerPhase && unvisited.TryPop(out var next))
                parents.Add(next);
            var gets = CreatePhase(parents.Select(parent => (root.Id, parent.PageId)), Operation.Get);
            yield return gets;
            foreach (var (parent, result) in parents.Zip(gets.Results))
                Exclude(Decode(result, value => TreeNode.Decode(parent, value))?.Children ?? []);
        }

        void Exclude(IEnumerable<TreeChild> pages)
        {
            foreach (var page in pages)
            {
                _candidates.Remove((root.Id, page.PageId));
                if (page.Height == 0)
                    continue;
                // Bound the walk, because a client can forge pages with shared children that make it exponentially long.
                var mayVisit = unvisited.Count < MaxUnvisitedPages && interiorIds.Add(page.PageId);
                if (mayVisit)
                    unvisited.Push(page with { Separator = default });
                else
                    _unreadablePages++;
            }
        }
    }

    private T? Decode<T>(in OperationResult result, Func<byte[], T> decode)
        where T : class
    {
        try
        {
            if (result is { Kind: ResultKind.Done, Value: { } value })
                return decode(value);
        }
        catch (MalformedBytesException)
        {
            // The pages of a corrupt tree remain until its key is deleted.
        }
        _unreadablePages++;
        return null;
    }

    private Phase CreatePhase(IEnumerable<(UInt128 TreeId, ulong PageId)> pages, Operation operation) =>
        new([.. pages.Select(page => (PageKeys.Create(key, page.TreeId, page.PageId), operation))], TimeoutMs);
}
