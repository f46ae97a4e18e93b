namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for syncing a replica's state before the replica responds.</summary>
internal class DurabilityRules
{
    /// <summary>
    /// Gets a value indicating whether a replica syncs its state before it sends a response that depends on that state.
    /// Otherwise, a crash could revoke a promise or a record that a quorum has counted. Mutant: RespondBeforeSync.
    /// </summary>
    public virtual bool SyncsBeforeResponding => true;

    /// <summary>
    /// Gets a value indicating whether a response that returns an unsynced record waits for the pending sync. An unsynced record
    /// could be read and then lost in a crash. Mutant: ReadUnsyncedRecord.
    /// </summary>
    public virtual bool WaitsForRecordSync => true;

    /// <summary>
    /// Gets a value indicating whether a response waits until its ballot is durably promised. A crash could otherwise revoke an
    /// unsynced promise that a quorum depends on. Mutant: ConfirmUnsyncedPromise.
    /// </summary>
    public virtual bool WaitsForPromiseSync => true;
}
