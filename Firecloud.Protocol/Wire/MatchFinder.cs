// Indexes evenly spaced blocks of the source, looks up the positions of the target, and extends each hit in both directions, as
// in Bentley and McIlroy, "Data Compression Using Long Common Strings" (1999). The time is linear in the size of the target.
using System.Buffers.Binary;

namespace Firecloud.Protocol.Wire;

/// <summary>A run of bytes that a target has in common with a source.</summary>
internal readonly record struct Match(int SourceStart, int TargetStart, int Length)
{
    public int TargetEnd => TargetStart + Length;
}

/// <summary>Finds the parts of a value that can be copied from another value.</summary>
internal static class MatchFinder
{
    private const int BlockBytes = 2 * sizeof(ulong);
    private const int TableBits = 11;
    private const int MaxBlocks = 1 << (TableBits - 1);

    // The step size grows while the search finds no match, so that an unrelated value costs little.
    private const int UnmatchedStridesPerStep = 32;

    /// <summary>Returns matches that do not overlap in the target, in ascending order. They need not be the longest.</summary>
    public static List<Match> Find(ReadOnlySpan<byte> source, ReadOnlySpan<byte> target)
    {
        var end = source.CommonPrefixLength(target);
        List<Match> matches = end > 0 ? [new(0, 0, end)] : [];
        if (source.Length < BlockBytes || target.Length - end < BlockBytes)
            return matches;
        Span<int> blocks = stackalloc int[1 << TableBits];
        var strideBytes = Math.Max(BlockBytes, source.Length / MaxBlocks);
        Index(source, strideBytes, blocks);
        for (var position = end; position <= target.Length - BlockBytes; )
        {
            var start = blocks[Hash(target[position..])];
            if (!source.Slice(start, BlockBytes).SequenceEqual(target.Slice(position, BlockBytes)))
            {
                position += 1 + ((position - end) / (UnmatchedStridesPerStep * strideBytes));
                continue;
            }
            var before = CountCommonSuffix(source[..start], target[end..position]);
            var after = source[start..].CommonPrefixLength(target[position..]);
            matches.Add(new Match(start - before, position - before, before + after));
            end = position + after;
            position = end;
        }
        return matches;
    }

    // The first of several equal blocks wins, because it allows the longest match.
    private static void Index(ReadOnlySpan<byte> source, int strideBytes, Span<int> blocks)
    {
        for (var start = source.Length - BlockBytes; start >= 0; start -= strideBytes)
            blocks[Hash(source[start..])] = start;
    }

    private static int Hash(ReadOnlySpan<byte> block)
    {
        const ulong Multiplier = 0x9E3779B97F4A7C15;
        var first = BinaryPrimitives.ReadUInt64LittleEndian(block);
        var second = BinaryPrimitives.ReadUInt64LittleEndian(block[sizeof(ulong)..]);
        return (int)((((first * Multiplier) ^ second) * Multiplier) >> (64 - TableBits));
    }

    private static int CountCommonSuffix(ReadOnlySpan<byte> left, ReadOnlySpan<byte> right)
    {
        var count = 0;
        while (count < left.Length && count < right.Length && left[^(count + 1)] == right[^(count + 1)])
            count++;
        return count;
    }
}
