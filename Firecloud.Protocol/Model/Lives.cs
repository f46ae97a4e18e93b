namespace Firecloud.Protocol;

/// <summary>
/// An immutable crash vector, which contains the latest known incarnation number of each member. A member's incarnation number
/// increases whenever the member loses its state.
/// </summary>
/// <remarks>
/// Every replica response carries the replica's crash vector, so that coordinators can ignore responses from outdated
/// incarnations. See Michael, Ports, Sharma and Szekeres, "Recovering Shared Objects Without Stable Storage" (DISC 2017), and
/// "Recovery" in docs/protocol.md.
/// </remarks>
internal sealed class Lives : IEquatable<Lives>
{
    private readonly long[] _lives; // Members beyond the end of the array have incarnation number 0.

    /// <summary>The maximum incarnation number, which has 62 bits.</summary>
    public const long Last = (1L << 62) - 1;

    private const int LivesPerEpochBits = 20;

    /// <summary>Creates a crash vector in which every incarnation number is 0.</summary>
    /// <param name="members">The number of members.</param>
    public Lives(int members) => _lives = new long[members];

    /// <summary>Creates a crash vector from the given incarnation numbers.</summary>
    /// <param name="lives">The incarnation numbers, indexed by member.</param>
    public Lives(ReadOnlySpan<long> lives) => _lives = lives.ToArray();

    /// <summary>Gets the number of stored entries. Members with a higher index have incarnation number 0.</summary>
    public int Members => _lives.Length;

    /// <summary>
    /// Returns the next incarnation number for a recovering member. The result also exceeds all incarnation numbers of earlier
    /// epochs, because the members that stored those numbers may have left the cluster.
    /// </summary>
    /// <param name="known">The highest incarnation number that a quorum has reported for the member.</param>
    /// <param name="epoch">The epoch of the current configuration.</param>
    public static long After(long known, uint epoch) =>
        Math.Max(known, (long)(epoch - Configuration.FirstEpoch) << LivesPerEpochBits) + 1;

    /// <summary>Gets the latest known incarnation number of a member.</summary>
    /// <param name="member">The zero-based member index.</param>
    public long this[int member] => member < _lives.Length ? _lives[member] : 0;

    /// <summary>Returns true if all nonzero incarnation numbers belong to the first <paramref name="members"/> members.</summary>
    public bool Fit(int members) => Known.Length <= members;

    /// <summary>
    /// Returns a crash vector in which the given member's incarnation number is at least <paramref name="life"/>.
    /// </summary>
    /// <param name="member">The zero-based member index.</param>
    /// <param name="life">The member's newly registered incarnation number.</param>
    public Lives Raised(int member, long life)
    {
        if (this[member] >= life)
            return this;
        var copy = new long[Math.Max(_lives.Length, member + 1)];
        _lives.CopyTo(copy, 0);
        copy[member] = life;
        return new Lives(copy);
    }

    /// <summary>Returns the element-wise maximum of this crash vector and another.</summary>
    /// <param name="other">The crash vector to merge with.</param>
    public Lives Merged(Lives other)
    {
        var merged = this;
        for (var i = 0; i < other._lives.Length; i++)
            merged = merged.Raised(i, other._lives[i]);
        return merged;
    }

    /// <inheritdoc/>
    public bool Equals(Lives? other) => other is not null && Known.SequenceEqual(other.Known);

    /// <inheritdoc/>
    public override bool Equals(object? obj) => Equals(obj as Lives);

    /// <inheritdoc/>
    public override int GetHashCode()
    {
        var hash = new HashCode();
        foreach (var life in Known)
            hash.Add(life);
        return hash.ToHashCode();
    }

    private ReadOnlySpan<long> Known => _lives.AsSpan().TrimEnd(0);

    /// <summary>Returns the incarnation numbers separated by commas, for example "0,1,0,0".</summary>
    public override string ToString() => string.Join(',', _lives);
}

/// <summary>
/// Interns crash vectors, so that vote counting can compare them by reference and duplicates are not kept alive.
/// </summary>
internal sealed class InternedLives(int members)
{
    private readonly Lives?[] _last = new Lives?[members];

    /// <summary>Returns an equal crash vector that is already cached, or caches and returns the given instance.</summary>
    /// <param name="from">The index of the member that sent the crash vector.</param>
    /// <param name="lives">The received crash vector.</param>
    public Lives Interned(int from, Lives lives)
    {
        foreach (var known in _last)
        {
            if (known is not null && known.Equals(lives))
                return _last[from] = known;
        }
        return _last[from] = lives;
    }
}
