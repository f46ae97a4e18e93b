using System.Text;

namespace Firecloud.Protocol.Model;

/// <summary>A half-open interval of keys in byte order. The arrays must not be modified.</summary>
/// <param name="Start">The inclusive lower bound. An empty array precedes all keys.</param>
/// <param name="End">The exclusive upper bound, or null if the interval has no upper bound.</param>
internal sealed record KeyInterval(byte[] Start, byte[]? End)
{
    /// <summary>The interval that contains every key.</summary>
    public static readonly KeyInterval All = new([], null);

    /// <summary>Gets a value indicating whether the interval contains no key.</summary>
    public bool IsEmpty => End is not null && End.AsSpan().SequenceCompareTo(Start) <= 0;

    /// <summary>Gets an error message if the end precedes the start, or null otherwise. An empty interval is valid.</summary>
    public string? ValidationError =>
        End is not null && End.AsSpan().SequenceCompareTo(Start) < 0
            ? $"The end of the range ('{Describe(End)}') precedes its start ('{Describe(Start)}'). The start is always the lower bound, "
                + "even for a read in reverse order. Swap the bounds."
            : null;

    /// <summary>Returns the interval of all keys that start with a prefix.</summary>
    public static KeyInterval ForPrefix(byte[] prefix)
    {
        // The byte 0xFF cannot be incremented, so the upper bound is derived from the last byte that can.
        var end = prefix[..(prefix.AsSpan().LastIndexOfAnyExcept((byte)0xFF) + 1)];
        if (end.Length == 0)
            return new(prefix, null);
        end[^1]++;
        return new(prefix, end);
    }

    /// <summary>Returns true if any of the intervals contains a key. It allocates nothing, because writes call it.</summary>
    public static bool AnyContains(IReadOnlyList<KeyInterval> intervals, Key key)
    {
        for (var i = 0; i < intervals.Count; i++)
        {
            if (intervals[i].Contains(key.Span))
                return true;
        }
        return false;
    }

    public bool Contains(ReadOnlySpan<byte> key) =>
        key.SequenceCompareTo(Start) >= 0 && (End is null || key.SequenceCompareTo(End) < 0);

    /// <summary>Returns the keys that both intervals contain, or null if the intervals do not overlap.</summary>
    public KeyInterval? Intersect(KeyInterval other)
    {
        var start = Start.AsSpan().SequenceCompareTo(other.Start) >= 0 ? Start : other.Start;
        var end = End is null || (other.End is not null && other.End.AsSpan().SequenceCompareTo(End) < 0) ? other.End : End;
        return new KeyInterval(start, end) is { IsEmpty: false } both ? both : null;
    }

    /// <summary>
    /// Returns the part of this interval that follows a key in the read direction, or null if that part is empty.
    /// </summary>
    public KeyInterval? After(ReadOnlySpan<byte> key, bool isReverse) =>
        Intersect(isReverse ? new([], key.ToArray()) : new([.. key, 0], null));

    /// <summary>
    /// Returns the part of this interval that follows another interval in the read direction, or null if that part is empty.
    /// </summary>
    public KeyInterval? After(KeyInterval other, bool isReverse) =>
        isReverse ? Intersect(new([], other.Start))
        : other.End is null ? null
        : Intersect(new(other.End, null));

    /// <summary>
    /// Returns the part of this interval that a read in the given direction covers up to and including a key. Returns the whole
    /// interval if the key is null.
    /// </summary>
    public KeyInterval Through(Key? last, bool isReverse) =>
        last is not { } key ? this
        : isReverse ? new(key.Bytes, End)
        : new(Start, [.. key.Span, 0]);

    /// <summary>Returns true if both intervals have the same bounds.</summary>
    public bool Equals(KeyInterval? other) =>
        other is not null
        && Start.AsSpan().SequenceEqual(other.Start)
        && (End is null) == (other.End is null)
        && End.AsSpan().SequenceEqual(other.End);

    /// <inheritdoc/>
    public override int GetHashCode() => KeyedHash.Compute(Start);

    /// <summary>Returns the interval in the format [start, end).</summary>
    public override string ToString() => $"[{Describe(Start)}, {(End is null ? "" : Describe(End))})";

    private static string Describe(byte[] bound) => Encoding.UTF8.GetString(bound, 0, Math.Min(bound.Length, 100));
}
