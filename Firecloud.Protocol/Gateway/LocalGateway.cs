using System.Runtime.CompilerServices;

namespace Firecloud.Protocol;

/// <summary>A node's gateway, for clients in the same process.</summary>
internal interface ILocalGateway
{
    /// <summary>The node's own address.</summary>
    Member Address { get; }

    /// <summary>The current members of the cluster.</summary>
    Configuration Configuration { get; }

    /// <summary>Longest key and value.</summary>
    SizeLimits Limits { get; }

    /// <summary>Takes a request. Never blocks; the answer comes through the request itself.</summary>
    /// <param name="request">The request.</param>
    void Submit(PendingRequest request);

    /// <summary>Takes several requests, as one message.</summary>
    /// <param name="requests">Not to be changed afterwards.</param>
    void Submit(IReadOnlyList<PendingRequest> requests);

    /// <summary>Gives a request up.</summary>
    /// <param name="request">A request that was submitted here.</param>
    void Cancel(PendingRequest request);

    /// <summary>Requests taken from now on get versions above this one (protocol.md section 6, rule 2).</summary>
    /// <param name="floor">The version.</param>
    void RaiseFloors(EntryVersion floor);
}

/// <summary>The nodes of this process, by what they run in: clients find them without knowing how a node is built.</summary>
internal static class LocalGateways
{
    private static readonly ConditionalWeakTable<object, ILocalGateway> Nodes = [];

    /// <summary>Names a node.</summary>
    /// <param name="host">What it runs in: its ActorSystem. It is not kept alive by this.</param>
    /// <param name="gateway">Its gateway.</param>
    public static void Add(object host, ILocalGateway gateway) => Nodes.AddOrUpdate(host, gateway);

    /// <summary>The node that runs there; null for none.</summary>
    /// <param name="host">What it runs in.</param>
    public static ILocalGateway? Find(object host) => Nodes.TryGetValue(host, out var gateway) ? gateway : null;
}
