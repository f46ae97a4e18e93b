using Akka.Actor;
using Akka.Management.Cluster.Bootstrap;

namespace Firecloud.Hosting;

/// <summary>
/// Lets a node form a new Akka cluster only after it has claimed the exclusive right to do so in Firecloud. Akka's default
/// decider alone is subject to races, because it acts on lookup and probe results that may be stale.
/// </summary>
internal sealed class FirecloudJoinDecider : LowestAddressJoinDecider
{
    private readonly ActorSystem _system;

    public FirecloudJoinDecider(ActorSystem system, ClusterBootstrapSettings settings)
        : base(system, settings) => _system = system;

    public override async Task<IJoinDecision> Decide(SeedNodesInformation info)
    {
        var decision = await base.Decide(info).ConfigureAwait(false);
        if (decision is not JoinSelf)
            return decision;
        // Wait without a timeout. Otherwise, this node could win the right to form the cluster without using it, which would
        // block every other node.
        var claim = LocalRegistration.Get(_system).Actor.Ask<bool>(new RegistrationActor.Claim(), Timeout.InfiniteTimeSpan);
        return await claim.ConfigureAwait(false) ? decision : KeepProbing.Instance;
    }
}
