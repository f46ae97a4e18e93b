using System.Globalization;

namespace Firecloud.Protocol.Cluster;

/// <summary>Defines how one kind of pending background work appears in the status, the metrics and the diagnosis.</summary>
/// <param name="Counter">The name of the entry in <see cref="NodeStatus.Counters"/> that holds the backlog size.</param>
/// <param name="Label">The text that is displayed after the backlog size.</param>
/// <param name="Metric">The name of the gauge.</param>
/// <param name="Unit">The unit of the gauge.</param>
/// <param name="Threshold">The backlog size above which <c>firecloud doctor</c> warns and the Prometheus alert fires.</param>
/// <param name="Description">The description of the gauge.</param>
/// <param name="Remedy">The recommended action for the operator.</param>
internal sealed record Backlog(
    string Counter,
    string Label,
    string Metric,
    string Unit,
    long Threshold,
    string Description,
    string Remedy
)
{
    /// <summary>Gets the backlog size that normal operation causes. The status shows only a larger backlog.</summary>
    public long NormalAmount { get; private init; } = Threshold / 10;

    private string? SingularLabel { get; init; }

    /// <summary>Gets the backlog of records whose shards have moved to another cell.</summary>
    public static Backlog RecordsToErase { get; } =
        new(
            "recordsToErase",
            "records to erase",
            "firecloud.records.to_erase",
            "{record}",
            100_000,
            "The number of records of moved shards that this node still has to erase.",
            "Wait for the node to erase the moved shards. If the number does not fall, check the node's disk."
        );

    /// <summary>Gets the backlog of records that this node still has to copy.</summary>
    public static Backlog RecordsBehind { get; } =
        new(
            "behind",
            "records behind",
            "firecloud.records.behind",
            "{record}",
            100_000,
            "The estimated number of records that recovery or anti-entropy still has to copy to this node.",
            "Wait before you stop another member. If the number does not fall, check the node's links and free space."
        )
        {
            // Even one missing copy matters to an operator who is about to stop another member.
            NormalAmount = 0,
            SingularLabel = "record behind",
        };

    /// <summary>Gets the backlog of expired records that await deletion.</summary>
    public static Backlog ExpirationLag { get; } =
        new(
            "expirationLagSeconds",
            "seconds of expiration lag",
            "firecloud.expiration.lag",
            "s",
            60,
            "The time for which the oldest expired record on this node has awaited its deletion, in seconds.",
            "Check the clocks and the health of all cells. Then write fewer keys that expire, or add a cell."
        );

    /// <summary>Gets the backlog of tombstones that await purging.</summary>
    public static Backlog Tombstones { get; } =
        new(
            "tombstones",
            "tombstones",
            "firecloud.tombstones",
            "{record}",
            1_000_000,
            "The number of tombstones on this node that have not been purged yet.",
            "Purging needs every member. Start or replace the members that are down or slow."
        );

    /// <summary>Gets the backlog of idle commit slots that await deletion.</summary>
    public static Backlog StaleCommitSlots { get; } =
        new(
            "staleCommitSlots",
            "stale commit slots",
            "firecloud.commit_slots.stale",
            "{slot}",
            10_000,
            "The number of idle commit slots that this node has found but not yet deleted.",
            "Let running backups finish, restore unavailable cells, and reuse .NET clients for many transactions."
        );

    /// <summary>Gets the backlog of unreachable pages that await deletion.</summary>
    public static Backlog GarbagePages { get; } =
        new(
            "garbagePages",
            "garbage pages",
            "firecloud.pages.garbage",
            "{page}",
            1_000_000,
            "The number of pages on this node that no list or large collection refers to.",
            "Let running backups finish and check for a slow member. Then change large collections less often."
        );

    /// <summary>Gets the backlog of garbage collection that has been postponed.</summary>
    public static Backlog GarbagePostponed { get; } =
        new(
            "garbagePostponedSeconds",
            "seconds of postponed garbage collection",
            "firecloud.pages.postponed",
            "s",
            3600,
            "The time for which this node has been unable to delete some of the garbage pages, in seconds.",
            "Leave a pause between backups, finish restores and shard moves, and delete corrupt collections."
        );

    /// <summary>Gets all kinds of backlog.</summary>
    public static IReadOnlyList<Backlog> All { get; } =
    [RecordsBehind, ExpirationLag, Tombstones, StaleCommitSlots, RecordsToErase, GarbagePages, GarbagePostponed];

    /// <summary>Describes each backlog of a node that exceeds its <see cref="NormalAmount"/>.</summary>
    public static string[] DescribeSignificant(NodeStatus status) =>
        [.. All.Where(backlog => backlog.GetAmount(status) > backlog.NormalAmount).Select(backlog => backlog.Describe(status))];

    /// <summary>Returns the size of this backlog on a node, or 0 if the user is not permitted to see the counter.</summary>
    public long GetAmount(NodeStatus status) => status.Counters.GetValueOrDefault(Counter);

    /// <summary>Formats the size of this backlog on a node, followed by its label.</summary>
    public string Describe(NodeStatus status)
    {
        var amount = GetAmount(status);
        var label = amount == 1 ? SingularLabel ?? Label : Label;
        return string.Create(CultureInfo.InvariantCulture, $"{amount:N0} {label}");
    }
}
