using System.Net;
using System.Net.Sockets;
using System.Text;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests a node in protected mode that listens on wildcard addresses (<c>*:port</c>).</summary>
public sealed class WildcardListenerTests
{
    private const string Settings = """firecloud { resp.listen = "*:0", resp.sentinel.listen = "*:0", http.listen = "*:0" }""";

    // The test connects from 127.0.0.2 because IPAddress.IsLoopback does not recognize the IPv4-mapped form of that address.
    [Theory]
    [InlineData("[::1]", "[::1]")]
    [InlineData("127.0.0.1", "127.0.0.2")]
    public async Task Listeners_serve_local_clients_of_both_address_families(string host, string clientHost)
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings, host: "[::1]");
        var resp = await cluster.StartRespServerAsync(0);
        var web = await cluster.StartWebServerAsync(0);
        var source = OperatingSystem.IsLinux() ? clientHost : host;

        var info = await SendAsync(resp.Address.Port, "CLIENT INFO\r\nQUIT\r\n");
        Assert.Contains($" addr={source}:", info, StringComparison.Ordinal);
        Assert.Contains($" laddr={host}:", info, StringComparison.Ordinal);
        Assert.StartsWith("+PONG", await SendAsync(resp.SentinelAddress!.Port, "PING\r\nQUIT\r\n"), StringComparison.Ordinal);
        var page = await SendAsync(web.Address.Port, $"GET /api/v1/status HTTP/1.0\r\nHost: {host}\r\n\r\n");
        Assert.StartsWith("HTTP/1.1 200", page, StringComparison.Ordinal);

        async Task<string> SendAsync(int port, string request)
        {
            using var client = new TcpClient(IPEndPoint.Parse($"{source}:0"));
            await client.ConnectAsync(IPEndPoint.Parse($"{host}:{port}"));
            await client.GetStream().WriteAsync(Encoding.ASCII.GetBytes(request));
            using var reader = new StreamReader(client.GetStream());
            return await reader.ReadToEndAsync().WaitAsync(Polling.Timeout);
        }
    }
}
