using System.IO.Hashing;

namespace Firecloud.Protocol.Model;

/// <summary>Specifies how a <see cref="CollectionQuery"/> orders members. The numbers are part of the wire format.</summary>
internal enum CollectionOrder : byte
{
    /// <summary>
    /// The members are in the order in which they are stored. A collection that is stored as a single value is sorted by name.
    /// </summary>
    Name = 1,

    /// <summary>The members are in ascending order of score, and then of name.</summary>
    Ascending = 2,

    /// <summary>The members are in descending order of score, and then of name.</summary>
    Descending = 3,

    /// <summary>The members are in a pseudorandom order that depends only on <see cref="CollectionQuery.Seed"/>.</summary>
    Shuffled = 4,
}

/// <summary>
/// Selects members of a set or a sorted set. A query filters the members by score and name, orders them, and takes a range of
/// positions. Every combination of property values is valid, and the default query selects all members.
/// </summary>
internal sealed record CollectionQuery
{
    /// <summary>Gets the lowest selected score. NaN selects nothing.</summary>
    public double MinScore { get; init; } = double.NegativeInfinity;

    /// <summary>Gets the highest selected score. NaN selects nothing.</summary>
    public double MaxScore { get; init; } = double.PositiveInfinity;

    /// <summary>Gets the lowest selected name.</summary>
    public byte[] MinName { get; init; } = [];

    /// <summary>Gets the exclusive upper bound of the names, or null if there is none.</summary>
    public byte[]? EndName { get; init; }

    /// <summary>Gets the order to which the positions refer.</summary>
    public CollectionOrder Order { get; init; } = CollectionOrder.Name;

    /// <summary>Gets the seed of <see cref="CollectionOrder.Shuffled"/>.</summary>
    public long Seed { get; init; }

    /// <summary>Gets the zero-based position of the first selected member. A negative position counts from the end.</summary>
    public long First { get; init; }

    /// <summary>Gets the zero-based position of the last selected member. A negative position counts from the end.</summary>
    public long Last { get; init; } = -1;

    /// <summary>Reads a query that <see cref="Encode"/> has written.</summary>
    /// <exception cref="MalformedBytesException">The bytes are truncated, or the order is not known.</exception>
    public static CollectionQuery Decode(ReadOnlySpan<byte> bytes)
    {
        var reader = new ByteReader(bytes, 0, 0);
        return new CollectionQuery
        {
            MinScore = BitConverter.UInt64BitsToDouble(reader.ReadFixed64()),
            MaxScore = BitConverter.UInt64BitsToDouble(reader.ReadFixed64()),
            MinName = reader.ReadBytes(),
            EndName = reader.ReadOptionalBytes(),
            Order = (CollectionOrder)reader.ReadEnum((byte)CollectionOrder.Shuffled),
            Seed = reader.ReadSigned(),
            First = reader.ReadSigned(),
            Last = reader.ReadSigned(),
        };
    }

    /// <summary>Returns the query in its wire format.</summary>
    public byte[] Encode()
    {
        var writer = new ByteWriter(0, 0, capacity: 64);
        writer.WriteFixed64(BitConverter.DoubleToUInt64Bits(MinScore));
        writer.WriteFixed64(BitConverter.DoubleToUInt64Bits(MaxScore));
        writer.WriteBytes(MinName);
        writer.WriteOptionalBytes(EndName);
        writer.WriteByte((byte)Order);
        writer.WriteSigned(Seed);
        writer.WriteSigned(First);
        writer.WriteSigned(Last);
        return writer.ToArray();
    }

    /// <summary>Returns a query that skips some members and then selects a limited number.</summary>
    /// <param name="offset">The number of members to skip. A negative number selects nothing.</param>
    /// <param name="count">The maximum number of members. A negative number sets no limit.</param>
    public CollectionQuery Take(long offset, long count) =>
        offset is < 0 or > int.MaxValue || count == 0
            ? this with
            {
                First = 1,
                Last = 0,
            }
            : this with
            {
                First = offset,
                Last = count < 0 ? -1 : offset + Math.Min(count, int.MaxValue) - 1,
            };

    /// <summary>Returns the selected members in the order of the query. The method sorts the members at most once.</summary>
    /// <param name="value">A set or a sorted set, or null for an empty collection.</param>
    public ArraySegment<CollectionMember> Select(byte[]? value) => SelectFrom(CollectionValue.Decode(value));

    /// <summary>
    /// Returns the members of an array that match the query. The array is used as scratch space and is overwritten.
    /// </summary>
    public ArraySegment<CollectionMember> SelectFrom(CollectionMember[] members)
    {
        var matchCount = 0;
        foreach (var member in members)
        {
            if (Matches(member))
                members[matchCount++] = member;
        }
        var (first, count) = ((int, int))GetRange(matchCount);
        if (Order == CollectionOrder.Shuffled)
            return Shuffle(matchCount).Skip(first).Take(count).Select(position => members[position]).ToArray();
        var matches = members.AsSpan(0, count == 0 ? 0 : matchCount);
        if (Order is CollectionOrder.Ascending or CollectionOrder.Descending)
            matches.Sort();
        if (Order == CollectionOrder.Descending)
            matches.Reverse();
        return new ArraySegment<CollectionMember>(members, first, count);
    }

    /// <summary>
    /// Converts the query's first and last positions to a start index and a count, given the number of matching members.
    /// </summary>
    public (long First, long Count) GetRange(long matchCount)
    {
        var first = Math.Max(0, First < 0 ? First + matchCount : First);
        var last = Math.Min(matchCount - 1, Last < 0 ? Last + matchCount : Last);
        return first > last ? (0, 0) : (first, last - first + 1);
    }

    /// <summary>
    /// Enumerates the numbers from 0 to <paramref name="count"/> - 1 in pseudorandom order (a lazy Fisher-Yates shuffle).
    /// </summary>
    public IEnumerable<long> Shuffle(long count)
    {
        Dictionary<long, long> moved = [];
        for (var i = 0L; i < count; i++)
        {
            var other = i + (long)(XxHash3.HashToUInt64([], unchecked(Seed + i)) % (ulong)(count - i));
            yield return moved.GetValueOrDefault(other, other);
            moved[other] = moved.GetValueOrDefault(i, i);
        }
    }

    private bool Matches(CollectionMember member) =>
        member.Score >= MinScore
        && member.Score <= MaxScore
        && member.Name.AsSpan().SequenceCompareTo(MinName) >= 0
        && (EndName is null || member.Name.AsSpan().SequenceCompareTo(EndName) < 0);
}
