// Tests per-client secrets, including naming, key ID collisions, revocation and the isolation of clients from each other.
using Akka.Actor;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Settings;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Sealing;

public class ClientSecretTests(ITestOutputHelper output)
{
    [Fact]
    public async Task Transport_rejects_only_the_client_whose_secret_was_revoked()
    {
        await using var billing = UdpSystem.Start(hocon: ClientHocon(TestSecrets.Old));
        await using var web = UdpSystem.Start(hocon: ClientHocon(TestSecrets.New));
        var node = UdpSystem.Start(hocon: NodeHocon(("billing", TestSecrets.Old), ("web", TestSecrets.New)));
        await AssertServed(billing, node);
        await AssertServed(web, node);
        Assert.Equal(
            ("billing", "web"),
            ((await node.GetPeerStatistics(billing)).Client, (await node.GetPeerStatistics(web)).Client)
        );
        await node.Crash();
        await using var restarted = UdpSystem.Start(node.Address.Port!.Value, NodeHocon(("web", TestSecrets.New)));
        await AssertServed(web, restarted);
        billing.SelectActor(restarted, "recorder").Tell(Message);
        await Polling.UntilAsync(
            () => restarted.Statistics().Result.WrongKey + restarted.Statistics().Result.Forged > 3,
            "the revoked client is rejected"
        );
        Assert.DoesNotContain((await restarted.Statistics()).Peers, p => p.Client == "billing");
        Assert.Empty(restarted.Received);
    }

    // A key ID is a single byte, so many of the 200 clients share an ID.
    [Fact]
    public async Task Transport_distinguishes_clients_whose_secrets_have_the_same_key_ID()
    {
        var clients = Enumerable.Range(0, 200).Select(i => (Name: $"client-{i}", Secret: Secrets.Generate())).ToArray();
        var ring = new KeyRing([TestSecrets.Members], clients);
        var colliding = ring.Clients.Where(c => ring.FindById(c.Keys[0].Id).Length > 1).ToArray();
        output.WriteLine($"{colliding.Length} clients share a key ID with another client");
        Assert.True(colliding.Length > 20);
        await using var node = UdpSystem.Start(hocon: NodeHocon(clients));
        var largestCollision = colliding.GroupBy(c => c.Keys[0].Id).MaxBy(g => g.Count())!;
        foreach (var owner in largestCollision)
        {
            await using var client = UdpSystem.Start(hocon: ClientHocon(clients.Single(c => c.Name == owner.Name).Secret));
            await AssertServed(client, node);
            Assert.Equal(owner.Name, (await node.GetPeerStatistics(client)).Client);
        }
        Assert.Equal(0, (await node.Statistics()).InternalErrors);
    }

    // The attacker uses its own valid secret and the address of the victim. It first forges packets for the victim's session and
    // then attempts a handshake to replace that session.
    [Fact]
    public async Task Client_cannot_hijack_the_session_of_another_client()
    {
        var log = new CapturedLog();
        await using var node = UdpSystem.Start(
            hocon: log.Config + NodeHocon(("victim", TestSecrets.Old), ("attacker", TestSecrets.New))
        );
        byte[]? sent = null;
        await using var victim = UdpSystem.Start(hocon: ClientHocon(TestSecrets.Old));
        await victim.SetFault(
            node,
            new LinkFault
            {
                Tap = d =>
                {
                    if (d[1] == (byte)DatagramKind.Data)
                        sent = d.ToArray();
                    return true;
                },
            }
        );
        await AssertServed(victim, node);
        await Polling.UntilAsync(() => sent is not null, "a data packet from the victim");
        Assert.True(DatagramHeader.TryParse(sent, out var header));
        var ring = SealTests.CreateKeyRing(TestSecrets.New);
        using (var seal = SealTests.CreateSessionSeal(ring, SealTests.NewAgreement()))
        {
            for (var i = 1; i <= 50; i++)
            {
                var forged = new byte[100];
                DatagramHeader.Direct(DatagramKind.Data, header.Token, header.Number + 1_000 + i).Write(forged);
                seal.Seal(forged);
                await victim.Manage(new Inject(node.Address, forged));
            }
        }
        await Polling.UntilAsync(() => node.Statistics().Result.WrongKey >= 50, "all forged packets are rejected");

        var handshake = new HandshakeSeal(ring);
        ulong cookie = 0;
        await node.SetFault(
            victim,
            new LinkFault
            {
                Tap = d =>
                {
                    var copy = d.ToArray();
                    if (
                        DatagramHeader.TryRead(copy, handshake, out var h, out var payload) == DatagramError.None
                        && h.Kind == DatagramKind.Retry
                        && Hello.TryRead(payload, out var retry)
                    )
                        cookie = retry.Cookie;
                    return true;
                },
            }
        );
        using var pair = new KeyPair();
        var hello = new Hello(77, 78, 0, 0, 65_536, $"{victim.Address}") { Key = pair.Public }.WithDigest();
        await victim.Manage(new Inject(node.Address, SecrecyTests.CreateHandshakeDatagram(handshake, DatagramKind.Hello, hello)));
        await Polling.UntilAsync(() => cookie != 0, "a Retry with a cookie");
        await victim.Manage(
            new Inject(
                node.Address,
                SecrecyTests.CreateHandshakeDatagram(handshake, DatagramKind.Hello, hello with { Cookie = cookie })
            )
        );
        await Polling.UntilAsync(
            () => log.Lines.Any(l => l.Contains("(authenticated as: attacker)", StringComparison.Ordinal)),
            "the node logs that it rejected the attacker's handshake"
        );
        await AssertServed(victim, node);
        Assert.Equal(
            (1, "victim"),
            ((await node.GetPeerStatistics(victim)).Sessions, (await node.GetPeerStatistics(victim)).Client)
        );
    }

    // The peer claims an Akka address that differs from its UDP source address. If the claim were accepted, Akka would treat the
    // peer as the owner of that address and send responses there.
    [Theory]
    [InlineData(TestSecrets.Members)]
    [InlineData(TestSecrets.Old)]
    public async Task Handshake_rejects_a_peer_that_claims_an_address_other_than_its_source_address(string secret)
    {
        var log = new CapturedLog();
        await using var node = UdpSystem.Start(hocon: log.Config + NodeHocon(("billing", TestSecrets.Old)));
        await using var other = UdpSystem.Start(hocon: ClientHocon(TestSecrets.Old));
        await AssertServed(other, node);
        var handshake = new HandshakeSeal(SealTests.CreateKeyRing(secret));
        using var impostor = new System.Net.Sockets.UdpClient(new System.Net.IPEndPoint(System.Net.IPAddress.Loopback, 0));
        using var pair = new KeyPair();
        foreach (
            var name in (string[])[$"{other.Address}", "akka.udp://test@10.1.2.3:5", "akka.udp://test@127.0.0.1", "nonsense"]
        )
        {
            var hello = new Hello(77, 78, 0, 0, 65_536, name) { Key = pair.Public }.WithDigest();
            for (var i = 0; i < 2; i++)
            {
                await impostor.SendAsync(
                    SecrecyTests.CreateHandshakeDatagram(handshake, DatagramKind.Hello, hello),
                    "127.0.0.1",
                    node.Address.Port!.Value
                );
                if (i == 1)
                    break;
                var response = (await impostor.ReceiveAsync().WaitAsync(UdpSystem.Timeout)).Buffer;
                Assert.Equal(DatagramError.None, DatagramHeader.TryRead(response, handshake, out var header, out var payload));
                // The node must respond to each new Hello with a Retry. A HelloAck would mean that the node had accepted the
                // forged address from the previous iteration.
                Assert.Equal(DatagramKind.Retry, header.Kind);
                Assert.True(Hello.TryRead(payload, out var retry));
                hello = hello with { Cookie = retry.Cookie };
            }
        }
        await Polling.UntilAsync(() => node.Statistics().Result.MessagesRefused >= 4, "all false addresses are rejected");
        Assert.Equal(1, (await node.GetPeerStatistics(other)).Sessions);
        Assert.Single((await node.Statistics()).Peers, p => p.Connected);
    }

    [Fact]
    public async Task Transport_ends_a_client_session_when_its_host_name_is_added_to_the_member_list()
    {
        await using var node = UdpSystem.Start(hocon: NodeHocon(("billing", TestSecrets.Old)));
        await using var impostor = UdpSystem.Start(hocon: ClientHocon(TestSecrets.Old, "localhost"));
        await using var other = UdpSystem.Start(hocon: ClientHocon(TestSecrets.Old));
        await AssertServed(impostor, node);
        await AssertServed(other, node);
        await node.Manage(new SetMembers([$"127.0.0.1:{node.Address.Port}", $"localhost:{impostor.Address.Port}"]));
        Assert.Single((await node.Statistics()).Peers, p => p.Connected);
        await AssertServed(other, node);
        Assert.Equal(1, (await node.GetPeerStatistics(other)).Sessions);
    }

    [Fact]
    public async Task Transport_requires_the_cluster_secret_from_a_peer_that_claims_a_reserved_host_name()
    {
        await using var node = UdpSystem.Start(hocon: NodeHocon(("billing", TestSecrets.Old)));
        await using var early = UdpSystem.Start(hocon: ClientHocon(TestSecrets.Old, "localhost"));
        await using var late = UdpSystem.Start(hocon: ClientHocon(TestSecrets.Old, "localhost"));
        await using var genuine = UdpSystem.Start(hocon: ClientHocon(TestSecrets.Members, "localhost"));
        await AssertServed(early, node);
        await node.Manage(
            new ReserveAddresses(new[] { early, late, genuine }.Select(p => $"localhost:{p.Address.Port}").ToHashSet())
        );
        Assert.DoesNotContain((await node.Statistics()).Peers, p => p.Connected);

        await early.Manage(new Crash());
        var refused = (await node.Statistics()).MessagesRefused;
        ResolveEcho(late, node).Tell(Message);
        await Polling.UntilAsync(() => node.Statistics().Result.MessagesRefused > refused, "the claim is rejected");
        await AssertServed(genuine, node);
        Assert.Single((await node.Statistics()).Peers, p => p.Connected);
    }

    internal static Frame Message => new((byte[])[7]);

    internal static Task AssertServed(UdpSystem client, UdpSystem node) =>
        UdpSystem.AskUntilResponse(ResolveEcho(client, node), Message);

    internal static IActorRef ResolveEcho(UdpSystem client, UdpSystem node) =>
        ((ExtendedActorSystem)client.System).Provider.ResolveActorRef($"{node.Address}/user/echo");

    internal static string ClientHocon(string secret, string host = "127.0.0.1") =>
        FrameSerializerHocon + SealedSystemTests.SecretsHocon(secret) + $"akka.remote.firecloud-udp.hostname = \"{host}\"\n";

    internal static string NodeHocon(params (string Name, string Secret)[] clients) =>
        FrameSerializerHocon
        + SealedSystemTests.SecretsHocon(TestSecrets.Members)
        + $$"""
            firecloud.security.client-secrets = [
              {{string.Join(", ", clients.Select(c => $"{{ name = \"{c.Name}\", secret = \"{c.Secret}\" }}"))}}
            ]
            akka.remote.firecloud-udp.advanced {
              client-paths = ["/user/echo", "/user/recorder"]
              client-serializers = [739]
            }

            """;

    private const string FrameSerializerHocon = """
        akka.actor.serializers.firecloud = "Firecloud.Transport.FrameSerializer, Firecloud.Transport"
        akka.actor.serialization-bindings { "Firecloud.Transport.Remoting.Frame, Firecloud.Transport" = firecloud }

        """;
}
