using Firecloud.Protocol.Health;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for expiring values and leases.</summary>
internal class ExpirationRules
{
    /// <summary>
    /// Returns the number of members whose clocks must agree to change the cluster time. Votes are irrelevant, because the
    /// master's clock is as likely to be wrong as any other. Mutation tests cover this rule with the mutant FollowLocalClock.
    /// </summary>
    public virtual int GetClockMajority(int members) => (members / 2) + 1;

    /// <summary>
    /// Returns the offset of the cluster time at a node that has not reached a majority since its start, or null to use the local
    /// clock. The offset spans all known clocks, because any of them may be the wrong one. Mutation tests cover this rule with
    /// the mutant TrustLocalClockAtStart.
    /// </summary>
    public virtual ClockOffset? GetOffsetWithoutMajority(ClockOffset allKnown) => allKnown;

    /// <summary>
    /// Returns true if the value has expired at the given time. Mutation tests cover this rule with the mutants ExpireTooEarly
    /// and NeverExpireValues.
    /// </summary>
    public virtual bool IsExpired(Record record, long wallMs) =>
        record.EffectiveExpiresAt != 0 && record.EffectiveExpiresAt <= wallMs;

    /// <summary>
    /// Returns true if a record's duration is a lease, which only locks and other reserved keys have. Any other duration is a
    /// sliding expiration, which ends at its stored time, so that no change of the owner extends it. Mutation tests cover this
    /// rule with the mutant RestartSlidingExpiration.
    /// </summary>
    public virtual bool IsLease(Key key, Record record) => record.LeaseMs > 0 && ReservedKeys.Contains(key);

    /// <summary>
    /// Returns the time against which an owner checks a value's expiration. For a lease, the time is derived from the monotonic
    /// clock, so that a wall-clock jump cannot end the lease early. Mutation tests cover this rule with the mutant
    /// ExpireLeaseByWallClock.
    /// </summary>
    public virtual long GetExpiryClockMs(Key key, Record record, long wallMs, long knownForMs) =>
        IsLease(key, record) ? record.ExpiresAt - record.LeaseMs + knownForMs : wallMs;

    /// <summary>
    /// Returns true if the owner agrees with a replica's report that a value has expired. The owner checks the value against its
    /// own clock. Mutation tests cover this rule with the mutant TrustReplicaExpirationReport.
    /// </summary>
    public virtual bool ConfirmsReportedExpiry(Record record, long wallMs) => IsExpired(record, wallMs);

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
