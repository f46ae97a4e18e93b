using System.IO.Hashing;

namespace Firecloud.Protocol.Model;

/// <summary>Specifies how a <see cref="CollectionQuery"/> orders members. The numbers are part of the wire format.</summary>
internal enum CollectionOrder : byte
{
    /// <summary>The members are in the order of their names, in which they are stored.</summary>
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

    /// <summary>Returns the selected members in the order of the query. The time is at most that of sorting them once.</summary>
    /// <param name="value">A set or a sorted set, or null for an empty collection.</param>
    public ArraySegment<CollectionMember> Select(byte[]? value)
    {
        var (members, count) = (CollectionValue.Decode(value), 0);
        foreach (var member in members)
        {
            if (Matches(member))
                members[count++] = member;
        }
        var first = Math.Max(0, First < 0 ? First + count : First);
        var last = Math.Min(count - 1, Last < 0 ? Last + count : Last);
        if (first > last)
            return ArraySegment<CollectionMember>.Empty;
        var matches = members.AsSpan(0, count);
        if (Order is CollectionOrder.Ascending or CollectionOrder.Descending)
            matches.Sort();
        if (Order == CollectionOrder.Descending)
            matches.Reverse();
        for (var i = 0; Order == CollectionOrder.Shuffled && i <= last; i++)
        {
            var other = i + (int)(XxHash3.HashToUInt64([], unchecked(Seed + i)) % (ulong)(count - i));
            (matches[i], matches[other]) = (matches[other], matches[i]);
        }
        return new ArraySegment<CollectionMember>(members, (int)first, (int)(last - first + 1));
    }

    private bool Matches(CollectionMember member) =>
        member.Score >= MinScore
        && member.Score <= MaxScore
        && member.Name.AsSpan().SequenceCompareTo(MinName) >= 0
        && (EndName is null || member.Name.AsSpan().SequenceCompareTo(EndName) < 0);
}
