using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Estimates the lease start times of one shard's records, including records that previous owners wrote.</summary>
internal sealed class LeaseStarts(ProposerContext context)
{
    private const int MaxInheritedLeases = 8192;

    // The time at which a quorum first promised the current ballot. After that, no write under a lower ballot can be chosen.
    private long? _confirmedMs;

    // The last time at which this shard owner took over a leased value whose write, by a previous owner, may not have reached a
    // quorum. The time is used to compute when inherited leases start.
    private long _adoptedMs;

    public void OnBallotAcquired() => _confirmedMs = null;

    public void OnBallotPromised() => _confirmedMs ??= context.NowMs;

    /// <summary>
    /// Returns an upper bound on the time at which a value was written. The value's lease is measured from this bound, so that it
    /// never expires early.
    /// </summary>
    /// <param name="key">The key.</param>
    /// <param name="record">The record that a Prepare call has returned.</param>
    /// <param name="ballot">The owner's current ballot.</param>
    /// <param name="isDecided">True if a quorum has accepted the record.</param>
    public long OnRecordRead(Key key, Record record, Ballot ballot, bool isDecided)
    {
        var startMs = EstimateStartMs(record, ballot, isDecided);
        if (record.LeaseMs == 0 || record.Modified.Ballot == ballot)
            return startMs;
        // Every new ballot would otherwise restart the lease, and the deletions of ranges can follow each other within seconds.
        if (record.Modified.Ballot.Boot == ballot.Boot)
            return Math.Min(startMs, context.Node.Leases.GetAssignedByMs(record.Modified.Sequence, context.NowMs));
        var known = context.Node.InheritedLeaseStarts;
        if (known.Count >= MaxInheritedLeases)
            known.Clear();
        return known.TryAdd((key, record.Modified), startMs) ? startMs : Math.Min(startMs, known[(key, record.Modified)]);
    }

    /// <summary>Returns an upper bound on the monotonic time at which a version was written.</summary>
    /// <param name="version">A version in a record that a Prepare call has returned.</param>
    /// <param name="ballot">The owner's current ballot.</param>
    /// <param name="isDecided">True if a quorum has accepted the record.</param>
    public long GetWrittenByMs(RecordVersion version, Ballot ballot, bool isDecided)
    {
        if (version.Ballot == ballot)
            return context.Node.Leases.GetAssignedByMs(version.Sequence, context.NowMs);
        // A chosen record of a previous owner already existed when a quorum promised the current ballot. Any other record may
        // have been written just now.
        return isDecided ? _confirmedMs!.Value : context.NowMs;
    }

    private long EstimateStartMs(Record record, Ballot ballot, bool isDecided)
    {
        var adoptsUndecidedLease = !isDecided && record.LeaseMs > 0 && record.Version.Ballot != ballot;
        if (adoptsUndecidedLease)
            _adoptedMs = context.NowMs;
        if (record.Modified.Ballot == ballot || record.Version.Ballot != ballot)
            return GetWrittenByMs(record.Modified, ballot, isDecided);
        // A previous owner wrote the value, and this owner rewrote it and later evicted it from the cache. A rewrite must not
        // restart the lease, so use the earlier of two upper bounds for the original write: the time of the rewrite, and the
        // last time at which this owner took over any lease from a previous owner.
        var inheritedMs = Math.Max(_confirmedMs!.Value, _adoptedMs);
        return Math.Min(inheritedMs, context.Node.Leases.GetAssignedByMs(record.Version.Sequence, context.NowMs));
    }
}
