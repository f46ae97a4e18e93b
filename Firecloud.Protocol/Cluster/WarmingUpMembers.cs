using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cluster;

/// <summary>
/// Tracks the members that have just become available. A new process is slow until the JIT compiler has warmed up, so it is
/// briefly not given ownership of shards. This affects only performance, not safety.
/// </summary>
internal sealed class WarmingUpMembers
{
    /// <summary>The time for which a newly available member is not given shard ownership, in milliseconds.</summary>
    public const int WarmUpMs = 2000;

    private readonly long[] _availableSinceMs = new long[Votes.MaxMembers];
    private MemberSet _available;
    private MemberSet _warmingUp;

    /// <summary>
    /// Updates and returns the set of members that are warming up. A member skips the warm-up if it is needed for a quorum when
    /// it becomes available, for example after a full cluster start.
    /// </summary>
    /// <param name="usable">The reachable voting members.</param>
    /// <param name="suspected">The members of <paramref name="usable"/> that have not responded recently.</param>
    /// <param name="votes">The votes of each member.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public MemberSet Update(MemberSet usable, MemberSet suspected, Votes votes, long nowMs)
    {
        var arrived = usable - _available;
        var warmedUp = MemberSet.Empty;
        for (var i = 0; i < _availableSinceMs.Length; i++)
        {
            if (arrived.Contains(i))
                _availableSinceMs[i] = nowMs;
            if (usable.Contains(i) && nowMs - _availableSinceMs[i] >= WarmUpMs)
                warmedUp = warmedUp.With(i);
        }
        if (votes.IsQuorum(warmedUp))
            _warmingUp |= arrived;
        _warmingUp &= usable - warmedUp;
        // If a quorum needs the members that are warming up, end their warm-up early and do not resume it. Moving shard ownership
        // back and forth would cost more than letting a slow member own shards.
        if (!votes.IsQuorum(usable - suspected - _warmingUp))
            _warmingUp = [];
        _available = usable;
        return _warmingUp;
    }
}
