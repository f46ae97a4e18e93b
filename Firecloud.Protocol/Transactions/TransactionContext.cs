using System.Collections.Concurrent;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Transactions;

/// <summary>A reserved key to which a transaction writes its commit record. One transaction uses it at a time.</summary>
/// <param name="name">The name of the slot, which consists of a hash slot and 96 random bits.</param>
internal sealed class CommitSlot(UInt128 name)
{
    public UInt128 Name => name;

    public Key Key { get; } = TransactionKeys.ForSlot(name);

    /// <summary>Gets or sets the slot's last known version, which the next commit's compare-and-set expects.</summary>
    public RecordVersion Version { get; set; }

    /// <summary>Gets or sets the time at which <see cref="Version"/> was written, on a monotonic clock in milliseconds.</summary>
    public long WrittenMs { get; set; }

    public ulong LastAttempt { get; set; }
}

/// <summary>The environment and the idle commit slots that the transactions of one client share. It is thread-safe.</summary>
/// <param name="getNowMs">Returns the time of a monotonic clock, in milliseconds.</param>
/// <param name="createRandom">Returns a random number that other clients cannot predict.</param>
/// <param name="getLimits">Returns the size limits of the cluster. It is called only after a node has responded.</param>
/// <param name="getMap">Returns the newest known cluster map. It may return null until a node has responded.</param>
internal sealed class TransactionContext(
    Func<long> getNowMs,
    Func<UInt128> createRandom,
    Func<SizeLimits> getLimits,
    Func<ClusterMap?> getMap
)
{
    /// <summary>How long a commit slot can be reused after its last write. Nodes delete a slot after twice this time.</summary>
    public const int MaxSlotAgeMs = 30_000;

    private const int AnyShard = -1;

    // The longest write for which the lock timeout suffices. Slower writes lengthen the timeout in proportion.
    private const double FastWriteMs = 50;

    // With several cells, commit slots are pooled per shard, so that a slot always moves between cells together with its keys.
    private readonly ConcurrentDictionary<int, ConcurrentStack<CommitSlot>> _idleSlotsByShard = new();
    private volatile int _writeMs;

    public Rules Rules { get; init; } = Rules.Protocol;

    /// <summary>Gets the <see cref="TransactionLock.TimeoutMs"/> of a first attempt while writes are fast.</summary>
    public int LockTimeoutMs { get; init; } = 250;

    /// <summary>Gets the cache of B-tree pages, or null if there is none.</summary>
    public IPageCache? Pages { get; init; }

    public long NowMs => getNowMs();

    public SizeLimits Limits => getLimits();

    /// <summary>Gets the number of shards. The cluster map must already be known.</summary>
    public int Shards => getMap()!.Shards.Count;

    /// <summary>Gets the cluster map if it has several cells, and null otherwise.</summary>
    public ClusterMap? MultiCellMap => getMap() is { Cells.Count: > 1 } map && map.LiveCells.Skip(1).Any() ? map : null;

    /// <summary>Gets the recent duration of a write that waits for no lock, in milliseconds.</summary>
    public int WriteMs => _writeMs;

    /// <summary>
    /// Records the duration of a write to a commit slot. The estimate rises slowly and falls immediately, so that one failover
    /// does not prolong the locks of later transactions.
    /// </summary>
    public void OnWriteCompleted(long durationMs) => _writeMs = (int)Math.Min(durationMs, ((3L * _writeMs) + durationMs + 3) / 4);

    /// <summary>Lengthens a lock timeout in proportion to the duration of writes, if they are slow.</summary>
    public int ScaleLockTimeout(int timeoutMs) => (int)(timeoutMs * Math.Max(1, _writeMs / FastWriteMs));

    /// <summary>Returns the priority of a transaction that starts now. Clock errors affect only who waits for whom.</summary>
    /// <param name="wallMs">The wall-clock time, in Unix milliseconds.</param>
    public long CreatePriority(long wallMs) => Math.Max(1, (wallMs << 16) | (ushort)createRandom());

    /// <summary>Returns a random number that other clients cannot predict.</summary>
    public UInt128 CreateRandomId() => createRandom();

    /// <summary>Returns the key that lists the running backups of a key's shard.</summary>
    public Key GetBackupList(Key key) => TransactionKeys.ForBackupList(key.Shard(Shards), Shards);

    /// <summary>Returns a pooled or new commit slot that is reachable whenever all of the given keys are reachable.</summary>
    public CommitSlot TakeSlot(IReadOnlyList<Key> keys)
    {
        var map = MultiCellMap;
        foreach (var key in keys)
        {
            var pool = _idleSlotsByShard.GetValueOrDefault(GetPoolIndex(map, key));
            while (pool is not null && pool.TryPop(out var slot))
            {
                if (NowMs - slot.WrittenMs < MaxSlotAgeMs)
                    return slot;
            }
        }
        return CreateSlot(keys[0]);
    }

    /// <summary>
    /// Returns a new commit slot in the shard of a key. It has no version, and must be written before it is used.
    /// </summary>
    public CommitSlot CreateSlot(Key key) => new(Rules.Transactions.GetSlotName(key, createRandom()));

    /// <summary>Returns a commit slot to the pool. The transaction that used it must have released all its locks.</summary>
    public void ReturnSlot(CommitSlot slot) =>
        _idleSlotsByShard.GetOrAdd(GetPoolIndex(MultiCellMap, slot.Key), _ => new()).Push(slot);

    private static int GetPoolIndex(ClusterMap? map, Key key) => map is null ? AnyShard : key.Shard(map.Shards.Count);
}
