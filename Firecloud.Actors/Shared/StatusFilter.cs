using Firecloud.Actors.Settings;
using Firecloud.Protocol.Cluster;

namespace Firecloud.Actors.Shared;

/// <summary>Removes the parts of a node's status that a user may not see.</summary>
internal static class StatusFilter
{
    /// <summary>Returns the status as a user may see it.</summary>
    public static NodeStatus Restrict(NodeStatus status, Principal user) =>
        user.Prefixes.Count > 0 ? RestrictToHealth(status)
        : user.Level == AccessLevel.Admin ? status
        : RemoveAdminDetails(status);

    /// <summary>Returns the status for users with key prefixes, which has no counts of keys, clients or requests.</summary>
    public static NodeStatus RestrictToHealth(NodeStatus status) =>
        RemoveAdminDetails(status) with
        {
            Counters = status.Counters.Where(counter => IsHealthCounter(counter.Key)).ToDictionary(),
            Operations = [],
        };

    private static bool IsHealthCounter(string name) => name is "shardsOwned" or "divergent" or "datagramsDroppedByKernel";

    private static NodeStatus RemoveAdminDetails(NodeStatus status) =>
        status with
        {
            Clients = [],
            ReloadError = status.ReloadError is null ? null : "See F341 in the log of the node.",
        };
}
