using Akka.Actor;
using Akka.Management.Cluster.Bootstrap;

namespace Firecloud.Hosting;

/// <summary>
/// Lets a node form a cluster only after it has claimed the service in Firecloud. Akka's decider alone depends on timing, because
/// it acts on the results of earlier lookups and probes.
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
        // Wait indefinitely, because a timeout could abandon a successful claim, which would block every other node.
        var claim = LocalRegistration.Get(_system).Actor.Ask<bool>(new RegistrationActor.Claim(), Timeout.InfiniteTimeSpan);
        return await claim.ConfigureAwait(false) ? decision : KeepProbing.Instance;
    }
}
