using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// Reads the leaves of one B-tree index of a collection in order. Pages are immutable, so a complete scan is a snapshot. Garbage
/// collection can delete pages during the scan, unless the caller registered as a running backup before reading the root.
/// </summary>
/// <param name="key">The key of the collection.</param>
/// <param name="treeId">The <see cref="TreeRoot.Id"/>.</param>
/// <param name="index">The index to read. The first index of a root contains all data of the collection.</param>
/// <param name="timeoutMs">The timeout of each phase, in milliseconds.</param>
internal sealed class TreeScan(Key key, UInt128 treeId, TreeChild index, int timeoutMs)
{
    private const int MaxPagesPerRound = 64;

    // Detects repeated references to a page, with which a forged tree could make the scan nearly endless.
    private readonly HashSet<ulong> _visited = [];

    /// <summary>Gets the B-tree leaves read so far. The caller should drain the queue after each phase of the scan.</summary>
    public Queue<TreeNode> Leaves { get; } = new();

    /// <summary>Gets the result of the failed page read that ended the scan, or null if no read has failed.</summary>
    public OperationResult? Failure { get; private set; }

    /// <summary>Gets the description of the last absent or invalid B-tree page, or null.</summary>
    public string? Defect { get; private set; }

    /// <summary>Gets a value indicating whether the scan continues after an absent or invalid B-tree page.</summary>
    public bool SkipsDefects { get; init; }

    private bool HasEnded => Failure is not null || HasFatalDefect;

    private bool HasFatalDefect => Defect is not null && !SkipsDefects;

    public IEnumerable<Phase> Run() => Read([index]);

    // Reads the leaves below the given B-tree nodes, which must all have the same height.
    private IEnumerable<Phase> Read(TreeChild[] children)
    {
        var end = 0;
        for (var start = 0; start < children.Length && !HasEnded; start = end)
        {
            var limit = Math.Min(children.Length, start + MaxPagesPerRound);
            for (var bytes = 0L; end < limit && bytes < PageSet.MaxBytesPerRound; end++)
                bytes += children[end].Bytes;
            var round = children[start..end];
            var pages = Array.FindAll(round, child => child.Node is null);
            var gets = new Phase(Array.ConvertAll(pages, CreateGet), timeoutMs);
            if (pages.Length > 0)
                yield return gets;
            var nodes = Decode(round, gets.Results);
            if (round[0].Height == 0)
                nodes.ForEach(Leaves.Enqueue);
            foreach (var phase in Read([.. nodes.SelectMany(node => node.Children)]))
                yield return phase;
        }
    }

    private (Key, Operation) CreateGet(TreeChild page) => (PageKeys.Create(key, treeId, page.PageId), Operation.Get);

    private List<TreeNode> Decode(TreeChild[] children, OperationResult[] results)
    {
        var nodes = new List<TreeNode>(children.Length);
        var next = 0;
        foreach (var child in children)
        {
            var node = child.Node;
            if (node is null)
            {
                node = Decode(child, results[next]);
                next++;
            }
            if (node is not null)
                nodes.Add(node);
            else if (HasEnded)
                return [];
        }
        return nodes;
    }

    private TreeNode? Decode(TreeChild page, in OperationResult result)
    {
        try
        {
            if (result.Kind != ResultKind.Done)
                Failure = result;
            else if (result.Value is null)
                Defect = $"Page {page.PageId} does not exist.";
            else if (!_visited.Add(page.PageId))
                Defect = $"Page {page.PageId} occurs more than once.";
            else
                return TreeNode.Decode(page, result.Value);
        }
        catch (MalformedBytesException e)
        {
            Defect = e.Message;
        }
        return null;
    }
}
