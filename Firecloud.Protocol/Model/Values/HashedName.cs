namespace Firecloud.Protocol.Model;

/// <summary>The name of an element with its hash. Names are ordered like the entries of a B+-tree's index by name.</summary>
internal readonly record struct HashedName(ulong Hash, ArraySegment<byte> Name)
{
    /// <summary>The memory usage of one element of a sorted set of names, excluding the bytes of the name.</summary>
    public const int MemoryBytes = 64;

    public static IComparer<HashedName> Order { get; } =
        Comparer<HashedName>.Create(
            (first, second) =>
                first.Hash != second.Hash ? first.Hash.CompareTo(second.Hash) : first.Name.AsSpan().SequenceCompareTo(second.Name)
        );
}
