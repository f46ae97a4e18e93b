using System.Collections.Concurrent;
using System.Text.Json;
using Akka.Actor;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Control;

/// <summary>Sends requests to the data ports of nodes, including the local node. This type is thread-safe.</summary>
/// <param name="system">The actor system that sends the requests. It must use the members' secret.</param>
/// <param name="nodeSystemName">The name of the nodes' actor systems.</param>
internal sealed class NodeQueries(ActorSystem system, string nodeSystemName)
{
    private static readonly TimeSpan QueryTimeout = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan CommandTimeout = TimeSpan.FromSeconds(10);

    private readonly ConcurrentDictionary<Address, bool> _contacted = new();

    /// <summary>Returns the configuration of a node, or null if the node does not respond.</summary>
    public async Task<ConfigurationReply?> GetConfigurationAsync(string node, CancellationToken cancellationToken) =>
        await AskAsync(node, new ConfigurationRequest(), QueryTimeout, cancellationToken).ConfigureAwait(false)
        as ConfigurationReply;

    /// <summary>
    /// Sends an admin command to a node. Returns null if the node does not respond, so that the outcome is unknown.
    /// </summary>
    public async Task<AdminReply?> ExecuteAsync(string node, object command, CancellationToken cancellationToken) =>
        await AskAsync(node, command, CommandTimeout, cancellationToken).ConfigureAwait(false) as AdminReply;

    /// <summary>Queries the given members and returns their statuses in order, omitting members that do not respond.</summary>
    public async Task<NodeStatus[]> GetStatusesAsync(
        ClusterMap map,
        IEnumerable<Member> members,
        CancellationToken cancellationToken
    )
    {
        var requests = members
            .Select(member => $"{member}")
            .Distinct()
            .Select(node => AskAsync(node, new StatusRequest(), QueryTimeout, cancellationToken));
        var replies = await Task.WhenAll(requests).ConfigureAwait(false);
        return [.. replies.OfType<StatusReply>().Select(Parse).OfType<NodeStatus>().Where(status => IsOfCluster(status, map))];
    }

    /// <summary>Asks a member to delete idle transaction commit slots. The member sends no response.</summary>
    public void RequestCleanup(Member member) =>
        Resolve($"{member}", ActorNames.SlotCleaner)
            .Tell(new Frame(Codec.AnyCluster.Encode(new CleanupRequest())), ActorRefs.NoSender);

    /// <summary>
    /// Closes the connections to all queried nodes, which stops the keep-alive traffic. Call this method only on a spare node,
    /// because a cluster member also uses these connections for client requests.
    /// </summary>
    public void Disconnect()
    {
        foreach (var address in _contacted.Keys.Where(address => _contacted.TryRemove(address, out _)))
            _ = UdpTransport.Manage(system, new RenewSession(address));
    }

    private IActorRef Resolve(string node, string actor) =>
        RemoteActors.Resolve(system, nodeSystemName, node, $"user/{ActorNames.Node}/{actor}");

    private static NodeStatus? Parse(StatusReply reply)
    {
        try
        {
            return NodeStatus.FromJson(reply.Json);
        }
        catch (JsonException)
        {
            return null;
        }
    }

    // The address of a failed member may have been given to a node of another cluster. If the cluster has no ID yet, the member
    // lists are compared instead.
    private static bool IsOfCluster(NodeStatus status, ClusterMap map) =>
        status.ScaleOut is { Cells: [var first, ..] } scaleOut
        && scaleOut.ClusterId == ScaleOutStatus.FormatClusterId(map)
        && (map.ClusterId != 0 || first.Members.SequenceEqual(map.Cells[0].Members.Select(member => $"{member}")));

    private Task<object?> AskAsync(string node, object request, TimeSpan timeout, CancellationToken cancellationToken)
    {
        var master = Resolve(node, ActorNames.Master);
        _contacted[master.Path.Address] = true;
        var codec = Codec.AnyCluster;
        return RemoteActors.AskAsync(master, codec.Encode(request), codec.DecodeOrNull, timeout, cancellationToken);
    }
}
