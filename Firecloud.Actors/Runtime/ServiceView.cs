using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Runtime;

/// <summary>The members that clients should leave, because they are stopping or demoted.</summary>
/// <param name="Members">The members.</param>
/// <param name="SinceMs">The monotonic time at which this set of members last changed, in milliseconds.</param>
internal sealed record Departure(MemberSet Members, long SinceMs);

/// <summary>
/// The state that a node reports to Redis clients and load balancers: whether it serves, and which member they should use. See
/// "Switchover" in docs/internals/protocol.md.
/// </summary>
internal sealed class ServiceView
{
    private readonly TaskCompletionSource _replaced = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Gets a task that completes when the node has a newer view.</summary>
    public Task Replaced => _replaced.Task;

    /// <summary>Gets the reason why the node cannot serve requests, or null if it can.</summary>
    public string? Outage { get; init; }

    /// <summary>Gets the monotonic time at which the outage began, in milliseconds.</summary>
    public long OutageSinceMs { get; init; }

    /// <summary>Gets the Redis address of the reachable member that has claimed the role of the primary, or null.</summary>
    public string? PrimaryAddress { get; private init; }

    /// <summary>Gets a value indicating whether the primary has become unreachable and has no successor yet.</summary>
    public bool HasLostPrimary { get; private init; }

    /// <summary>Gets a value indicating whether this node is the best candidate for the role of the primary.</summary>
    public bool IsPreferred { get; private init; }

    /// <summary>
    /// Gets the Redis address for new connections, or null if there is none. It is the address of the primary if that member
    /// responds, and otherwise the address of the best candidate.
    /// </summary>
    public string? TargetAddress { get; private init; }

    /// <summary>Gets a value indicating whether new connections should go to this node.</summary>
    public bool IsTarget { get; private init; }

    /// <summary>Gets the Redis addresses of the reachable members, except for <see cref="TargetAddress"/>.</summary>
    public IReadOnlyList<string> ReplicaAddresses { get; private init; } = [];

    /// <summary>Gets the Redis Cluster addresses of the reachable members, starting with the one for new connections.</summary>
    public IReadOnlyList<string> ClusterAddresses { get; private init; } = [];

    /// <summary>Gets the known Sentinel addresses of the other members.</summary>
    public IReadOnlyList<string> OtherSentinels { get; private init; } = [];

    /// <summary>Gets the members that clients should leave, or null if there are none.</summary>
    public Departure? Departure { get; private init; }

    /// <summary>Gets a value indicating whether this node is part of the <see cref="Departure"/>.</summary>
    public bool IsLeaving { get; private init; }

    /// <summary>Gets a value indicating whether this node is leaving because it shuts down.</summary>
    public bool IsStopping { get; private init; }

    // The index of the current or most recent primary.
    private int? LastPrimary { get; init; }

    public void MarkReplaced() => _replaced.SetResult();

    /// <summary>Returns the view that follows this one.</summary>
    /// <param name="configuration">The members and their votes.</param>
    /// <param name="self">The index of the local member.</param>
    /// <param name="view">The state of the members.</param>
    /// <param name="listeners">The listeners that the members advertise, indexed by member.</param>
    /// <param name="nowMs">The time of the monotonic clock, in milliseconds.</param>
    public ServiceView Update(
        Configuration configuration,
        int self,
        MembershipViewChanged view,
        IReadOnlyList<RedisListeners> listeners,
        long nowMs
    )
    {
        var votes = configuration.Votes;
        var available = view.Usable | view.Installing; // A new epoch must not look like a failure of the other members.
        var reachableVotes = votes.CountVotes(available - view.Problems.Stalled);
        if (view.State == NodeState.Waiting || reachableVotes < votes.Quorum)
        {
            return new ServiceView
            {
                Outage =
                    view.State == NodeState.Waiting
                        ? "The node has not joined a cluster yet."
                        : $"No quorum: the node can reach only {reachableVotes} of the {votes.Quorum} required votes.",
                OutageSinceMs = Outage is null ? nowMs : OutageSinceMs,
            };
        }
        MemberSet listening = [.. available.Where(member => listeners[member].Server.Length > 0)];
        MemberSet stopping = [.. available.Where(member => view.Problems[member] == HealthProblem.Shutdown)];
        var leaving = stopping | view.Demoted;
        var candidates = (listening.IsEmpty ? available : listening) - leaving - view.Suspected - view.WarmingUp;
        var preferred = candidates.IsEmpty ? self : configuration.GetPreferredOwner(candidates);
        var primary = SelectPrimary(configuration, [.. listening.Where(member => listeners[member].IsPrimary)]);
        var target = primary is { } current && !view.Suspected.Contains(current) ? current : preferred;
        var clusterAddresses = listening.Without(target).Prepend(target).Select(member => listeners[member].Cluster);
        var sentinels = votes.AllMembers.Without(self).Select(member => listeners[member].Sentinel);
        return new ServiceView
        {
            LastPrimary = primary ?? LastPrimary,
            PrimaryAddress = primary is null ? null : listeners[primary.Value].Server,
            HasLostPrimary = primary is null && LastPrimary is { } last && !available.Contains(last),
            Departure = leaving.IsEmpty ? null : UpdateDeparture(leaving, nowMs),
            IsLeaving = leaving.Contains(self),
            IsStopping = stopping.Contains(self),
            IsPreferred = preferred == self,
            IsTarget = target == self,
            TargetAddress = listeners[target].Server is { Length: > 0 } server ? server : null,
            ReplicaAddresses = [.. (listening - view.Suspected).Without(target).Select(member => listeners[member].Server)],
            ClusterAddresses = [.. clusterAddresses.Where(address => address.Length > 0)],
            OtherSentinels = [.. sentinels.Where(address => address.Length > 0)],
        };
    }

    private Departure UpdateDeparture(MemberSet leaving, long nowMs) =>
        Departure?.Members == leaving ? Departure : new Departure(leaving, nowMs);

    // Two members can claim the role after a process pause. Clients stay with the current primary until it releases the role.
    private int? SelectPrimary(Configuration configuration, MemberSet claimants)
    {
        if (LastPrimary is { } last && claimants.Contains(last))
            return last;
        return claimants.IsEmpty ? null : configuration.GetPreferredOwner(claimants);
    }
}
