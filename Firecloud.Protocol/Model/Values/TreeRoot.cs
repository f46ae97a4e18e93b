using System.Buffers.Binary;
using System.Collections.Immutable;

namespace Firecloud.Protocol.Model;

/// <summary>
/// The B+-tree root of a list or a large collection, stored as the value of the collection's key. See
/// docs/internals/collections.md.
/// </summary>
/// <param name="Id">The random ID that is part of each page's key, or 0 until a new tree is committed.</param>
/// <param name="Indexes">The B+-trees. A sorted set has a second one, which is ordered by score.</param>
internal sealed record TreeRoot(UInt128 Id, TreeChild[] Indexes)
{
    /// <summary>The maximum encoded size of a B+-tree root whose nodes are all stored in separate pages, in bytes.</summary>
    public const int MaxPagedBytes = 96;

    /// <summary>
    /// The size in bytes above which a root's inline nodes move to pages, and above which a collection that is stored as one
    /// value can become a tree.
    /// </summary>
    public const int MaxInlineBytes = 16 << 10;

    // A collection with at most this many elements stays a single value unless it exceeds the value size limit. A few large
    // elements gain little from a tree, and writing a single value takes fewer round trips.
    private const int MaxFlatElements = 64;
    private const int MaxHeight = 48;

    /// <summary>The value of <see cref="StaleNames"/> in a tree that has none.</summary>
    public static readonly ImmutableSortedSet<HashedName> NoNames = ImmutableSortedSet.Create(HashedName.Order);

    /// <summary>Gets the number of elements.</summary>
    public long Count => Indexes[^1].Count;

    /// <summary>Gets the tree whose pages an uncommitted copy still uses, or null if the pages are its own.</summary>
    public (Key Key, UInt128 Id)? Origin { get; init; }

    /// <summary>Gets the members that an uncommitted sorted set has removed only from its index by score.</summary>
    public ImmutableSortedSet<HashedName> StaleNames { get; init; } = NoNames;

    /// <summary>Gets a value indicating whether pages must be rewritten before the root can be encoded.</summary>
    public bool NeedsRewrite => Origin is not null || !StaleNames.IsEmpty;

    /// <summary>Gets the number of a stream's records that follow its entries, or 0 for any other type.</summary>
    public long StateCount { get; init; }

    /// <summary>Gets the number of elements that users see. In a stream, these are the entries.</summary>
    public long Length => Count - StateCount;

    /// <summary>Gets a value indicating whether entries have been added to a stream since its root was decoded.</summary>
    public bool HasNewEntries { get; init; }

    /// <summary>Gets the total size of all leaves, in bytes.</summary>
    public long Bytes => Indexes.Sum(index => index.Bytes);

    /// <summary>Gets the number of pages that are reachable from the root.</summary>
    public long PageCount => Indexes.Sum(index => index.PageCount);

    /// <summary>Gets the approximate size of the inline nodes, in bytes.</summary>
    public long InlineBytes => Indexes.Sum(index => index.Node?.InlineBytes ?? 0);

    /// <summary>
    /// Returns true if a hash, set or sorted set has grown too large for a single value and should become a B+-tree.
    /// </summary>
    public static bool IsNeededFor(ReadOnlySpan<byte> flat, int maxValueBytes) =>
        flat.Length > maxValueBytes || (flat.Length > MaxInlineBytes && HashValue.CountFields(flat) > MaxFlatElements);

    /// <summary>
    /// Reads the <see cref="Length"/> from the first eight bytes of an encoded root. Returns 0 if the value is too short.
    /// </summary>
    public static long GetCount(ReadOnlySpan<byte> value) => BinaryPrimitives.TryReadInt64LittleEndian(value, out var n) ? n : 0;

    /// <summary>Returns the <see cref="PageCount"/> from the header of a root, or 0 for any other value.</summary>
    public static long GetPageCount(ValueKind kind, ReadOnlySpan<byte> value) =>
        ValueKinds.IsTree(kind) && value.Length >= 2 * sizeof(long)
            ? Math.Max(0, BinaryPrimitives.ReadInt64LittleEndian(value[sizeof(long)..]))
            : 0;

    /// <summary>Returns the <see cref="Bytes"/> of a valid root, or the length of any other value.</summary>
    public static long GetDataBytes(ValueKind kind, byte[]? value)
    {
        try
        {
            return ValueKinds.IsTree(kind) && value is [_, ..] ? Decode(kind, value).Bytes : value?.Length ?? 0;
        }
        catch (MalformedBytesException)
        {
            return value!.Length;
        }
    }

    /// <summary>Decodes a B+-tree root. Its inline nodes share the given array instead of copying it.</summary>
    /// <exception cref="MalformedBytesException">The value is not a valid root of the given kind.</exception>
    public static TreeRoot Decode(ValueKind kind, byte[] value)
    {
        var reader = new ByteReader(value, 0, 0);
        var length = (long)reader.ReadFixed64();
        var pageCount = (long)reader.ReadFixed64();
        var id = new UInt128(reader.ReadFixed64(), reader.ReadFixed64());
        var remaining = new ArraySegment<byte>(value)[^reader.Remaining.Length..];
        var indexes = new TreeChild[GetIndexCount(kind)];
        for (var i = 0; i < indexes.Length; i++)
        {
            if (remaining is not [<= MaxHeight and var height, ..])
                throw new MalformedBytesException($"The height of the tree is missing or exceeds {MaxHeight}.");
            remaining = remaining[1..];
            indexes[i] = TreeChild.Read(ref remaining, height, mayBeInline: true);
        }
        var root = new TreeRoot(id, indexes) { StateCount = indexes[0].Count - length };
        var hasValidLength = Array.TrueForAll(indexes, index => IsValidLength(kind, length, index.Count));
        return remaining.Count == 0 && id != 0 && root.PageCount == pageCount && hasValidLength
            ? root
            : throw new MalformedBytesException("The header of the root does not match its contents.");
    }

    /// <summary>Returns true if a value is small enough for a root, and <see cref="Decode"/> would find elements in it.</summary>
    /// <remarks>The method allocates nothing, because the decoded nodes of a forged root can have 50 times its size.</remarks>
    public static bool IsWellFormed(ValueKind kind, ReadOnlySpan<byte> value)
    {
        if (value.Length > MaxInlineBytes)
            return false;
        try
        {
            var reader = new ByteReader(value, 0, 0);
            var length = (long)reader.ReadFixed64();
            var missingPages = (long)reader.ReadFixed64();
            var id = new UInt128(reader.ReadFixed64(), reader.ReadFixed64());
            for (var index = 0; index < GetIndexCount(kind); index++)
            {
                var height = reader.ReadByte();
                if (height > MaxHeight)
                    return false;
                var totals = TreeTotals.ReadChild(ref reader, height);
                if (!IsValidLength(kind, length, totals.Count))
                    return false;
                missingPages -= totals.PageCount;
            }
            return reader.AtEnd && id != 0 && missingPages == 0;
        }
        catch (MalformedBytesException)
        {
            return false;
        }
    }

    public byte[] Encode()
    {
        var writer = new ByteWriter(0, 0, (int)InlineBytes + MaxPagedBytes);
        writer.WriteFixed64((ulong)Length);
        writer.WriteFixed64((ulong)PageCount);
        writer.WriteFixed64((ulong)(Id >> 64));
        writer.WriteFixed64((ulong)Id);
        foreach (var index in Indexes)
        {
            writer.WriteByte((byte)index.Height);
            (index with { Separator = default }).Write(writer);
        }
        return writer.ToArray();
    }

    /// <summary>
    /// Returns a placeholder value for a modified tree that is not committed yet. It contains only the element count.
    /// </summary>
    public byte[] CreatePlaceholder()
    {
        var value = new byte[MaxPagedBytes];
        BinaryPrimitives.WriteInt64LittleEndian(value, Length);
        return value;
    }

    /// <summary>Estimates the size of the pages that the commit must rewrite, in bytes.</summary>
    /// <param name="pageBytes">The value of <see cref="SizeLimits.PageBytes"/>.</param>
    public long GetRewriteBytes(int pageBytes)
    {
        var copiedBytes = Origin is null ? 0 : Math.Max(Bytes, PageCount * (pageBytes / 4));
        return copiedBytes + Math.Min(Indexes[0].Bytes, (long)StaleNames.Count * pageBytes);
    }

    /// <summary>Returns the pages to which the root and its inline nodes refer.</summary>
    public IEnumerable<TreeChild> GetPages() => Indexes.SelectMany(index => index.GetPages());

    private static int GetIndexCount(ValueKind kind) => kind == ValueKind.SortedSetTree ? 2 : 1;

    private static bool IsValidLength(ValueKind kind, long length, long count) =>
        kind == ValueKind.Stream ? length >= 0 && length <= count : length == count;
}
