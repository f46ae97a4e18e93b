using System.Buffers.Binary;

namespace Firecloud.Protocol.Model;

/// <summary>
/// Defines the reserved keys that store the B+-tree pages of collections. A page key consists of a fixed prefix, the
/// length-prefixed collection key, the tree ID and the page ID. Numbers are big-endian, so the pages sort by collection and then
/// by tree.
/// </summary>
internal static class PageKeys
{
    private const int TreeIdBytes = 16;
    private const int IdBytes = TreeIdBytes + sizeof(ulong);

    public static ReadOnlySpan<byte> Prefix => "\0firecloud\0page\0"u8;

    /// <summary>Gets the interval that contains the keys of all B+-tree pages.</summary>
    public static KeyInterval Interval { get; } = KeyInterval.ForPrefix(Prefix.ToArray());

    private static int KeyOffset => Prefix.Length + sizeof(int);

    /// <summary>Returns the key interval that contains all pages of a collection's current and former B+-trees.</summary>
    public static KeyInterval GetInterval(Key key) => KeyInterval.ForPrefix(Create(key, 0, 0).Bytes[..^IdBytes]);

    public static Key Create(Key key, UInt128 treeId, ulong pageId)
    {
        byte[] bytes = [.. Prefix, .. stackalloc byte[sizeof(int)], .. key.Span, .. stackalloc byte[IdBytes]];
        BinaryPrimitives.WriteInt32BigEndian(bytes.AsSpan(Prefix.Length), key.Length);
        BinaryPrimitives.WriteUInt128BigEndian(bytes.AsSpan(^IdBytes), treeId);
        BinaryPrimitives.WriteUInt64BigEndian(bytes.AsSpan(^sizeof(ulong)), pageId);
        return new Key(bytes);
    }

    /// <summary>Returns true if the bytes are the key of a B+-tree page.</summary>
    public static bool Contains(ReadOnlySpan<byte> key) =>
        key.Length > KeyOffset + IdBytes
        && key.StartsWith(Prefix)
        && BinaryPrimitives.ReadInt32BigEndian(key[Prefix.Length..]) == key.Length - KeyOffset - IdBytes;

    /// <summary>Returns the key of the collection to which a B+-tree page belongs. Any other key is returned unchanged.</summary>
    public static ReadOnlySpan<byte> GetCollectionKey(ReadOnlySpan<byte> key) => Contains(key) ? key[KeyOffset..^IdBytes] : key;

    public static bool TryParse(ReadOnlySpan<byte> page, out Key key, out UInt128 treeId, out ulong pageId)
    {
        key = default;
        treeId = 0;
        pageId = 0;
        if (!Contains(page))
            return false;
        key = new Key(GetCollectionKey(page).ToArray());
        treeId = BinaryPrimitives.ReadUInt128BigEndian(page[^IdBytes..]);
        pageId = BinaryPrimitives.ReadUInt64BigEndian(page[^sizeof(ulong)..]);
        return true;
    }
}
