using System.Runtime.CompilerServices;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>Provides access to a node's gateway for clients that run in the same process.</summary>
internal interface ILocalGateway
{
    /// <summary>Gets the address of the local node.</summary>
    Member Address { get; }

    /// <summary>Gets the current cluster configuration.</summary>
    Configuration Configuration { get; }

    /// <summary>Gets the latest view of the other cells, or null if the cluster has no map.</summary>
    CellView? Cells { get; }

    /// <summary>Gets the maximum key and value sizes.</summary>
    SizeLimits Limits { get; }

    /// <summary>
    /// Submits a request without blocking. The result is delivered through <see cref="PendingRequest.Complete"/>.
    /// </summary>
    /// <param name="request">The request to execute.</param>
    void Submit(PendingRequest request);

    /// <summary>Submits several requests in one actor message.</summary>
    /// <param name="requests">The requests to execute. The caller must not modify the list afterwards.</param>
    void Submit(IReadOnlyList<PendingRequest> requests);

    /// <summary>Cancels a pending request.</summary>
    /// <param name="request">A request that was submitted to this gateway.</param>
    void Cancel(PendingRequest request);

    /// <summary>Adds a call that consisted of internal requests to the node's request metrics.</summary>
    /// <param name="request">The outcome and the latency of the call.</param>
    void Report(CompletedRequest request);

    /// <summary>Sets a minimum version, so that all later writes receive versions above <paramref name="floor"/>.</summary>
    /// <param name="floor">The exclusive lower bound for new versions.</param>
    void RaiseFloors(RecordVersion floor);
}

/// <summary>
/// A registry of the gateways in this process, keyed by the hosting ActorSystem. In-process clients use the registry to find a
/// gateway without depending on the node's implementation.
/// </summary>
internal static class LocalGateways
{
    private static readonly ConditionalWeakTable<object, ILocalGateway> GatewaysByHost = [];

    /// <summary>Registers the gateway of a node.</summary>
    /// <param name="host">The ActorSystem that hosts the node. The registry references it only weakly.</param>
    /// <param name="gateway">The gateway of the node.</param>
    public static void Add(object host, ILocalGateway gateway) => GatewaysByHost.AddOrUpdate(host, gateway);

    /// <summary>Returns the gateway that is registered for a host, or null if there is none.</summary>
    /// <param name="host">The ActorSystem that hosts the node.</param>
    public static ILocalGateway? Find(object host) => GatewaysByHost.TryGetValue(host, out var gateway) ? gateway : null;
}
