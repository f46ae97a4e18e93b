using Akka.Actor;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Transport.Management;

namespace Firecloud.Actors.Coordinator;

/// <summary>Adapts a coordinator to its load: paces large requests, and adjusts timeouts during an overload.</summary>
/// <param name="system">The node's actor system.</param>
/// <param name="contention">The signal that decides whether large requests are paced.</param>
internal sealed class LoadControl(ActorSystem system, Contention contention)
{
    private readonly OverloadDetector _overload = new();

    public LargeRequestPacer Pacer { get; } = new(contention);

    /// <summary>Applies the transport's timeout multiplier to the gateway, and reports an overload to the transport.</summary>
    public void UpdateOverload(Gateway gateway, bool hasBacklog, long nowMs)
    {
        var peers = PeerDirectory.For(system);
        gateway.TimeoutMultiplier = peers.TimeoutMultiplier;
        peers.IsOverloaded = _overload.Update(hasBacklog, nowMs);
    }
}
