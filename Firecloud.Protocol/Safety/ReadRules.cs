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
    /// Returns the record that an atomic read may use for a key, or null if the read must wait. The read waits for any undecided
    /// write or commit that has been sent, because another reader may already have seen it. Mutation tests cover this rule with
    /// the mutants AtomicReadOfUndecidedWrite and AtomicReadIgnoresSentCommit.
    /// </summary>
    public virtual Record? FindVisible(Record latest, Record? beforeUnsentWrites, bool isCommitting, RecordVersion decidedUpTo)
    {
        var lastSent = beforeUnsentWrites ?? (isCommitting ? null : latest);
        return lastSent is not null && IsChosen(lastSent, decidedUpTo) ? lastSent : null;
    }

    /// <summary>
    /// Returns true if an atomic read may include a key. The key's shard must use this cell's commit log, because otherwise
    /// another cell may write to it. The key must not have a replicated lock, because the lock holder may already have committed.
    /// Mutation tests cover this rule with the mutants AtomicReadOfMovedShard and AtomicReadOfLockedKey.
    /// </summary>
    public virtual bool AllowsAtomicRead(bool logsCommits, Record? visible) => logsCommits && visible?.Lock is null;

    /// <summary>
    /// Returns true if a Read response includes the value. A large value that was omitted from the response must not be reported
    /// as absent. Mutation tests cover this rule with the mutant TreatWithheldValueAsAbsent.
    /// </summary>
    public virtual bool IncludesValue(in StoredRecord newest) => !newest.IsValueOmitted;
}
