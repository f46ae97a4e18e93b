// A replica that lacks one delta base also lacks the bases of all later deltas, and through a log slot those of other keys too.
// Resending each value would leave such a replica one round trip behind for as long as the load lasts. It therefore receives
// complete values until it has accepted a write that started after its last failure. All resent values precede that write.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Quorums;

/// <summary>Tracks the members that are expected to have the bases of new deltas.</summary>
/// <param name="others">The remote members. The local replica needs no deltas, because it shares values in memory.</param>
internal sealed class DeltaRecipients(MemberSet others)
{
    private readonly ulong[] _lastCallIdsAtFailure = new ulong[Votes.MaxMembers];
    private MemberSet _behind;

    public MemberSet Members => others - _behind;

    /// <summary>Records that a member could not apply a delta.</summary>
    /// <param name="member">The member.</param>
    /// <param name="lastCallId">The ID of the latest call that has started.</param>
    public void OnBaseMissing(int member, ulong lastCallId)
    {
        _behind = _behind.With(member);
        _lastCallIdsAtFailure[member] = lastCallId;
    }

    /// <summary>Records that a member has accepted a write.</summary>
    public void OnAccepted(int member, ulong callId)
    {
        if (callId > _lastCallIdsAtFailure[member])
            _behind = _behind.Without(member);
    }
}
