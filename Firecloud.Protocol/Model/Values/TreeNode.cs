namespace Firecloud.Protocol.Model;

/// <summary>
/// An immutable node of a B+-tree that tracks the entry count of each subtree. Leaves are kept in encoded form, which avoids an
/// allocation per entry. See docs/internals/collections.md.
/// </summary>
internal sealed class TreeNode
{
    // B+-tree nodes are searched linearly, so these limits bound the CPU time that a maliciously large node can cost. A
    // legitimate node stays below half of each limit.
    public const int MaxChildren = 1024;
    private const int MaxEntries = 4096;

    /// <summary>Creates a leaf.</summary>
    /// <param name="entries">The length-prefixed key and value of each entry.</param>
    /// <param name="count">The number of entries.</param>
    public TreeNode(ArraySegment<byte> entries, long count)
    {
        Entries = entries;
        Count = count;
        Bytes = entries.Count;
        Size = entries.Count;
        InlineBytes = entries.Count;
    }

    /// <summary>Creates an interior node from one or more children.</summary>
    public TreeNode(TreeChild[] children)
    {
        Children = children;
        Height = children[0].Height + 1;
        foreach (var child in children)
        {
            Count = TreeChild.CheckTotal((ulong)(Count + child.Count));
            Bytes = TreeChild.CheckTotal((ulong)(Bytes + child.Bytes));
            PageCount += child.PageCount;
            Size += child.Separator.Count + TreeChild.OverheadBytes;
            InlineBytes += child.Node?.InlineBytes ?? 0;
        }
        InlineBytes += Size;
    }

    /// <summary>Gets the encoded entries of a leaf.</summary>
    public ArraySegment<byte> Entries { get; }

    /// <summary>Gets the node's children. The array is empty for a leaf.</summary>
    public TreeChild[] Children { get; } = [];

    /// <inheritdoc cref="TreeChild.Height"/>
    public int Height { get; }

    /// <inheritdoc cref="TreeChild.Count"/>
    public long Count { get; }

    /// <inheritdoc cref="TreeChild.Bytes"/>
    public long Bytes { get; }

    /// <summary>Gets the number of pages below the node.</summary>
    public long PageCount { get; }

    /// <summary>Gets the approximate size of the node when encoded as a B+-tree page, in bytes.</summary>
    public int Size { get; }

    /// <summary>Gets the total <see cref="Size"/> of the node and its inline descendants.</summary>
    public long InlineBytes { get; }

    /// <summary>
    /// Decodes a B+-tree page and checks it against its parent's reference. The node shares the array instead of copying it.
    /// </summary>
    /// <exception cref="MalformedBytesException">The page is invalid or does not match the child.</exception>
    public static TreeNode Decode(TreeChild child, byte[] page) => child.Verify(Decode(page, child.Height));

    /// <summary>Decodes a node of the given height. The order of its keys is not validated.</summary>
    /// <exception cref="MalformedBytesException">The bytes are not a valid node.</exception>
    public static TreeNode Decode(ArraySegment<byte> bytes, int height, bool isInline = false)
    {
        if (height > 0)
        {
            List<TreeChild> children = [];
            do children.Add(TreeChild.Read(ref bytes, height - 1, mayBeInline: isInline));
            while (bytes.Count > 0 && children.Count < MaxChildren);
            return bytes.Count == 0
                ? new TreeNode([.. children])
                : throw new MalformedBytesException($"A node has more than {MaxChildren} children.");
        }
        return new TreeNode(bytes, CountEntries(bytes));
    }

    /// <summary>Returns the number of entries in an encoded leaf.</summary>
    /// <exception cref="MalformedBytesException">The bytes are not a valid leaf.</exception>
    public static int CountEntries(ReadOnlySpan<byte> leaf)
    {
        var reader = new ByteReader(leaf, 0, 0);
        var count = 0;
        for (; !reader.AtEnd && count < MaxEntries; count++)
        {
            reader.ReadSpan();
            reader.ReadSpan();
        }
        return reader.AtEnd ? count : throw new MalformedBytesException($"A leaf has more than {MaxEntries} entries.");
    }

    /// <summary>Reads a length-prefixed byte sequence without copying it.</summary>
    /// <exception cref="MalformedBytesException">The bytes are truncated.</exception>
    public static ArraySegment<byte> ReadSegment(ref ArraySegment<byte> remaining)
    {
        var reader = new ByteReader(remaining, 0, 0);
        var length = reader.ReadSpan().Length;
        var end = remaining.Count - reader.Remaining.Length;
        var segment = remaining.Slice(end - length, length);
        remaining = remaining.Slice(end);
        return segment;
    }

    public byte[] Encode()
    {
        if (Height == 0)
            return Entries.Count == Entries.Array!.Length ? Entries.Array : [.. Entries.AsSpan()];
        var writer = new ByteWriter(0, 0, (int)(InlineBytes + (Size / 2)));
        foreach (var child in Children)
            child.Write(writer);
        return writer.ToArray();
    }
}

/// <summary>A key-value pair in a B+-tree leaf.</summary>
internal readonly record struct TreeEntry(ArraySegment<byte> Key, ArraySegment<byte> Value)
{
    public static TreeEntry Read(ref ArraySegment<byte> remaining) =>
        new(TreeNode.ReadSegment(ref remaining), TreeNode.ReadSegment(ref remaining));

    /// <summary>Skips the given number of encoded leaf entries and returns the remaining bytes.</summary>
    public static ArraySegment<byte> Skip(ArraySegment<byte> entries, long count)
    {
        var reader = new ByteReader(entries, 0, 0);
        for (var i = 0; i < 2 * count; i++)
            reader.ReadSpan();
        return entries[^reader.Remaining.Length..];
    }
}
