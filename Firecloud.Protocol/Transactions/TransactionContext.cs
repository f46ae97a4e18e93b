using System.Collections.Concurrent;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Transactions;

/// <summary>A reserved key to which a transaction writes its commit record. One transaction uses it at a time.</summary>
/// <param name="name">The name of the slot, which consists of a hash slot and 96 random bits.</param>
/// <param name="pool">The index of the pool to which the slot returns.</param>
internal sealed class CommitSlot(UInt128 name, int pool)
{
    public int Pool => pool;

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

    // The longest write for which the lock timeout suffices. Slower writes lengthen the timeout in proportion.
    private const double FastWriteMs = 50;

    private readonly ConcurrentDictionary<int, ConcurrentStack<CommitSlot>> _idleSlots = new();
    private volatile int _writeMs;

    public Rules Rules { get; init; } = Rules.Protocol;

    /// <summary>Gets the <see cref="TransactionLock.TimeoutMs"/> of a first attempt while writes are fast.</summary>
    public int LockTimeoutMs { get; init; } = 250;

    /// <summary>Gets the commit mode with which transactions start.</summary>
    public CommitMode PreferredMode { get; init; } = CommitMode.Log;

    /// <summary>Gets the cache of B-tree pages, or null if there is none.</summary>
    public ICache<PageAddress, TreeNode>? Pages { get; init; }

    /// <summary>Gets the source of guesses for undeclared keys, or null if such keys are guessed to be absent.</summary>
    public GuessCache? Guesses { get; init; }

    /// <summary>Gets a function that returns the known budget for <see cref="ReserveTier.Growth"/>.</summary>
    public Func<long> GetGrowthBudgetBytes { get; init; } = () => long.MaxValue;

    /// <summary>Gets a function that returns true if all members support <see cref="CommitRecord.WideVersion"/>.</summary>
    public Func<bool> AllowsWideCommits { get; init; } = () => false;

    /// <summary>Gets a value indicating whether the requests come from a member, which may commit without locks.</summary>
    public bool AllowsBlindCommits { get; init; }

    public long NowMs => getNowMs();

    public SizeLimits Limits => getLimits();

    /// <summary>Gets the number of shards. The cluster map must already be known.</summary>
    public int Shards => getMap()!.Shards.Count;

    /// <summary>Gets the cluster map if it has several cells, and null otherwise.</summary>
    public ClusterMap? MultiCellMap => getMap() is { HasSeveralLiveCells: true } map ? map : null;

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
    /// <param name="keys">The keys.</param>
    /// <param name="isForLog">True if the transaction expects to commit through the log.</param>
    public CommitSlot TakeSlot(IReadOnlyList<Key> keys, bool isForLog)
    {
        var map = MultiCellMap;
        var slot = isForLog ? TakeIdleSlot(map, keys[0], isForLog) : null;
        for (var i = 0; slot is null && i < keys.Count; i++)
            slot = TakeIdleSlot(map, keys[i], isForLog: false);
        return slot ?? new(Rules.Transactions.GetSlotName(keys[0], createRandom()), GetPoolIndex(map, keys[0], isForLog));
    }

    /// <summary>Returns a commit slot to the pool. The transaction that used it must have released all its locks.</summary>
    public void ReturnSlot(CommitSlot slot) => _idleSlots.GetOrAdd(slot.Pool, _ => new()).Push(slot);

    private CommitSlot? TakeIdleSlot(ClusterMap? map, Key key, bool isForLog)
    {
        var index = GetPoolIndex(map, key, isForLog);
        var pool = _idleSlots.GetValueOrDefault(index);
        while (pool is not null && pool.TryPop(out var slot))
        {
            if (NowMs - slot.WrittenMs < MaxSlotAgeMs && GetPoolIndex(map, slot.Key, isForLog) == index)
                return slot;
        }
        return null;
    }

    // A replicated lock can outlast a move, so its commit slot must share the shard of a key. A logged commit needs only a slot
    // in the same cell. The pools of the cells have negative indexes.
    private static int GetPoolIndex(ClusterMap? map, Key key, bool isForLog) =>
        map is null ? ~0
        : isForLog && map.Locate(key) is { Source: null } location ? ~location.Cell
        : key.Shard(map.Shards.Count);
}
