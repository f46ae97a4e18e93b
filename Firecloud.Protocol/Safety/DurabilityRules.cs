namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for syncing a replica's state before the replica responds.</summary>
internal class DurabilityRules
{
    /// <summary>
    /// Gets a value indicating whether a replica syncs its state to disk before it sends a response that depends on that state.
    /// Otherwise, a crash could lose a promise or a record that the replica has already acknowledged. The simulator mutant
    /// RespondBeforeSync disables this rule.
    /// </summary>
    public virtual bool SyncsBeforeResponding => true;

    /// <summary>
    /// Gets a value indicating whether a replica waits until a record is synced to disk before it returns the record. Otherwise,
    /// a client could read a record that is then lost in a crash. The simulator mutant ReadUnsyncedRecord disables this rule.
    /// </summary>
    public virtual bool WaitsForRecordSync => true;

    /// <summary>
    /// Gets a value indicating whether a replica waits until its promise of a ballot is synced to disk before it responds.
    /// Otherwise, a crash could lose a promise that a quorum depends on. The simulator mutant ConfirmUnsyncedPromise disables
    /// this rule.
    /// </summary>
    public virtual bool WaitsForPromiseSync => true;
}
