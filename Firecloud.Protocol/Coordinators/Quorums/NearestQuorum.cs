using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Quorums;

/// <summary>
/// Selects a minimal quorum from the local replica and the members that respond fastest. Safety does not depend on the selection,
/// and the other members are queried if a response is late.
/// </summary>
/// <param name="votes">The votes of the members.</param>
/// <param name="self">The index of the local member, which is preferred because it needs no network message.</param>
internal sealed class NearestQuorum(Votes votes, int self)
{
    /// <summary>
    /// The extra latency that is tolerated when selecting members, in milliseconds. A member is eligible if its latency is at
    /// most 2 * (latency of the fastest quorum) + this value.
    /// </summary>
    private const float LatencyToleranceMs = 2;

    /// <summary>
    /// One in this many calls goes to all members instead of the fastest quorum, to detect slow members that have recovered.
    /// </summary>
    private const int ProbeAllInterval = 64;

    // The latency estimates per member, smoothed like TCP round-trip times (RFC 6298).
    private readonly float[] _latencyMs = new float[votes.Members];
    private readonly float[] _deviationMs = new float[votes.Members];
    private int _turn;
    private int _partnerTurn;

    /// <summary>Adds a latency sample for a member.</summary>
    /// <param name="member">The member index.</param>
    /// <param name="latencyMs">
    /// The measured response time in milliseconds, or an estimate if the member has not responded yet.
    /// </param>
    public void RecordLatency(int member, long latencyMs)
    {
        _deviationMs[member] += (Math.Abs(latencyMs - _latencyMs[member]) - _deviationMs[member]) / 4;
        _latencyMs[member] += (latencyMs - _latencyMs[member]) / 8;
    }

    /// <summary>
    /// Returns the time in milliseconds after which a response from any of the given members is unusually late.
    /// </summary>
    public float GetHedgeDelayMs(MemberSet members)
    {
        var longest = 0f;
        foreach (var i in members)
            longest = Math.Max(longest, _latencyMs[i] + 4 * _deviationMs[i]);
        return longest;
    }

    /// <summary>Selects the members that receive the next batch of requests.</summary>
    /// <param name="responsive">The members that are reachable and not suspected.</param>
    /// <returns>
    /// A minimal quorum, or all members if no quorum is responsive. All members are also returned periodically to refresh the
    /// latency estimates.
    /// </returns>
    public MemberSet SelectNext(MemberSet responsive)
    {
        var turn = ++_turn & int.MaxValue;
        if (turn % ProbeAllInterval == 0)
            return votes.AllMembers;
        var maxLatencyMs = GetEligibleLatencyMs(responsive);
        var chosen = responsive & MemberSet.Of(self);
        while (!votes.IsQuorum(chosen))
        {
            var best = -1;
            // Rotate the starting index to spread the load among equally suitable members.
            for (var k = 0; k < votes.Members; k++)
            {
                var i = (turn + k) % votes.Members;
                var isEligible = (responsive - chosen).Contains(i) && _latencyMs[i] <= maxLatencyMs;
                if (isEligible && votes[i] > (best < 0 ? 0 : votes[best]))
                    best = i;
            }
            if (best < 0)
                return votes.AllMembers;
            chosen = chosen.With(best);
        }
        return chosen;
    }

    /// <summary>
    /// Selects a member that forms a quorum with the local one. It is usually the same member, whose caches then stay warm.
    /// </summary>
    /// <param name="responsive">The members that are reachable and not suspected.</param>
    /// <returns>The member, which is the local one if that is a quorum by itself, or null if there is none.</returns>
    public int? SelectPartner(MemberSet responsive)
    {
        if (!responsive.Contains(self))
            return null;
        var turn = ++_partnerTurn & int.MaxValue;
        var isProbe = turn % ProbeAllInterval == 0;
        var maxLatencyMs = isProbe ? float.MaxValue : GetEligibleLatencyMs(responsive);
        var first = isProbe ? turn / ProbeAllInterval : self;
        for (var k = 0; k < votes.Members; k++)
        {
            var i = (first + k) % votes.Members;
            if (responsive.Contains(i) && (i == self || _latencyMs[i] <= maxLatencyMs) && votes.IsQuorum([self, i]))
                return i;
        }
        return null;
    }

    private float GetEligibleLatencyMs(MemberSet responsive) => 2 * GetFastestQuorumLatencyMs(responsive) + LatencyToleranceMs;

    // Returns the latency of the slowest member of the fastest quorum, or 0 if no quorum is responsive.
    private float GetFastestQuorumLatencyMs(MemberSet responsive)
    {
        var chosen = responsive & MemberSet.Of(self);
        var slowestMs = 0f;
        while (!votes.IsQuorum(chosen))
        {
            var best = -1;
            for (var i = 0; i < votes.Members; i++)
            {
                var isEligible = (responsive - chosen).Contains(i) && votes[i] > 0;
                if (!isEligible)
                    continue;
                if (best < 0 || _latencyMs[i] < _latencyMs[best])
                    best = i;
            }
            if (best < 0)
                return 0;
            chosen = chosen.With(best);
            slowestMs = _latencyMs[best];
        }
        return slowestMs;
    }
}
