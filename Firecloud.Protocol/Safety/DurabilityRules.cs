namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for syncing a replica's state before the replica responds.</summary>
internal class DurabilityRules
{
    /// <summary>
    /// Gets a value indicating whether a replica syncs its state to disk before it sends a response that depends on that state.
    /// Otherwise, a crash could lose a promise or a record that the replica has already acknowledged. Mutation tests cover this
    /// rule with the mutant RespondBeforeSync.
    /// </summary>
    public virtual bool SyncsBeforeResponding => true;

    /// <summary>
    /// Gets a value indicating whether a replica waits until a record is synced to disk before it returns the record. Otherwise,
    /// a client could read a record that is then lost in a crash. Mutation tests cover this rule with the mutant
    /// ReadUnsyncedRecord.
    /// </summary>
    public virtual bool WaitsForRecordSync => true;

    /// <summary>
    /// Gets a value indicating whether a replica waits until its promise of a ballot is synced to disk before it responds.
    /// Otherwise, a crash could lose a promise that a quorum depends on. Mutation tests cover this rule with the mutant
    /// ConfirmUnsyncedPromise.
    /// </summary>
    public virtual bool WaitsForPromiseSync => true;
}
