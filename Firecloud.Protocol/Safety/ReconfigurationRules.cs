using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for changing the members and votes from one epoch to the next.</summary>
internal class ReconfigurationRules
{
    /// <summary>
    /// Returns true if a message belongs to the local epoch. Votes from different epochs must never be combined, because their
    /// quorums need not intersect. Mutant: KeepBallotAcrossEpochs.
    /// </summary>
    public virtual bool IsSameEpoch(uint remote, uint local) => remote == local;

    /// <summary>
    /// Returns true if a message is accepted from another epoch. Most messages are not, because the quorums of different epochs
    /// need not intersect. Gateway requests and replies are safe, because a request specifies its ballot and decided results
    /// never change. Mutant: StateTransferAcrossEpochs.
    /// </summary>
    public virtual bool CanCrossEpochs(object message) =>
        message is RequestBatch or ReplyBatch or ConfigurationUpdate or ConfigurationUpdateRequest;

    /// <summary>
    /// Returns true if a store belongs to the current occupant of a member slot. A member that was removed and added again must
    /// not vote with its old store, because it has missed the purges in between. Mutant: RejoinWithOldStore.
    /// </summary>
    public virtual bool IsStoreOf(uint storeJoinedInEpoch, Member member) => storeJoinedInEpoch == member.JoinedInEpoch;

    /// <summary>
    /// Returns true if the next epoch may use the given votes. Every new quorum must intersect every earlier quorum that may have
    /// chosen a record, or that record could be lost. Mutant: ReconfigureWithoutQuorumOverlap.
    /// </summary>
    public virtual bool CanTransitionTo(ConfigurationRecord record, Votes votes) => record.CanTransitionTo(votes);
}
