using System.Collections;
using System.Numerics;
using System.Runtime.CompilerServices;

namespace Firecloud.Protocol.Model;

/// <summary>An immutable set of zero-based member indexes. The default value is the empty set.</summary>
/// <remarks>
/// The set is a 32-bit mask, so set operations and <c>foreach</c> do not allocate. An index outside the range 0 to 31, such as
/// the -1 that stands for "no member", is never in a set, and adding or removing such an index has no effect.
/// </remarks>
[CollectionBuilder(typeof(MemberSet), nameof(Of))]
internal readonly struct MemberSet : IReadOnlyCollection<int>, IEquatable<MemberSet>
{
    private const int Capacity = 32;

    private readonly uint _bits;

    private MemberSet(uint bits) => _bits = bits;

    /// <summary>Gets the set that contains no members.</summary>
    public static MemberSet Empty => default;

    /// <summary>Gets the set of all indexes from 0 to 31, including indexes that are not assigned to a member.</summary>
    internal static MemberSet All => new(uint.MaxValue);

    /// <summary>Gets the number of members in the set.</summary>
    public int Count => BitOperations.PopCount(_bits);

    /// <summary>Gets a value indicating whether the set contains no members.</summary>
    public bool IsEmpty => _bits == 0;

    /// <summary>Returns the set of the given members.</summary>
    /// <param name="members">The member indexes, in any order.</param>
    public static MemberSet Of(params ReadOnlySpan<int> members)
    {
        var bits = 0u;
        foreach (var member in members)
            bits |= GetBit(member);
        return new(bits);
    }

    /// <summary>Returns the set of the indexes from 0 to <paramref name="count"/> - 1.</summary>
    /// <param name="count">The number of members, from 0 to 32.</param>
    internal static MemberSet FirstN(int count) => new((uint)((1ul << count) - 1));

    /// <summary>Returns the set that contains member i if bit i of <paramref name="bits"/> is set.</summary>
    internal static MemberSet FromBits(uint bits) => new(bits);

    /// <summary>Returns true if the set contains the member.</summary>
    /// <param name="member">The member index.</param>
    public bool Contains(int member) => (_bits & GetBit(member)) != 0;

    /// <summary>Returns a copy of the set with the given member added.</summary>
    /// <param name="member">The member index.</param>
    public MemberSet With(int member) => new(_bits | GetBit(member));

    /// <summary>Returns a copy of the set with the given member removed.</summary>
    /// <param name="member">The member index.</param>
    public MemberSet Without(int member) => new(_bits & ~GetBit(member));

    /// <summary>Returns every subset, starting with the empty set and ending with this set.</summary>
    internal IEnumerable<MemberSet> GetSubsets()
    {
        // (subset - _bits) & _bits is the standard bit trick for enumerating the submasks of a mask in ascending order.
        for (var subset = 0u; subset != _bits; subset = unchecked(subset - _bits) & _bits)
            yield return new(subset);
        yield return this;
    }

    /// <summary>Returns the union, which contains the members that are in either set.</summary>
    public static MemberSet operator |(MemberSet left, MemberSet right) => new(left._bits | right._bits);

    /// <summary>Returns the intersection, which contains the members that are in both sets.</summary>
    public static MemberSet operator &(MemberSet left, MemberSet right) => new(left._bits & right._bits);

    /// <summary>Returns the difference, which contains the members of the left set that are not in the right set.</summary>
    public static MemberSet operator -(MemberSet left, MemberSet right) => new(left._bits & ~right._bits);

    /// <summary>Returns true if both sets contain the same members.</summary>
    public static bool operator ==(MemberSet left, MemberSet right) => left.Equals(right);

    /// <summary>Returns true if one set contains a member that the other set does not contain.</summary>
    public static bool operator !=(MemberSet left, MemberSet right) => !left.Equals(right);

    /// <inheritdoc/>
    public bool Equals(MemberSet other) => _bits == other._bits;

    /// <inheritdoc/>
    public override bool Equals(object? obj) => obj is MemberSet other && Equals(other);

    /// <inheritdoc/>
    public override int GetHashCode() => _bits.GetHashCode();

    /// <summary>Returns the member indexes in ascending order, for example "{0, 2, 3}".</summary>
    public override string ToString() => $"{{{string.Join<int>(", ", this)}}}";

    /// <summary>Returns an enumerator that yields the member indexes in ascending order.</summary>
    public Enumerator GetEnumerator() => new(_bits);

    IEnumerator<int> IEnumerable<int>.GetEnumerator() => GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();

    private static uint GetBit(int member) => (uint)member < Capacity ? 1u << member : 0;

    /// <summary>Enumerates the indexes of a <see cref="MemberSet"/> in ascending order.</summary>
    public struct Enumerator : IEnumerator<int>
    {
        private uint _remaining;

        internal Enumerator(uint bits) => _remaining = bits;

        /// <inheritdoc/>
        public int Current { get; private set; }

        readonly object IEnumerator.Current => Current;

        /// <inheritdoc/>
        public bool MoveNext()
        {
            if (_remaining == 0)
                return false;
            Current = BitOperations.TrailingZeroCount(_remaining);
            _remaining &= _remaining - 1;
            return true;
        }

        readonly void IEnumerator.Reset() => throw new NotSupportedException();

        /// <inheritdoc/>
        public readonly void Dispose() { }
    }
}
