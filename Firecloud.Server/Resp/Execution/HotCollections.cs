using Firecloud.Protocol.Model;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// Detects collections that several connections to this node edit concurrently. Keys can collide in the fixed-size hash table, so
/// the result is only a hint. The class is thread-safe.
/// </summary>
internal sealed class HotCollections
{
    private const int SlotCount = 1 << 14;

    // A key's contention score rises by this amount when an edit overlaps another, and falls by 1 for any other edit. A single
    // overlap therefore does not make a key hot, and a hot key stays hot during a brief pause between transactions.
    private const int OverlapScore = 2;
    private const int MinHotScore = 6;
    private const int MaxScore = 64;

    private readonly Lock _lock = new();
    private readonly (int Hash, int EditCount, int Score)[] _slots = new (int, int, int)[SlotCount];

    public bool Contains(Key key) =>
        key.GetHashCode() is var hash && _slots[hash & (SlotCount - 1)] is { Score: >= MinHotScore } slot && slot.Hash == hash;

    /// <summary>Records the start of an edit.</summary>
    /// <returns>The argument for <see cref="EndEdit"/>, or null if another key occupies this key's hash slot.</returns>
    public int? BeginEdit(Key key)
    {
        var hash = key.GetHashCode();
        var index = hash & (SlotCount - 1);
        ref var slot = ref _slots[index];
        lock (_lock)
        {
            slot.Score = Math.Clamp(slot.Score + (slot.Hash == hash && slot.EditCount > 0 ? OverlapScore : -1), 0, MaxScore);
            if (slot.Hash != hash && slot is not { EditCount: 0, Score: 0 })
                return null;
            slot.Hash = hash;
            slot.EditCount++;
            return index;
        }
    }

    public void EndEdit(int? edit)
    {
        if (edit is not { } index)
            return;
        lock (_lock)
            _slots[index].EditCount--;
    }
}
