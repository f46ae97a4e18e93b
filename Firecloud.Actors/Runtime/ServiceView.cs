using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Runtime;

/// <summary>What a node tells Redis clients and load balancers about itself and about the member that they should use.</summary>
internal sealed record ServiceView
{
    /// <summary>Gets the reason why the node cannot serve requests, or null if it can.</summary>
    public string? Outage { get; init; }

    /// <summary>Gets the monotonic time at which the outage began, in milliseconds.</summary>
    public long OutageSinceMs { get; init; }

    /// <summary>Gets a value indicating whether this node serves and is the preferred owner.</summary>
    public bool IsPreferredOwner { get; init; }

    /// <summary>Gets the Redis address of the preferred owner, or null during an outage.</summary>
    public string? OwnerAddress { get; init; }

    /// <summary>Gets the known Sentinel addresses of the other members.</summary>
    public IReadOnlyList<string> OtherSentinels { get; init; } = [];

    /// <summary>Returns the view that follows this one.</summary>
    /// <param name="node">The context of the node.</param>
    /// <param name="view">The state of the members.</param>
    /// <param name="addresses">The addresses that the members advertise, indexed by member.</param>
    public ServiceView Update(NodeContext node, MembershipViewChanged view, IReadOnlyList<RedisAddresses> addresses)
    {
        var votes = node.Configuration.Votes;
        var reachableVotes = votes.CountVotes(view.Usable - view.Problems.Stalled);
        if (view.State == NodeState.Waiting || reachableVotes < votes.Quorum)
        {
            return new ServiceView
            {
                Outage =
                    view.State == NodeState.Waiting
                        ? "The node has not joined a cluster yet."
                        : $"No quorum: the node can reach only {reachableVotes} of the {votes.Quorum} required votes.",
                OutageSinceMs = Outage is null ? node.Time.MonotonicMs() : OutageSinceMs,
            };
        }
        MemberSet listening = [.. view.Usable.Where(member => addresses[member].Server.Length > 0)];
        var candidates = (listening.IsEmpty ? view.Usable : listening) - view.Avoided - view.WarmingUp;
        var owner = candidates.IsEmpty ? node.Self : node.Configuration.GetPreferredOwner(candidates);
        var sentinels = votes.AllMembers.Without(node.Self).Select(member => addresses[member].Sentinel);
        return new ServiceView
        {
            IsPreferredOwner = owner == node.Self,
            OwnerAddress = addresses[owner].Server.Length > 0 ? addresses[owner].Server : null,
            OtherSentinels = [.. sentinels.Where(address => address.Length > 0)],
        };
    }
}
