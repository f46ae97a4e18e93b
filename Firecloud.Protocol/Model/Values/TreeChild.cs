namespace Firecloud.Protocol.Model;

/// <summary>
/// A reference to a subtree of a B+-tree. The subtree's top node is either inline (embedded in its parent) or stored in a
/// separate record, called a page.
/// </summary>
/// <remarks>
/// This is a reference type because every edit copies the child lists along its path, and references are cheaper to copy than
/// structs.
/// </remarks>
internal sealed record TreeChild
{
    /// <summary>The typical encoded size of a page reference in bytes, excluding the separator key.</summary>
    public const int OverheadBytes = 14;

    /// <summary>The memory usage of one child reference in a decoded tree node, in bytes.</summary>
    public const int MemoryBytes = 88;

    // The upper bound for decoded subtree counts and sizes. They are untrusted, and adding them up must not overflow.
    private const ulong MaxTotal = 1UL << 42;

    public TreeChild() { }

    /// <summary>Creates a reference to an inline node.</summary>
    public TreeChild(ArraySegment<byte> separator, TreeNode node)
    {
        Separator = separator;
        Node = node;
        Height = node.Height;
        Count = node.Count;
        Bytes = node.Bytes;
        PageCount = node.PageCount;
    }

    /// <summary>Gets a lower bound for the keys in the subtree. It has no meaning in the first child of a node.</summary>
    public ArraySegment<byte> Separator { get; init; }

    /// <summary>Gets the child node if it is embedded in its parent, or null if it is stored in a separate page.</summary>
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

    /// <summary>
    /// Decodes a subtree reference and its inline nodes. The nodes share the given buffer instead of copying it.
    /// </summary>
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

    /// <summary>Returns the page references in this subtree that can be reached without loading a page.</summary>
    public IEnumerable<TreeChild> GetPages() => Node is null ? [this] : Node.Children.SelectMany(child => child.GetPages());

    /// <summary>
    /// Checks that a loaded B+-tree node has the counts and size that this reference records, and returns the node.
    /// </summary>
    /// <exception cref="MalformedBytesException">The totals differ.</exception>
    public TreeNode Verify(TreeNode node) =>
        (node.Height, node.Count, node.Bytes, node.PageCount + 1) == (Height, Count, Bytes, PageCount)
            ? node
            : throw new MalformedBytesException($"Page {PageId} does not match its parent.");
}
