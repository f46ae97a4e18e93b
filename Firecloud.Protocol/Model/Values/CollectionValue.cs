// A collection is a set or a sorted set. It is stored as one value in the encoding of a hash (see HashValue.cs), with one field
// for each member. The field is empty in a set, and holds the score in a sorted set.
//
// A sorted set is stored in the order of its names too, so that one pass validates it or merges a change into it. An operation
// that depends on ranks sorts the members that it has selected.
using System.Buffers;
using System.Buffers.Binary;

namespace Firecloud.Protocol.Model;

/// <summary>An element of a collection. Members are ordered by score, and then by name.</summary>
/// <param name="Name">The bytes of a member or of a list element, or the name of a field.</param>
/// <param name="Score">The score, or 1 if the collection is not a sorted set.</param>
internal readonly record struct CollectionMember(ArraySegment<byte> Name, double Score) : IComparable<CollectionMember>
{
    /// <summary>Gets the value of a field of a hash.</summary>
    public ArraySegment<byte> Value { get; init; }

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

    /// <summary>
    /// Decodes the first score in a member's field. Returns 1 if the field is empty, as it is in an unsorted set.
    /// </summary>
    public static double ReadScore(ReadOnlySpan<byte> field) =>
        BinaryPrimitives.TryReadDoubleLittleEndian(field, out var score) ? score : 1;

    /// <summary>Encodes a score. Negative zero becomes zero, so that equal sorted sets have equal bytes.</summary>
    public static byte[] EncodeScore(double score)
    {
        var bytes = new byte[ScoreBytes];
        BinaryPrimitives.WriteDoubleLittleEndian(bytes, score == 0 ? 0 : score);
        return bytes;
    }

    /// <summary>Returns the members in the order of their names. The names are slices of the given array.</summary>
    /// <param name="value">A collection that is stored as a single value, or null for an empty one.</param>
    /// <param name="type">The type of the collection. The default works for both sets and sorted sets.</param>
    public static CollectionMember[] Decode(byte[]? value, ValueKind type = ValueKind.SortedSet)
    {
        var members = new CollectionMember[HashValue.CountFields(value)];
        var index = 0;
        for (var fields = new HashFields(value); fields.MoveNext(); )
            members[index++] = GetMember(value!, fields, type);
        return members;
    }

    /// <summary>
    /// Returns the enumerator's current field as a collection member, without copying the bytes of <paramref name="value"/>.
    /// </summary>
    public static CollectionMember GetMember(byte[] value, in HashFields fields, ValueKind type)
    {
        var name = new ArraySegment<byte>(
            value,
            value.Length - fields.RemainingBytes + HashValue.LengthBytes,
            fields.Name.Length
        );
        return CreateMember(name, new(value, name.Offset + name.Count + HashValue.LengthBytes, fields.Value.Length), type);
    }

    /// <summary>Creates a member from its name and the result of <see cref="GetField"/>.</summary>
    public static CollectionMember CreateMember(ArraySegment<byte> name, ArraySegment<byte> field, ValueKind type) =>
        type is ValueKind.Hash or ValueKind.Stream ? new(name, 1) { Value = field } : new(name, ReadScore(field));

    /// <summary>Returns the bytes stored with a member's name: a hash field's value, a score, or nothing for a set.</summary>
    public static ArraySegment<byte> GetField(in CollectionMember member, ValueKind type) =>
        type switch
        {
            ValueKind.Hash or ValueKind.Stream => member.Value,
            ValueKind.SortedSet => EncodeScore(member.Score),
            _ => ArraySegment<byte>.Empty,
        };

    /// <summary>Encodes a collection. The result is empty if there are no members.</summary>
    /// <param name="kind">The type of the collection.</param>
    /// <param name="members">Members with distinct names. The method sorts them by name.</param>
    public static byte[] Encode(ValueKind kind, Span<CollectionMember> members)
    {
        members.Sort(CollectionMember.CompareNames);
        var output = new ArrayBufferWriter<byte>();
        foreach (var member in members)
            HashValue.WriteField(output, member.Name, GetField(member, kind));
        return output.WrittenSpan.ToArray();
    }

    /// <summary>Encodes a set of one or more names, which may be in any order and may repeat.</summary>
    public static byte[] EncodeSet(IEnumerable<byte[]> names) =>
        HashValue.Encode(names.Select(name => (name, Array.Empty<byte>())));
}
