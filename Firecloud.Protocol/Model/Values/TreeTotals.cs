namespace Firecloud.Protocol.Model;

/// <summary>The totals of an encoded subtree, which are computed without creating its nodes.</summary>
/// <param name="Count">The <see cref="TreeChild.Count"/>.</param>
/// <param name="Bytes">The <see cref="TreeChild.Bytes"/>.</param>
/// <param name="PageCount">The <see cref="TreeChild.PageCount"/>.</param>
internal readonly record struct TreeTotals(long Count, long Bytes, long PageCount)
{
    /// <summary>Reads a subtree reference of a root. The method accepts the same bytes as <see cref="TreeChild.Read"/>.</summary>
    /// <exception cref="MalformedBytesException">The bytes are not a valid reference.</exception>
    public static TreeTotals ReadChild(ref ByteReader reader, int height)
    {
        reader.ReadSpan(); // Skip the separator.
        var inline = reader.ReadSpan();
        if (!inline.IsEmpty)
            return height == 0 ? ReadLeaf(inline) : ReadInterior(inline, height);
        reader.ReadFixed64(); // Skip the page ID.
        return new TreeTotals(
            TreeChild.CheckTotal(reader.ReadVarint()),
            TreeChild.CheckTotal(reader.ReadVarint()),
            height == 0 ? 1 : TreeChild.CheckTotal(reader.ReadVarint())
        );
    }

    private static TreeTotals ReadInterior(ReadOnlySpan<byte> node, int height)
    {
        var reader = new ByteReader(node, 0, 0);
        var sum = default(TreeTotals);
        for (var children = 0; children < TreeNode.MaxChildren && !reader.AtEnd; children++)
        {
            var child = ReadChild(ref reader, height - 1);
            sum = new TreeTotals(
                TreeChild.CheckTotal((ulong)(sum.Count + child.Count)),
                TreeChild.CheckTotal((ulong)(sum.Bytes + child.Bytes)),
                sum.PageCount + child.PageCount
            );
        }
        return reader.AtEnd ? sum : throw new MalformedBytesException($"A node has more than {TreeNode.MaxChildren} children.");
    }

    private static TreeTotals ReadLeaf(ReadOnlySpan<byte> node) => new(TreeNode.CountEntries(node), node.Length, PageCount: 0);
}
