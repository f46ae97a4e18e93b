using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Cluster;

namespace Firecloud.Actors.Access;

/// <summary>Specifies how much of a node's status a user may see.</summary>
internal enum StatusView
{
    /// <summary>The view for users who are restricted to key prefixes. It omits key, data, client and request totals.</summary>
    Health,

    /// <summary>The view for non-admin users without key prefixes. It omits clients, keys, paths and failure details.</summary>
    Totals,

    /// <summary>The view of administrators.</summary>
    Full,
}

/// <summary>Removes the parts of a node's status that a user may not see.</summary>
internal static class StatusFilter
{
    private const string HiddenPath = "(hidden)";

    /// <summary>Returns the view that a user may see.</summary>
    public static StatusView GetView(Principal user) =>
        user.Prefixes.Count > 0 ? StatusView.Health
        : user.Level == AccessLevel.Admin ? StatusView.Full
        : StatusView.Totals;

    /// <summary>Returns the status as a user may see it.</summary>
    public static NodeStatus Restrict(NodeStatus status, Principal user) => Restrict(status, GetView(user));

    /// <summary>Returns the status without the fields that the given view hides.</summary>
    public static NodeStatus Restrict(NodeStatus status, StatusView view) =>
        view switch
        {
            StatusView.Full => status,
            StatusView.Totals => RemoveAdminDetails(status),
            _ => RestrictToHealth(RemoveAdminDetails(status)),
        };

    private static NodeStatus RestrictToHealth(NodeStatus status) =>
        status with
        {
            Counters = status.Counters.Where(counter => CounterTable.IsHealthCounter(counter.Key)).ToDictionary(),
            Operations = [],
            Load = null,
            RefusedCommands = [],
            Transfers = [.. status.Transfers.Select(transfer => transfer with { RecordsPerSecond = 0 })],
            Store = status.Store is { } store ? RemoveSize(store) : null,
        };

    // Also hides the free space of an in-memory store, from which its exact size could be computed.
    private static StoreStatus RemoveSize(StoreStatus store) =>
        store with
        {
            SizeBytes = 0,
            CapacityBytes = 0,
            PendingCompactionBytes = 0,
            FreeBytes = store.Kind == "memory" ? -1 : store.FreeBytes,
        };

    private static NodeStatus RemoveAdminDetails(NodeStatus status) =>
        status with
        {
            Clients = [],
            Load = status.Load is { } load ? load with { Keys = [], SlowRequests = [] } : null,
            NotVotingReason = AdminDetails.Remove(status.NotVotingReason),
            Store = status.Store is { DataDirectory: not null } store
                ? store with
                {
                    DataDirectory = HiddenPath,
                    MovedAsideDirectories = [.. store.MovedAsideDirectories.Select(_ => HiddenPath)],
                }
                : status.Store,
            ReloadError = status.ReloadError is null ? null : "See F341 in the log of the node.",
        };
}
