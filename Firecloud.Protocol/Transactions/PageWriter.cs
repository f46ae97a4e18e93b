using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>Encodes the roots of the B-trees that a transaction attempt has changed, and stores their new pages.</summary>
/// <param name="attempt">The attempt, which holds the locks of the keys and receives the failures.</param>
/// <param name="context">The state that the client's transactions share.</param>
/// <param name="freesSpace">The value of <see cref="Operation.FreesSpace"/> for the pages.</param>
internal sealed class PageWriter(TransactionAttempt attempt, TransactionContext context, bool freesSpace)
{
    // A conservative estimate of the write throughput for B-tree pages.
    private const long BytesPerMs = 16 << 10;
    private const long MinCostBytes = 2 << 10;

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
        EncodeRoots();
        attempt.ReserveLockTime(EstimatePutMs(_pages.Select(page => page.Value)));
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
                    context.Pages?.Add(page.Address, TreeNode.Decode(page.Value, page.Height));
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

    private TreeChild ToPage(Key key, UInt128 treeId, TreeChild child)
    {
        if (child.Node is not { } node)
            return child;
        if (node.Height > 0)
            node = new TreeNode(Array.ConvertAll(node.Children, each => each.Node is null ? each : ToPage(key, treeId, each)));
        _lastPageId++;
        _pages.Enqueue((new PageAddress(key, treeId, _lastPageId), node.Height, node.Encode()));
        return child with { Node = null, PageId = _lastPageId, PageCount = node.PageCount + 1 };
    }
}
