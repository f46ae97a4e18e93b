using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for expiring values and leases.</summary>
internal class ExpirationRules
{
    /// <summary>
    /// Returns true if the value has expired according to the local clock. The clocks of other nodes are never used. Mutants:
    /// ExpireTooEarly, NeverExpireValues.
    /// </summary>
    public virtual bool IsExpired(Record record, long wallMs) =>
        record.EffectiveExpiresAt != 0 && record.EffectiveExpiresAt <= wallMs;

    /// <summary>
    /// Returns the time against which an owner checks a value's expiration. For a lease, the time is derived from the monotonic
    /// clock, so that a wall-clock jump cannot end the lease early. Mutant: ExpireLeaseByWallClock.
    /// </summary>
    public virtual long GetExpiryClockMs(Record record, long wallMs, long knownForMs) =>
        record.LeaseMs == 0 ? wallMs : record.ExpiresAt - record.LeaseMs + knownForMs;

    /// <summary>
    /// Gets a value indicating whether an owner remembers when it read a previous owner's lease that was not known to be chosen.
    /// The lease is measured from that time, even after the key is evicted from the cache. The time of the takeover would be too
    /// early, because a deposed owner may have written the record long afterwards. Mutant: CountAdoptedLeaseFromTakeover.
    /// </summary>
    public virtual bool TracksAdoptedLeases => true;

    /// <summary>
    /// Returns true if a value that a replica reported as expired has also expired according to the owner's clock. Mutant:
    /// TrustReplicaExpirationReport.
    /// </summary>
    public virtual bool ConfirmsReportedExpiry(Record record, long wallMs) => IsExpired(record, wallMs);

    /// <summary>
    /// Gets a value indicating whether a tombstone must be chosen before a value is reported as expired. Otherwise, the value
    /// could reappear under a later owner whose clock is behind. Mutant: ExpireWithoutTombstone.
    /// </summary>
    public virtual bool WritesExpiry => true;

    /// <summary>
    /// Returns a copy of an expired record without its value. A write to the expired key is evaluated against this copy. Mutant:
    /// WriteUsesExpiredValue.
    /// </summary>
    public virtual Record AsExpired(Record record) => record.AsExpired;

    /// <summary>
    /// Returns the record that a quorum read may return, or null if the get must be redirected to the owner. If the value has
    /// expired by the local clock, a non-owner must report neither the value nor its absence. Mutants: ExpireByReaderClock,
    /// ReadReturnsExpiredValue.
    /// </summary>
    public virtual Record? GetQuorumReadResult(Record newest, long wallMs) => IsExpired(newest, wallMs) ? null : newest;

    /// <summary>
    /// Returns true if the value has not changed since the given request. After an expiration, the value that a failed condition
    /// was evaluated against is no longer known. Mutant: RetryReturnsStateAfterExpiration.
    /// </summary>
    public virtual bool IsUnchangedSince(Record record, in DedupEntry entry) => record.IsUnchangedSince(entry);
}
