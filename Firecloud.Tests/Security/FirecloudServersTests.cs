using System.Net;
using System.Net.Sockets;
using System.Text;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Server;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Checks that an embedded node serves only the protocols and the clients that its settings allow.</summary>
public sealed class FirecloudServersTests
{
    private const string Listeners = """
        firecloud { resp.listen = "127.0.0.1:0", http.listen = "127.0.0.1:0" }

        """;

    [Fact]
    public async Task FirecloudServers_serves_kv739_Redis_and_HTTP_clients_until_it_is_disposed()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Listeners);
        await using var servers = await FirecloudServers.StartAsync(cluster.System(0), cluster.Node(0));
        using var text = new TextProtocolClient();
        Assert.Equal("OK [1] []", await text.RequestAsync(cluster.Ports[0], "PUT [key] [value] [1]"));
        await using var redis = await RespTestClient.ConnectAsync(servers.RespEndPoint!.Port);
        Assert.Contains("value", await redis.ExecuteAsync("GET", "key"), StringComparison.Ordinal);
        Assert.Equal(HttpStatusCode.OK, await GetKeyAsync(servers));

        await servers.DisposeAsync();
        await AssertClosedAsync(servers.RespEndPoint);
        await AssertClosedAsync(servers.HttpEndPoint!);
        Assert.Equal("value"u8.ToArray(), (await cluster.GetAsync(0, "key")).Value);
    }

    [Fact]
    public async Task Servers_open_no_TCP_port_by_default()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var servers = await FirecloudServers.StartAsync(cluster.System(0), cluster.Node(0));
        Assert.Null(servers.RespEndPoint);
        Assert.Null(servers.HttpEndPoint);
    }

    [Fact]
    public async Task Servers_reject_anonymous_clients_when_a_user_is_configured()
    {
        var users = $"firecloud.security.users = [\"ann {PasswordHash.Create("sesame"u8.ToArray(), 1000)} write\"]";
        await using var cluster = await InProcessCluster.StartAsync([1], Listeners + users);
        await using var servers = await FirecloudServers.StartAsync(cluster.System(0), cluster.Node(0));
        using var udp = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        await udp.SendAsync(Encoding.ASCII.GetBytes("GET [key] [1]"), new IPEndPoint(IPAddress.Loopback, cluster.Ports[0]));

        Assert.Equal(HttpStatusCode.Unauthorized, await GetKeyAsync(servers));
        await using var redis = await RespTestClient.ConnectAsync(servers.RespEndPoint!.Port);
        Assert.Contains("NOAUTH", await redis.ExecuteAsync("GET", "key"), StringComparison.Ordinal);
        Assert.Contains("OK", await redis.ExecuteAsync("AUTH", "ann", "sesame"), StringComparison.Ordinal);
        Assert.Contains("OK", await redis.ExecuteAsync("SET", "key", "value"), StringComparison.Ordinal);
        Assert.Equal(0, udp.Available);
    }

    [Fact]
    public async Task StartAsync_stops_the_HTTP_server_when_the_Redis_port_is_in_use()
    {
        using var occupied = new TcpListener(IPAddress.Loopback, 0);
        using var reserved = new TcpListener(IPAddress.Loopback, 0);
        occupied.Start();
        reserved.Start();
        var http = (IPEndPoint)reserved.LocalEndpoint;
        await using var cluster = await InProcessCluster.StartAsync(
            [1],
            $"firecloud {{ resp.listen = \"{occupied.LocalEndpoint}\", http.listen = \"{http}\" }}"
        );
        reserved.Stop();
        var error = await Assert.ThrowsAsync<ConfigurationException>(() =>
            FirecloudServers.StartAsync(cluster.System(0), cluster.Node(0))
        );
        Assert.Contains("firecloud.resp.listen", error.Message, StringComparison.Ordinal);
        await AssertClosedAsync(http);
    }

    [Fact]
    public async Task StartAsync_rejects_a_node_of_another_actor_system()
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1]);
        await Assert.ThrowsAsync<ArgumentException>(() => FirecloudServers.StartAsync(cluster.System(0), cluster.Node(1)));
    }

    private static async Task<HttpStatusCode> GetKeyAsync(FirecloudServers servers)
    {
        using var http = new HttpClient();
        using var response = await http.GetAsync(new Uri($"http://{servers.HttpEndPoint}/api/v1/keys/key"));
        return response.StatusCode;
    }

    private static async Task AssertClosedAsync(IPEndPoint endPoint)
    {
        using var client = new TcpClient();
        await Assert.ThrowsAsync<SocketException>(() => client.ConnectAsync(endPoint));
    }
}
