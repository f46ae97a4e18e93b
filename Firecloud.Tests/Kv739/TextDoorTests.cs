// Tests access control and response size limits of the kv739 text protocol, whose datagrams are neither encrypted nor
// authenticated.
using System.Net;
using System.Text;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Host.Kv739;
using Firecloud.Transport;
using Firecloud.Transport.Sockets;
using Xunit;

namespace Firecloud.Tests.Kv739;

public sealed class TextDoorTests
{
    [Theory]
    [InlineData("", true)]
    [InlineData("firecloud.resp.users = [USER]", false)]
    [InlineData("akka.remote.firecloud-udp.secrets = [SECRET]", false)]
    [InlineData("firecloud.kv739 = off", false)]
    [InlineData("firecloud.kv739 = on\nfirecloud.resp.users = [USER]\nakka.remote.firecloud-udp.secrets = [SECRET]", true)]
    public void Where_secrets_or_users_are_set_somebody_has_to_ask_for_them(string settings, bool isOn)
    {
        settings = settings
            .Replace("USER", $"\"a {PasswordHash.Create("a password"u8.ToArray(), 1000)} read\"", StringComparison.Ordinal)
            .Replace("SECRET", $"\"{TestSecrets.Members}\"", StringComparison.Ordinal);
        var config = FirecloudNode.SystemConfig(
            ConfigurationFactory.ParseString($"firecloud {{ members = [\"127.0.0.1:1\"], votes = [1], node = 0 }}\n{settings}")
        );
        Assert.Equal(isOn, NodeSettings.From(config).Access.TextClient is not null);
    }

    // The source address of a datagram can be spoofed, so a response that is larger than its request would allow amplification
    // attacks.
    [Fact]
    public async Task Another_machine_is_answered_with_as_many_bytes_as_it_sent_at_most()
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1]);
        await using var server = await Kv739Server.StartAsync(cluster.System(0), cluster.Node(0));
        var value = new string('v', 2048);
        Assert.Equal("OK [1] []", await AskAsync($"PUT [k] [{value}] [1]"));
        Assert.Equal("FL [2]", await AskAsync("GET [k] [2]"));
        Assert.Equal($"OK [3] [{value}]", await AskAsync("GET [k] [3]".PadRight(2100, '\0')));
        // Clients must not have access to the keys that are reserved for internal use.
        Assert.Equal("FL [4]", await AskAsync("PUT [\0firecloud\0kv739 10.0.0.1:1 1] [x] [4]"));
        Assert.Equal("FL [5]", await AskAsync("GET [\0firecloud\0kv739 10.0.0.1:1 1] [5]"));

        async Task<string> AskAsync(string text)
        {
            var reply = new Reply(text.Length);
            server.OnText(Encoding.UTF8.GetBytes(text), reply);
            return await reply.Answer.WaitAsync(TimeSpan.FromSeconds(20));
        }
    }

    [Fact]
    public void The_transport_lets_this_machine_alone_have_longer_answers()
    {
        Assert.Equal(11, TextDatagrams.MaxAnswerBytes(IPAddress.Parse("192.0.2.1"), 11));
        Assert.Equal(65_507, TextDatagrams.MaxAnswerBytes(IPAddress.Loopback, 11));
    }

    [Fact]
    public void An_address_of_loopback_counts_where_no_network_can_bring_it()
    {
        var folder = Directory.CreateTempSubdirectory("firecloud-").FullName;
        try
        {
            foreach (var name in (string[])["all", "eth0"])
            {
                Directory.CreateDirectory(Path.Combine(folder, name));
                File.WriteAllText(Path.Combine(folder, name, "route_localnet"), "0\n");
            }
            var (own, other) = (
                new IPEndPoint(IPAddress.Parse("127.0.0.5"), 1).Serialize(),
                new IPEndPoint(IPAddress.Parse("192.0.2.1"), 1).Serialize()
            );
            var route = new LoopbackRoute(folder);
            Assert.True(route.IsOwn(own, 0));
            Assert.False(route.IsOwn(other, 0));
            File.WriteAllText(Path.Combine(folder, "eth0", "route_localnet"), "1\n");
            Assert.True(route.IsOwn(own, 9_999_999));
            Assert.False(route.IsOwn(own, 10_000_000));
            // The directory is missing on operating systems other than Linux.
            Assert.True(new LoopbackRoute(Path.Combine(folder, "none")).IsOwn(own, 0));
        }
        finally
        {
            Directory.Delete(folder, recursive: true);
        }
    }

    private sealed class Reply(int asked) : IDatagramReply
    {
        private readonly TaskCompletionSource<string> _answer = new();

        public Task<string> Answer => _answer.Task;

        public IPEndPoint From { get; } = new(IPAddress.Parse("192.0.2.1"), 739);

        public int MaxBytes => asked;

        public void Send(ReadOnlySpan<byte> text) => _answer.SetResult(Encoding.UTF8.GetString(text));
    }
}
