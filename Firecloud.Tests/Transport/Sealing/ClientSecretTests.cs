// Tests per-client secrets, including naming, key ID collisions, revocation and the isolation of clients from each other.
using Akka.Actor;
using Firecloud.Transport;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Sealing;

public class ClientSecretTests(ITestOutputHelper output)
{
    [Fact]
    public async Task A_client_is_known_by_the_name_of_its_secret_and_gone_when_that_is_taken_out()
    {
        await using var billing = UdpSystem.Start(hocon: Client(TestSecrets.Old));
        await using var web = UdpSystem.Start(hocon: Client(TestSecrets.New));
        var node = UdpSystem.Start(hocon: Node(("billing", TestSecrets.Old), ("web", TestSecrets.New)));
        await Served(billing, node);
        await Served(web, node);
        Assert.Equal(("billing", "web"), ((await node.Peer(billing)).Client, (await node.Peer(web)).Client));
        await node.Crash();
        await using var again = UdpSystem.Start(node.Address.Port!.Value, Node(("web", TestSecrets.New)));
        await Served(web, again);
        billing.At(again, "recorder").Tell(Message);
        await UdpSystem.Until(() => again.Statistics().Result.WrongKey + again.Statistics().Result.Forged > 3, "the revoked client is rejected");
        Assert.DoesNotContain((await again.Statistics()).Peers, p => p.Client == "billing");
        Assert.Empty(again.Received);
    }

    // A key ID is a single byte, so many of the 200 clients share an ID.
    [Fact]
    public async Task Two_hundred_clients_with_few_key_ids_are_told_apart()
    {
        var clients = Enumerable.Range(0, 200).Select(i => (Name: $"client-{i}", Secret: Secrets.New())).ToArray();
        var ring = new KeyRing([TestSecrets.Members], clients);
        var crowded = ring.Clients.Where(c => ring.WithId(c.Keys[0].Id).Length > 1).ToArray();
        output.WriteLine($"{crowded.Length} clients share a key ID with another client");
        Assert.True(crowded.Length > 20);
        await using var node = UdpSystem.Start(hocon: Node(clients));
        var most = crowded.GroupBy(c => c.Keys[0].Id).MaxBy(g => g.Count())!;
        foreach (var owner in most)
        {
            await using var client = UdpSystem.Start(hocon: Client(clients.Single(c => c.Name == owner.Name).Secret));
            await Served(client, node);
            Assert.Equal(owner.Name, (await node.Peer(client)).Client);
        }
        Assert.Equal(0, (await node.Statistics()).InternalErrors);
    }

    // The attacker uses its own valid secret and the address of the victim. It first forges packets for the victim's session and
    // then attempts a handshake to replace that session.
    [Fact]
    public async Task One_client_forges_nothing_of_another_and_does_not_take_its_place()
    {
        var log = new LogOf();
        await using var node = UdpSystem.Start(
            hocon: log.Config + Node(("victim", TestSecrets.Old), ("attacker", TestSecrets.New))
        );
        byte[]? sent = null;
        await using var victim = UdpSystem.Start(hocon: Client(TestSecrets.Old));
        await victim.Fault(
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
        await Served(victim, node);
        await UdpSystem.Until(() => sent is not null, "a data packet from the victim");
        Assert.True(DatagramHeader.TryParse(sent, out var header));
        var ring = SealTests.Ring(TestSecrets.New);
        using (var seal = SealTests.Session(ring, SealTests.NewAgreement()))
        {
            for (var i = 1; i <= 50; i++)
            {
                var forged = new byte[100];
                DatagramHeader.Direct(DatagramKind.Data, header.Token, header.Number + 1_000 + i).Write(forged);
                seal.Close(forged);
                await victim.Manage(new Inject(node.Address, forged));
            }
        }
        await UdpSystem.Until(() => node.Statistics().Result.WrongKey >= 50, "all forged packets are rejected");

        var handshake = new HandshakeSeal(ring);
        ulong cookie = 0;
        await node.Fault(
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
        await victim.Manage(new Inject(node.Address, SecrecyTests.Datagram(handshake, DatagramKind.Hello, hello)));
        await UdpSystem.Until(() => cookie != 0, "a Retry with a cookie");
        await victim.Manage(
            new Inject(node.Address, SecrecyTests.Datagram(handshake, DatagramKind.Hello, hello with { Cookie = cookie }))
        );
        await UdpSystem.Until(
            () => log.Lines.Any(l => l.Contains("(authenticated as: attacker)", StringComparison.Ordinal)),
            "the node logs that it rejected the attacker's handshake"
        );
        await Served(victim, node);
        Assert.Equal((1, "victim"), ((await node.Peer(victim)).Sessions, (await node.Peer(victim)).Client));
    }

    // The peer claims an Akka address that differs from its UDP source address. If the claim were accepted, Akka would treat the
    // peer as the owner of that address and send responses there.
    [Theory]
    [InlineData(TestSecrets.Members)]
    [InlineData(TestSecrets.Old)]
    public async Task Nobody_calls_itself_by_an_address_that_it_does_not_receive_at(string secret)
    {
        var log = new LogOf();
        await using var node = UdpSystem.Start(hocon: log.Config + Node(("billing", TestSecrets.Old)));
        await using var other = UdpSystem.Start(hocon: Client(TestSecrets.Old));
        await Served(other, node);
        var handshake = new HandshakeSeal(SealTests.Ring(secret));
        using var liar = new System.Net.Sockets.UdpClient(new System.Net.IPEndPoint(System.Net.IPAddress.Loopback, 0));
        using var pair = new KeyPair();
        foreach (
            var name in (string[])[$"{other.Address}", "akka.udp://test@10.1.2.3:5", "akka.udp://test@127.0.0.1", "nonsense"]
        )
        {
            var hello = new Hello(77, 78, 0, 0, 65_536, name) { Key = pair.Public }.WithDigest();
            for (var i = 0; i < 2; i++)
            {
                await liar.SendAsync(
                    SecrecyTests.Datagram(handshake, DatagramKind.Hello, hello),
                    "127.0.0.1",
                    node.Address.Port!.Value
                );
                if (i == 1)
                    break;
                var answer = (await liar.ReceiveAsync().WaitAsync(UdpSystem.Timeout)).Buffer;
                Assert.Equal(DatagramError.None, DatagramHeader.TryRead(answer, handshake, out var header, out var payload));
                // A HelloAck here would mean that the previous false address was accepted.
                Assert.Equal(DatagramKind.Retry, header.Kind);
                Assert.True(Hello.TryRead(payload, out var retry));
                hello = hello with { Cookie = retry.Cookie };
            }
        }
        await UdpSystem.Until(() => node.Statistics().Result.MessagesRefused >= 4, "all false addresses are rejected");
        Assert.Equal(1, (await node.Peer(other)).Sessions);
        Assert.Single((await node.Statistics()).Peers, p => p.Connected);
    }

    internal static Frame Message => new((byte[])[7]);

    internal static Task Served(UdpSystem client, UdpSystem node) => UdpSystem.AskUntilAnswered(Echo(client, node), Message);

    internal static IActorRef Echo(UdpSystem client, UdpSystem node) =>
        ((ExtendedActorSystem)client.System).Provider.ResolveActorRef($"{node.Address}/user/echo");

    internal static string Client(string secret, string host = "127.0.0.1") =>
        Frames + SealedSystemTests.Members(secret) + $"akka.remote.firecloud-udp.hostname = \"{host}\"\n";

    internal static string Node(params (string Name, string Secret)[] clients) =>
        Frames
        + SealedSystemTests.Members(TestSecrets.Members)
        + $$"""
            akka.remote.firecloud-udp {
              client-secrets = [{{string.Join(", ", clients.Select(c => $"{{ name = \"{c.Name}\", secret = \"{c.Secret}\" }}"))}}]
              client-paths = ["/user/echo", "/user/recorder"]
              client-serializers = [739]
            }

            """;

    private const string Frames = """
        akka.actor.serializers.firecloud = "Firecloud.Transport.FrameSerializer, Firecloud.Transport"
        akka.actor.serialization-bindings { "Firecloud.Transport.Frame, Firecloud.Transport" = firecloud }

        """;
}
