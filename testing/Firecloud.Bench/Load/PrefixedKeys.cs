using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Load;

/// <summary>A run of consecutive keys with a common prefix, which the range benchmark reads.</summary>
/// <param name="Prefix">The prefix, which no other key has.</param>
/// <param name="First">The index of the first key in <see cref="Data"/>.</param>
/// <param name="Count">The number of keys.</param>
internal sealed record PrefixedKeys(string Prefix, int First, int Count)
{
    public const int GroupSize = 5;
    public const int BlockSize = 100_000;

    /// <summary>
    /// The keys and values. The number in a key consists of the block (four digits), the group within the block (five digits)
    /// and the position within the group (one digit), so that every block and every group has its own prefix.
    /// </summary>
    public static readonly Dataset Data = new(Workload.DefaultBytes, "range:")
    {
        Numbering = i => i / BlockSize * 1_000_000 + i % BlockSize / GroupSize * 10 + i % GroupSize,
    };

    /// <summary>Returns a random group of five keys in a store with the given number of keys.</summary>
    public static PrefixedKeys RandomGroup(int keys, Random random)
    {
        var first = random.Next(keys / GroupSize) * GroupSize;
        return new PrefixedKeys(Data.KeyText(first)[..^1], first, GroupSize);
    }

    /// <summary>Returns a random block of 100,000 keys, or all keys if the store has fewer.</summary>
    public static PrefixedKeys RandomBlock(int keys, Random random)
    {
        var first = random.Next(keys / BlockSize) * BlockSize;
        return new PrefixedKeys(Data.KeyText(first)[..^6], first, Math.Min(keys, BlockSize));
    }
}

/// <summary>Verifies that a store returns exactly the entries of a range, in ascending order.</summary>
internal sealed class RangeVerifier(string storeName, PrefixedKeys range)
{
    private int _count;

    /// <exception cref="SetupException">The entry is not the next entry of the range.</exception>
    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        var index = range.First + _count++;
        Span<byte> expected = stackalloc byte[Dataset.KeyLength];
        PrefixedKeys.Data.WriteKey(index, expected);
        if (!key.SequenceEqual(expected) || !value.SequenceEqual(PrefixedKeys.Data.Value(index)))
            throw new SetupException(
                $"{storeName} returned a wrong key or value as entry {_count} of the prefix '{range.Prefix}'. "
                    + $"The expected key is '{PrefixedKeys.Data.KeyText(index)}'."
            );
    }

    /// <exception cref="SetupException">The store returned too few or too many entries.</exception>
    public void Complete()
    {
        if (_count != range.Count)
            throw new SetupException(
                $"{storeName} returned {_count} entries for the prefix '{range.Prefix}', which has {range.Count} keys."
            );
    }
}
