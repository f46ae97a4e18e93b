using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for deciding which record a read may return.</summary>
internal class ReadRules
{
    /// <summary>
    /// Gets a value indicating whether an owner must confirm its ballot with a quorum before it serves a get. Otherwise, the get
    /// could miss a write by another node that has taken over the shard. Mutation tests cover this rule with the mutant
    /// GetWithoutConfirm.
    /// </summary>
    public virtual bool NeedsConfirm => true;

    /// <summary>
    /// Gets a value indicating whether a read must wait for a leadership check that started after it arrived. An earlier one does
    /// not prove that the ballot is still current. Mutation tests cover this rule with the mutant GetWithoutConfirm.
    /// </summary>
    public virtual bool SealsConfirms => true;

    /// <summary>
    /// Returns true if a record is chosen and may therefore be returned by a get. A record that is still in flight may be lost.
    /// Mutation tests cover this rule with the mutant GetReturnsUnchosenWrite.
    /// </summary>
    public virtual bool IsChosen(Record record, RecordVersion chosenUpTo) => record.Version <= chosenUpTo;

    /// <summary>
    /// Gets a value indicating whether a quorum must have accepted the latest version before a Prepare call treats it as chosen.
    /// Mutation tests cover this rule with the mutant PrepareWithoutWriteBack.
    /// </summary>
    public virtual bool PrepareNeedsAgreement => true;

    /// <summary>
    /// Gets a value indicating whether a quorum must have accepted the latest version before a quorum read treats it as chosen.
    /// Mutation tests cover this rule with the mutant ReadWithoutQuorumAgreement.
    /// </summary>
    public virtual bool ReadNeedsAgreement => true;

    /// <summary>
    /// Returns true if a Read response includes the value. A large value that was omitted from the response must not be reported
    /// as absent. Mutation tests cover this rule with the mutant TreatWithheldValueAsAbsent.
    /// </summary>
    public virtual bool IncludesValue(in StoredRecord newest) => !newest.IsValueOmitted;
}
