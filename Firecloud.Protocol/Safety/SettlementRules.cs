using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>
/// The safety rules that keep an interrupted write from taking effect after later operations. See "Interrupted writes" in
/// docs/internals/protocol.md.
/// </summary>
internal class SettlementRules
{
    /// <summary>
    /// Returns true if no write of an earlier owner can replace a key's record. Mutation tests cover this rule with the mutant
    /// UnchangedKeyIsSettled.
    /// </summary>
    /// <param name="decided">The key's latest version that is chosen or logged.</param>
    /// <param name="ballot">The owner's current ballot.</param>
    /// <param name="examined">The members that have promised that ballot, and have no newer record of the key.</param>
    /// <param name="votes">The votes of the members.</param>
    public virtual bool IsSettled(RecordVersion decided, Ballot ballot, MemberSet examined, Votes votes) =>
        decided.Ballot == ballot || examined == votes.AllMembers;

    /// <summary>
    /// Returns true if a transaction must settle a key. A key that it changes is settled by that write. Mutation tests cover this
    /// rule with the mutant TransactionSettlesNothing.
    /// </summary>
    public virtual bool MustSettle(bool isWriteTarget, bool hasChanges) => isWriteTarget && !hasChanges;

    /// <summary>
    /// Returns true if an owner may execute a request that has waited for its takeover. The client of a write may meanwhile have
    /// given up and written at the previous owner, so its gateway must resend it. Mutation tests cover this rule with the mutant
    /// WriteOutlivesTakeover.
    /// </summary>
    public virtual bool MayExecuteAfterTakeover(Operation operation) => operation.IsRead;

    /// <summary>
    /// Returns true if a Prepare may ignore a record that the given members lack. They must form a quorum, because the record may
    /// otherwise be chosen. Mutation tests cover this rule with the mutants AdoptMinorityRecord and IgnoreChosenRecord.
    /// </summary>
    public virtual bool MayIgnoreRecord(Votes votes, MemberSet lacking) => votes.IsQuorum(lacking);

    /// <summary>
    /// Returns true if a replica may copy a record that is not known to be chosen. The owner of a higher ballot may already have
    /// served the previous state of the key. Mutation tests cover this rule with the mutant CopyBelowPromise.
    /// </summary>
    public virtual bool MayCopyUndecided(RecordVersion version, Ballot promised) => version.Ballot >= promised;
}
