// Tests access control and response size limits of the kv739 text protocol, whose datagrams are neither encrypted nor
// authenticated.
using System.Net;
using System.Text;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Server.Kv739;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Links;
using Firecloud.Transport.Management;
using Firecloud.Transport.Sockets;
using Xunit;

namespace Firecloud.Tests.Kv739;

public sealed class TextListenerTests
{
    [Theory]
    [InlineData("", true)]
    [InlineData("firecloud.security { users = [USER], secrets = [SECRET], anonymous-access = write }", false)]
    [InlineData("firecloud.security.secrets = [SECRET]", false)]
    [InlineData("firecloud.kv739 = off", false)]
    [InlineData("firecloud.kv739 = on\nfirecloud.security.secrets = [SECRET]", true)]
    public void Text_protocol_must_be_enabled_explicitly_when_secrets_or_users_are_configured(string settings, bool isEnabled)
    {
        settings = settings
            .Replace("USER", $"\"a {PasswordHash.Create("a password"u8.ToArray(), 1000)} read\"", StringComparison.Ordinal)
            .Replace("SECRET", $"\"{TestSecrets.Members}\"", StringComparison.Ordinal);
        var config = FirecloudNode.SystemConfig(
            ConfigurationFactory.ParseString($"firecloud {{ members = [\"127.0.0.1:1\"], votes = [1], node = 0 }}\n{settings}")
        );
        Assert.Equal(isEnabled, NodeSettings.From(config).Access.TextClient is not null);
    }

    // The source address of a datagram can be spoofed, so a response that is larger than its request would allow amplification
    // attacks.
    [Fact]
    public async Task Kv739Server_never_sends_a_remote_client_a_response_larger_than_its_request()
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1]);
        await using var server = await Kv739Server.StartAsync(cluster.System(0), cluster.Node(0));
        var value = new string('v', 2048);
        Assert.Equal("OK [1] []", await SendAsync($"PUT [k] [{value}] [1]"));
        Assert.Equal("FL [2]", await SendAsync("GET [k] [2]"));
        Assert.Equal($"OK [3] [{value}]", await SendAsync("GET [k] [3]".PadRight(2100, '\0')));
        // Clients must not have access to the keys that are reserved for internal use.
        Assert.Equal("FL [4]", await SendAsync("PUT [\0firecloud\0kv739 10.0.0.1:1 1] [x] [4]"));
        Assert.Equal("FL [5]", await SendAsync("GET [\0firecloud\0kv739 10.0.0.1:1 1] [5]"));

        async Task<string> SendAsync(string text)
        {
            var reply = new FakeDatagramReply(text.Length);
            server.OnText(Encoding.UTF8.GetBytes(text), reply);
            return await reply.Response.WaitAsync(TimeSpan.FromSeconds(20));
        }
    }

    [Fact]
    public void TextDatagrams_allows_a_response_larger_than_the_request_only_for_loopback_clients()
    {
        Assert.Equal(11, TextDatagrams.GetMaxResponseBytes(IPAddress.Parse("192.0.2.1"), 11));
        Assert.Equal(65_507, TextDatagrams.GetMaxResponseBytes(IPAddress.Loopback, 11));
    }

    [Fact]
    public void LoopbackRoute_trusts_a_loopback_address_only_while_route_localnet_is_disabled()
    {
        var directory = Directory.CreateTempSubdirectory("firecloud-").FullName;
        try
        {
            foreach (var name in (string[])["all", "eth0"])
            {
                Directory.CreateDirectory(Path.Combine(directory, name));
                File.WriteAllText(Path.Combine(directory, name, "route_localnet"), "0\n");
            }
            var (loopback, remote) = (
                new IPEndPoint(IPAddress.Parse("127.0.0.5"), 1).Serialize(),
                new IPEndPoint(IPAddress.Parse("192.0.2.1"), 1).Serialize()
            );
            var route = new LoopbackSourceCheck(directory);
            Assert.True(route.IsLocal(loopback, 0));
            Assert.False(route.IsLocal(remote, 0));
            File.WriteAllText(Path.Combine(directory, "eth0", "route_localnet"), "1\n");
            Assert.True(route.IsLocal(loopback, 9_999_999));
            Assert.False(route.IsLocal(loopback, 10_000_000));
            // The route_localnet setting exists only on Linux. If its directory is missing, loopback addresses are trusted.
            Assert.True(new LoopbackSourceCheck(Path.Combine(directory, "none")).IsLocal(loopback, 0));
        }
        finally
        {
            Directory.Delete(directory, recursive: true);
        }
    }

    private sealed class FakeDatagramReply(int requestBytes) : IDatagramReply
    {
        private readonly TaskCompletionSource<string> _response = new();

        public Task<string> Response => _response.Task;

        public IPEndPoint From { get; } = new(IPAddress.Parse("192.0.2.1"), 739);

        public int MaxBytes => requestBytes;

        public void Send(ReadOnlySpan<byte> text) => _response.SetResult(Encoding.UTF8.GetString(text));
    }
}
