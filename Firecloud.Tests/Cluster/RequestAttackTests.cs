// Tests that malicious requests to real nodes harm only the client that sends them. The attacks use forged ballots, forged
// gateway IDs, reserved keys, invalid requests inside a valid batch, and more gateway IDs than a coordinator tracks.
using System.Text;
using Akka.Actor;
using Firecloud.Client;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Server.Kv739;
using Firecloud.Tests.Transport;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Remoting;
using Xunit;

namespace Firecloud.Tests.Cluster;

// These tests run in isolation because the flood test saturates the CPU and still expects responses within the request timeout.
[Collection("Exclusive")]
public sealed class RequestAttackTests
{
    private const string Settings =
        $"firecloud.security.secrets = [\"{TestSecrets.Members}\"]\n"
        + $"firecloud.security.client-secrets = [\"{TestSecrets.Clients}\"]\nfirecloud.advanced.coordinator.max-gateways = 16\n";

    private static readonly RecordVersion MaxRoundVersion = new(new Ballot(1, Ballot.MaxRound, 0, 1), 1);

    // Regression test: a client could raise a shard's ballot round to the maximum with a forged get. Every node then treated its
    // store as corrupt on the next start.
    [Fact]
    public async Task Client_cannot_raise_the_ballot_number_of_a_shard_to_its_maximum()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings, onDisk: true);
        await cluster.PutAsync(0, "k", "v");
        await using (var attacker = StartAttacker())
        {
            for (var node = 0; node < 4; node++)
            {
                var request = new Request(
                    new RequestId(9, 1),
                    new Key("k"),
                    Operation.Get,
                    1,
                    Ballot.None,
                    MaxRoundVersion,
                    RequestMode.MustOwn
                );
                var reply = await RetryUntilFinalReplyAsync(attacker, cluster, node, request);
                Assert.Equal(ReplyStatus.Invalid, reply.Status);
                Assert.Contains("a quorum knows of no round above", reply.Reason, StringComparison.Ordinal);
            }
        }
        await AssertAllNodesServeAsync(cluster);
        await cluster.CrashAsync(0);
        cluster.StartNode(0);
        await cluster.UntilAsync(0, s => s.Members.All(m => m.Voting));
        Assert.Equal("3", Encoding.UTF8.GetString((await cluster.GetAsync(0, "k")).Value!));
    }

    // Regression test: a client could impersonate a node's gateway, because the gateway ID was the node's publicly visible boot
    // ID. One forged batch then caused every later write through that node to have an unknown outcome.
    [Fact]
    public async Task Client_cannot_send_requests_under_the_identity_of_a_node()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings);
        var boots = new HashSet<ulong>();
        for (var i = 0; i < 4; i++)
            boots.Add((await cluster.PutAsync(i, $"k{i}", "v")).Version.Ballot.Boot);
        await using var attacker = StartAttacker();
        foreach (var boot in boots)
        {
            for (var node = 0; node < 4; node++)
            {
                var request = new Request(
                    new RequestId(boot, 1),
                    new Key("k"),
                    Operation.Get,
                    1,
                    Ballot.None,
                    RecordVersion.None,
                    RequestMode.MustOwn
                );
                Assert.Single(await SendBatchAsync(attacker, cluster, node, new RequestBatch(boot, ulong.MaxValue, [request])));
            }
        }
        await AssertAllNodesServeAsync(cluster);
    }

    // Regression test: one invalid request caused its whole batch to be dropped, including the valid writes of other clients.
    [Fact]
    public async Task Invalid_request_does_not_affect_the_rest_of_its_batch()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings);
        var invalidVersion = new RecordVersion(new Ballot(1, 1, 9, 1), 1);
        for (var node = 0; node < 4; node++)
        {
            var calls = Enumerable
                .Range(0, 30)
                .Select(i => new PendingCall(
                    new Key($"k{i}"),
                    i % 3 == 0 ? Operation.CompareAndSet(invalidVersion, [1]) : Operation.Put([2]),
                    5000
                ))
                .ToArray();
            cluster.Node(node).Submit(calls);
            var results = await Task.WhenAll(calls.Select(c => c.Task));
            Assert.All(results.Where((_, i) => i % 3 != 0), r => Assert.Equal(ResultKind.Done, r.Kind));
            Assert.All(results.Where((_, i) => i % 3 == 0), r =>
                Assert.Contains("refers to member 9, but member indexes range from 0 to 7", r.Message, StringComparison.Ordinal)
            );
        }
        await using var client = await FirecloudClient.ConnectAsync(
            [$"127.0.0.1:{cluster.Ports[0]}"],
            new FirecloudClientOptions { Secret = TestSecrets.Clients }
        );
        var clientRefusal = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            client.CompareAndSetAsync("k1", new EntryVersion(invalidVersion), "v")
        );
        Assert.Contains("refers to member 9", clientRefusal.Message, StringComparison.Ordinal);
        // The attacker sends raw frames to bypass the validation in the client library.
        await using var attacker = StartAttacker();
        Request[] requests =
        [
            Put(1, new Key("fits"), 10),
            Put(2, new Key("large"), cluster.Node(0).Settings.Limits.MaxValueBytes + 1),
            Put(3, ReservedKeys.Create("kv739 127.0.0.1:1 7"), 10),
            Put(4, new Key("fits too"), 10),
        ];
        var replies = (await SendBatchAsync(attacker, cluster, 0, new RequestBatch(9, 1, requests))).ToDictionary(r =>
            r.Id.Number
        );
        Assert.Equal(
            [ReplyStatus.BallotMismatch, ReplyStatus.Invalid, ReplyStatus.Invalid, ReplyStatus.BallotMismatch],
            requests.Select(r => replies[r.Id.Number].Status)
        );
        Assert.Contains("firecloud.limits.value", replies[2].Reason, StringComparison.Ordinal);
        Assert.Contains("reserved for internal use", replies[3].Reason, StringComparison.Ordinal);

        static Request Put(ulong number, Key key, int length) =>
            new(
                new RequestId(9, number),
                key,
                Operation.Put(new byte[length]),
                1,
                Ballot.None,
                RecordVersion.None,
                RequestMode.MustOwn
            );
    }

    [Fact]
    public async Task Shard_owner_does_not_step_down_when_a_client_floods_it_with_new_sender_IDs()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings);
        var ballot = (await cluster.PutAsync(0, "k", "v")).Version.Ballot;
        await using var attacker = StartAttacker();
        for (var i = 0ul; i < 100; i++)
        {
            var request = new Request(
                new RequestId(i, 1),
                new Key("k"),
                Operation.Get,
                1,
                Ballot.None,
                RecordVersion.None,
                RequestMode.Any
            );
            await SendBatchAsync(attacker, cluster, 0, new RequestBatch(i, 1, [request]));
        }
        // The attacker's fake gateway IDs overflow the shard owner's table of gateways. A new ballot for every eviction would
        // raise the ballot number by more than 80. A small increase is tolerated, because a busy machine can cause unrelated
        // ballot changes.
        for (var node = 0; node < 4; node++)
            Assert.InRange((await cluster.PutAsync(node, "k", "v")).Version.Ballot.Round, ballot.Round, ballot.Round + 5);
    }

    // Regression test: a flood of client requests delayed the replica responses that were queued behind it, so writes through
    // other nodes timed out.
    [Fact, Trait("Category", "Extended")]
    public async Task Client_that_floods_a_node_with_requests_does_not_block_other_clients()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings);
        await using var attacker = StartAttacker();
        var codec = Codec(cluster);
        var target = ResolveClientRouter(attacker, cluster, 0);
        var sender = attacker.System.ActorOf(Props.Empty); // A node drops requests without a sender, because they have no rights.
        var number = 0ul;
        for (var serial = 1ul; serial <= 600; serial++)
        {
            var requests = new Request[1000];
            for (var i = 0; i < requests.Length; i++)
            {
                requests[i] = new Request(
                    new RequestId(9, ++number),
                    new Key($"k{number}"),
                    Operation.Get,
                    1,
                    Ballot.None,
                    RecordVersion.None,
                    RequestMode.Any
                );
            }
            target.Tell(new Frame(codec.Encode(new RequestBatch(9, serial, requests))), sender);
        }
        var counters = cluster.Node(0).Counters;
        var before = counters.ReplicaResponsesReceived;
        await Polling.UntilAsync(
            () => counters.ReplicaResponsesReceived > before + 100,
            "the node executes the attacker's requests"
        );
        for (var i = 0; i < 30; i++)
            Assert.Equal(ResultKind.Done, (await cluster.PutAsync(1 + i % 3, $"k{i}", "v")).Kind);
    }

    // Regression test: an unauthenticated client could overwrite the reserved keys in which the kv739 endpoint records request
    // IDs.
    [Fact]
    public async Task Kv739_endpoint_rejects_reserved_keys()
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1]);
        await using var server = await Kv739Server.StartAsync(cluster.System(0), cluster.Node(0));
        using var textClient = new TextProtocolClient();
        Assert.Equal(
            "FL [1]",
            await textClient.RequestAsync(
                cluster.Ports[0],
                $"PUT [\0firecloud\0kv739 {textClient.Address} 7] [{MaxRoundVersion}] [1]"
            )
        );
        Assert.Equal("OK [7] []", await textClient.RequestAsync(cluster.Ports[0], "PUT [x] [y] [7]"));
        AssertRoundIsOrdinary((await cluster.GetAsync(0, "x")).Version);
    }

    private static async Task AssertAllNodesServeAsync(InProcessCluster cluster)
    {
        for (var node = 0; node < 4; node++)
        {
            var put = await cluster.PutAsync(node, "k", $"{node}");
            Assert.Equal(ResultKind.Done, put.Kind);
            AssertRoundIsOrdinary(put.Version);
        }
    }

    private static void AssertRoundIsOrdinary(RecordVersion version)
    {
        var newClusterRound = Ballot.GetFirstRound(Epochs.First, DateTimeOffset.UtcNow.ToUnixTimeMilliseconds());
        Assert.InRange(version.Ballot.Round, 1ul, newClusterRound + 1000);
    }

    // Retries the request until the reply is final, because a node may first respond with NotReady or Busy.
    private static async Task<Reply> RetryUntilFinalReplyAsync(
        UdpSystem attacker,
        InProcessCluster cluster,
        int node,
        Request request
    )
    {
        for (var serial = 1ul; ; serial++)
        {
            var reply = Assert.Single(await SendBatchAsync(attacker, cluster, node, new RequestBatch(9, serial, [request])));
            if (reply.Status is not (ReplyStatus.NotReady or ReplyStatus.Busy))
                return reply;
        }
    }

    // Sends a batch and collects one reply per request. The replies may arrive in several frames, with announcements in between.
    private static async Task<IReadOnlyList<Reply>> SendBatchAsync(
        UdpSystem attacker,
        InProcessCluster cluster,
        int node,
        RequestBatch batch
    )
    {
        var (codec, allReplies) = (
            Codec(cluster),
            new TaskCompletionSource<IReadOnlyList<Reply>>(TaskCreationOptions.RunContinuationsAsynchronously)
        );
        var gateway = attacker.System.ActorOf(Props.Create(() => new ReplyCollector(codec, batch.Requests.Count, allReplies)));
        ResolveClientRouter(attacker, cluster, node).Tell(new Frame(codec.Encode(batch)), gateway);
        return await allReplies.Task.WaitAsync(TimeSpan.FromSeconds(30));
    }

    private static Codec Codec(InProcessCluster cluster) => new(cluster.Count, cluster.Node(0).Settings.Configuration.Shards);

    private static IActorRef ResolveClientRouter(UdpSystem attacker, InProcessCluster cluster, int node) =>
        ((ExtendedActorSystem)attacker.System).Provider.ResolveActorRef(
            $"akka.udp://firecloud@127.0.0.1:{cluster.Ports[node]}/user/{ActorNames.Node}/{ActorNames.Clients}"
        );

    private static UdpSystem StartAttacker() =>
        UdpSystem.Start(
            hocon: $$"""
            firecloud.security.secrets = ["{{TestSecrets.Clients}}"]
            akka.actor.serializers.firecloud = "Firecloud.Transport.FrameSerializer, Firecloud.Transport"
            akka.actor.serialization-bindings { "Firecloud.Transport.Remoting.Frame, Firecloud.Transport" = firecloud }
            """,
            name: "attacker"
        );

    private sealed class ReplyCollector(Codec codec, int expected, TaskCompletionSource<IReadOnlyList<Reply>> allReplies)
        : UntypedActor
    {
        private readonly List<Reply> _replies = [];

        protected override void OnReceive(object message)
        {
            if (codec.Decode(((Frame)message).Bytes.Span) is ReplyBatch batch)
                _replies.AddRange(batch.Replies);
            if (_replies.Count >= expected)
                allReplies.TrySetResult(_replies);
        }
    }
}
