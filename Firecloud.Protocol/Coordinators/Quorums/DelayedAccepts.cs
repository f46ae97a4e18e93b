// Every batch of writes costs a replica a wake-up and a disk sync, but only the responses of one quorum delay the client. Each
// batch is therefore sent immediately to the quorum that responded first to the previous batch. The other members receive at most
// one combined batch per interval. An isolated write still goes to all members immediately, and so does a large batch if no
// earlier writes are waiting.
//
// If a member of the first quorum is slow, the other members complete the quorum after the interval and take its place. Safety
// does not depend on the delay, because it is equivalent to a slow network.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Quorums;

/// <summary>Combines the write batches for the members outside the fastest quorum.</summary>
/// <param name="allMembers">All members of the configuration.</param>
/// <param name="self">The index of the local member, whose writes are never delayed.</param>
/// <param name="intervalMs">The minimum time between combined batches, in milliseconds. A value of 0 disables the delay.</param>
internal sealed class DelayedAccepts(MemberSet allMembers, int self, int intervalMs)
{
    // A batch of this size already shares the cost of a sync among many writes, so copying it into a larger one gains nothing.
    private const int LargeBatchItems = 48;

    private readonly List<ReplicaItem> _items = [];
    private MemberSet _fastestQuorum = MemberSet.All;
    private MemberSet _recipients; // The members that have not received the delayed items.
    private long _dueMs = long.MinValue;

    /// <summary>Gets a value indicating whether any items are waiting for the end of the interval.</summary>
    public bool HasUnsent => _items.Count > 0;

    /// <summary>Gets the members whose writes are not delayed.</summary>
    public MemberSet FirstRecipients => allMembers & _fastestQuorum.With(self);

    /// <summary>Records the members whose responses have just completed a quorum for a write.</summary>
    public void OnQuorum(MemberSet responded) => _fastestQuorum = responded;

    /// <summary>Stops delaying writes until the next quorum has responded, because a member may have failed.</summary>
    public void Reset()
    {
        _fastestQuorum = MemberSet.All;
        _dueMs = long.MinValue;
    }

    /// <summary>Adds a batch, and returns the members to which the caller must send it now.</summary>
    /// <param name="items">The batch, which may be empty.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public MemberSet Add(ReplicaItem[] items, long nowMs)
    {
        if (items.Length > 0 && !HasUnsent)
        {
            var isDue = nowMs >= _dueMs || items.Length >= LargeBatchItems;
            _recipients = isDue ? MemberSet.Empty : allMembers - FirstRecipients;
            if (isDue)
                _dueMs = nowMs + intervalMs;
        }
        if (!_recipients.IsEmpty)
            _items.AddRange(items);
        return allMembers - _recipients;
    }

    /// <summary>Removes and returns the delayed items with their recipients. Returns no items before the interval ends.</summary>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public (MemberSet Members, ReplicaItem[] Items) TakeDue(long nowMs)
    {
        if (!HasUnsent || nowMs < _dueMs)
            return (MemberSet.Empty, []);
        ReplicaItem[] items = [.. _items];
        _items.Clear();
        _dueMs = nowMs + intervalMs;
        return (_recipients, items);
    }
}
