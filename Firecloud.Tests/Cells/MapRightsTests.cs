using Firecloud.Client;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Cells;

public sealed class MapRightsTests
{
    [Fact]
    public async Task Cluster_map_can_be_changed_only_with_the_members_secret()
    {
        // The settings let clients reach the master actor, so that the test exercises the actor's own checks.
        await using var cluster = await InProcessCluster.StartAsync(
            [1],
            $"""
            firecloud.security.secrets = ["{TestSecrets.Members}"]
            firecloud.security.client-secrets = ["{TestSecrets.Clients}"]
            akka.remote.firecloud-udp.advanced.client-paths = ["/user/firecloud/clients", "/user/firecloud/master"]
            """
        );
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Enable));
        var (node, timeout, map) = (cluster.GetEndpoint(0), TimeSpan.FromSeconds(30), cluster.GetMap());
        await using var client = await ConnectAsync(TestSecrets.Clients);
        await using var member = await ConnectAsync(TestSecrets.Members);

        _ = SendMapAsync(client, revision: 9).ContinueWith(ignored => ignored.Exception, TaskScheduler.Default);
        var command = await client.Nodes.ExecuteCommandAsync(node, new CellRequest(CellCommand.SetBalancer), timeout);
        var response = await SendMapAsync(member, revision: 5);

        Assert.True(command.IsDenied, command.Message);
        Assert.Equal(5u, response.Sender.Map.Balancer.Revision);

        Task<FirecloudClient> ConnectAsync(string secret) =>
            FirecloudClient.ConnectAsync([node], new FirecloudClientOptions { Secret = secret });

        async Task<MapUpdate> SendMapAsync(FirecloudClient sender, uint revision)
        {
            var update = new MapUpdate(new Placement(0, map with { Balancer = (revision, BalancerMode.Paused) }), false);
            return (MapUpdate)await sender.Nodes.RequestAsync(node, ActorNames.Master, update, timeout);
        }
    }
}
