using Akka.Actor;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Transport.Management;

namespace Firecloud.Actors.Coordinator;

/// <summary>Adapts a coordinator to its load: paces large requests, and adjusts timeouts during an overload.</summary>
/// <param name="system">The node's actor system.</param>
internal sealed class LoadControl(ActorSystem system)
{
    private readonly OverloadDetector _overload = new();

    public LargeRequestPacer Pacer { get; } = new();

    /// <summary>Applies the transport's timeout multiplier to the gateway, and reports an overload to the transport.</summary>
    public void UpdateOverload(Gateway gateway, bool hasBacklog, long nowMs)
    {
        var peers = PeerDirectory.For(system);
        gateway.TimeoutMultiplier = peers.TimeoutMultiplier;
        peers.IsOverloaded = _overload.Update(hasBacklog, nowMs);
    }

    /// <summary>Returns the report of this node's active users for the other members, or null if none is due.</summary>
    public ActivityReport? TakeActivityReport(LargeValueSizes largeValues)
    {
        // The other members need this node's active users only to throttle requests for large values, so skip the report if no
        // large value exists. Checking the local store is sufficient, because every member stores every value.
        if (!largeValues.HasRecordedAny)
            return null;
        return Pacer.TakeReport() is { } principalIds ? new ActivityReport(principalIds) : null;
    }
}
