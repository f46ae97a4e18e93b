using System.Collections.Concurrent;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Transactions;

/// <summary>A commit slot, which one transaction uses at a time.</summary>
/// <param name="name">The random name of the slot.</param>
internal sealed class CommitSlot(UInt128 name)
{
    public UInt128 Name => name;

    public Key Key { get; } = TransactionKeys.ForSlot(name);

    /// <summary>Gets or sets the last known version of the slot, from which the next commit must start.</summary>
    public RecordVersion Version { get; set; }

    /// <summary>Gets or sets the time at which <see cref="Version"/> was written, on a monotonic clock in milliseconds.</summary>
    public long WrittenMs { get; set; }

    public ulong LastAttempt { get; set; }
}

/// <summary>The environment and the idle commit slots that the transactions of one client share. It is thread-safe.</summary>
/// <param name="getNowMs">Returns the time of a monotonic clock, in milliseconds.</param>
/// <param name="createSlotName">Returns a random number that other clients cannot predict.</param>
/// <param name="getLimits">Returns the size limits of the cluster. It is called only after a node has responded.</param>
internal sealed class TransactionContext(Func<long> getNowMs, Func<UInt128> createSlotName, Func<SizeLimits> getLimits)
{
    /// <summary>The time after its last write for which a slot is reused. Nodes delete a slot after twice this time.</summary>
    public const int MaxSlotAgeMs = 30_000;

    private readonly ConcurrentStack<CommitSlot> _idleSlots = new();

    public Rules Rules { get; init; } = Rules.Protocol;

    /// <summary>Gets the <see cref="TransactionLock.TimeoutMs"/> of a transaction's first attempt.</summary>
    public int LockTimeoutMs { get; init; } = 250;

    public long NowMs => getNowMs();

    public SizeLimits Limits => getLimits();

    /// <summary>Returns the priority of a transaction that starts now. Clock errors affect only who waits for whom.</summary>
    /// <param name="wallMs">The wall-clock time, in Unix milliseconds.</param>
    public long CreatePriority(long wallMs) => Math.Max(1, (wallMs << 16) | (ushort)createSlotName());

    /// <summary>Returns an idle slot, or a new one that has no version and must be written before it is used.</summary>
    public CommitSlot TakeSlot()
    {
        while (_idleSlots.TryPop(out var slot))
        {
            if (NowMs - slot.WrittenMs < MaxSlotAgeMs)
                return slot;
        }
        return new CommitSlot(createSlotName());
    }

    /// <summary>Makes a slot available again. No key may still be locked by the commit that the slot holds.</summary>
    public void ReturnSlot(CommitSlot slot) => _idleSlots.Push(slot);
}
