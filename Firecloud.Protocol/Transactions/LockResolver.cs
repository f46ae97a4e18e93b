using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// Removes the locks of transactions whose clients have stopped. It applies the writes of a transaction that has committed, and
/// aborts any other. Resolving a lock is safe at any time, so a wrong timeout can only cause a needless abort.
/// </summary>
/// <param name="gateway">The gateway of the node that owns the locked keys.</param>
/// <param name="counters">The counters of the node.</param>
/// <param name="rules">The protocol's safety rules.</param>
internal sealed class LockResolver(Gateway gateway, TransactionCounters counters, Rules rules)
{
    private const int MaxPending = 1024;
    private const int TimeoutMs = 5000;

    private static readonly Flow Flow = new("(transactions)");

    // The keys of each attempt whose outcome is being determined. The slot version is part of the identity, because a client
    // could otherwise lock keys with different versions.
    private readonly Dictionary<(TransactionId, RecordVersion), HashSet<Key>> _fencing = [];

    /// <summary>Starts to resolve the given locks. The owner reports a lock again if its resolution fails.</summary>
    public void Resolve(List<(Key Key, TransactionLock Lock)> overdue)
    {
        foreach (var (key, held) in overdue)
        {
            if (_fencing.TryGetValue((held.Id, held.SlotVersion), out var keys))
                keys.Add(key);
            else if (_fencing.Count < MaxPending)
                Advance(Run(key, held).GetEnumerator());
        }
        overdue.Clear();
    }

    private void Advance(IEnumerator<Phase> phases)
    {
        if (phases.MoveNext())
            phases.Current.Start(gateway.Submit, Flow, () => Advance(phases));
    }

    private IEnumerable<Phase> Run(Key key, TransactionLock held)
    {
        var keys = _fencing[(held.Id, held.SlotVersion)] = [key];
        var fence = new SlotFence(held.Id.Slot, held.SlotVersion);
        foreach (var phase in fence.Run(() => TimeoutMs, rules.Transactions.FencesOverdueLock))
            yield return phase;
        _fencing.Remove((held.Id, held.SlotVersion));
        if (!fence.IsDone)
            yield break;
        counters.Resolved++;
        var commit = CommitRecord.Decode(fence.Value);
        var hasCommitted = commit is not null && rules.Transactions.IsCommitOf(commit.Attempt, held.Id);
        // Only the overdue keys are finished. A client could otherwise make one lock cost the node a request for every key that
        // it has listed in its slot.
        var writes = hasCommitted ? commit!.Writes.Where(write => keys.Contains(write.Key)).DistinctBy(write => write.Key) : [];
        yield return CommitRecord.CreateFinish(held.Id, keys, new CommitRecord(held.Id.Attempt, [.. writes], null), TimeoutMs);
    }
}
