namespace Firecloud.Protocol.Model;

/// <summary>A reference to a subtree, whose top node is either inline or stored in a page.</summary>
internal readonly record struct TreeChild
{
    /// <summary>The typical encoded size of a reference to a page without its separator, in bytes.</summary>
    public const int OverheadBytes = 14;

    // Keeps the sums of untrusted totals from overflowing.
    private const ulong MaxTotal = 1UL << 42;

    /// <summary>Creates a reference to an inline node.</summary>
    public TreeChild(ArraySegment<byte> separator, TreeNode node) =>
        (Separator, Node, Height, Count, Bytes, PageCount) = (
            separator,
            node,
            node.Height,
            node.Count,
            node.Bytes,
            node.PageCount
        );

    /// <summary>Gets a lower bound for the keys in the subtree. It has no meaning in the first child of a node.</summary>
    public ArraySegment<byte> Separator { get; init; }

    /// <summary>Gets the inline node, or null if the node is a page.</summary>
    public TreeNode? Node { get; init; }

    public ulong PageId { get; init; }

    /// <summary>Gets the height of the subtree, which is 0 for a leaf.</summary>
    public int Height { get; init; }

    /// <summary>Gets the number of entries in the subtree.</summary>
    public long Count { get; init; }

    /// <summary>Gets the total size of the subtree's leaves, in bytes.</summary>
    public long Bytes { get; init; }

    /// <summary>Gets the number of pages in the subtree, including its top node.</summary>
    public long PageCount { get; init; }

    /// <summary>Reads a reference and its inline nodes, which refer to the given bytes.</summary>
    /// <exception cref="MalformedBytesException">The bytes are not a valid reference.</exception>
    public static TreeChild Read(ref ArraySegment<byte> remaining, int height, bool mayBeInline)
    {
        var separator = TreeNode.ReadSegment(ref remaining);
        if (TreeNode.ReadSegment(ref remaining) is { Count: > 0 } inline)
            return mayBeInline
                ? new TreeChild(separator, TreeNode.Decode(inline, height, isInline: true))
                : throw new MalformedBytesException("A page contains an inline node.");
        var reader = new ByteReader(remaining, 0, 0);
        var child = new TreeChild
        {
            Separator = separator,
            Height = height,
            PageId = reader.ReadFixed64(),
            Count = CheckTotal(reader.ReadVarint()),
            Bytes = CheckTotal(reader.ReadVarint()),
            PageCount = height == 0 ? 1 : CheckTotal(reader.ReadVarint()),
        };
        remaining = remaining[^reader.Remaining.Length..];
        return child;
    }

    public static long CheckTotal(ulong total) =>
        total is > 0 and < MaxTotal ? (long)total : throw new MalformedBytesException($"A subtree has the invalid size {total}.");

    public void Write(ByteWriter writer)
    {
        writer.WriteBytes(Separator);
        writer.WriteBytes(Node?.Encode() ?? []);
        if (Node is not null)
            return;
        writer.WriteFixed64(PageId);
        writer.WriteVarint((ulong)Count);
        writer.WriteVarint((ulong)Bytes);
        if (Height > 0)
            writer.WriteVarint((ulong)PageCount);
    }

    /// <summary>Returns the topmost pages of the subtree.</summary>
    public IEnumerable<TreeChild> GetPages() => Node is null ? [this] : Node.Children.SelectMany(child => child.GetPages());

    /// <summary>Returns the node of this reference's page after verifying that it has the expected totals.</summary>
    /// <exception cref="MalformedBytesException">The totals differ.</exception>
    public TreeNode Verify(TreeNode node) =>
        (node.Height, node.Count, node.Bytes, node.PageCount + 1) == (Height, Count, Bytes, PageCount)
            ? node
            : throw new MalformedBytesException($"Page {PageId} does not match its parent.");
}
