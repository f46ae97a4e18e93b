using System.Diagnostics;
using System.Net;
using Akka.Actor;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Wire;
using Firecloud.Server;
using Firecloud.Server.Resp.Commands;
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
        await UntilAsync(() => cluster.Servers[0].Resp!.Context.Counters.BlockedClients == 1);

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
        await using (var monitor = await cluster.ConnectToSentinelAsync(0))
            Assert.Matches("^-NOQUORUM ", await monitor.ExecuteAsync("SENTINEL", "CKQUORUM", "firecloud"));
        Assert.Equal(HttpStatusCode.ServiceUnavailable, await cluster.ProbeAsync(0));

        await cluster.Nodes.PartitionAsync([0], [1, 2, 3], heal: true);
        await cluster.UntilOwnerIsAsync(0);
        await using var returned = await cluster.ConnectAsync(0);
        Assert.Equal("+PONG", await returned.ExecuteAsync("PING"));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Stopping_primary_redirects_its_cluster_clients_without_executing_their_commands()
    {
        await using var cluster = await Cluster.StartAsync(
            "firecloud.resp { sentinel.listen = \"\", cluster.listen = \"127.0.0.1:0\" }"
        );
        var addresses = Array.ConvertAll(cluster.Servers, server => server.Resp!.ClusterAddress!);
        await UntilAsync(() => cluster.Servers[0].Resp!.Context.Topology!.IsPrimary);
        await using RespTestClient client = await RespTestClient.ConnectAsync(addresses[0].Port);
        var response = await client.ExecuteAsync("INCR", "foo");

        var clock = Stopwatch.StartNew();
        var stopping = cluster.StopAsync(0);
        var count = 0;
        for (; response.StartsWith(':'); count++)
            response = await client.ExecuteAsync("INCR", "foo");

        Assert.True(clock.ElapsedMilliseconds >= 400, "The primary did not pause.");
        Assert.Equal($"-MOVED 12182 {addresses[1]}", response);
        Assert.Equal(
            ["+OK", $"\"{count}\"", response, "+OK", response, "+OK"],
            await client.PipelineAsync(["READONLY"], ["GET", "foo"], ["INCR", "foo"], ["READWRITE"], ["GET", "foo"], ["QUIT"])
        );
        await stopping;
    }

    [Fact]
    public async Task Sentinel_names_the_primary_and_announces_its_successor()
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
        Assert.Equal(4, (await sentinel.ExecuteAsync("SENTINEL", "REPLICAS", "firecloud")).Split("\"slave\"").Length);
        Assert.Matches("^\\+OK 4 usable", await sentinel.ExecuteAsync("SENTINEL", "CKQUORUM", "firecloud"));
        Assert.Matches(
            $"status=ok,address=127.0.0.1:{port},slaves=3,sentinels=4",
            await sentinel.ExecuteAsync("INFO", "sentinel")
        );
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
    public async Task Sentinel_without_a_login_reveals_addresses_but_no_keys()
    {
        var users = $"firecloud.security.users = [\"app {ScriptServerFixture.Hash} write\"]";
        await using var cluster = await Cluster.StartAsync($"{users}\nfirecloud.resp.sentinel.require-login = off", [1]);
        await using RespTestClient sentinel = await cluster.ConnectToSentinelAsync(0),
            client = await cluster.ConnectAsync(0);
        await sentinel.ExecuteAsync("HELLO", "3");

        Assert.Matches("127.0.0.1", await sentinel.ExecuteAsync(Cluster.Lookup));
        Assert.Matches("^-ERR A Sentinel has no keys", await sentinel.ExecuteAsync("CLIENT", "TRACKING", "ON", "BCAST"));
        Assert.Matches("^-NOPERM", await sentinel.ExecuteAsync("CLIENT", "LIST"));
        Assert.Equal("+OK", await sentinel.ExecuteAsync("AUTH", "app", ScriptServerFixture.Password));
        Assert.Matches("^-NOAUTH", await client.ExecuteAsync("GET", "key"));
    }

    [Fact]
    public async Task Stop_delivers_the_response_of_every_executed_pop_to_a_client_that_keeps_sending()
    {
        const int Jobs = 100;
        await using var cluster = await Cluster.StartAsync(votes: [1]);
        await using var client = await cluster.ConnectAsync(0);
        client.Socket.ReceiveBufferSize = 64 << 10; // Most responses must still be in the server's send buffer.
        await client.ExecuteAsync(["RPUSH", "jobs", .. Enumerable.Repeat(new string('j', 5000), Jobs)]);
        await client.SendAsync([.. Enumerable.Repeat("LPOP jobs\r\n"u8.ToArray(), Jobs).SelectMany(command => command)]);
        await UntilAsync(() => client.Socket.Available > 0);

        var stop = cluster.Servers[0].DisposeAsync();
        await using (var late = await cluster.ConnectAsync(0))
            Assert.Null(await late.ReadAsync());
        var delivered = 0;
        while (await client.ReadAsync() is { } response)
        {
            delivered += response.StartsWith("\"j", StringComparison.Ordinal) ? 1 : 0;
            await client.SendAsync("LPOP jobs\r\n"u8.ToArray());
        }
        await stop;

        Assert.Equal(Jobs, delivered);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Demoted_node_closes_a_connection_with_the_response_that_completes_its_transaction()
    {
        await using var cluster = await Cluster.StartAsync();
        await using RespTestClient client = await cluster.ConnectAsync(1),
            probe = await cluster.ConnectAsync(1);
        await client.ExecuteAsync("MULTI");

        // The announcement demotes the node, and its servers keep running.
        cluster.Nodes.System(1).ActorSelection($"/user/{ActorNames.Node}").Tell(new AnnounceShutdown());
        await UntilAsync(async () => await probe.PipelineAsync(["PING"]) is not ["+PONG"], "The connection is still open.");

        Assert.Equal("+QUEUED", await client.ExecuteAsync("INCR", "counter"));
        Assert.Equal("[:1]", await client.ExecuteAsync("EXEC"));
        Assert.Null(await client.ReadAsync());
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Stop_changes_the_reported_roles_only_for_StackExchange_clients_that_use_Sentinel()
    {
        await using var cluster = await Cluster.StartAsync();
        await using RespTestClient sentinel = await cluster.ConnectToSentinelAsync(0),
            otherSentinel = await cluster.ConnectToSentinelAsync(2),
            subscriber = await cluster.ConnectAsync(0);
        await subscriber.ExecuteAsync("SUBSCRIBE", "__Booksleeve_MasterChanged");
        RespTestClient[] clients =
        [
            await ConnectAsync(0, "SE.Redis", "GET", "key"),
            await ConnectAsync(2, "SE.Redis", "PING"),
            await ConnectAsync(2, "SE.Redis", "GET", "key"),
            await ConnectAsync(3, "SE.Redis", "PING"),
            await ConnectAsync(0, "SE.Redis", "GET", "__Booksleeve_TieBreak"),
            await ConnectAsync(0, "ioredis", "PING"),
        ];

        var stop = cluster.StopAsync(0);
        Assert.Matches("message.*MasterChanged", await subscriber.ReadAsync());
        Assert.Equal([1], await FindReplicasAsync());
        Assert.Equal([0], await FindReplicasAsync());
        await using (var late = await ConnectAsync(0, "SE.Redis", "PING"))
            Assert.Null(await late.ReadAsync());
        foreach (var client in clients.Append(subscriber))
            client.Socket.Close();
        await stop;

        async Task<RespTestClient> ConnectAsync(int node, string library, params string[] command)
        {
            var client = await cluster.ConnectAsync(node);
            await client.PipelineAsync(["CLIENT", "SETINFO", "LIB-NAME", library], ["INFO", "replication"], command);
            return client;
        }

        async Task<IEnumerable<int>> FindReplicasAsync()
        {
            var responses = await Task.WhenAll(clients.Select(client => client.ExecuteAsync("INFO", "replication")));
            return Enumerable.Range(0, clients.Length).Where(i => responses[i].Contains("role:slave", StringComparison.Ordinal));
        }
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Switchover_repeats_no_write_of_clients_that_reconnect_and_resend_at_the_announcement()
    {
        await using var cluster = await Cluster.StartAsync();
        await using var subscriber = await cluster.ConnectToSentinelAsync(3);
        await subscriber.ExecuteAsync("SUBSCRIBE", "+switch-master");
        var counters = new int[8];

        await SwitchAsync(0, 1, () => cluster.StopAsync(0));
        await SwitchAsync(1, 0, () => cluster.RestartAsync(0));
        var move = new MemberRequest(MembershipCommand.MoveMaster, cluster.Nodes.GetEndpoint(2), "");
        await SwitchAsync(0, 2, () => cluster.Nodes.ChangeMembersAsync(1, move));

        async Task SwitchAsync(int from, int to, Func<Task> cause)
        {
            var announcement = subscriber.ReadAsync();
            var target = counters.Max() + 5;
            var clients = Task.WhenAll(counters.Select((_, index) => IncrementUntilAsync(announcement, from, index)));
            await UntilAsync(() => counters.Min() > target || clients.IsCompleted);
            await cause();
            await clients;
            await UntilAsync(() => cluster.Servers[from].Resp!.Clients.Count == 0);
            Assert.Matches($" {cluster.Servers[to].RespEndPoint!.Port}\"]$", await announcement);
            await using var reader = await cluster.ConnectAsync(to);
            foreach (var (index, value) in counters.Index())
                Assert.Equal($"\"{value}\"", await reader.ExecuteAsync("GET", $"counter{index}"));
        }

        async Task IncrementUntilAsync(Task announcement, int node, int index)
        {
            await using var client = await cluster.ConnectAsync(node);
            while (true)
            {
                await client.SendAsync(RespClient.EncodeCommand(["INCR", $"counter{index}"]));
                // Check the socket, because the order in which two reads complete depends on the thread pool.
                await Task.WhenAny(client.Socket.ReceiveAsync(Memory<byte>.Empty).AsTask(), announcement);
                if (announcement.IsCompleted && client.Socket.Available == 0)
                    return;
                Assert.Equal($":{++counters[index]}", await client.ReadAsync());
            }
        }
    }

    [Fact]
    public async Task Announcement_reaches_a_bounded_number_of_pattern_subscriptions_per_client()
    {
        await using var cluster = await Cluster.StartAsync(votes: [1]);
        await using var client = await cluster.ConnectToSentinelAsync(0);
        string[] patterns = [$"*[r{new string('0', 500)}]", .. Enumerable.Range(0, 100).Select(i => $"*[r{i}]")];
        await client.SendAsync(RespClient.EncodeCommand(["PSUBSCRIBE", .. patterns]));
        foreach (var _ in patterns)
            await client.ReadAsync();
        var connection = cluster.Servers[0].Resp!.Clients.Connections.Single(each => each.Notifications.PatternCount > 0);

        connection.Notifications.Announce(SentinelCommands.CreateSwitchMessages("name", "a:1", "b:2")[0]);

        foreach (var pattern in patterns[1..9])
            Assert.StartsWith($"[\"pmessage\", \"{pattern}\"", await client.ReadAsync(), StringComparison.Ordinal);
        Assert.StartsWith("[\"pong\"", await client.ExecuteAsync("PING"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Switchover_does_not_pause_for_a_client_that_has_not_logged_in()
    {
        await using var nodes = await InProcessCluster.StartAsync(
            [1],
            $"{Listeners}\nfirecloud.security.users = [\"app - write\"]"
        );
        var server = await nodes.StartRespServerAsync(0);
        await using var client = await RespTestClient.ConnectAsync(server.Address.Port);
        await client.SendAsync("PING\r\nAUTH nobody "u8.ToArray());
        await UntilAsync(() => server.Clients.Connections.Any(connection => connection.IsBusy));

        var input = server.Switchover.Observe(nodes.Node(0).Service, RedisListeners.None);

        Assert.Equal((false, false, false), (input.HasClients, input.HasBusyClients, input.HasRunningCommands));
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
        // With Sentinel, the node would first wait several seconds for these clients to leave.
        await using var cluster = await Cluster.StartAsync("firecloud.resp.sentinel.listen = \"\"");
        await using var worker = await cluster.ConnectAsync(0);
        await worker.SendAsync("BRPOP jobs 0\r\n"u8.ToArray());
        var acknowledged = 0;
        using var stop = new CancellationTokenSource();
        Task[] clients = [.. Enumerable.Range(0, 16).Select(client => IncrementAsync(client % 4))];
        await UntilAsync(() => acknowledged > 200);

        await cluster.StopAsync(0);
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

        public async Task StopAsync(int node)
        {
            await CoordinatedShutdown.Get(nodes.System(node)).Run(CoordinatedShutdown.ClrExitReason.Instance);
            await nodes.CrashAsync(node);
        }

        public async Task RestartAsync(int node)
        {
            var started = nodes.StartNode(node);
            servers[node] = await FirecloudServers.StartAsync(started.System, started);
        }

        public Task UntilOwnerIsAsync(int owner) =>
            UntilAsync(() =>
                nodes.RunningNodes.All(node =>
                    nodes.Node(node).Service is { PrimaryAddress: not null } service
                    && service.IsTarget == (node == owner)
                    && service.PrimaryAddress == nodes.Node(owner).Service.TargetAddress
                    && service.ReplicaAddresses.Count == nodes.Count - 1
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
