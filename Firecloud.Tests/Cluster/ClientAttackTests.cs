// Tests that a peer cannot impersonate another sender or make a node load a type. The attacks run against real nodes, with a
// client secret and with the members' secret.
using System.Collections.Concurrent;
using Akka.Actor;
using Akka.Serialization;
using Firecloud.Client;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Transport;
using Firecloud.Tests.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;
using Xunit;

namespace Firecloud.Tests.Cluster;

public sealed class ClientAttackTests
{
    private const string EvilAssembly = "firecloud-evil-assembly";
    private const string Settings =
        $"akka.remote.firecloud-udp.secrets = [\"{TestSecrets.Members}\"]\n"
        + $"akka.remote.firecloud-udp.client-secrets = [\"{TestSecrets.Clients}\", {{ name = billing, secret = \"{TestSecrets.Other}\" }}]\n";

    // A forged sender could redirect a response to a third party, or submit requests as the gateway of another node.
    [Theory]
    [InlineData(TestSecrets.Clients, "clients")]
    [InlineData(TestSecrets.Other, "clients")]
    [InlineData(TestSecrets.Members, "clients")]
    [InlineData(TestSecrets.Members, "master")]
    public async Task Nobody_sends_in_the_name_of_another(string secret, string actor)
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1], Settings);
        await using var attacker = UdpSystem.Start(hocon: Hocon(secret), name: "attacker");
        await using var victim = UdpSystem.Start(hocon: Hocon(secret), name: "firecloud");
        var target = Resolve(attacker, cluster.Ports[0], actor);
        var question = new Frame(RandomMessages.Codec.Encode(new StatusRequest()));
        var mine = await Ask(target, question);
        Assert.Equal(MessageKind.StatusReply, Codec.KindOf(mine.Bytes.Span));
        var refused = (await UdpTransport.StatisticsOf(cluster.System(0)))!.MessagesRefused;
        string[] names =
        [
            $"{victim.Address}/user/recorder",
            // This address impersonates the gateway of a member.
            $"akka.udp://firecloud@127.0.0.1:{cluster.Ports[1]}/user/firecloud/coordinator",
            $"{attacker.Address}1/user/recorder", // The attacker's real address is a prefix of this address.
        ];
        foreach (var name in names)
            target.Tell(question, ((ExtendedActorSystem)attacker.System).Provider.ResolveActorRef(name));
        await UdpSystem.Until(
            () => UdpTransport.StatisticsOf(cluster.System(0)).Result!.MessagesRefused >= refused + names.Length,
            "the node rejects the forged messages"
        );
        // Messages are delivered in order, so this response proves that the node has processed the forged messages.
        Assert.Equal(MessageKind.StatusReply, Codec.KindOf((await Ask(target, question)).Bytes.Span));
        Assert.Empty(victim.Received);
    }

    // By default, Akka.NET resolves a message manifest as a type name and loads the assembly that it names.
    [Theory]
    [InlineData(TestSecrets.Clients, false)]
    [InlineData(TestSecrets.Members, false)]
    [InlineData(TestSecrets.Members, true)]
    public async Task No_type_is_looked_up_by_a_name_from_the_wire(string secret, bool inSelection)
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1], Settings);
        var looked = new ConcurrentQueue<string>();
        System.Reflection.Assembly? Note(object? sender, ResolveEventArgs e)
        {
            looked.Enqueue(e.Name);
            return null;
        }
        AppDomain.CurrentDomain.AssemblyResolve += Note;
        try
        {
            await using var attacker = UdpSystem.Start(
                hocon: Hocon(secret)
                    + $$"""

                    akka.actor.serializers.evil = "{{typeof(EvilSerializer).FullName}}, {{typeof(EvilSerializer).Assembly.GetName().Name}}"
                    akka.actor.serialization-bindings { "{{typeof(Evil).FullName}}, {{typeof(Evil).Assembly.GetName().Name}}" = evil }
                    """,
                name: "attacker"
            );
            var target = Resolve(attacker, cluster.Ports[0], "clients");
            await Ask(target, new Frame(RandomMessages.Codec.Encode(new StatusRequest())));
            var refused = (await UdpTransport.StatisticsOf(cluster.System(0)))!.MessagesRefused;
            if (inSelection)
                attacker.System.ActorSelection(target.Path).Tell(new Evil());
            else
                target.Tell(new Evil());
            await UdpSystem.Until(
                () => UdpTransport.StatisticsOf(cluster.System(0)).Result!.MessagesRefused > refused,
                "the node rejects the message"
            );
            await Ask(target, new Frame(RandomMessages.Codec.Encode(new StatusRequest())));
            Assert.DoesNotContain(looked, name => name.Contains(EvilAssembly, StringComparison.Ordinal));
        }
        finally
        {
            AppDomain.CurrentDomain.AssemblyResolve -= Note;
        }
    }

    // The coordinator relies on the transport to identify a sender by the address of its session and the name of its secret.
    [Fact]
    public async Task Actors_are_told_who_a_peer_is_and_status_lists_clients_by_name()
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1], Settings);
        var node = $"127.0.0.1:{cluster.Ports[0]}";
        await using var billing = UdpSystem.Start(hocon: Hocon(TestSecrets.Other), name: "attacker");
        await Ask(Resolve(billing, cluster.Ports[0], "clients"), new Frame(RandomMessages.Codec.Encode(new StatusRequest())));
        var peer = UdpTransport.PeerOf(cluster.System(0), billing.Address);
        Assert.Equal(new PeerIdentity(billing.Address, -1, "billing") { Version = VersionRange.Supported.Max }, peer);
        var member = new Address("akka.udp", "firecloud", "127.0.0.1", cluster.Ports[1]);
        Assert.Equal(
            new PeerIdentity(member, 1, null) { Version = VersionRange.Supported.Max },
            UdpTransport.PeerOf(cluster.System(0), member)
        );
        Assert.Null(UdpTransport.PeerOf(cluster.System(0), member.WithPort(1)));
        await using var client = await FirecloudClient.ConnectAsync(
            [node],
            new FirecloudClientOptions { Secret = TestSecrets.Clients }
        );
        var status = await client.StatusAsync(node, TimeSpan.FromSeconds(5));
        Assert.Contains(status.Clients, c => c.Name == "billing" && c.Address == $"127.0.0.1:{billing.Address.Port}");
        Assert.Contains(status.Clients, c => c.Name == KeyRing.Unnamed);
        await billing.Manage(new Crash());
    }

    private static Task<Frame> Ask(IActorRef target, Frame question) => target.Ask<Frame>(question, TimeSpan.FromSeconds(10));

    private static string Hocon(string secret) =>
        $$"""
            akka.remote.firecloud-udp.secrets = ["{{secret}}"]
            akka.actor.serializers.firecloud = "Firecloud.Transport.FrameSerializer, Firecloud.Transport"
            akka.actor.serialization-bindings { "Firecloud.Transport.Frame, Firecloud.Transport" = firecloud }
            """;

    private static IActorRef Resolve(UdpSystem system, int port, string name) =>
        ((ExtendedActorSystem)system.System).Provider.ResolveActorRef(
            $"akka.udp://firecloud@127.0.0.1:{port}/user/{ActorNames.Node}/{name}"
        );

    internal sealed class Evil;

    /// <summary>A serializer that uses the ID of Firecloud's serializer but writes a type name as the manifest.</summary>
    internal sealed class EvilSerializer(ExtendedActorSystem system) : SerializerWithStringManifest(system)
    {
        public override int Identifier => FrameSerializer.Number;

        public override string Manifest(object o) => $"Evil.Type, {EvilAssembly}";

        public override byte[] ToBinary(object obj) => [1];

        public override object FromBinary(byte[] bytes, string manifest) => new Frame(bytes);
    }
}
