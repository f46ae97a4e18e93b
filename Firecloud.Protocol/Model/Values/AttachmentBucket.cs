using System.Buffers.Binary;

namespace Firecloud.Protocol.Model;

/// <summary>
/// Encodes a bucket of <see cref="AttachmentKeys"/>: the size from which it must be pruned, followed by its keys. A listed key may
/// since have been deleted or overwritten.
/// </summary>
internal static class AttachmentBucket
{
    private const int HeaderBytes = sizeof(int);
    private const int MinPrunedBytes = 1024;

    /// <summary>Returns true if a bucket has doubled since it was last pruned.</summary>
    public static bool NeedsPruning(ReadOnlySpan<byte> value) =>
        BinaryPrimitives.TryReadInt32LittleEndian(value, out var prunedAtBytes)
        && value.Length >= Math.Max(MinPrunedBytes, prunedAtBytes);

    /// <summary>Encodes a bucket whose keys are all attached, or returns null if there are none.</summary>
    public static byte[]? Encode(IEnumerable<Key> keys)
    {
        var writer = new ByteWriter(0, 0);
        writer.WriteRaw(stackalloc byte[HeaderBytes]);
        foreach (var key in keys)
            writer.WriteBytes(key.Span);
        var value = writer.ToArray();
        BinaryPrimitives.WriteInt32LittleEndian(value, 2 * value.Length);
        return value.Length == HeaderBytes ? null : value;
    }

    /// <summary>Returns a bucket with a further key. The bucket is null if it does not exist yet.</summary>
    public static byte[] Add(byte[]? value, Key key)
    {
        var writer = new ByteWriter(0, 0);
        writer.WriteRaw(value ?? new byte[HeaderBytes]);
        writer.WriteBytes(key.Span);
        return writer.ToArray();
    }

    /// <summary>Returns true if a bucket lists a key. The search of its bytes spares most writes the decoding.</summary>
    public static bool Contains(byte[]? value, Key key) => value.AsSpan().IndexOf(key.Span) >= 0 && Decode(value).Contains(key);

    /// <summary>Returns the data keys of a bucket. A client writes the bucket, so its contents cannot be trusted.</summary>
    public static List<Key> Decode(byte[]? value)
    {
        List<Key> keys = [];
        if (value is not { Length: > HeaderBytes })
            return keys;
        try
        {
            for (var reader = new ByteReader(value.AsSpan(HeaderBytes), 0, 0); !reader.AtEnd; )
            {
                if (reader.ReadBytes() is [_, ..] key && !ReservedKeys.Contains(key))
                    keys.Add(new Key(key));
            }
        }
        catch (MalformedBytesException)
        {
            // The keys before the damage still need to be removed.
        }
        return keys;
    }
}
