using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for issuing, promising and losing ballots.</summary>
internal class BallotRules
{
    /// <summary>
    /// Returns the boot ID to include in a ballot. Without a new random ID at every start, a restarted node could assign the same
    /// version to two values. Mutant: BallotWithoutBootId.
    /// </summary>
    public virtual ulong GetBallotBootId(ulong boot) => boot;

    /// <summary>
    /// Returns true if the replica must promise the operation's ballot. This applies to every operation except Read. Without the
    /// promise, an older owner could write between a Prepare and its Accept. Mutant: PrepareWithoutPromise.
    /// </summary>
    public virtual bool MakesPromise(ReplicaOperation operation) => operation != ReplicaOperation.Read;

    /// <summary>
    /// Gets a value indicating whether a replica that copies a record also promises the record's ballot in the same sync.
    /// Otherwise, the replica could acknowledge an older owner's write without storing it. Mutant: UnacceptedRecordAbovePromise.
    /// </summary>
    public virtual bool PromisesOnCopy => true;

    /// <summary>
    /// Returns true if an owner has encountered a version above its own ballot. The owner has then lost the shard, regardless of
    /// any promises that it received. Mutant: UnacceptedRecordAbovePromise.
    /// </summary>
    public virtual bool HasLostOwnership(EntryVersion newest, Ballot currentBallot) => newest.Ballot > currentBallot;

    /// <summary>
    /// Returns true if an Accept must be rejected because its ballot is lower than that of the stored record. The replica would
    /// otherwise acknowledge a record that it does not store. Mutant: UnacceptedRecordAbovePromise.
    /// </summary>
    public virtual bool IsBelowStoredBallot(Ballot ballot, EntryVersion stored) => ballot < stored.Ballot;
}
