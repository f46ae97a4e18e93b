namespace Firecloud.Protocol.Model;

/// <summary>
/// An immutable crash vector, which contains the latest known incarnation number of each member. A member's incarnation number
/// increases whenever the member loses its state.
/// </summary>
/// <remarks>
/// Every replica response carries the replica's crash vector, so that coordinators can ignore responses from outdated
/// incarnations. See Michael, Ports, Sharma and Szekeres, "Recovering Shared Objects Without Stable Storage" (DISC 2017), and
/// "Recovery" in docs/internals/protocol.md.
/// </remarks>
internal sealed class CrashVector : IEquatable<CrashVector>
{
    private readonly long[] _incarnations; // Members beyond the end of the array have incarnation number 0.

    /// <summary>The maximum incarnation number, which has 62 bits.</summary>
    public const long MaxIncarnation = (1L << 62) - 1;

    private const int IncarnationsPerEpochBits = 20;

    /// <summary>Creates a crash vector in which every incarnation number is 0.</summary>
    /// <param name="members">The number of members.</param>
    public CrashVector(int members) => _incarnations = new long[members];

    /// <summary>Creates a crash vector from the given incarnation numbers.</summary>
    /// <param name="incarnations">The incarnation numbers, indexed by member.</param>
    public CrashVector(ReadOnlySpan<long> incarnations) => _incarnations = incarnations.ToArray();

    /// <summary>Gets the number of stored entries. Members with a higher index have incarnation number 0.</summary>
    public int Count => _incarnations.Length;

    /// <summary>
    /// Returns the next incarnation number for a recovering member. The result exceeds <paramref name="known"/>. It also exceeds
    /// every number issued in an earlier epoch, because the members that stored those numbers may have left the cluster.
    /// </summary>
    /// <param name="known">The highest incarnation number that a quorum has reported for the member.</param>
    /// <param name="epoch">The epoch of the current configuration.</param>
    public static long NextIncarnation(long known, uint epoch) =>
        Math.Max(known, (long)(epoch - Epochs.First) << IncarnationsPerEpochBits) + 1;

    /// <summary>Gets the latest known incarnation number of a member.</summary>
    /// <param name="member">The zero-based member index.</param>
    public long this[int member] => member < _incarnations.Length ? _incarnations[member] : 0;

    /// <summary>Returns true if only the first <paramref name="members"/> members have nonzero incarnation numbers.</summary>
    public bool FitsWithin(int members) => TrimmedEntries.Length <= members;

    /// <summary>
    /// Returns a crash vector in which the given member's incarnation number is at least <paramref name="incarnation"/>.
    /// </summary>
    /// <param name="member">The zero-based member index.</param>
    /// <param name="incarnation">The member's newly registered incarnation number.</param>
    public CrashVector WithIncarnation(int member, long incarnation)
    {
        if (this[member] >= incarnation)
            return this;
        var copy = new long[Math.Max(_incarnations.Length, member + 1)];
        _incarnations.CopyTo(copy, 0);
        copy[member] = incarnation;
        return new CrashVector(copy);
    }

    /// <summary>Returns the element-wise maximum of this crash vector and another.</summary>
    /// <param name="other">The crash vector to merge with.</param>
    public CrashVector Merge(CrashVector other)
    {
        var merged = this;
        for (var i = 0; i < other._incarnations.Length; i++)
            merged = merged.WithIncarnation(i, other._incarnations[i]);
        return merged;
    }

    /// <inheritdoc/>
    public bool Equals(CrashVector? other) => other is not null && TrimmedEntries.SequenceEqual(other.TrimmedEntries);

    /// <inheritdoc/>
    public override bool Equals(object? obj) => Equals(obj as CrashVector);

    /// <inheritdoc/>
    public override int GetHashCode()
    {
        var hash = new HashCode();
        foreach (var incarnation in TrimmedEntries)
            hash.Add(incarnation);
        return hash.ToHashCode();
    }

    private ReadOnlySpan<long> TrimmedEntries => _incarnations.AsSpan().TrimEnd(0);

    /// <summary>Returns the incarnation numbers separated by commas, for example "0,1,0,0".</summary>
    public override string ToString() => string.Join(',', _incarnations);
}

/// <summary>
/// Interns crash vectors, so that vote counting can compare them by reference and duplicates are not kept alive.
/// </summary>
internal sealed class CrashVectorInterner(int members)
{
    private readonly CrashVector?[] _last = new CrashVector?[members];

    /// <summary>Returns an equal crash vector that is already cached, or caches and returns the given instance.</summary>
    /// <param name="from">The index of the member that sent the crash vector.</param>
    /// <param name="crashVector">The received crash vector.</param>
    public CrashVector Intern(int from, CrashVector crashVector)
    {
        foreach (var known in _last)
        {
            if (known is not null && known.Equals(crashVector))
            {
                _last[from] = known;
                return known;
            }
        }
        _last[from] = crashVector;
        return crashVector;
    }
}
