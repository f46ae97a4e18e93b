// A collection is a set or a sorted set. It is stored as one value in the encoding of a hash (see HashValue.cs), with one field
// for each member. The field is empty in a set, and holds the score in a sorted set.
//
// A sorted set is stored in the order of its names too, so that one pass validates it or merges a change into it. An operation
// that depends on ranks sorts the members that it has selected.
using System.Buffers;
using System.Buffers.Binary;

namespace Firecloud.Protocol.Model;

/// <summary>A member of a set or a sorted set. Members are ordered by score, and then by name.</summary>
/// <param name="Name">The bytes of the member.</param>
/// <param name="Score">The score, which is 1 in a set.</param>
internal readonly record struct CollectionMember(ArraySegment<byte> Name, double Score) : IComparable<CollectionMember>
{
    /// <summary>Compares the names of two members in byte order.</summary>
    public static int CompareNames(CollectionMember a, CollectionMember b) => a.Name.AsSpan().SequenceCompareTo(b.Name);

    /// <inheritdoc/>
    public int CompareTo(CollectionMember other) =>
        Score < other.Score ? -1
        : Score > other.Score ? 1
        : CompareNames(this, other);
}

/// <summary>Encodes, decodes and validates sets and sorted sets.</summary>
internal static class CollectionValue
{
    /// <summary>The size of a score, which is a little-endian IEEE 754 number, in bytes.</summary>
    public const int ScoreBytes = sizeof(double);

    /// <summary>Returns true if the bytes are a valid hash whose fields contain only scores.</summary>
    /// <param name="value">The bytes to validate.</param>
    /// <param name="minScores">The minimum number of scores in each field.</param>
    /// <param name="maxScores">The maximum number of scores in each field.</param>
    public static bool IsWellFormed(ReadOnlySpan<byte> value, int minScores, int maxScores)
    {
        for (var fields = new HashFields(value); fields.MoveNext(); )
        {
            var (count, remainder) = Math.DivRem(fields.Value.Length, ScoreBytes);
            if (remainder != 0 || count < minScores || count > maxScores)
                return false;
            for (var scores = fields.Value; !scores.IsEmpty; scores = scores[ScoreBytes..])
            {
                if (double.IsNaN(ReadScore(scores)))
                    return false;
            }
        }
        return HashValue.IsWellFormed(value);
    }

    /// <summary>Returns the first score of a field, or 1 for the empty field of a set.</summary>
    public static double ReadScore(ReadOnlySpan<byte> field) =>
        BinaryPrimitives.TryReadDoubleLittleEndian(field, out var score) ? score : 1;

    /// <summary>Encodes a score. Negative zero becomes zero, so that equal sorted sets have equal bytes.</summary>
    public static byte[] EncodeScore(double score)
    {
        var bytes = new byte[ScoreBytes];
        BinaryPrimitives.WriteDoubleLittleEndian(bytes, score == 0 ? 0 : score);
        return bytes;
    }

    /// <summary>Returns the members in the order of their names. The names refer to the given array.</summary>
    /// <param name="value">A set or a sorted set, or null for an empty collection.</param>
    public static CollectionMember[] Decode(byte[]? value)
    {
        var (members, index, offset) = (new CollectionMember[HashValue.CountFields(value)], 0, HashValue.LengthBytes);
        for (var fields = new HashFields(value); fields.MoveNext(); )
        {
            members[index++] = new(new ArraySegment<byte>(value!, offset, fields.Name.Length), ReadScore(fields.Value));
            offset += fields.Name.Length + fields.Value.Length + HashValue.FieldOverheadBytes;
        }
        return members;
    }

    /// <summary>Encodes a collection. The result is empty if there are no members.</summary>
    /// <param name="kind">The type of the collection.</param>
    /// <param name="members">Members with distinct names. The method sorts them by name.</param>
    public static byte[] Encode(ValueKind kind, Span<CollectionMember> members)
    {
        members.Sort(CollectionMember.CompareNames);
        var output = new ArrayBufferWriter<byte>();
        foreach (var (name, score) in members)
            HashValue.WriteField(output, name, kind == ValueKind.Set ? [] : EncodeScore(score));
        return output.WrittenSpan.ToArray();
    }

    /// <summary>Encodes a set of one or more names, which may be in any order and may repeat.</summary>
    public static byte[] EncodeSet(IEnumerable<byte[]> names) =>
        HashValue.Encode(names.Select(name => (name, Array.Empty<byte>())));
}
