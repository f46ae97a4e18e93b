// A Redis-style hash (a map from field names to values) is stored as one ordinary value, so replicas, backups and digests need no
// special handling. The shard owner modifies individual fields (see HashEdit.cs).
//
// The encoding starts with an 8-byte marker. Each field follows as a name and a value, each prefixed with its 4-byte
// little-endian length. Names are unique and sorted in ascending byte order, so equal hashes have equal bytes and a change needs
// only one pass.
//
// Any value in exactly this format is treated as a hash, regardless of how it was written. Every other value is a string, even if
// it starts with the marker.
using System.Buffers;
using System.Buffers.Binary;

namespace Firecloud.Protocol;

/// <summary>Encodes hash values and distinguishes them from string values.</summary>
internal static class HashValue
{
    private const int LengthBytes = 4;

    /// <summary>Gets the 8-byte marker with which every encoded hash starts.</summary>
    public static ReadOnlySpan<byte> Mark => "\0FCHASH\u0001"u8;

    /// <summary>Gets a comparer that sorts field names in ascending byte order.</summary>
    public static IComparer<byte[]> ByName { get; } = Comparer<byte[]>.Create((a, b) => a.AsSpan().SequenceCompareTo(b));

    /// <summary>Returns true if the value is a well-formed hash with at least one field.</summary>
    /// <param name="value">The value to test. An empty span represents an absent value.</param>
    public static bool IsHash(ReadOnlySpan<byte> value)
    {
        if (!value.StartsWith(Mark) || value.Length == Mark.Length)
            return false;
        var rest = value[Mark.Length..];
        for (ReadOnlySpan<byte> before = default, name; !rest.IsEmpty; before = name)
        {
            var isFirst = rest.Length == value.Length - Mark.Length;
            if (!TryTake(ref rest, out name) || !TryTake(ref rest, out _))
                return false;
            if (!isFirst && before.SequenceCompareTo(name) >= 0)
                return false;
        }
        return true;
    }

    /// <summary>Encodes the given fields as a hash value.</summary>
    /// <param name="fields">One or more fields in any order. If a name occurs more than once, the last value is used.</param>
    public static byte[] Of(IEnumerable<(byte[] Name, byte[] Value)> fields)
    {
        var sorted = new SortedDictionary<byte[], byte[]>(ByName);
        foreach (var (name, value) in fields)
            sorted[name] = value;
        Invariant.That(sorted.Count > 0);
        var output = new ArrayBufferWriter<byte>();
        output.Write(Mark);
        foreach (var (name, value) in sorted)
            Write(output, name, value);
        return output.WrittenSpan.ToArray();
    }

    /// <summary>Appends a field to an encoded hash. Fields must be appended in ascending name order.</summary>
    /// <param name="output">The buffer to append to, which must already start with <see cref="Mark"/>.</param>
    /// <param name="name">The field name.</param>
    /// <param name="value">The field value.</param>
    public static void Write(ArrayBufferWriter<byte> output, ReadOnlySpan<byte> name, ReadOnlySpan<byte> value)
    {
        Put(output, name);
        Put(output, value);
    }

    /// <summary>
    /// Reads a length-prefixed byte sequence and advances <paramref name="rest"/> past it. Returns false if the input is
    /// truncated.
    /// </summary>
    internal static bool TryTake(scoped ref ReadOnlySpan<byte> rest, out ReadOnlySpan<byte> bytes)
    {
        bytes = default;
        if (!BinaryPrimitives.TryReadUInt32LittleEndian(rest, out var length) || length > rest.Length - LengthBytes)
            return false;
        bytes = rest.Slice(LengthBytes, (int)length);
        rest = rest[(LengthBytes + (int)length)..];
        return true;
    }

    private static void Put(ArrayBufferWriter<byte> output, ReadOnlySpan<byte> bytes)
    {
        BinaryPrimitives.WriteInt32LittleEndian(output.GetSpan(LengthBytes), bytes.Length);
        output.Advance(LengthBytes);
        output.Write(bytes);
    }
}

/// <summary>Enumerates the fields of an encoded hash in ascending name order.</summary>
/// <param name="hash">
/// A value for which <see cref="HashValue.IsHash"/> returns true, or an empty span for a hash without fields.
/// </param>
internal ref struct HashFields(ReadOnlySpan<byte> hash)
{
    private ReadOnlySpan<byte> _rest = hash.IsEmpty ? default : hash[HashValue.Mark.Length..];
    private ReadOnlySpan<byte> _name;
    private ReadOnlySpan<byte> _value;
    private bool _isAtField;

    /// <summary>Gets the name of the current field.</summary>
    public readonly ReadOnlySpan<byte> Name => _name;

    /// <summary>Gets the value of the current field.</summary>
    public readonly ReadOnlySpan<byte> Value => _value;

    /// <summary>Advances to the next field. The first call advances to the first field.</summary>
    /// <returns>False if there are no more fields.</returns>
    public bool Next() => _isAtField = HashValue.TryTake(ref _rest, out _name) && HashValue.TryTake(ref _rest, out _value);

    /// <summary>Advances to the field with the given name, unless that field is already the current one.</summary>
    /// <param name="name">The name of the field to find.</param>
    /// <returns>False if the field does not exist or precedes the current position.</returns>
    public bool Find(ReadOnlySpan<byte> name)
    {
        while (_isAtField || Next())
        {
            var order = _name.SequenceCompareTo(name);
            if (order >= 0)
                return order == 0;
            _isAtField = false;
        }
        return false;
    }
}
