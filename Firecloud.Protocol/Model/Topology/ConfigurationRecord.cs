namespace Firecloud.Protocol.Model;

/// <summary>
/// The replicated membership state of a cluster, which consists of the current configuration and the target of any change in
/// progress. The record is stored under a reserved key.
/// </summary>
/// <param name="Configuration">The configuration that is currently in effect.</param>
internal sealed record ConfigurationRecord(Configuration Configuration)
{
    /// <summary>The reserved key under which the record is stored.</summary>
    public static readonly Key Key = ReservedKeys.Configuration;

    /// <summary>
    /// Gets the revision, which increases with each update within an epoch and restarts at 0 in each new epoch.
    /// </summary>
    public uint Revision { get; init; }

    /// <summary>
    /// Gets the votes of each past epoch whose keys have not all been re-replicated yet. Some records may exist only on a quorum
    /// of such an epoch, so every new quorum must intersect the quorums of these epochs.
    /// </summary>
    public IReadOnlyList<Votes> Unsettled { get; init; } = [];

    /// <summary>
    /// Gets the members and votes that the operator requested, or null if no change is pending. The epoch of this configuration
    /// is ignored.
    /// </summary>
    public Configuration? Goal { get; init; }

    /// <summary>Gets a value indicating whether a membership change or the subsequent data copying is unfinished.</summary>
    public bool IsChangeInProgress => Goal is not null || Unsettled.Count > 0;

    /// <summary>Gets a value indicating whether the cell must still change its members or complete a move of shards.</summary>
    public bool HasUnfinishedWork =>
        IsChangeInProgress
        || Configuration.Placement is { IsExporting: true, IsSuspended: false } or { IsLogPaused: true, IsSuspended: false };

    /// <summary>Returns true if this record was committed later than <paramref name="other"/>.</summary>
    /// <param name="other">Another record of the same cluster. Null is treated as older than any record.</param>
    public bool IsNewerThan(ConfigurationRecord? other) =>
        other is null || IsNewerThan(other.Configuration.Epoch, other.Revision);

    /// <summary>Returns true if this record was committed later than the record with the given epoch and revision.</summary>
    public bool IsNewerThan(uint epoch, uint revision) => (Configuration.Epoch, Revision).CompareTo((epoch, revision)) > 0;

    /// <summary>
    /// Returns true if the cell is suspended after a forced recovery and this record predates that recovery. A member that was
    /// left out of the recovery can return with such a record, which must not end the suspension even if its epoch is higher.
    /// </summary>
    public bool PredatesSuspensionOf(Configuration installed) =>
        installed.Placement.Status == PlacementStatus.Merging
        && Configuration.Placement is { Status: PlacementStatus.Active } placement
        && placement.Incarnation <= installed.Epoch;

    /// <summary>Creates the record for the next epoch with the given members and votes.</summary>
    /// <param name="members">The members of the next epoch, indexed by slot.</param>
    /// <param name="votes">The number of votes of each slot in the next epoch.</param>
    public ConfigurationRecord Next(IReadOnlyList<Member> members, IReadOnlyList<int> votes)
    {
        var next = Configuration.With(members, votes, Configuration.Epoch + 1);
        var isAlreadyCovered =
            Configuration.Votes.HasSameVotes(next.Votes) || Unsettled.Any(v => v.HasSameVotes(Configuration.Votes));
        return this with
        {
            Configuration = next,
            Revision = 0,
            Unsettled = isAlreadyCovered ? Unsettled : [.. Unsettled, Configuration.Votes],
        };
    }

    /// <summary>
    /// Returns a copy with a later epoch and the same members and votes, so that new writes get versions above all existing
    /// versions. The quorums do not change, so any number of epochs may be skipped.
    /// </summary>
    public ConfigurationRecord WithEpoch(uint epoch) =>
        this with
        {
            Configuration = Configuration.With(Configuration.Members, Configuration.Votes.ToArray(), epoch),
            Revision = 0,
        };

    /// <summary>Returns a copy in which the given members join again in this epoch, which invalidates their stores.</summary>
    public ConfigurationRecord WithNewStores(MemberSet slots)
    {
        var members = Configuration.Members.Select(
            (member, slot) =>
                slots.Contains(slot) && member != Member.Vacant ? member with { JoinedInEpoch = Configuration.Epoch } : member
        );
        return this with { Configuration = Configuration.With([.. members], Configuration.Votes.ToArray(), Configuration.Epoch) };
    }

    /// <summary>Returns a copy with another placement. See <c>MapChange</c> for when this needs a new epoch.</summary>
    public ConfigurationRecord WithPlacement(Placement placement) =>
        this with
        {
            Configuration = Configuration.WithPlacement(placement),
        };

    public ConfigurationRecord WithDeletedRanges(DeletedRanges ranges) =>
        this with
        {
            Configuration = Configuration.WithDeletedRanges(ranges),
        };

    /// <summary>
    /// Returns true if the next epoch can safely use the given votes. Every new quorum must intersect every quorum of the current
    /// epoch and of the earlier epochs in <see cref="Unsettled"/>.
    /// </summary>
    public bool CanTransitionTo(Votes votes) =>
        votes.QuorumsIntersect(Configuration.Votes) && Unsettled.All(votes.QuorumsIntersect);
}
