using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Transactions;

/// <summary>A transaction lock that has timed out, so that its transaction must be completed or aborted.</summary>
/// <param name="Key">The locked key.</param>
/// <param name="Lock">The lock.</param>
/// <param name="PrincipalTag">The principal to which the work is charged, or 0 if no request waits for the lock.</param>
internal readonly record struct OverdueLock(Key Key, TransactionLock Lock, ushort PrincipalTag)
{
    /// <summary>Gets the time for which the lock has certainly existed, in milliseconds.</summary>
    public long AgeMs { get; init; }
}

/// <summary>
/// Removes the locks of transactions whose clients have stopped. It applies the writes of a transaction that has committed, and
/// aborts any other. Resolving a lock is safe at any time, so a wrong timeout can only cause a needless abort.
/// </summary>
/// <param name="gateway">The gateway of the node that owns the locked keys.</param>
/// <param name="counters">The counters of the node.</param>
/// <param name="rules">The protocol's safety rules.</param>
internal sealed class LockResolver(Gateway gateway, TransactionCounters counters, Rules rules)
{
    // Pending resolutions are limited per principal, so that one principal cannot starve the others. The limit also applies per
    // cell, because requests to a failed cell stay pending for seconds.
    private const int MaxPendingPerPrincipal = 1024;
    private const int MaxPending = 8 * MaxPendingPerPrincipal;
    private const int TimeoutMs = 5000;

    private readonly Dictionary<(ushort Tag, int Cell), Share> _shares = [];
    private int _pending;

    /// <summary>Starts to resolve the given locks. The owner reports a lock again if its resolution fails.</summary>
    /// <param name="overdue">The locks. The method clears the list.</param>
    public void Resolve(List<OverdueLock> overdue)
    {
        foreach (var reported in overdue)
        {
            var (key, held, tag) = reported;
            var cell = gateway.Router.Placement.Map.Locate(TransactionKeys.ForSlot(held.Id.Slot)).Cell;
            var share = _shares.GetValueOrDefault((tag, cell)) ?? new Share(tag, cell);
            var maxFences = _pending < MaxPending ? MaxPendingPerPrincipal : 1;
            if (share.Fencing.TryGetValue((held.Id, held.SlotVersion), out var keys))
                keys.Add(key);
            else if (share.Fencing.Count < maxFences)
                Advance(Run(share, key, held, reported.AgeMs).GetEnumerator(), share.Flow);
        }
        overdue.Clear();
    }

    private void Advance(IEnumerator<Phase> phases, Flow flow)
    {
        if (phases.MoveNext())
            phases.Current.Start(gateway.Submit, flow, () => Advance(phases, flow));
    }

    private IEnumerable<Phase> Run(Share share, Key key, TransactionLock held, long ageMs)
    {
        HashSet<Key> keys = [key];
        share.Fencing[(held.Id, held.SlotVersion)] = keys;
        _shares[share.Id] = share;
        _pending++;
        var fence = new SlotFence(held.Id, held.SlotVersion, rules.Transactions, () => TimeoutMs)
        {
            MayAbandonLeader = ageMs >= SlotFence.LeaderGraceMs,
        };
        foreach (var phase in fence.Run())
            yield return phase;
        _pending--;
        share.Fencing.Remove((held.Id, held.SlotVersion));
        if (share.Fencing.Count == 0)
            _shares.Remove(share.Id);
        if (!fence.IsDone)
            yield break;
        counters.Resolved++;
        // Apply the commit only to the keys whose locks have timed out. Otherwise, a malicious client could make one lock trigger
        // a request for every key in its commit record.
        var writes = fence.Commit?.Writes.Where(write => keys.Contains(write.Key)).DistinctBy(write => write.Key) ?? [];
        yield return Phase.CreateFinish(held.Id, keys, new CommitRecord(held.Id.Attempt, [.. writes]), TimeoutMs);
    }

    // The pending lock resolutions for one principal and cell. The gateway schedules them as a separate flow for fairness.
    private sealed class Share(ushort tag, int cell)
    {
        public (ushort Tag, int Cell) Id => (tag, cell);

        public Flow Flow { get; } = new($"(transactions {tag})", isUser: false);

        // The locked keys of each transaction attempt whose outcome is being determined. The dictionary key includes the commit
        // slot version, because a client could specify a different version in each lock of the same attempt.
        public Dictionary<(TransactionId, RecordVersion), HashSet<Key>> Fencing { get; } = [];
    }
}
