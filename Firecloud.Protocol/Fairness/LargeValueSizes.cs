using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Fairness;

/// <summary>
/// Remembers which keys hold large values, so that a small request such as a get or an append can be charged for the value before
/// it is executed. The local store writes the table, and so does the gateway for the keys of other cells. Any thread may read it.
/// The table is lossy and only a hint.
/// </summary>
internal sealed class LargeValueSizes
{
    /// <summary>The minimum value size that the table records, in bytes.</summary>
    public const int MinBytes = 8 << 10;

    private const int SlotCount = 1 << 17;

    // Each slot holds the hash of a key in its upper half and the size in its lower half. A store without large values never
    // allocates the slots.
    private long[]? _slots;

    /// <summary>Gets the keys that hold collections stored as B+-trees.</summary>
    public TreeKeys Trees { get; } = new();

    /// <summary>Returns the size of a key's value in bytes, or 0 if the value is small or its size is unknown.</summary>
    public int Get(Key key)
    {
        if (_slots is not { } slots)
            return 0;
        var hash = key.GetHashCode();
        var slot = Volatile.Read(ref slots[hash & (SlotCount - 1)]);
        return slot >> 32 == hash ? (int)slot : 0;
    }

    /// <summary>Records the size of a key's value.</summary>
    /// <param name="key">The key.</param>
    /// <param name="bytes">The current size of the value.</param>
    /// <param name="previousBytes">The size of the value that was replaced, or 0.</param>
    public void Set(Key key, int bytes, int previousBytes = 0)
    {
        if (bytes < MinBytes && previousBytes < MinBytes)
            return;
        var slots = LazyInitializer.EnsureInitialized(ref _slots, () => new long[SlotCount]);
        var hash = key.GetHashCode();
        Volatile.Write(ref slots[hash & (SlotCount - 1)], bytes < MinBytes ? 0 : (long)hash << 32 | (uint)bytes);
    }
}
