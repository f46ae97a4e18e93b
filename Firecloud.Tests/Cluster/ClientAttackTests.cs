// Tests that a peer cannot impersonate another sender or make a node load an arbitrary .NET type. The attacks run against real
// nodes. The attacker authenticates either as a client or as a cluster member.
using System.Collections.Concurrent;
using Akka.Actor;
using Akka.Serialization;
using Firecloud.Client;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Transport;
using Firecloud.Tests.Wire;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Sealing;
using Xunit;

namespace Firecloud.Tests.Cluster;

public sealed class ClientAttackTests
{
    private const string MaliciousAssembly = "firecloud-evil-assembly";
    private const string Settings =
        $"firecloud.security.secrets = [\"{TestSecrets.Members}\"]\n"
        + $"firecloud.security.client-secrets = [\"{TestSecrets.Clients}\", {{ name = billing, secret = \"{TestSecrets.Other}\" }}]\n"
        + "firecloud.security.users = [\"billing - write\", \"clients - write\"]\n";

    // A forged sender could redirect a response to a third party, or submit requests as the gateway of another node.
    [Theory]
    [InlineData(TestSecrets.Clients, "clients")]
    [InlineData(TestSecrets.Other, "clients")]
    [InlineData(TestSecrets.Members, "clients")]
    [InlineData(TestSecrets.Members, "master")]
    public async Task Node_rejects_a_message_with_a_forged_sender(string secret, string actor)
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1], Settings);
        await using var attacker = UdpSystem.Start(hocon: Hocon(secret), name: "attacker");
        await using var victim = UdpSystem.Start(hocon: Hocon(secret), name: "firecloud");
        var target = Resolve(attacker, cluster.Ports[0], actor);
        var request = new Frame(RandomMessages.Codec.Encode(new StatusRequest()));
        var ownResponse = await AskAsync(target, request);
        Assert.Equal(MessageKind.StatusReply, Codec.PeekKind(ownResponse.Bytes.Span));
        var refused = (await UdpTransport.GetStatisticsAsync(cluster.System(0)))!.MessagesRefused;
        string[] forgedSenders =
        [
            $"{victim.Address}/user/recorder",
            // This address impersonates the gateway of a member.
            $"akka.udp://firecloud@127.0.0.1:{cluster.Ports[1]}/user/firecloud/coordinator",
            $"{attacker.Address}1/user/recorder", // The attacker's real address is a prefix of this address.
        ];
        foreach (var name in forgedSenders)
            target.Tell(request, ((ExtendedActorSystem)attacker.System).Provider.ResolveActorRef(name));
        await Polling.UntilAsync(
            () => UdpTransport.GetStatisticsAsync(cluster.System(0)).Result!.MessagesRefused >= refused + forgedSenders.Length,
            "the node rejects the forged messages"
        );
        // Messages are delivered in order, so this response proves that the node has processed the forged messages.
        Assert.Equal(MessageKind.StatusReply, Codec.PeekKind((await AskAsync(target, request)).Bytes.Span));
        Assert.Empty(victim.Received);
    }

    // By default, Akka.NET resolves a message manifest as a type name and loads the assembly that it names.
    [Theory]
    [InlineData(TestSecrets.Clients, false)]
    [InlineData(TestSecrets.Members, false)]
    [InlineData(TestSecrets.Members, true)]
    public async Task Node_does_not_resolve_a_type_name_received_from_the_network(string secret, bool inSelection)
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1], Settings);
        var requestedAssemblies = new ConcurrentQueue<string>();
        System.Reflection.Assembly? RecordAssemblyRequest(object? sender, ResolveEventArgs e)
        {
            requestedAssemblies.Enqueue(e.Name);
            return null;
        }
        AppDomain.CurrentDomain.AssemblyResolve += RecordAssemblyRequest;
        try
        {
            await using var attacker = UdpSystem.Start(
                hocon: Hocon(secret)
                    + $$"""

                    akka.actor.serializers.evil = "{{typeof(MaliciousSerializer).FullName}}, {{typeof(MaliciousSerializer).Assembly.GetName().Name}}"
                    akka.actor.serialization-bindings { "{{typeof(MaliciousMessage).FullName}}, {{typeof(MaliciousMessage).Assembly.GetName().Name}}" = evil }
                    """,
                name: "attacker"
            );
            var target = Resolve(attacker, cluster.Ports[0], "clients");
            await AskAsync(target, new Frame(RandomMessages.Codec.Encode(new StatusRequest())));
            var refused = (await UdpTransport.GetStatisticsAsync(cluster.System(0)))!.MessagesRefused;
            if (inSelection)
                attacker.System.ActorSelection(target.Path).Tell(new MaliciousMessage());
            else
                target.Tell(new MaliciousMessage());
            await Polling.UntilAsync(
                () => UdpTransport.GetStatisticsAsync(cluster.System(0)).Result!.MessagesRefused > refused,
                "the node rejects the message"
            );
            await AskAsync(target, new Frame(RandomMessages.Codec.Encode(new StatusRequest())));
            Assert.DoesNotContain(requestedAssemblies, name => name.Contains(MaliciousAssembly, StringComparison.Ordinal));
        }
        finally
        {
            AppDomain.CurrentDomain.AssemblyResolve -= RecordAssemblyRequest;
        }
    }

    // The coordinator relies on the transport to identify a sender by the address of its session and the name of its secret.
    [Fact]
    public async Task Node_identifies_each_client_by_its_address_and_the_name_of_its_secret()
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1], Settings);
        var node = $"127.0.0.1:{cluster.Ports[0]}";
        await using var billing = UdpSystem.Start(hocon: Hocon(TestSecrets.Other), name: "attacker");
        await AskAsync(
            Resolve(billing, cluster.Ports[0], "clients"),
            new Frame(RandomMessages.Codec.Encode(new StatusRequest()))
        );
        var peer = UdpTransport.FindPeer(cluster.System(0), billing.Address);
        var (version, source) = (VersionRange.Supported.Max, "127.0.0.1");
        Assert.Equal(new PeerIdentity(billing.Address, -1, "billing") { Version = version, SourceAddress = source }, peer);
        var member = new Address("akka.udp", "firecloud", "127.0.0.1", cluster.Ports[1]);
        Assert.Equal(
            new PeerIdentity(member, 1, null) { Version = version, SourceAddress = source },
            UdpTransport.FindPeer(cluster.System(0), member)
        );
        Assert.Null(UdpTransport.FindPeer(cluster.System(0), member.WithPort(1)));
        await using var client = await FirecloudClient.ConnectAsync(
            [node],
            new FirecloudClientOptions { Secret = TestSecrets.Clients }
        );
        await client.StatusAsync(node, Polling.Timeout);
        var status = await cluster.Node(0).StatusAsync(Polling.Timeout);
        Assert.Contains(status.Clients, c => c.Name == "billing" && c.Address == $"127.0.0.1:{billing.Address.Port}");
        Assert.Contains(status.Clients, c => c.Name == KeyRing.DefaultClientName);
        await billing.Manage(new Crash());
    }

    private static Task<Frame> AskAsync(IActorRef target, Frame request) => target.Ask<Frame>(request, TimeSpan.FromSeconds(10));

    private static string Hocon(string secret) =>
        $$"""
            firecloud.security.secrets = ["{{secret}}"]
            akka.actor.serializers.firecloud = "Firecloud.Transport.FrameSerializer, Firecloud.Transport"
            akka.actor.serialization-bindings { "Firecloud.Transport.Remoting.Frame, Firecloud.Transport" = firecloud }
            """;

    private static IActorRef Resolve(UdpSystem system, int port, string name) =>
        ((ExtendedActorSystem)system.System).Provider.ResolveActorRef(
            $"akka.udp://firecloud@127.0.0.1:{port}/user/{ActorNames.Node}/{name}"
        );

    internal sealed class MaliciousMessage;

    /// <summary>A serializer that uses the ID of Firecloud's serializer but writes a type name as the manifest.</summary>
    internal sealed class MaliciousSerializer(ExtendedActorSystem system) : SerializerWithStringManifest(system)
    {
        public override int Identifier => FrameSerializer.SerializerId;

        public override string Manifest(object o) => $"Evil.Type, {MaliciousAssembly}";

        public override byte[] ToBinary(object obj) => [1];

        public override object FromBinary(byte[] bytes, string manifest) => new Frame(bytes);
    }
}
