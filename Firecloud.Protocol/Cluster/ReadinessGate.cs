using Firecloud.Protocol.Health;

namespace Firecloud.Protocol.Cluster;

/// <summary>Decides whether a node is ready, which means that a rolling restart may stop the next node.</summary>
internal sealed class ReadinessGate
{
    /// <summary>The uptime after which a member that has not responded is presumed to be down, in milliseconds.</summary>
    public const int ConnectTimeoutMs = 5000;

    private bool _hasConnected;

    /// <summary>Returns the reason why the node is not ready, or null if it is ready.</summary>
    public string? GetObstacle(NodeStatus status)
    {
        var reason = AdminDetails.Remove(status.NotVotingReason); // The readiness probe is unauthenticated.
        if (!status.Serving)
            return $"The node is not serving requests (reachable votes: {status.VotesReachable}, quorum: {status.VotesNeeded}). {reason}".TrimEnd();
        // A node that does not vote can still serve, with the votes of the other members.
        if (status.State != "voting")
            return $"The node does not vote (state: {status.State}). {reason}".TrimEnd();
        if (status.SuspensionReason is { } suspension)
            return suspension;
        // A slow node remains ready while the quorum needs it, because the other nodes would not be faster.
        var isDemoted = status.Members.Any(member => member.Node == status.Node && member.Demoted);
        var problem = status.Health.Problem;
        if (isDemoted || problem == HealthProblem.StalledDisk.GetName() || problem == HealthProblem.Shutdown.GetName())
            return status.Health.Description;
        // Wait for all members. A bare quorum is not enough, because a rolling restart may stop one of its members next.
        if (status.UptimeMs >= ConnectTimeoutMs || status.Members.All(member => member.Reachable))
            _hasConnected = true;
        return _hasConnected ? null : "The node is still connecting to the other members.";
    }
}
