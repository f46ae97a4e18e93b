using System.Buffers.Binary;
using System.Text;

namespace Firecloud.Protocol.Model;

/// <summary>Defines the key prefix that is reserved for Firecloud's internal data and for locks.</summary>
internal static class ReservedKeys
{
    public const string Error = "Keys that start with '\\0firecloud\\0' are reserved for internal use. Choose another key.";

    private static ReadOnlySpan<byte> Prefix => "\0firecloud\0"u8;

    /// <summary>
    /// Gets the prefix of reserved keys that are placed in a specific shard. The four bytes after the prefix are used as the
    /// <see cref="Key.HashSlot"/>.
    /// </summary>
    public static ReadOnlySpan<byte> InShardPrefix => "\0firecloud\0shard\0"u8;

    /// <summary>Gets the interval that contains exactly the reserved keys.</summary>
    public static KeyInterval Interval { get; } = KeyInterval.ForPrefix(Prefix.ToArray());

    /// <summary>Gets the key of the cluster's configuration.</summary>
    public static Key Configuration { get; } = CreateInHashSlot(0, "configuration"u8);

    /// <summary>Returns true if the key is reserved, which means that clients cannot use it for data.</summary>
    /// <param name="key">The key to test.</param>
    public static bool Contains(Key key) => Contains(key.Span);

    /// <inheritdoc cref="Contains(Key)"/>
    public static bool Contains(ReadOnlySpan<byte> key) => key.StartsWith(Prefix);

    /// <summary>Creates a key with the reserved prefix.</summary>
    /// <param name="name">The name that follows the prefix.</param>
    public static Key Create(string name) => new([.. Prefix, .. Encoding.UTF8.GetBytes(name)]);

    /// <summary>Creates a reserved key with the given <see cref="Key.HashSlot"/>.</summary>
    public static Key CreateInHashSlot(int hashSlot, ReadOnlySpan<byte> name)
    {
        byte[] key = [.. InShardPrefix, .. stackalloc byte[sizeof(uint)], .. name];
        BinaryPrimitives.WriteInt32BigEndian(key.AsSpan(InShardPrefix.Length), hashSlot);
        return new Key(key);
    }
}
