using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for issuing, promising and losing ballots.</summary>
internal class BallotRules
{
    /// <summary>
    /// Returns true if the replica must promise the operation's ballot, which is the case for every operation except Read.
    /// Without the promise, a previous owner could write between the current owner's Prepare and Accept. Mutation tests cover
    /// this rule with the mutant PrepareWithoutPromise.
    /// </summary>
    public virtual bool MakesPromise(ReplicaOperation operation) => operation != ReplicaOperation.Read;

    /// <summary>
    /// Returns true if a record was written under a higher ballot than this node's. The node has then lost the shard, even if a
    /// quorum has promised the node's ballot. Mutation tests cover this rule with the mutant UnacceptedRecordAbovePromise.
    /// </summary>
    public virtual bool HasLostOwnership(RecordVersion newest, Ballot currentBallot) => newest.Ballot > currentBallot;

    /// <summary>
    /// Returns true if an Accept must be rejected because its ballot is lower than that of the stored record. The replica would
    /// otherwise acknowledge a record that it does not store. Mutation tests cover this rule with the mutant
    /// UnacceptedRecordAbovePromise.
    /// </summary>
    public virtual bool IsBelowStoredBallot(Ballot ballot, RecordVersion stored) => ballot < stored.Ballot;
}
