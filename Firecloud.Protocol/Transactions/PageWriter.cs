using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>Encodes the roots of the B-trees that a transaction attempt has changed, and stores their new pages.</summary>
/// <param name="attempt">The attempt, which holds the locks of the keys and receives the failures.</param>
/// <param name="context">The state that the client's transactions share.</param>
/// <param name="freesSpace">The value of <see cref="Operation.FreesSpace"/> for the pages.</param>
internal sealed class PageWriter(TransactionAttempt attempt, TransactionContext context, bool freesSpace)
{
    /// <summary>A conservative estimate of the write throughput for B-tree pages.</summary>
    public const long BytesPerMs = 16 << 10;

    private const long MinCostBytes = 2 << 10;

    // The inline leaves between a tree's first and last leaf become pages once they hold more than PageBytes divided by this many
    // elements. Only about one in 30 appends then needs the additional round trip.
    private const int PageBytesPerMiddleElement = 128;

    private readonly Queue<(PageAddress Address, int Height, byte[] Value)> _pages = new();
    private ulong _lastPageId = (ulong)context.CreateRandomId();

    /// <summary>Returns true if the transaction attempt creates, changes or replaces the B-tree stored under a key.</summary>
    public static bool IsNeededFor(TransactionKey key) =>
        key.HasChanges && (key.Changes.ChangedTree is not null || ValueKinds.IsTree(key.Read.ValueKind));

    /// <summary>Estimates the time needed to write the given B-tree pages, in milliseconds.</summary>
    public static long EstimatePutMs(IEnumerable<byte[]> pages) => pages.Sum(p => Math.Max(MinCostBytes, p.Length)) / BytesPerMs;

    /// <summary>
    /// Yields the phases that write the new B-tree pages. Afterwards, either every page is stored or the attempt has failed.
    /// </summary>
    public IEnumerable<Phase> Run()
    {
        if (attempt.Keys.Exists(TreeRewriter.IsNeededFor))
        {
            foreach (var phase in new TreeRewriter(attempt, context, this).Run())
                yield return phase;
            if (!attempt.TryContinue())
                yield break;
        }
        EncodeRoots();
        attempt.ReserveLockTime(EstimatePutMs(_pages.Select(page => page.Value)));
        foreach (var phase in PutPages())
            yield return phase;
    }

    /// <summary>Queues a page for <see cref="PutPages"/>.</summary>
    public void Add(PageAddress address, TreeNode node) => _pages.Enqueue((address, node.Height, node.Encode()));

    /// <summary>Yields the phases that store the queued pages. The attempt fails unless all of them are stored.</summary>
    public IEnumerable<Phase> PutPages()
    {
        while (_pages.Count > 0 && attempt.TryContinue())
        {
            List<(PageAddress Address, int Height, byte[] Value)> round = [];
            var bytes = 0;
            while (!IsRoundFull(round.Count, bytes) && _pages.Count > 0)
            {
                round.Add(_pages.Dequeue());
                bytes += round[^1].Value.Length;
            }
            var requests = round.ConvertAll(page =>
                (page.Address.ToKey(), Operation.Put(page.Value) with { FreesSpace = freesSpace })
            );
            var puts = new Phase(requests, attempt.RemainingUntilCommitMs) { IsUrgent = true };
            yield return puts;
            foreach (var (page, result) in round.Zip(puts.Results))
            {
                if (result.Kind == ResultKind.Unknown)
                    _pages.Enqueue(page);
                else if (attempt.HasSucceeded(result, page.Address.Collection))
                    page.Address.AddTo(context.Pages, TreeNode.Decode(page.Value, page.Height));
            }
        }
        if (_pages.Count > 0)
            attempt.Fail();
    }

    // Encodes the changed B-tree roots. Nodes stored inline in a root move to separate pages if they do not fit into the commit
    // record.
    private void EncodeRoots()
    {
        var limits = context.Limits;
        var freeBytes = limits.MaxLoggedBytes - CommitRecord.MaxWriteOverheadBytes;
        foreach (var key in attempt.Keys.Where(key => key.HasChanges))
            freeBytes -= key.Key.Length + (key.Changes.Current.Value?.Length ?? 0) + CommitRecord.MaxWriteOverheadBytes;
        foreach (var key in attempt.Keys.Where(IsNeededFor))
        {
            if (key.Changes.ChangedTree is not { } root)
                continue;
            var id = root.Id != 0 ? root.Id : context.CreateRandomId() | 1;
            if (HasLeftLeavesBehind(key, root))
                root = root with { Indexes = [MiddleToPages(key.Key, id, root.Indexes[0], start: 0, root.Length)] };
            var maxBytes = Math.Min(Math.Min(TreeRoot.MaxInlineBytes, limits.MaxValueBytes), freeBytes / 2);
            var value = root.InlineBytes <= maxBytes ? (root with { Id = id }).Encode() : null;
            if (value is null || value.Length > maxBytes)
            {
                root = root with { Id = id, Indexes = Array.ConvertAll(root.Indexes, index => ToPage(key.Key, id, index)) };
                value = root.Encode();
            }
            freeBytes -= value.Length - TreeRoot.MaxPagedBytes;
            key.Changes.SetEncodedTree(value);
        }
    }

    private static bool IsRoundFull(int pages, int bytes) =>
        bytes >= PageSet.MaxBytesPerRound || pages >= PageSet.MaxPagesPerRound;

    private bool HasLeftLeavesBehind(TransactionKey key, TreeRoot root) =>
        key.Changes.Current.ValueKind is ValueKind.List or ValueKind.Stream
        && root.Length > TreeRoot.GetCount(key.Read.Value)
        && CountInlineMiddle(root.Indexes[0], start: 0, root.Length) > context.Limits.PageBytes / PageBytesPerMiddleElement;

    // Returns true if a subtree contains neither the first nor the last element, nor a stream's trailing metadata.
    private static bool IsInMiddle(TreeChild child, long start, long length) => start > 0 && start + child.Count < length;

    private static long CountInlineMiddle(TreeChild child, long start, long length)
    {
        if (child.Node is not { } node)
            return 0;
        var count = node.Height == 0 && IsInMiddle(child, start, length) ? child.Count : 0;
        foreach (var each in node.Children)
        {
            count += CountInlineMiddle(each, start, length);
            start += each.Count;
        }
        return count;
    }

    private TreeChild MiddleToPages(Key key, UInt128 treeId, TreeChild child, long start, long length)
    {
        if (IsInMiddle(child, start, length))
            return ToPage(key, treeId, child);
        if (child.Node is not { Height: > 0 } node)
            return child;
        var children = new TreeChild[node.Children.Length];
        for (var i = 0; i < children.Length; i++)
        {
            children[i] = MiddleToPages(key, treeId, node.Children[i], start, length);
            start += children[i].Count;
        }
        return new TreeChild(child.Separator, new TreeNode(children));
    }

    /// <summary>Queues the inline nodes of a subtree as pages, and returns the reference to its top page.</summary>
    public TreeChild ToPage(Key key, UInt128 treeId, TreeChild child)
    {
        if (child.Node is not { } node)
            return child;
        if (node.Height > 0)
            node = new TreeNode(Array.ConvertAll(node.Children, each => each.Node is null ? each : ToPage(key, treeId, each)));
        _lastPageId++;
        Add(new PageAddress(key, treeId, _lastPageId), node);
        return child with { Node = null, PageId = _lastPageId, PageCount = node.PageCount + 1 };
    }
}
