using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>
/// Searches the counted B+-trees of one collection. If a page is missing, the result of a method is incomplete, so the caller
/// must call <see cref="PageSet.ThrowIfMissing"/> before it uses the result.
/// </summary>
/// <param name="Key">The key of the collection.</param>
/// <param name="TreeId">The <see cref="TreeRoot.Id"/>.</param>
/// <param name="Pages">The source of the pages.</param>
internal sealed record TreeReader(Key Key, UInt128 TreeId, PageSet Pages)
{
    public TreeNode? Load(TreeChild child) => Pages.Load(Key, TreeId, child);

    /// <summary>Returns the entry at a position within the tree.</summary>
    public TreeEntry GetAt(TreeChild tree, long position)
    {
        var node = Load(tree);
        while (node is { Height: > 0, Children: var children })
        {
            var i = 0;
            for (; position >= children[i].Count; i++)
                position -= children[i].Count;
            node = Load(children[i]);
        }
        if (node is null)
            return default;
        var remaining = TreeEntry.Skip(node.Entries, position);
        return TreeEntry.Read(ref remaining);
    }

    /// <summary>Returns the size of the leaves that hold the positions [start, end), without reading a leaf.</summary>
    public long GetLeafBytes(TreeChild tree, long start, long end)
    {
        if (Math.Max(start, 0) >= Math.Min(end, tree.Count))
            return 0;
        if (tree.Height == 0 || (start <= 0 && end >= tree.Count))
            return tree.Bytes;
        var bytes = 0L;
        foreach (var child in (Load(tree)?.Children).AsSpan())
        {
            bytes += GetLeafBytes(child, start, end);
            start -= child.Count;
            end -= child.Count;
        }
        return bytes;
    }

    /// <summary>Appends the encoded entries at positions [start, end) to a list, as one byte segment per leaf.</summary>
    public void GetRuns(TreeChild tree, long start, long end, List<ArraySegment<byte>> runs)
    {
        if (Math.Max(start, 0) >= Math.Min(end, tree.Count))
            return;
        var node = Load(tree);
        Pages.CountScan(Key, node?.Size ?? 0);
        if (node is { Height: 0 })
        {
            var tailBytes = end < node.Count ? TreeEntry.Skip(node.Entries, end).Count : 0;
            runs.Add(TreeEntry.Skip(node.Entries, start)[..^tailBytes]);
        }
        foreach (var child in (node?.Children).AsSpan())
        {
            GetRuns(child, start, end, runs);
            start -= child.Count;
            end -= child.Count;
        }
    }
}
