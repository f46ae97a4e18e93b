// Tests clients whose addresses for the nodes differ from the nodes' own addresses, and clusters on IPv6.
//
// The forwarders listen on 127.0.0.1 and the nodes on ::1. A client of a forwarder has an IPv4 socket, so it cannot reach the
// members' own addresses.
using System.Net;
using System.Net.Sockets;
using System.Text;
using Akka.Actor;
using Firecloud.Client;
using Firecloud.Client.Connections;
using Firecloud.Common.Addresses;
using Firecloud.Common.Timing;
using Firecloud.Host.Backup;
using Firecloud.Host.Doctor;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Cluster;
using Firecloud.Tests.Transport;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Microsoft.Extensions.Logging.Abstractions;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed class NetworkTests
{
    private const string Ipv6 = "[::1]";
    private const string SecretSettings = $$"""
        firecloud.security { secrets = ["{{TestSecrets.Members}}"], client-secrets = ["{{TestSecrets.Old}}"] }
        """;

    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);
    private static readonly FirecloudClientOptions Options = new()
    {
        ConnectTimeout = Timeout,
        OperationTimeout = Timeout,
        QuorumGrace = Timeout,
    };

    [Fact]
    public async Task Client_behind_port_forwarders_keeps_working_when_a_node_is_killed()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], SecretSettings, host: Ipv6);
        using UdpForwarder a = Forward(cluster, 0),
            b = Forward(cluster, 1),
            c = Forward(cluster, 2);
        string[] seeds = [a.Endpoint, b.Endpoint, c.Endpoint];
        await using var client = await FirecloudClient.ConnectAsync(seeds, Options with { Secret = TestSecrets.Old });
        await Polling.UntilAsync(() => client.Nodes.Contacts.Count == 3, "the client has discovered all three nodes");
        await AssertFeaturesWorkAsync(client, "before/");
        await AssertSurveyIsHealthyAsync(client, seeds, cluster);

        await cluster.CrashAsync(0);
        await AssertFeaturesWorkAsync(client, "after/");
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Client_uses_the_whole_cluster_when_it_reaches_only_one_forwarded_non_master_node(bool hasOwnSystem)
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: SecretSettings, host: Ipv6);
        using var forwarder = Forward(cluster, 2);
        var options = Options with { Secret = TestSecrets.Members, FastPath = hasOwnSystem };
        await using var application = new ApplicationSystem(options);
        await using var client = hasOwnSystem
            ? FirecloudClient.Create([forwarder.Endpoint], options)
            : FirecloudClient.For(application.System, options, forwarder.Endpoint);
        await AssertFeaturesWorkAsync(client, "first/");
        await AssertSurveyIsHealthyAsync(client, [forwarder.Endpoint], cluster);
        using var lines = new MemoryStream();
        await FirecloudLines.ExportAsync(client, lines);
        Assert.Contains("first/15", Encoding.UTF8.GetString(lines.ToArray()), StringComparison.Ordinal);

        forwarder.DropMappings();
        await AssertFeaturesWorkAsync(client, "second/");
    }

    [Fact]
    public async Task Node_forwards_only_the_requests_that_the_client_may_send_directly()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1], SecretSettings);
        await using var client = await FirecloudClient.ConnectAsync(
            [cluster.GetEndpoint(0)],
            Options with
            {
                Secret = TestSecrets.Old,
            }
        );
        var statusRequest = new Codec(2, 1).Encode(new StatusRequest());
        byte[][] requests =
        [
            [Codec.Format, (byte)MessageKind.RangeSliceRequest, .. new byte[8]],
            [Codec.Format, (byte)MessageKind.AdminRequest, .. new byte[8]],
            new Codec(2, 1).Encode(new SnapshotRequest(SnapshotStep.Probe, 1, 0, KeyInterval.All)),
            new Codec(2, 1).Encode(new StatusRequest(), clusterId: 1),
            .. Enumerable.Repeat<byte[]>([.. statusRequest, .. new byte[100]], 64),
        ];
        using var stop = new CancellationTokenSource();
        var rejected = requests.Select(ForwardAsync).ToArray();
        await cluster.UntilAsync(0, status => status.Counters["badFrames"] == requests.Length);
        Assert.IsType<StatusReply>(await ForwardAsync(statusRequest));

        // Delay the member's response, so that the concurrent status requests share one forwarded request.
        await cluster.SetLinkFaultAsync(1, 0, new LinkFault { Delay = TimeSpan.FromMilliseconds(200) });
        var replies = await Task.WhenAll(Enumerable.Range(0, 16).Select(_ => ForwardAsync(statusRequest)));
        Assert.InRange(replies.Cast<StatusReply>().DistinctBy(reply => Encoding.UTF8.GetString(reply.Json)).Count(), 1, 2);
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => Task.WhenAll(rejected));

        Task<object> ForwardAsync(byte[] request) =>
            client.Nodes.RequestAsync(
                cluster.GetEndpoint(0),
                ActorNames.Clients,
                new ForwardRequest(cluster.GetEndpoint(1), request),
                Timeout,
                stop.Token
            );
    }

    [Theory]
    [InlineData("127.0.0.1", "localhost")]
    [InlineData("localhost", "127.0.0.1")]
    public async Task Client_connects_when_it_spells_the_host_differently_than_the_node(string nodeHost, string clientHost)
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1], host: nodeHost);
        string[] seeds = [$"{clientHost}:{cluster.Ports[0]}"];
        await using var client = await FirecloudClient.ConnectAsync(seeds, Options);
        await AssertFeaturesWorkAsync(client, "k/");
        await AssertSurveyIsHealthyAsync(client, seeds, cluster);
    }

    [Theory]
    [InlineData("127.0.0.1")]
    [InlineData("::1")]
    public async Task Client_selects_the_address_family_of_the_node_when_a_name_resolves_to_IPv4_and_IPv6(string listening)
    {
        var (address, port) = (IPAddress.Parse(listening), FreePorts.Udp(1)[0]);
        IPAddress[] both = [IPAddress.Loopback, IPAddress.IPv6Loopback];
        using var node = new UdpClient(new IPEndPoint(address, port));
        Assert.Equal(address, ClientSystem.FindLocalAddress(both, port));
    }

    [Fact]
    public async Task Cluster_on_IPv6_serves_all_protocols()
    {
        var listeners = $"firecloud {{ resp.listen = \"{Ipv6}:0\", http.listen = \"{Ipv6}:0\" }}";
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], listeners, host: Ipv6);
        string[] seeds = [$"[0:0::1]:{cluster.Ports[1]}"];
        await using var client = await FirecloudClient.ConnectAsync(seeds, Options);
        await AssertFeaturesWorkAsync(client, "k/");
        await AssertSurveyIsHealthyAsync(client, seeds, cluster);
        await cluster.UntilAsync(0, s => s.Members.Skip(1).All(m => m.DirectLinkUp));
        Assert.True((await UdpTransport.GetStatisticsAsync(cluster.System(0)))!.KernelDrops >= 0 || !OperatingSystem.IsLinux());

        using var resp = new TcpClient(AddressFamily.InterNetworkV6);
        await resp.ConnectAsync((await cluster.StartRespServerAsync(0)).Address);
        await resp.GetStream().WriteAsync("PING\r\n"u8.ToArray());
        using var reader = new StreamReader(resp.GetStream());
        Assert.Equal("+PONG", await reader.ReadLineAsync());

        using var http = new HttpClient(new SocketsHttpHandler { UseProxy = false });
        var page = await http.GetAsync(new Uri($"http://{(await cluster.StartWebServerAsync(0)).Address}/metrics"));
        Assert.Equal(HttpStatusCode.OK, page.StatusCode);

        // The kv739 server receives its datagrams through the text handler of the transport.
        await UdpTransport.Manage(cluster.System(0), new SetTextHandler((text, reply) => reply.Send(text)));
        using var udp = new UdpClient(AddressFamily.InterNetworkV6);
        await udp.SendAsync("GET [k] [1]"u8.ToArray(), IPEndPoint.Parse(cluster.GetEndpoint(0)));
        Assert.Equal("GET [k] [1]"u8.ToArray(), (await udp.ReceiveAsync().WaitAsync(Timeout)).Buffer);
    }

    [Fact]
    public async Task SeedNodes_rejects_a_member_of_another_cluster_when_the_seed_is_behind_a_port_forwarder()
    {
        await using var application = new ApplicationSystem(Options);
        Address seed = new("akka.udp", "firecloud", "a", 1),
            other = new("akka.udp", "firecloud", "b", 1);
        var seeds = new SeedNodes(application.System, [new Member("localhost", 2)], new ClientLog(NullLoggerFactory.Instance));
        seeds.OnDiscovered(new SeedDiscovered(0, new Member("a", 1)));
        Assert.True(seeds.MayUse(other));
        PeerDirectory.For(application.System).HasForwardedPeers = true;
        Assert.False(seeds.MayUse(other));
        Assert.True(seeds.Verify(seed, clusterId: 7));
        Assert.True(seeds.Verify(other, clusterId: 7));
        Assert.False(seeds.Verify(other, clusterId: 8));
        seeds.OnUnreachable(seed);
        Assert.False(seeds.MayUse(seed));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task SeedNodes_keeps_the_first_cluster_when_another_seed_reports_a_different_one(bool isForwarded)
    {
        await using var application = new ApplicationSystem(Options);
        PeerDirectory.For(application.System).HasForwardedPeers = isForwarded;
        Member[] nodes = [new("a", 1), new("b", 1)];
        Address a = new("akka.udp", "firecloud", "a", 1),
            b = new("akka.udp", "firecloud", "b", 1);
        using var log = new RecordingLog();
        var seeds = new SeedNodes(application.System, nodes, new ClientLog(log));
        seeds.OnDiscovered(new SeedDiscovered(0, nodes[0]));
        seeds.OnDiscovered(new SeedDiscovered(1, nodes[1]));
        Assert.True(seeds.Verify(b, clusterId: 0));
        Assert.True(seeds.Verify(a, clusterId: 7));
        Assert.False(seeds.Verify(b, clusterId: 8));
        Assert.True(seeds.MayUse(a));
        Assert.False(seeds.Verify(b, clusterId: 8, isOnlyNode: true));
        Assert.True(seeds.Verify(b, clusterId: 7));

        // The cluster is recreated at the same addresses.
        Assert.False(seeds.Verify(a, clusterId: 9));
        Assert.True(seeds.Verify(a, clusterId: 9, isOnlyNode: true));
        Assert.False(seeds.Verify(b, clusterId: 7));
        var (_, text) = Assert.Single(log.Messages, message => message.Text.Contains("recreated", StringComparison.Ordinal));
        Assert.Contains("cluster 9 instead of 7", text, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Client_sends_no_request_to_a_member_address_when_it_leads_to_another_cluster()
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1]);
        var (member, shortTimeout) = (cluster.GetEndpoint(1), TimeSpan.FromMilliseconds(300));
        await cluster.CrashAsync(1);
        cluster.StartNode(1, $"firecloud {{ node = 0, members = [\"{member}\"], votes = [1] }}");
        await cluster.UntilAsync(1, status => status.Cluster is not null);
        using var forwarder = Forward(cluster, 0);
        await using var client = await FirecloudClient.ConnectAsync([forwarder.Endpoint], Options);
        await AssertNotSentAsync(() => client.Nodes.ExecuteCommandAsync(member, AdminCommand.Bootstrap, shortTimeout));

        await cluster.CrashAsync(0);
        await Polling.UntilAsync(() => client.Nodes.Membership.Unreachable.Count == 0, "no member is reachable");
        await AssertNotSentAsync(() => client.StatusAsync(member, shortTimeout));

        static async Task AssertNotSentAsync(Func<Task> call)
        {
            var error = await Assert.ThrowsAsync<FirecloudRefusedException>(call);
            Assert.Contains("The request was not sent", error.Message, StringComparison.Ordinal);
        }
    }

    [Fact]
    public async Task Client_uses_the_other_address_family_when_the_first_one_is_silent()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], host: Ipv6);
        using var silent = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        await using var client = FirecloudClient.Create([$"{silent.Client.LocalEndPoint}", cluster.GetEndpoint(0)], Options);
        Assert.Equal(1, await client.IncrementAsync("k"));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Discovery_falls_back_to_the_configured_address_of_a_peer_when_its_endpoint_is_stale(bool isRediscovered)
    {
        await using UdpSystem client = UdpSystem.Start(),
            first = UdpSystem.Start(),
            second = UdpSystem.Start();
        using var service = new UdpForwarder(GetName(first));
        await Polling.UntilAsync(() => Discover(client, service) == GetName(first), "the first peer is discovered");
        service.Redirect(GetName(second));
        if (isRediscovered)
        {
            await Polling.UntilAsync(() => Discover(client, service) == GetName(second), "the second peer is discovered");
            // This command addresses the endpoint that the transport currently uses for the peer.
            await client.SetFault(first, LinkFault.Partition);
            await Polling.UntilAsync(() => Discover(client, service) is not null, "the service address still responds");
            await client.SetFault(first, null);
        }
        await client.AskUntilResponse(first);
    }

    [Fact]
    public async Task Discovery_replaces_an_existing_session_when_a_seed_advertises_the_same_address()
    {
        var port = FreePorts.Udp(1)[0];
        await using var client = UdpSystem.Start();
        await using var probed = UdpSystem.Start(port);
        await client.AskUntilResponse(probed);
        // The fault hides the crash from the client, whose session therefore still counts as reachable.
        await client.SetFault(probed, LinkFault.Partition);
        await probed.Crash();
        await using var seed = UdpSystem.Start(port);
        using var forwarder = new UdpForwarder(GetName(seed));
        await Polling.UntilAsync(
            () => Discover(client, forwarder) == GetName(seed),
            "the seed is discovered",
            timeoutSeconds: 30
        );
        await client.AskUntilResponse(seed);
    }

    [Fact]
    public async Task Discovery_rejects_a_second_process_with_the_address_of_a_known_peer()
    {
        await using var client = UdpSystem.Start();
        await using var first = UdpSystem.Start(FreePorts.Udp(1)[0]);
        var name = $"127.0.0.1:{first.Address.Port}";
        using UdpForwarder a = new(name),
            b = new(name);
        await Polling.UntilAsync(() => Discover(client, a) == name, "the first process is discovered");
        await first.Crash();
        await using var second = UdpSystem.Start(first.Address.Port!.Value);
        await Polling.UntilAsync(
            () => Discover(client, b) is null && client.Statistics().Result.MessagesRefused > 0,
            "a rejection"
        );
        await Polling.UntilAsync(() => Discover(client, a) == name, "the restarted process is accepted at the original endpoint");
    }

    [Theory]
    [InlineData("[::1]:8808", "[::1]")]
    [InlineData("[FD00:0::0A]:8808", "[fd00::a]")]
    [InlineData("::1:8808", null)]
    [InlineData("[::1]", null)]
    [InlineData("[fe80::1%2]:8808", null)]
    [InlineData("[::ffff:10.0.0.1]:8808", null)]
    [InlineData("[host]:8808", null)]
    public void HostPort_accepts_an_IPv6_address_only_in_brackets(string text, string? expected) =>
        Assert.Equal(expected, HostPort.ParseOrGetError(text, out var host, out _) is null ? host : null);

    private static UdpForwarder Forward(InProcessCluster cluster, int node) => new(cluster.GetEndpoint(node));

    private static string GetName(UdpSystem system) => $"{system.Address.Host}:{system.Address.Port}";

    private static string? Discover(UdpSystem client, UdpForwarder forwarder) =>
        UdpTransport.DiscoverAsync(client.System, "127.0.0.1", IPEndPoint.Parse(forwarder.Endpoint).Port).Result;

    // Uses enough keys to involve shards of every member.
    private static async Task AssertFeaturesWorkAsync(FirecloudClient client, string prefix)
    {
        using var stop = new CancellationTokenSource(Timeout);
        var keys = Enumerable.Range(0, 16).Select(i => $"{prefix}{i}").ToArray();
        foreach (var key in keys)
        {
            Assert.Equal(1, await client.IncrementAsync(key));
            Assert.Equal("1", (await client.GetAsync(key))!.Text);
        }
        Assert.Equal(keys.Length, await client.KeysAsync(prefix, stop.Token).CountAsync(stop.Token));

        await using var watch = client.WatchAsync(prefix, new() { OnlyChanges = true }, stop.Token).GetAsyncEnumerator();
        Assert.True(await watch.MoveNextAsync());
        var large = new string('x', 100_000);
        await client.PutAsync(keys[0], large);
        do Assert.True(await watch.MoveNextAsync());
        while (watch.Current.Entry?.Text != large);

        await using var held = await client.LockAsync($"lock/{prefix}", cancellationToken: stop.Token);
        Assert.True(held.IsHeld);
    }

    [Fact]
    public async Task Write_that_precedes_the_first_tick_after_a_process_pause_has_its_full_timeout()
    {
        const int TimeoutMs = 30_000;
        var clock = new SkippingClock();
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var application = new ApplicationSystem(new());
        ((SleepingScheduler)application.System.Scheduler).Time = clock;
        await using var client = FirecloudClient.For(application.System, cluster.GetEndpoint(0));
        await client.PutAsync("k", "before");
        var write = new PendingCall(new Key("k"), Operation.Put([1]), TimeoutMs);

        clock.Skip(TimeSpan.FromMinutes(1));
        var resumedMs = clock.MonotonicMs();
        client.Operations.Connection.Store.Submit(write);

        Assert.Equal(ResultKind.Done, (await write.Task).Kind);
        Assert.InRange(write.DeadlineMs, resumedMs + TimeoutMs, long.MaxValue);
    }

    // Asserts that every node appears in the cluster survey, which the status and doctor commands print.
    private static async Task AssertSurveyIsHealthyAsync(FirecloudClient client, string[] seeds, InProcessCluster cluster)
    {
        var survey = await ClusterSurvey.RunAsync(client, seeds, Timeout, null, CancellationToken.None);
        var members = cluster.RunningNodes.Select(cluster.GetEndpoint).ToArray();
        Assert.Equal(members, survey.Nodes.Select(n => n.Node));
        Assert.Equal(members, survey.Nodes.Select(n => n.Status?.Address));
    }

    private sealed class ApplicationSystem(FirecloudClientOptions options) : IAsyncDisposable
    {
        public ActorSystem System { get; } = AkkaOverUdp.CreateSystem("application", ClientSystem.BuildConfig(options));

        public async ValueTask DisposeAsync()
        {
            await UdpTransport.Manage(System, new Crash());
            await System.Terminate();
        }
    }
}
