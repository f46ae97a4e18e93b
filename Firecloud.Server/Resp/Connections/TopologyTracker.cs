using Firecloud.Common.Timing;
using Firecloud.Server.Resp.Execution;

namespace Firecloud.Server.Resp.Connections;

/// <summary>Keeps the topology of the Redis Cluster listener up to date.</summary>
/// <param name="server">The local server.</param>
/// <param name="address">The advertised address of the listener.</param>
internal sealed class TopologyTracker(RespServer server, string address)
{
    // The view of the other cells has no change notification.
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(250);

    /// <summary>Sets the first topology synchronously, and then follows the node's views until the server stops.</summary>
    public async Task RunAsync(CancellationToken stopping)
    {
        while (!stopping.IsCancellationRequested)
        {
            var service = server.Context.Node.Service;
            var cells = server.Context.Node.Cells;
            // A node without a quorum knows no primary, and must not attract clients by naming itself.
            if (service.Outage is null || server.Context.Topology is null)
                Publish(new ClusterTopology(address, service, cells, server.Context.Topology, server.Context.Time.MonotonicMs()));
            do
            {
                await Task.WhenAny(service.Replaced, Task.Delay(PollInterval, stopping));
            } while (
                !stopping.IsCancellationRequested
                && !service.Replaced.IsCompleted
                && ReferenceEquals(cells, server.Context.Node.Cells)
            );
        }
    }

    private static IEnumerable<ClusterNode> GetPrimaries(ClusterTopology topology) => topology.Cells.Select(cell => cell.Primary);

    private void Publish(ClusterTopology topology)
    {
        var previous = server.Context.Topology;
        server.Context.Topology = topology;
        if (previous is null || GetPrimaries(previous).SequenceEqual(GetPrimaries(topology)))
            return;
        // A failed primary sends no redirect, so StackExchange.Redis would wait for its periodic check.
        foreach (var client in server.Clients.Connections.Where(client => client.Session.IsCluster))
            client.Notifications.Announce(StackExchangeRules.CheckRequest);
    }
}
