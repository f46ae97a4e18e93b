using System.Text;

namespace Firecloud.Protocol.Model;

/// <summary>
/// Maps the names in a database to stored keys. Databases 1 to 15 have the prefix <c>\0db\0</c>, the decimal number and a zero
/// byte. Database 0 has no prefix. The prefix is outside <see cref="ReservedKeys"/>, which backups skip.
/// </summary>
internal static class DatabaseKeys
{
    public const int Count = 16;

    public const string Error = "Names that start with '\\0db\\0' are reserved for numbered databases. Choose another name.";

    private static readonly byte[][] Prefixes = [.. Numbers.Select(n => n == 0 ? [] : Encoding.ASCII.GetBytes($"\0db\0{n}\0"))];

    public static IEnumerable<int> Numbers => Enumerable.Range(0, Count);

    /// <summary>Gets the stored keys of all databases other than 0.</summary>
    public static KeyInterval Interval { get; } = KeyInterval.ForPrefix(Prefix.ToArray());

    private static ReadOnlySpan<byte> Prefix => "\0db\0"u8;

    public static bool Exists(long database) => database is >= 0 and < Count;

    public static bool Contains(ReadOnlySpan<byte> key) => key.StartsWith(Prefix);

    /// <summary>Returns the database of a stored key, or 0 if the key has no valid prefix.</summary>
    public static int GetNumber(ReadOnlySpan<byte> key)
    {
        if (!Contains(key))
            return 0;
        for (var database = 1; database < Count; database++)
        {
            if (key.StartsWith(Prefixes[database]))
                return database;
        }
        return 0;
    }

    /// <summary>Returns the name of a key within its database. Rights, the size limit and the hash slot use the name.</summary>
    public static ReadOnlySpan<byte> TrimPrefix(ReadOnlySpan<byte> key) =>
        Contains(key) ? key[Prefixes[GetNumber(key)].Length..] : key;

    /// <inheritdoc cref="TrimPrefix"/>
    public static byte[] ToName(byte[] key) => Contains(key) ? TrimPrefix(key).ToArray() : key;

    /// <inheritdoc cref="TrimPrefix"/>
    public static Key ToName(Key key) => Contains(key.Span) ? new Key(ToName(key.Bytes)) : key;

    /// <summary>Returns the stored key for a name, which is not validated.</summary>
    public static byte[] ToKey(int database, byte[] name) => database == 0 ? name : [.. Prefixes[database], .. name];

    /// <summary>Returns the stored keys for an interval of names.</summary>
    public static KeyInterval ToKeys(int database, KeyInterval names) =>
        new(
            ToKey(database, names.Start),
            names.End is { } end ? ToKey(database, end) : KeyInterval.ForPrefix(Prefixes[database]).End
        );

    /// <summary>Reverses <see cref="ToKeys"/> for a database other than 0.</summary>
    public static KeyInterval ToNames(KeyInterval keys) =>
        new(ToName(keys.Start), GetNumber(keys.End) == 0 ? null : ToName(keys.End!));
}
