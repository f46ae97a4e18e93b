using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Fairness;

/// <summary>
/// Remembers which keys hold collections that are stored as B+-trees. The table is lossy and only a hint. Any thread may use it.
/// </summary>
internal sealed class TreeKeys
{
    private const int SlotCount = 1 << 16;

    private int[]? _hashes; // A node without trees never allocates the table.

    public bool Contains(Key key) =>
        _hashes is { } hashes && key.GetHashCode() is var hash && hashes[hash & (SlotCount - 1)] == hash;

    /// <summary>Records the kind of a key's value.</summary>
    public void Set(Key key, ValueKind kind)
    {
        var isTree = ValueKinds.IsTree(kind);
        if (isTree == Contains(key))
            return;
        var hashes = LazyInitializer.EnsureInitialized(ref _hashes, () => new int[SlotCount]);
        var hash = key.GetHashCode();
        hashes[hash & (SlotCount - 1)] = isTree ? hash : 0;
    }
}
