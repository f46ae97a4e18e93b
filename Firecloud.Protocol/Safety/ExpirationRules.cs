using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for expiring values and leases.</summary>
internal class ExpirationRules
{
    /// <summary>
    /// Returns true if the value has expired according to the local clock. The clocks of other nodes are never used. Mutation
    /// tests cover this rule with the mutants ExpireTooEarly and NeverExpireValues.
    /// </summary>
    public virtual bool IsExpired(Record record, long wallMs) =>
        record.EffectiveExpiresAt != 0 && record.EffectiveExpiresAt <= wallMs;

    /// <summary>
    /// Returns the time against which an owner checks a value's expiration. For a lease, the time is derived from the monotonic
    /// clock, so that a wall-clock jump cannot end the lease early. Mutation tests cover this rule with the mutant
    /// ExpireLeaseByWallClock.
    /// </summary>
    public virtual long GetExpiryClockMs(Record record, long wallMs, long knownForMs) =>
        record.LeaseMs == 0 ? wallMs : record.ExpiresAt - record.LeaseMs + knownForMs;

    /// <summary>
    /// Gets a value indicating whether a new shard owner times an inherited lease from the moment that it reads the lease, if the
    /// lease may not have reached a quorum. Timing from the takeover could end the lease early, because the old owner may have
    /// written it later. Mutation tests cover this rule with the mutant CountAdoptedLeaseFromTakeover.
    /// </summary>
    public virtual bool TracksAdoptedLeases => true;

    /// <summary>
    /// Returns true if the owner agrees with a replica's report that a value has expired. The owner checks the value against its
    /// own clock. Mutation tests cover this rule with the mutant TrustReplicaExpirationReport.
    /// </summary>
    public virtual bool ConfirmsReportedExpiry(Record record, long wallMs) => IsExpired(record, wallMs);

    /// <summary>
    /// Gets a value indicating whether a tombstone must be chosen before a value is reported as expired. Otherwise, the value
    /// could reappear under a later owner whose clock is behind. Mutation tests cover this rule with the mutant
    /// ExpireWithoutTombstone.
    /// </summary>
    public virtual bool WritesExpiry => true;

    /// <summary>
    /// Returns a copy of an expired record without its value. A write to the expired key is evaluated against this copy. Mutation
    /// tests cover this rule with the mutant WriteUsesExpiredValue.
    /// </summary>
    public virtual Record AsExpired(Record record) => record.AsExpired;

    /// <summary>
    /// Returns the record that a quorum read may return, or null if the get must be redirected to the owner. A value that appears
    /// to have expired always requires a redirect, because only the owner decides expirations. Mutation tests cover this rule
    /// with the mutants ExpireByReaderClock and ReadReturnsExpiredValue.
    /// </summary>
    public virtual Record? GetQuorumReadResult(Record newest, long wallMs) => IsExpired(newest, wallMs) ? null : newest;

    /// <summary>
    /// Returns true if the value has not changed since the given request was executed. An expiration counts as a change, because
    /// a retry must not return the state after the expiration. Mutation tests cover this rule with the mutant
    /// RetryReturnsStateAfterExpiration.
    /// </summary>
    public virtual bool IsUnchangedSince(Record record, in DedupEntry entry) => record.IsUnchangedSince(entry);
}
