using System.Buffers.Binary;

namespace Firecloud.Protocol.Model;

/// <summary>
/// Defines the reserved keys that store the pages of trees. The prefix is followed by the length and the bytes of the
/// collection's key, the tree ID and the page ID. Numbers are big-endian, so the pages of a key and of a tree are adjacent.
/// </summary>
internal static class PageKeys
{
    private const int TreeIdBytes = 16;
    private const int IdBytes = TreeIdBytes + sizeof(ulong);

    public static ReadOnlySpan<byte> Prefix => "\0firecloud\0page\0"u8;

    /// <summary>Gets the interval that contains the keys of all pages.</summary>
    public static KeyInterval Interval { get; } = KeyInterval.ForPrefix(Prefix.ToArray());

    private static int KeyOffset => Prefix.Length + sizeof(int);

    /// <summary>Returns the interval that contains the pages of all trees that a key has had.</summary>
    public static KeyInterval GetInterval(Key key) => KeyInterval.ForPrefix(Create(key, 0, 0).Bytes[..^IdBytes]);

    public static Key Create(Key key, UInt128 treeId, ulong pageId)
    {
        byte[] bytes = [.. Prefix, .. stackalloc byte[sizeof(int)], .. key.Span, .. stackalloc byte[IdBytes]];
        BinaryPrimitives.WriteInt32BigEndian(bytes.AsSpan(Prefix.Length), key.Length);
        BinaryPrimitives.WriteUInt128BigEndian(bytes.AsSpan(^IdBytes), treeId);
        BinaryPrimitives.WriteUInt64BigEndian(bytes.AsSpan(^sizeof(ulong)), pageId);
        return new Key(bytes);
    }

    /// <summary>Returns true if the bytes are the key of a page.</summary>
    public static bool Contains(ReadOnlySpan<byte> key) =>
        key.Length > KeyOffset + IdBytes
        && key.StartsWith(Prefix)
        && BinaryPrimitives.ReadInt32BigEndian(key[Prefix.Length..]) == key.Length - KeyOffset - IdBytes;

    /// <summary>Returns the key of the collection to which a page belongs. Any other key is returned unchanged.</summary>
    public static ReadOnlySpan<byte> GetCollectionKey(ReadOnlySpan<byte> key) => Contains(key) ? key[KeyOffset..^IdBytes] : key;

    public static bool TryParse(ReadOnlySpan<byte> page, out Key key, out UInt128 treeId, out ulong pageId)
    {
        (key, treeId, pageId) = (default, 0, 0);
        if (!Contains(page))
            return false;
        key = new Key(GetCollectionKey(page).ToArray());
        treeId = BinaryPrimitives.ReadUInt128BigEndian(page[^IdBytes..]);
        pageId = BinaryPrimitives.ReadUInt64BigEndian(page[^sizeof(ulong)..]);
        return true;
    }
}
