// Tests members that are configured by host name, using real sockets.
using System.Net;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport.Management;
using Firecloud.Transport.Routing;
using Firecloud.Transport.Sockets;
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
        await Polling.UntilAsync(
            () => a.GetPeerStatistics(b).Result is { Member: 1, DirectLinkUp: true, RouteKnown: true, Relays.Count: 0 },
            "the first node recognizes the second as a member"
        );
        await Polling.UntilAsync(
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

    [Fact]
    public void Address_of_two_host_names_belongs_to_the_member_that_was_confirmed_last()
    {
        var members = MemberTable.TryCreate(["a:1", "b:1", "c:1"], "a:1")!;
        var reused = new IPEndPoint(IPAddress.Loopback, 1);
        members.SetAddress(1, reused.Address);
        members.SetAddress(2, reused.Address);

        members.Confirm(1, nowUs: 1);
        Assert.Equal(1, members.FindByKey(PeerKey.From(reused)));
        members.Confirm(2, nowUs: 2);
        Assert.Equal(2, members.FindByKey(PeerKey.From(reused)));
    }

    [Fact]
    public async Task Member_does_not_take_its_own_address_from_DNS()
    {
        var members = MemberTable.TryCreate(["localhost:1", "127.0.0.1:1"], "localhost:1")!;

        await members.ResolveAsync(skipMask: 0);

        Assert.Equal(1, members.FindByKey(PeerKey.From(new IPEndPoint(IPAddress.Loopback, 1))));
    }

    [Fact]
    public async Task Peer_that_has_moved_stays_reachable_when_its_previous_session_ends()
    {
        var port = FreePorts.Udp(1)[0];
        await using var observer = UdpSystem.Start();
        await using var previous = await ConnectAsync("127.0.0.2", sessions: 1);
        await using var moved = await ConnectAsync("127.0.0.3", sessions: 2);

        await previous.System.Terminate();

        await Polling.UntilAsync(() => CountSessions() == 1, "the previous session ends");
        Assert.True(PeerDirectory.For(observer.System).IsReachable(moved.Address));

        int CountSessions() => observer.Statistics().Result.Peers.Count(peer => peer.Connected);

        async Task<UdpSystem> ConnectAsync(string address, int sessions)
        {
            var peer = UdpSystem.Start(port, $"akka.remote.firecloud-udp {{ hostname = pod, bind-hostname = \"{address}\" }}");
            peer.SelectActor(observer, "recorder").Tell("hello");
            await Polling.UntilAsync(() => CountSessions() == sessions, "the peer connects");
            return peer;
        }
    }

    [Fact]
    public async Task Client_finds_a_peer_that_has_crashed_and_returned_at_another_address()
    {
        const string Name = "akka.remote.firecloud-udp.hostname = localhost";
        var port = FreePorts.Udp(1)[0];
        await using var client = UdpSystem.Start(hocon: UdpSystem.FailureDetection);
        await using var previous = UdpSystem.Start(port, $"{Name}\nakka.remote.firecloud-udp.bind-hostname = \"127.0.0.2\"");
        await previous.AskUntilResponse(client, Timeout);

        await previous.Crash();
        await using var moved = UdpSystem.Start(port, Name);

        await client.AskUntilResponse(moved, Timeout);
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
