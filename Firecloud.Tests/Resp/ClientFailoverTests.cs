using System.Net;
using Akka.Actor;
using Firecloud.Server;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using static Firecloud.TestSupport.Clusters.Polling;

namespace Firecloud.Tests.Resp;

/// <summary>Tests how Redis clients and load balancers learn that they must use another node.</summary>
public sealed class ClientFailoverTests
{
    private const string Listeners = """
        firecloud.resp.listen = "127.0.0.1:0"
        firecloud.resp.sentinel.listen = "127.0.0.1:0"
        firecloud.http.listen = "127.0.0.1:0"
        firecloud.advanced.resp.outage-grace = 1 s
        """;

    [Fact]
    public async Task Node_without_a_quorum_disconnects_its_clients_and_fails_their_checks_until_it_serves_again()
    {
        await using var cluster = await Cluster.StartAsync();
        await using RespTestClient idle = await cluster.ConnectAsync(0),
            worker = await cluster.ConnectAsync(0),
            subscriber = await cluster.ConnectAsync(0);
        await subscriber.ExecuteAsync("SUBSCRIBE", "news");
        await worker.SendAsync("BRPOP jobs 0\r\n"u8.ToArray());
        await UntilAsync(() => cluster.Servers[0].Resp!.Counters.BlockedClients == 1);

        await cluster.Nodes.PartitionAsync([0], [1, 2, 3]);

        foreach (var client in new[] { idle, worker, subscriber })
            Assert.Null(await client.ReadAsync());
        foreach (var command in new[] { "PING", "ROLE", "SET k v" })
        {
            await using var client = await cluster.ConnectAsync(0);
            Assert.Matches("^-LOADING No quorum: .* 2 of the 3 ", await client.ExecuteAsync(command.Split(' ')));
            Assert.Null(await client.ReadAsync());
        }
        await using (var admin = await cluster.ConnectAsync(0))
            Assert.Contains("loading:1", await admin.ExecuteAsync("INFO", "persistence"), StringComparison.Ordinal);
        Assert.Equal("nil", await cluster.AskSentinelAsync(0));
        Assert.Equal(HttpStatusCode.ServiceUnavailable, await cluster.ProbeAsync(0));

        await cluster.Nodes.PartitionAsync([0], [1, 2, 3], heal: true);
        await cluster.UntilOwnerIsAsync(0);
        await using var returned = await cluster.ConnectAsync(0);
        Assert.Equal("+PONG", await returned.ExecuteAsync("PING"));
    }

    [Fact]
    public async Task Sentinel_names_the_preferred_owner_and_announces_its_successor()
    {
        var user = $"app {ScriptServerFixture.Hash} write app:";
        await using var cluster = await Cluster.StartAsync($"firecloud.security.users = [\"{user}\"]");
        await using RespTestClient sentinel = await cluster.ConnectToSentinelAsync(2),
            subscriber = await cluster.ConnectToSentinelAsync(2);
        Assert.StartsWith("-NOAUTH", await sentinel.ExecuteAsync("SENTINEL", "MASTERS"), StringComparison.Ordinal);
        await sentinel.ExecuteAsync("AUTH", "app", ScriptServerFixture.Password);
        await subscriber.ExecuteAsync("AUTH", "app", ScriptServerFixture.Password);
        await subscriber.ExecuteAsync("SUBSCRIBE", "+switch-master");
        var port = cluster.Servers[0].RespEndPoint!.Port;

        Assert.Equal($"[\"127.0.0.1\", \"{port}\"]", await sentinel.ExecuteAsync(Cluster.Lookup));
        Assert.Contains($"\"port\", \"{port}\"", await sentinel.ExecuteAsync("SENTINEL", "MASTERS"), StringComparison.Ordinal);
        Assert.Equal(4, (await sentinel.ExecuteAsync("SENTINEL", "SENTINELS", "firecloud")).Split("\"ip\"").Length);
        Assert.StartsWith(
            "-ERR No such master",
            await sentinel.ExecuteAsync("SENTINEL", "MASTER", "x"),
            StringComparison.Ordinal
        );
        Assert.StartsWith("-ERR unknown command", await sentinel.ExecuteAsync("GET", "app:k"), StringComparison.Ordinal);
        Assert.Equal(HttpStatusCode.OK, await cluster.ProbeAsync(0));
        Assert.Equal(HttpStatusCode.NotFound, await cluster.ProbeAsync(2));

        await cluster.Nodes.CrashAsync(0);

        var change = $"firecloud 127.0.0.1 {port} 127.0.0.1 {cluster.Servers[1].RespEndPoint!.Port}";
        Assert.Equal($"[\"message\", \"+switch-master\", \"{change}\"]", await subscriber.ReadAsync());
    }

    [Fact]
    public async Task Sentinel_reports_the_advertised_address()
    {
        await using var cluster = await Cluster.StartAsync("firecloud.resp.advertise = \"[2001:db8::1]:6379\"", [1]);
        Assert.Equal("[\"2001:db8::1\", \"6379\"]", await cluster.AskSentinelAsync(0));
    }

    [Fact]
    public async Task Planned_stop_of_the_owner_fails_no_command_and_loses_no_response()
    {
        await using var cluster = await Cluster.StartAsync();
        await using var worker = await cluster.ConnectAsync(0);
        await worker.SendAsync("BRPOP jobs 0\r\n"u8.ToArray());
        var acknowledged = 0;
        using var stop = new CancellationTokenSource();
        Task[] clients = [.. Enumerable.Range(0, 16).Select(client => IncrementAsync(client % 4))];
        await UntilAsync(() => acknowledged > 200);

        await CoordinatedShutdown.Get(cluster.Nodes.System(0)).Run(CoordinatedShutdown.ClrExitReason.Instance);
        await cluster.Nodes.CrashAsync(0);
        var whenStopped = acknowledged;
        await UntilAsync(() => acknowledged > whenStopped + 200 || Array.Exists(clients, client => client.IsFaulted));
        await stop.CancelAsync();
        await Task.WhenAll(clients);

        Assert.Null(await worker.ReadAsync());
        await using var reader = await cluster.ConnectAsync(1);
        Assert.Equal($"\"{acknowledged}\"", await reader.ExecuteAsync("GET", "counter"));

        async Task IncrementAsync(int node)
        {
            await using var client = await cluster.ConnectAsync(node);
            while (!stop.IsCancellationRequested)
            {
                await client.SendAsync("INCR counter\r\n"u8.ToArray());
                var response = await client.ReadAsync();
                if (response is null && node == 0)
                    return;
                Assert.StartsWith(":", response, StringComparison.Ordinal);
                Interlocked.Increment(ref acknowledged);
            }
        }
    }

    private sealed class Cluster(InProcessCluster nodes, FirecloudServers[] servers) : IAsyncDisposable
    {
        public static readonly string[] Lookup = ["SENTINEL", "get-master-addr-by-name", "firecloud"];

        public InProcessCluster Nodes => nodes;

        public FirecloudServers[] Servers => servers;

        public static async Task<Cluster> StartAsync(string settings = "", int[]? votes = null)
        {
            var nodes = await InProcessCluster.StartAsync(votes, $"{Listeners}\n{settings}");
            var starting = nodes.RunningNodes.Select(node => FirecloudServers.StartAsync(nodes.System(node), nodes.Node(node)));
            var cluster = new Cluster(nodes, await Task.WhenAll(starting));
            await cluster.UntilOwnerIsAsync(0);
            return cluster;
        }

        public Task UntilOwnerIsAsync(int owner) =>
            UntilAsync(() =>
                nodes.RunningNodes.All(node =>
                    nodes.Node(node).Service is { OwnerAddress: not null } service
                    && service.IsPreferredOwner == (node == owner)
                    && service.OwnerAddress == nodes.Node(owner).Service.OwnerAddress
                    && service.OtherSentinels.Count == nodes.Count - 1
                )
            );

        public Task<RespTestClient> ConnectAsync(int node) => RespTestClient.ConnectAsync(servers[node].RespEndPoint!.Port);

        public Task<RespTestClient> ConnectToSentinelAsync(int node) =>
            RespTestClient.ConnectAsync(servers[node].Resp!.SentinelAddress!.Port);

        public async Task<string> AskSentinelAsync(int node)
        {
            await using var sentinel = await ConnectToSentinelAsync(node);
            return await sentinel.ExecuteAsync(Lookup);
        }

        public async Task<HttpStatusCode> ProbeAsync(int node)
        {
            using var http = new HttpClient();
            using var response = await http.GetAsync(new Uri($"http://{servers[node].HttpEndPoint}{HealthEndpoints.OwnerPath}"));
            return response.StatusCode;
        }

        public async ValueTask DisposeAsync()
        {
            foreach (var server in servers)
                await server.DisposeAsync();
            await nodes.DisposeAsync();
        }
    }
}
