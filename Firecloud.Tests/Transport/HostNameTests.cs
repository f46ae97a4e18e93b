// Tests members that are configured by host name, using real sockets.
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Transport;

public class HostNameTests
{
    private static readonly TimeSpan Timeout = UdpSystem.Timeout;

    // The arguments are the hosts of the two members. Both nodes use the same member list, and each node binds to its own entry.
    [Theory]
    [InlineData("localhost", "localhost")]
    [InlineData("localhost", "127.0.0.1")]
    [InlineData("127.0.0.1", "localhost")]
    public async Task Members_configured_by_host_name_connect_to_each_other(string first, string second)
    {
        var ports = FreePorts.Udp(2);
        string[] names = [$"{first}:{ports[0]}", $"{second}:{ports[1]}"];
        await using var a = Start(first, ports[0], names);
        await using var b = Start(second, ports[1], names);
        Assert.Equal((first, second), (a.Address.Host, b.Address.Host));
        await a.AskUntilResponse(b, Timeout);
        await b.AskUntilResponse(a, Timeout);
        // Each node must recognize the other as a member, receive its link probes and have a direct route to it.
        await UdpSystem.Until(
            () => a.GetPeerStatistics(b).Result is { Member: 1, DirectLinkUp: true, RouteKnown: true, Relays.Count: 0 },
            "the first node recognizes the second as a member"
        );
        await UdpSystem.Until(
            () => b.GetPeerStatistics(a).Result is { Member: 0, DirectLinkUp: true, RouteKnown: true, Relays.Count: 0 },
            "the second node recognizes the first as a member"
        );

        // A node rejects the datagrams that arrive before it has resolved the sender's host name, but none after that.
        var rejectedAtStartup = await CountRejectedAsync();
        await a.AskUntilResponse(b, Timeout);
        await b.AskUntilResponse(a, Timeout);
        Assert.Equal(rejectedAtStartup, await CountRejectedAsync());

        async Task<(long, long)> CountRejectedAsync() =>
            ((await a.Statistics()).RelayRefused, (await b.Statistics()).RelayRefused);
    }

    [Fact]
    public async Task Cluster_configured_with_host_names_accepts_writes_on_every_node()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], host: "localhost");
        for (var node = 0; node < 3; node++)
            Assert.Equal(Firecloud.Protocol.Model.ResultKind.Done, (await cluster.PutAsync(node, $"k{node}", "v")).Kind);
        await cluster.UntilAsync(0, s => s.Members.Skip(1).All(m => m.DirectLinkUp));
    }

    private static UdpSystem Start(string host, int port, string[] members) =>
        UdpSystem.Start(
            port,
            $$"""
            akka.remote.firecloud-udp {
              hostname = "{{host}}"
              members = [{{string.Join(", ", members.Select(m => $"\"{m}\""))}}]
            }
            """
        );
}
