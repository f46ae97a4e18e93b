using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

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
    /// Returns true if a message from another node or a client may be processed in the local epoch. A kind whose scope in
    /// <see cref="MessageTable"/> is the sender's epoch must not cross epochs, because quorums of different epochs need not
    /// intersect. Mutation tests cover this rule with the mutant RecoverAcrossEpochs.
    /// </summary>
    public virtual bool MayProcess(MessageKind kind, uint senderEpoch, uint localEpoch) =>
        IsSameEpoch(senderEpoch, localEpoch) || !MessageTable.IsEpochScoped(kind);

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
