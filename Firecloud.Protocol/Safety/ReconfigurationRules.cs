using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for changing the members and votes from one epoch to the next.</summary>
internal class ReconfigurationRules
{
    /// <summary>
    /// Returns true if a message belongs to the local epoch. Votes from different epochs must never be combined, because their
    /// quorums need not intersect. Mutation tests cover this rule with the mutant KeepBallotAcrossEpochs.
    /// </summary>
    public virtual bool IsSameEpoch(uint remote, uint local) => remote == local;

    /// <summary>
    /// Returns true if a message may be processed even though it comes from another epoch. Most messages may not, because quorums
    /// of different epochs need not intersect. Gateway requests and replies may, because a request specifies its ballot and a
    /// decided result never changes. Mutation tests cover this rule with the mutant RecoverAcrossEpochs.
    /// </summary>
    public virtual bool CanCrossEpochs(object message) =>
        message is RequestBatch or ReplyBatch or ConfigurationUpdate or ConfigurationUpdateRequest;

    /// <summary>
    /// Returns true if a store was created for the member's current membership in the cluster. A member that was removed and
    /// added again must not vote with its old store, which may contain values that were deleted in the meantime. Mutation tests
    /// cover this rule with the mutant RejoinWithOldStore.
    /// </summary>
    public virtual bool IsStoreOf(uint storeJoinedInEpoch, Member member) => storeJoinedInEpoch == member.JoinedInEpoch;

    /// <summary>
    /// Returns true if the next epoch may use the given votes. Every new quorum must intersect every earlier quorum that may have
    /// chosen a record, or that record could be lost. Mutation tests cover this rule with the mutant
    /// ReconfigureWithoutQuorumOverlap.
    /// </summary>
    public virtual bool CanTransitionTo(ConfigurationRecord record, Votes votes) => record.CanTransitionTo(votes);
}
