// A counted B+-tree (Comer 1979) with path copying (Rodeh 2008). Every change is expressed in positions, so lists and ordered
// collections share the code. A batch of changes copies each affected node once.
using System.Runtime.InteropServices;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>Inserts one entry before a position, or removes entries starting at a position.</summary>
/// <param name="Position">The zero-based position in the tree before any change of the batch.</param>
/// <param name="RemovedCount">The number of entries to remove, or 0 for an insertion.</param>
/// <param name="Entry">The entry to insert.</param>
internal readonly record struct TreeChange(long Position, long RemovedCount, TreeEntry Entry = default) : IComparable<TreeChange>
{
    public long End => Position + RemovedCount;

    /// <summary>Orders changes by key, and puts an insertion before the removal of the entry that it replaces.</summary>
    public int CompareTo(TreeChange other) =>
        Entry.Key.AsSpan().SequenceCompareTo(other.Entry.Key) is not 0 and var order
            ? order
            : RemovedCount.CompareTo(other.RemovedCount);
}

/// <summary>Creates modified copies of B+-trees. New nodes are held inline in their parents, not in separate pages.</summary>
internal readonly struct TreeEditor(TreeReader reader)
{
    private const int MaxLengthPrefixBytes = 10;

    /// <summary>Gets the tree that has no entries.</summary>
    public static TreeChild Empty { get; } = new(default, new TreeNode(ArraySegment<byte>.Empty, 0));

    private int PageBytes => reader.Pages.Limits.PageBytes;

    /// <summary>Applies changes that are in ascending order. The result is invalid if a page is missing.</summary>
    public TreeChild Apply(TreeChild tree, ReadOnlySpan<TreeChange> changes)
    {
        List<TreeChild> level = [];
        Apply(tree, 0, changes, level);
        while (level.Count > 1)
        {
            var children = CollectionsMarshal.AsSpan(level);
            level = [];
            AddInteriorNodes(default, children, level);
        }
        var top = level.Count == 0 ? Empty : level[0];
        while (top.Node is { Children: [var only] })
            top = only;
        return top;
    }

    // An insertion between two children goes into the left one if its key is below the separator of the right one.
    private static bool Precedes(in TreeChange change, long end, TreeChild next) =>
        change.Position < end || (change.End == end && change.Entry.Key.AsSpan().SequenceCompareTo(next.Separator) < 0);

    private static (ArraySegment<byte> Entries, long Count) EditLeaf(TreeNode leaf, long start, ReadOnlySpan<TreeChange> changes)
    {
        var capacity = leaf.Size;
        foreach (ref readonly var change in changes)
            capacity += change.Entry.Key.Count + change.Entry.Value.Count + (2 * MaxLengthPrefixBytes);
        var writer = new ByteWriter(0, 0, capacity);
        var remaining = leaf.Entries;
        var position = start;
        var count = leaf.Count;
        foreach (ref readonly var change in changes)
        {
            var rest = TreeEntry.Skip(remaining, change.Position - position);
            writer.WriteRaw(remaining[..^rest.Count]);
            position = Math.Max(position, change.Position);
            var removedCount = Math.Max(0, Math.Min(change.End, start + leaf.Count) - position);
            remaining = TreeEntry.Skip(rest, removedCount);
            position += removedCount;
            count -= removedCount;
            if (change.RemovedCount > 0)
                continue;
            writer.WriteBytes(change.Entry.Key);
            writer.WriteBytes(change.Entry.Value);
            count++;
        }
        writer.WriteRaw(remaining);
        return (writer.Detach(), count);
    }

    // Applies changes to the subtree that starts at the given position, and appends the resulting subtrees to the list.
    private void Apply(TreeChild tree, long start, ReadOnlySpan<TreeChange> changes, List<TreeChild> output)
    {
        if (changes is [{ RemovedCount: > 0 } removal] && removal.Position <= start && removal.End >= start + tree.Count)
            return;
        if (changes.IsEmpty || reader.Load(tree) is not { } node)
        {
            output.Add(tree);
            return;
        }
        if (tree.Node is null)
            reader.Pages.OnReplaced(new PageAddress(reader.Key, reader.TreeId, tree.PageId));
        if (node.Height == 0)
        {
            var (entries, count) = EditLeaf(node, start, changes);
            AddLeaves(tree.Separator, entries, count, output);
        }
        else
        {
            AddInteriorNodes(tree.Separator, CollectionsMarshal.AsSpan(EditChildren(node.Children, start, changes)), output);
        }
    }

    private List<TreeChild> EditChildren(ReadOnlySpan<TreeChild> children, long start, ReadOnlySpan<TreeChange> changes)
    {
        var output = new List<TreeChild>(children.Length + 1);
        var copiedCount = 0;
        for (var i = 0; i < children.Length && !changes.IsEmpty; start += children[i++].Count)
        {
            var end = start + children[i].Count;
            var count = 0;
            while (count < changes.Length && (i == children.Length - 1 || Precedes(changes[count], end, children[i + 1])))
                count++;
            if (count == 0)
                continue;
            output.AddRange(children[copiedCount..i]);
            copiedCount = i + 1;
            Apply(children[i], start, changes[..count], output);
            changes = changes[(changes[count - 1].End > end ? count - 1 : count)..];
        }
        output.AddRange(children[copiedCount..]);
        MergeSmallNodes(output);
        return output;
    }

    private void MergeSmallNodes(List<TreeChild> children)
    {
        var span = CollectionsMarshal.AsSpan(children);
        var last = 0;
        var minBytes = PageBytes / 4;
        for (var i = 1; i < span.Length; i++)
        {
            var bytesPerChild = TreeChild.OverheadBytes + Math.Max(span[last].Separator.Count, span[i].Separator.Count);
            var hasSmallNode = IsSmall(span[last], bytesPerChild) || IsSmall(span[i], bytesPerChild);
            if (hasSmallNode && Merge(span[last], span[i]) is { } merged)
                span[last] = new TreeChild(span[last].Separator, merged);
            else if (++last != i)
                span[last] = span[i];
        }
        CollectionsMarshal.SetCount(children, Math.Min(last + 1, span.Length));

        // To avoid reading an interior page, estimate its size from the number of pages below it, which is an upper bound for its
        // number of children. Without the separators, every edit would read all half-full pages that have long keys.
        bool IsSmall(TreeChild child, int bytesPerChild) =>
            (child.Node?.Size ?? (child.Height == 0 ? child.Bytes : (child.PageCount - 1) * bytesPerChild)) < minBytes;
    }

    // Returns null if the nodes do not fit into one page.
    private TreeNode? Merge(TreeChild left, TreeChild right)
    {
        if (left.Height == 0 && left.Bytes + right.Bytes > PageBytes)
            return null;
        if (reader.Load(left) is not { } first || reader.Load(right) is not { } second)
            return null;
        reader.Pages.CountScan(reader.Key, second.Size);
        if (left.Height == 0)
            return new TreeNode((byte[])[.. first.Entries.AsSpan(), .. second.Entries.AsSpan()], first.Count + second.Count);
        if (first.Size + second.Size + right.Separator.Count > PageBytes)
            return null;
        List<TreeChild> children = [.. first.Children, .. second.Children];
        children[first.Children.Length] = second.Children[0] with { Separator = right.Separator };
        MergeSmallNodes(children);
        return new TreeNode([.. children]);
    }

    // Divides the entries into leaves of similar sizes. An entry that exceeds a page gets a leaf of its own.
    private void AddLeaves(ArraySegment<byte> separator, ArraySegment<byte> entries, long count, List<TreeChild> output)
    {
        while (entries.Count > PageBytes && count > 1)
        {
            var remaining = entries;
            var targetBytes = GetTargetBytes(entries.Count);
            var takenCount = 0;
            var next = TreeEntry.Read(ref remaining);
            TreeEntry last;
            int bytes;
            do
            {
                last = next;
                bytes = entries.Count - remaining.Count;
                takenCount++;
                next = TreeEntry.Read(ref remaining);
            } while (bytes < targetBytes && entries.Count - remaining.Count <= PageBytes);
            output.Add(new TreeChild(separator, new TreeNode(entries[..bytes].ToArray(), takenCount)));
            separator = next.Key[..Math.Min(next.Key.Count, next.Key.AsSpan().CommonPrefixLength(last.Key) + 1)].ToArray();
            entries = entries[bytes..];
            count -= takenCount;
        }
        if (count > 0)
            output.Add(new TreeChild(separator, new TreeNode(entries.Offset == 0 ? entries : entries.ToArray(), count)));
    }

    // A split gives each node at least two children, so the tree height stays logarithmic even if a separator key is larger than
    // a page.
    private void AddInteriorNodes(ArraySegment<byte> separator, Span<TreeChild> children, List<TreeChild> output)
    {
        var remainingBytes = 0L;
        foreach (var child in children)
            remainingBytes += child.Separator.Count + TreeChild.OverheadBytes;
        while (!children.IsEmpty)
        {
            var count = 0;
            var bytes = 0;
            var targetBytes = GetTargetBytes(remainingBytes);
            while (count < children.Length && (count < 2 || count == children.Length - 1 || bytes < targetBytes))
                bytes += children[count++].Separator.Count + TreeChild.OverheadBytes;
            children[0] = children[0] with { Separator = default };
            output.Add(new TreeChild(separator, CheckSize(new TreeNode(children[..count].ToArray()))));
            children = children[count..];
            separator = children.IsEmpty ? default : children[0].Separator;
            remainingBytes -= bytes;
        }
    }

    private long GetTargetBytes(long totalBytes) => totalBytes / ((totalBytes + PageBytes - 1) / PageBytes);

    private TreeNode CheckSize(TreeNode node) =>
        reader.Pages.Limits.MaxRecordBytes * 3 / 4 is var maxBytes && node.Size > maxBytes
            ? throw new CollectionRefusedException(
                reader.Key,
                $"needs {node.Size} bytes to distinguish members with the same prefix, but the limit is {maxBytes}",
                "Use shorter members."
            )
            : node;
}
