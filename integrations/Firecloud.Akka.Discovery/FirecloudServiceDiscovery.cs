using Akka.Actor;
using Akka.Discovery;

namespace Firecloud.Hosting;

/// <summary>Resolves a service name to the Akka.Management endpoints that are registered in Firecloud.</summary>
internal sealed class FirecloudServiceDiscovery(ExtendedActorSystem system) : ServiceDiscovery
{
    private readonly LocalRegistration _local = LocalRegistration.Get(system);

    public override async Task<Resolved> Lookup(Lookup lookup, TimeSpan resolveTimeout)
    {
        var registrations = await Registration
            .ReadAllAsync(system.Firecloud(), lookup.ServiceName)
            .WaitAsync(resolveTimeout)
            .ConfigureAwait(false);
        _local.Actor.Tell(new RegistrationActor.LookedUp(lookup.ServiceName));
        // A node that has restarted at the same address has two registrations until the old one expires.
        var endpoints = registrations.Select(r => (r.Value.Host, r.Value.Port)).Distinct();
        return new Resolved(lookup.ServiceName, endpoints.Select(e => new ResolvedTarget(e.Host, e.Port)).ToList());
    }
}
