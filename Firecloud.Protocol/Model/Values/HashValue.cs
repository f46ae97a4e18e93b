// A Redis-style hash (a map from field names to values) is stored as one value whose type is ValueKind.Hash. The shard owner
// modifies individual fields (see HashEdit.cs).
//
// Each field is encoded as a name and a value, each prefixed with its 4-byte little-endian length. Names are unique and sorted in
// ascending byte order, so equal hashes have equal bytes and a change needs only one pass.
using System.Buffers;
using System.Buffers.Binary;
using Firecloud.Common.Primitives;

namespace Firecloud.Protocol.Model;

/// <summary>Encodes and validates hash values.</summary>
internal static class HashValue
{
    /// <summary>The size of the length that precedes each name and each value, in bytes.</summary>
    public const int LengthBytes = 4;

    /// <summary>The size of a field without its name and value, in bytes.</summary>
    public const int FieldOverheadBytes = 2 * LengthBytes;

    /// <summary>Gets a comparer that sorts field names in ascending byte order.</summary>
    public static IComparer<byte[]> ByName { get; } = Comparer<byte[]>.Create((a, b) => a.AsSpan().SequenceCompareTo(b));

    /// <summary>Returns true if the bytes are a valid encoding of a hash with at least one field.</summary>
    /// <param name="value">The bytes to validate. A string may have the same bytes as a hash.</param>
    public static bool IsWellFormed(ReadOnlySpan<byte> value)
    {
        if (value.IsEmpty)
            return false;
        var remaining = value;
        for (ReadOnlySpan<byte> previousName = default, name; !remaining.IsEmpty; previousName = name)
        {
            var isFirst = remaining.Length == value.Length;
            if (!TryReadLengthPrefixed(ref remaining, out name) || !TryReadLengthPrefixed(ref remaining, out _))
                return false;
            if (!isFirst && previousName.SequenceCompareTo(name) >= 0)
                return false;
        }
        return true;
    }

    /// <summary>Returns the number of fields of a hash, or the number of members of a set or a sorted set.</summary>
    public static int CountFields(ReadOnlySpan<byte> value)
    {
        var count = 0;
        for (var fields = new HashFields(value); fields.MoveNext(); )
            count++;
        return count;
    }

    /// <summary>Encodes the given fields as a hash value.</summary>
    /// <param name="fields">One or more fields in any order. If a name occurs more than once, the last value is used.</param>
    public static byte[] Encode(IEnumerable<(byte[] Name, byte[] Value)> fields)
    {
        var sorted = new SortedDictionary<byte[], byte[]>(ByName);
        foreach (var (name, value) in fields)
            sorted[name] = value;
        Invariant.That(sorted.Count > 0);
        var output = new ArrayBufferWriter<byte>();
        foreach (var (name, value) in sorted)
            WriteField(output, name, value);
        return output.WrittenSpan.ToArray();
    }

    /// <summary>Appends a field to an encoded hash. Fields must be appended in ascending name order.</summary>
    /// <param name="output">The buffer to append to.</param>
    /// <param name="name">The field name.</param>
    /// <param name="value">The field value.</param>
    public static void WriteField(ArrayBufferWriter<byte> output, ReadOnlySpan<byte> name, ReadOnlySpan<byte> value)
    {
        WriteLengthPrefixed(output, name);
        WriteLengthPrefixed(output, value);
    }

    /// <summary>
    /// Reads a length-prefixed byte sequence and advances <paramref name="remaining"/> past it. Returns false if the input is
    /// truncated.
    /// </summary>
    internal static bool TryReadLengthPrefixed(scoped ref ReadOnlySpan<byte> remaining, out ReadOnlySpan<byte> bytes)
    {
        bytes = default;
        if (!BinaryPrimitives.TryReadUInt32LittleEndian(remaining, out var length) || length > remaining.Length - LengthBytes)
            return false;
        bytes = remaining.Slice(LengthBytes, (int)length);
        remaining = remaining[(LengthBytes + (int)length)..];
        return true;
    }

    private static void WriteLengthPrefixed(ArrayBufferWriter<byte> output, ReadOnlySpan<byte> bytes)
    {
        BinaryPrimitives.WriteInt32LittleEndian(output.GetSpan(LengthBytes), bytes.Length);
        output.Advance(LengthBytes);
        output.Write(bytes);
    }
}

/// <summary>Enumerates the fields of an encoded hash in ascending name order.</summary>
/// <param name="hash">
/// A value for which <see cref="HashValue.IsWellFormed"/> returns true, or an empty span for a hash without fields.
/// </param>
internal ref struct HashFields(ReadOnlySpan<byte> hash)
{
    private ReadOnlySpan<byte> _remaining = hash;
    private ReadOnlySpan<byte> _name;
    private ReadOnlySpan<byte> _value;
    private bool _isAtField;

    /// <summary>Gets the name of the current field.</summary>
    public readonly ReadOnlySpan<byte> Name => _name;

    /// <summary>Gets the value of the current field.</summary>
    public readonly ReadOnlySpan<byte> Value => _value;

    /// <summary>Gets the encoded size of the current field and all later ones, in bytes.</summary>
    public readonly int RemainingBytes =>
        _remaining.Length + (_isAtField ? HashValue.FieldOverheadBytes + _name.Length + _value.Length : 0);

    /// <summary>Advances to the next field. The first call advances to the first field.</summary>
    /// <returns>False if there are no more fields.</returns>
    public bool MoveNext() =>
        _isAtField =
            HashValue.TryReadLengthPrefixed(ref _remaining, out _name)
            && HashValue.TryReadLengthPrefixed(ref _remaining, out _value);

    /// <summary>Advances to the field with the given name, unless that field is already the current one.</summary>
    /// <param name="name">The name of the field to find.</param>
    /// <returns>False if the field does not exist or precedes the current position.</returns>
    public bool Find(ReadOnlySpan<byte> name)
    {
        while (_isAtField || MoveNext())
        {
            var order = _name.SequenceCompareTo(name);
            if (order >= 0)
                return order == 0;
            _isAtField = false;
        }
        return false;
    }
}
