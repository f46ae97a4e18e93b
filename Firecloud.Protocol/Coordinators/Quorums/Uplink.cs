using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Quorums;

/// <summary>The state of a node's links to the other members. It is only a hint; safety does not depend on it.</summary>
/// <param name="Congested">The members to which so much data is on its way that their responses may be late.</param>
/// <param name="DelaysMs">The time for which a small message would wait for earlier ones, indexed by member.</param>
internal readonly record struct LinkDelays(MemberSet Congested, long[] DelaysMs)
{
    /// <summary>Gets the state of idle links.</summary>
    public static LinkDelays None { get; } = new([], new long[Votes.MaxMembers]);
}

/// <summary>Detects that a node's uplink is saturated, and then delays new writes until lagging members catch up.</summary>
/// <remarks>
/// The fastest quorum sets the pace of the writes. A session with a smaller share of the uplink would fall ever further behind,
/// and the replies to that member's clients would wait in its queue. Such a member catches up while new writes are held.
/// </remarks>
internal sealed class Uplink
{
    private const int MaxLagMs = 250;

    // Holding the writes empties the other queues, so the uplink counts as shared for this long after it was full.
    private const int SharedMs = 2000;

    private long _sharedUntilMs = long.MinValue;

    /// <summary>Gets a value indicating whether all links are congested. A single slow member does not cause that.</summary>
    public bool IsFull { get; private set; }

    /// <summary>Gets a value indicating whether new writes must wait for a member that lags behind the others.</summary>
    public bool HoldsWrites { get; private set; }

    /// <param name="links">The current state of the links.</param>
    /// <param name="others">The other members that respond and are healthy.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public void Update(LinkDelays links, MemberSet others, long nowMs)
    {
        IsFull = !others.IsEmpty && (others - links.Congested).IsEmpty;
        if (IsFull)
            _sharedUntilMs = nowMs + SharedMs;
        HoldsWrites = nowMs < _sharedUntilMs && GetLagMs(links.DelaysMs, others) > MaxLagMs;
    }

    private static long GetLagMs(long[] delaysMs, MemberSet members) =>
        members.IsEmpty ? 0 : members.Max(member => delaysMs[member]) - members.Min(member => delaysMs[member]);
}
