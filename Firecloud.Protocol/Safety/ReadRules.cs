using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for deciding which record a read may return.</summary>
internal class ReadRules
{
    /// <summary>
    /// Returns true if a record is chosen and may therefore be returned by a get. A record that is still in flight may be lost.
    /// Mutation tests cover this rule with the mutant GetReturnsUnchosenWrite.
    /// </summary>
    public virtual bool IsChosen(Record record, RecordVersion chosenUpTo) => record.Version <= chosenUpTo;

    /// <summary>
    /// Returns true if a Read response includes the value. A large value that was omitted from the response must not be reported
    /// as absent. Mutation tests cover this rule with the mutant TreatWithheldValueAsAbsent.
    /// </summary>
    public virtual bool IncludesValue(in StoredRecord newest) => !newest.IsValueOmitted;
}
