// Tests that a peer with a client secret can use only client operations, and that a peer without a secret has no access.
using System.Reflection;
using Akka.Actor;
using Firecloud.Actors.Control;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Transport;
using Firecloud.Tests.Wire;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Settings;
using Xunit;
using Heartbeat = Firecloud.Protocol.Messages.Heartbeat;

namespace Firecloud.Tests.Cluster;

public sealed class TrustTests
{
    private const string MemberSecret = TestSecrets.Members;
    private const string ClientSecret = TestSecrets.Clients;
    private const string Settings =
        $"firecloud.security.secrets = [\"{MemberSecret}\"]\nfirecloud.security.client-secrets = [\"{ClientSecret}\"]\n";
    private static readonly string[] Actors = ["replica", "coordinator", "master", "links", "clients", "ranges", "pubsub"];

    [Fact, Trait("Category", "Extended")]
    public async Task Client_secret_allows_key_operations_but_not_admin_commands_or_backups()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings);
        var node = $"127.0.0.1:{cluster.Ports[1]}";
        await using (var client = await ConnectAsync(node, ClientSecret))
        {
            await client.PutAsync("k", "v");
            Assert.Equal("v", (await client.GetAsync("k"))!.Text);
            Assert.Equal(1, (await client.StatusAsync(node, Polling.Timeout)).Node);
            var refused = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
                client.Nodes.ExecuteCommandAsync(node, AdminCommand.Bootstrap, TimeSpan.FromSeconds(1))
            );
            Assert.Contains("Admin commands require the members' secret", refused.Message, StringComparison.Ordinal);
            var forged = await client.RunAsync(
                LastBackup.Key.Bytes,
                LastBackup.CreateWrite(1),
                TimeSpan.FromSeconds(30),
                default
            );
            Assert.Equal(RefusalCode.PermissionDenied, forged.Reason);
            var scan = new RangeScanReader(client);
            refused = await Assert.ThrowsAsync<FirecloudRefusedException>(async () =>
            {
                await foreach (var record in scan.ReadAsync(withValues: true, default))
                    Assert.Fail($"{record}");
            });
            Assert.Contains("require the members' secret", refused.Message, StringComparison.Ordinal);
            var pause = new SnapshotRequest(SnapshotStep.Pause, 1, 1, KeyInterval.All);
            var forward = new ForwardRequest(cluster.GetEndpoint(0), Codec.AnyCluster.Encode(pause));
            foreach (
                var (actor, request) in new (string, object)[] { ("clients", forward), ("clients", pause), ("replica", pause) }
            )
            {
                await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
                    client.Nodes.RequestAsync(node, actor, request, TimeSpan.FromMilliseconds(300))
                );
            }
        }
        await using (var member = await ConnectAsync(node, MemberSecret))
        {
            var saved = new List<BackupRecord>();
            Assert.Null(await new SnapshotReader(member, default, default).ReadAsync(saved.Add));
            Assert.Single(saved);
            using var lines = new MemoryStream();
            Assert.Equal(1, await FirecloudLines.ExportAsync(member, lines));
            Assert.False((await member.Nodes.ExecuteCommandAsync(node, AdminCommand.Bootstrap, TimeSpan.FromSeconds(5))).Done);
        }
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => ConnectAsync(node, TestSecrets.Other, 500));
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => ConnectAsync(node, null, 3000));
        var counts = (await UdpTransport.GetStatisticsAsync(cluster.System(1)))!;
        Assert.True(counts is { WrongKey: > 0, Unsealed: > 0, MessagesRefused: > 0, Forged: 0, InternalErrors: 0 }, $"{counts}");
        var status = await cluster.Node(1).StatusAsync(Polling.Timeout);
        Assert.True(
            status.Counters["datagramsWrongKey"] > 0
                && status.Counters["datagramsUnsealed"] > 0
                && status.Counters["messagesRefused"] > 0
        );
    }

    // If the allowlist blocked Akka.Cluster heartbeats, all members would appear unreachable and each node would log an attack
    // warning every ten seconds.
    [Fact]
    public void Control_allowlist_permits_every_Akka_Cluster_message_type_except_router_pools()
    {
        var allowed = ControlSystem
            .FixedConfig.GetStringList("akka.remote.firecloud-udp.advanced.member-manifests")
            .Except(["A", "B", "C", "D"]);
        var manifests = typeof(Akka.Cluster.Serialization.ClusterMessageSerializer)
            .GetFields(BindingFlags.Static | BindingFlags.NonPublic)
            .Where(f => f.FieldType == typeof(string))
            .Select(f => (string)f.GetValue(null)!)
            .ToList();
        Assert.Contains("HB", manifests);
        Assert.Equal(manifests.Where(m => !m.Contains("ClusterRouterPool", StringComparison.Ordinal)).Order(), allowed.Order());
    }

    // Regression test. After every session reset, nodes reported an empty acknowledgement from a healthy peer as a forbidden
    // system message.
    [Theory]
    [InlineData("0A0B0A0909FFFFFFFFFFFFFFFF", true)]
    [InlineData("0A0B0A09090000000000000000", false)]
    public void MessageGuard_allows_a_system_message_acknowledgement_only_if_it_is_empty(string message, bool isAllowed)
    {
        var guard = new MessageGuard(new MessagePermissions([], [739], []), Address.Parse("akka.udp://firecloud@127.0.0.1:1"));
        Assert.Equal(isAllowed ? MessageError.None : MessageError.SystemMessage, guard.Check(Convert.FromHexString(message)));
    }

    [Fact]
    public async Task Derived_client_secret_allows_key_operations_but_not_admin_commands()
    {
        await using var cluster = await InProcessCluster.StartAsync(
            [2, 1],
            $"firecloud.security {{ secrets = [\"{MemberSecret}\"], derived-client-secret = on }}"
        );
        await using var client = await ConnectAsync($"127.0.0.1:{cluster.Ports[0]}", Secrets.DeriveClientSecret(MemberSecret));
        await client.PutAsync("k", "v");
        var refused = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            client.Nodes.ExecuteCommandAsync($"127.0.0.1:{cluster.Ports[0]}", AdminCommand.Bootstrap, TimeSpan.FromSeconds(1))
        );
        Assert.Contains("Admin commands require", refused.Message, StringComparison.Ordinal);
    }

    // The attacker is a plain Akka.NET system with a client secret. The node's counters show which messages reach an actor.
    [Fact]
    public async Task Malicious_client_cannot_change_the_state_of_a_node()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings);
        await cluster.PutAsync(0, "k", "v");
        await cluster.UntilAsync(1, s => s.Counters["storedKeys"] == 1);
        var (keys, badFramesBefore) = (cluster.Node(1).Counters.Keys, cluster.Node(1).Counters.BadFrames);
        await using var hostile = new NonBlockingShutdown(StartAttacker($"firecloud.security.secrets = [\"{ClientSecret}\"]"));
        var attacker = hostile.System;
        var epoch = cluster.Node(1).Settings.Configuration.Epoch;
        var accept = new Frame(RandomMessages.Codec.Encode(Accept(cluster, epoch)));
        foreach (var name in Actors)
        {
            var target = Resolve(attacker, cluster.Ports[1], name);
            foreach (var message in AttackMessages(accept))
                target.Tell(message);
            ((IInternalActorRef)target).Stop();
            attacker.System.ActorOf(Props.Create(() => new Watcher(target)));
            attacker
                .System.ActorSelection($"akka.udp://firecloud@127.0.0.1:{cluster.Ports[1]}/user/firecloud/{name}")
                .Tell(PoisonPill.Instance);
        }
        attacker.System.ActorOf(
            Props
                .Create(() => new EchoActor())
                .WithDeploy(new Deploy(new RemoteScope(new Address("akka.udp", "firecloud", "127.0.0.1", cluster.Ports[1])))),
            "deployed"
        );
        // The transport delivers a client's frames only to the "clients" actor. That actor counts the attacker's frames as
        // invalid.
        var frames = AttackMessages(accept).Count(m => m is Frame);
        await Polling.UntilAsync(
            () => cluster.Node(1).Counters.BadFrames >= badFramesBefore + frames,
            "the member-only frames reach the client router"
        );
        await cluster.UntilAsync(1, s => s.Counters["messagesRefused"] >= (Actors.Length - 1) * AttackMessages(accept).Count());
        Assert.Equal(badFramesBefore + frames, cluster.Node(1).Counters.BadFrames); // No other actor received a frame.
        await AssertAllNodesServeAsync(cluster);
        Assert.Equal(keys, cluster.Node(1).Counters.Keys);
    }

    // Remote stop, watch and deployment are forbidden even with the members' secret or in a cluster without secrets.
    [Fact]
    public async Task Remote_peer_cannot_stop_or_deploy_actors()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await cluster.PutAsync(0, "k", "v");
        await using var hostile = new NonBlockingShutdown(StartAttacker(""));
        var attacker = hostile.System;
        foreach (var name in Actors)
        {
            var target = Resolve(attacker, cluster.Ports[1], name);
            target.Tell(PoisonPill.Instance);
            target.Tell(Kill.Instance);
            ((IInternalActorRef)target).Stop();
            attacker.System.ActorSelection(target.Path).Tell(PoisonPill.Instance);
            attacker.System.ActorSelection(target.Path).Tell(new Identify(1));
        }
        // Messages are delivered in order, so the arrival of a later frame proves that the attack messages have been processed.
        var clients = Resolve(attacker, cluster.Ports[1], "clients");
        var badFramesBefore = cluster.Node(1).Counters.BadFrames;
        // The attack may have reset the connection, so resend the frame until the actor receives it. This wait times out if the
        // attack stopped the actor.
        await Polling.UntilAsync(
            () => SendInvalidFrame(clients) && cluster.Node(1).Counters.BadFrames > badFramesBefore,
            "the client router receives a frame after the attack",
            30
        );
        attacker.System.ActorOf(
            Props
                .Create(() => new EchoActor())
                .WithDeploy(new Deploy(new RemoteScope(new Address("akka.udp", "firecloud", "127.0.0.1", cluster.Ports[1])))),
            "deployed"
        );
        await using var client = await ConnectAsync($"127.0.0.1:{cluster.Ports[1]}", null);
        await client.PutAsync("k", "v");
        foreach (var name in Actors)
            await cluster.System(1).ActorSelection($"/user/firecloud/{name}").ResolveOne(Polling.Timeout);
        await AssertAllNodesServeAsync(cluster);
    }

    [Fact]
    public async Task Peer_cannot_impersonate_a_member_without_the_members_secret()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings);
        await cluster.PutAsync(0, "k", "v");
        await cluster.CrashAsync(3);
        await cluster.UntilUnreachableAsync(3);
        // The impostor binds the address of the crashed member but has only a client secret.
        await using var impostor = UdpSystem.Start(
            cluster.Ports[3],
            Hocon($"firecloud.security.secrets = [\"{ClientSecret}\"]"),
            "firecloud"
        );
        Resolve(impostor, cluster.Ports[1], "links").Tell(new Frame(RandomMessages.Codec.Encode(new Heartbeat(3, 5, 5))));
        await cluster.UntilAsync(1, s => s.Counters["messagesRefused"] > 0);
        foreach (var node in cluster.RunningNodes.ToArray())
            Assert.False((await cluster.Node(node).StatusAsync(Polling.Timeout)).Members[3].Reachable);
        await impostor.Crash();
        cluster.StartNode(3);
        await cluster.UntilAsync(0, Settling.AllVote);
    }

    [Fact]
    public async Task Nodes_relay_encrypted_datagrams_when_a_direct_link_fails()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings);
        await cluster.PartitionAsync([0], [1]);
        await Polling.UntilAsync(
            () => UdpTransport.GetStatisticsAsync(cluster.System(1)).Result!.ArrivedByRelay > 20,
            "datagrams arrive through a relay"
        );
        for (var node = 0; node < 4; node++)
        {
            Assert.Equal(ResultKind.Done, (await cluster.PutAsync(node, $"k{node}", "v")).Kind);
            await cluster.UntilAsync(node, s => s.VotesReachable == 5);
            var counts = (await UdpTransport.GetStatisticsAsync(cluster.System(node)))!;
            Assert.Equal((0, 0, 0), (counts.Forged, counts.WrongKey, counts.InternalErrors));
        }
    }

    private static IEnumerable<object> AttackMessages(Frame accept) =>
        [
            accept,
            new Frame(RandomMessages.Codec.Encode(new AdminRequest(AdminCommand.ForceRecovery))),
            new Frame(RandomMessages.Codec.Encode(new Heartbeat(2, 1, 1))),
            new Frame(
                RandomMessages.Codec.Encode(new CellRangeRequest(1, new(KeyInterval.All, 1, 1000), [KeyInterval.All], "", 1))
            ),
            new Frame(RandomMessages.Codec.Encode(new CellRangeResponse(1, new([], null), []))),
            new Frame(RandomMessages.Codec.Encode(new RangeSlice(2, 1, 1, new CrashVector(4), [], HasMore: false))),
            new Frame(
                RandomMessages.Codec.Encode(new RangeSliceRequest(2, 1, KeyInterval.All, false, 1, RangeSliceContent.Keys))
            ),
            new Frame(RandomMessages.Codec.Encode(new Ingest(1, 1, 1, []))),
            PoisonPill.Instance,
            Kill.Instance,
            new Identify(1),
            "text",
            7,
        ];

    private static ReplicaRequest Accept(InProcessCluster cluster, uint epoch)
    {
        var key = new Key("planted");
        var shard = key.Shard(cluster.Node(1).Settings.Configuration.Shards);
        var ballot = new Ballot(epoch, Ballot.MaxRound / 4, 2, 7);
        var record = new Firecloud.Protocol.Model.Record
        {
            Version = new RecordVersion(ballot, 1),
            Modified = new RecordVersion(ballot, 1),
            Value = "x"u8.ToArray(),
        };
        return new ReplicaRequest(2, epoch, 7, [new ReplicaItem(ReplicaOperation.Accept, 1, shard, ballot, key, record)]);
    }

    private static async Task AssertAllNodesServeAsync(InProcessCluster cluster)
    {
        for (var node = 0; node < 4; node++)
        {
            await cluster.UntilAsync(node, s => s is { State: "voting", VotesReachable: 5 });
            Assert.Equal(ResultKind.Done, (await cluster.PutAsync(node, "k", $"{node}")).Kind);
            Assert.Equal($"{node}", System.Text.Encoding.UTF8.GetString((await cluster.GetAsync(3 - node, "k")).Value!));
            Assert.Null((await cluster.GetAsync(node, "planted")).Value);
        }
    }

    private static Task<FirecloudClient> ConnectAsync(string node, string? secret, int timeoutMs = 5000) =>
        FirecloudClient.ConnectAsync(
            [node],
            new FirecloudClientOptions { Secret = secret, ConnectTimeout = TimeSpan.FromMilliseconds(timeoutMs) }
        );

    // Starts an actor system without untrusted mode or restrictive serializers, as an attacker would configure it.
    private static UdpSystem StartAttacker(string hocon) => UdpSystem.Start(hocon: Hocon(hocon), name: "attacker");

    private static string Hocon(string hocon) =>
        hocon
        + """

            akka.actor.serializers.firecloud = "Firecloud.Transport.FrameSerializer, Firecloud.Transport"
            akka.actor.serialization-bindings { "Firecloud.Transport.Remoting.Frame, Firecloud.Transport" = firecloud }
            """;

    private static IActorRef Resolve(UdpSystem system, int port, string name) =>
        ((ExtendedActorSystem)system.System).Provider.ResolveActorRef(
            $"akka.udp://firecloud@127.0.0.1:{port}/user/{ActorNames.Node}/{name}"
        );

    // Disposes an actor system without waiting for it to terminate. Termination never completes after a failed remote deployment.
    private sealed class NonBlockingShutdown(UdpSystem system) : IAsyncDisposable
    {
        public UdpSystem System { get; } = system;

        public async ValueTask DisposeAsync()
        {
            await System.Manage(new Crash());
            _ = System.System.Terminate();
        }
    }

    private static bool SendInvalidFrame(IActorRef actor)
    {
        actor.Tell(new Frame((byte[])[0]));
        return true;
    }

    private sealed class EchoActor : UntypedActor
    {
        protected override void OnReceive(object message) => Sender.Tell(message);
    }

    private sealed class Watcher(IActorRef target) : UntypedActor
    {
        protected override void PreStart() => Context.Watch(target);

        protected override void OnReceive(object message) { }
    }
}
