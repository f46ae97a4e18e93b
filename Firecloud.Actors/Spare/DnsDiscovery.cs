using System.Net;
using Akka.Discovery;

namespace Firecloud.Actors.Spare;

/// <summary>
/// The Akka.Discovery method "dns", which returns all addresses of a host name. For a headless service in Kubernetes, these are
/// the addresses of its pods. Akka creates this class.
/// </summary>
internal sealed class DnsDiscovery : ServiceDiscovery
{
    public override async Task<Resolved> Lookup(Lookup lookup, TimeSpan resolveTimeout)
    {
        var addresses = await Dns.GetHostAddressesAsync(lookup.ServiceName).WaitAsync(resolveTimeout).ConfigureAwait(false);
        return new Resolved(lookup.ServiceName, addresses.Select(address => new ResolvedTarget($"{address}", null, address)));
    }
}
