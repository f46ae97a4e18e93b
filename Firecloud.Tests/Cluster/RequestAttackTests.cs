// Tests that malicious requests to real nodes harm only the client that sends them. The attacks use forged ballots, forged
// gateway IDs, reserved keys, invalid requests inside a valid batch, and more gateway IDs than a coordinator tracks.
using System.Text;
using Akka.Actor;
using Firecloud.Client;
using Firecloud.Host.Kv739;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Transport;
using Firecloud.Transport;
using Xunit;

namespace Firecloud.Tests.Cluster;

// The flood test requires responses within the request timeout while an attacker uses the CPU, so no other test may run with it.
[Collection("Exclusive")]
public sealed class RequestAttackTests
{
    private const string Settings =
        $"akka.remote.firecloud-udp.secrets = [\"{TestSecrets.Members}\"]\n"
        + $"akka.remote.firecloud-udp.client-secrets = [\"{TestSecrets.Clients}\"]\nfirecloud.coordinator.max-gateways = 16\n";

    private static readonly EntryVersion Last = new(new Ballot(1, Ballot.LastRound, 0, 1), 1);

    // Regression test. One get per node with the maximum ballot round made every node move its store aside at its next start.
    [Fact]
    public async Task Nobody_uses_up_the_rounds_of_a_shard()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings, onDisk: true);
        await cluster.PutAsync(0, "k", "v");
        await using (var attacker = Attacker())
        {
            for (var node = 0; node < 4; node++)
            {
                var request = new Request(
                    new RequestId(9, 1),
                    new Key("k"),
                    Operation.Get,
                    1,
                    Ballot.None,
                    Last,
                    RequestMode.MustOwn
                );
                var reply = await UntilAnsweredAsync(attacker, cluster, node, request);
                Assert.Equal(ReplyStatus.Invalid, reply.Status);
                Assert.Contains("a quorum knows of no round above", reply.Why, StringComparison.Ordinal);
            }
        }
        await ServesAsync(cluster);
        await cluster.CrashAsync(0);
        cluster.StartNode(0);
        await cluster.UntilAsync(0, s => s.Members.All(m => m.Voting));
        Assert.Equal("3", Encoding.UTF8.GetString((await cluster.GetAsync(0, "k")).Value!));
    }

    // Regression test. A gateway's ID was its node's boot ID, which is visible in every version. A client that sent this ID with
    // the maximum serial number gave every later write through that node an unknown outcome.
    [Fact]
    public async Task Nobody_takes_the_place_of_a_nodes_gateway()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings);
        var boots = new HashSet<ulong>();
        for (var i = 0; i < 4; i++)
            boots.Add((await cluster.PutAsync(i, $"k{i}", "v")).Version.Ballot.Boot);
        await using var attacker = Attacker();
        foreach (var boot in boots)
        {
            for (var node = 0; node < 4; node++)
            {
                var ask = new Request(
                    new RequestId(boot, 1),
                    new Key("k"),
                    Operation.Get,
                    1,
                    Ballot.None,
                    EntryVersion.None,
                    RequestMode.MustOwn
                );
                Assert.Single(await AskAsync(attacker, cluster, node, new RequestBatch(boot, ulong.MaxValue, [ask])));
            }
        }
        await ServesAsync(cluster);
    }

    // Regression test. One invalid request caused its whole batch to be dropped, which lost 9,722 of 9,802 writes of other
    // clients.
    [Fact]
    public async Task What_cant_be_run_is_refused_with_its_reason_and_nothing_else_is()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings);
        var never = new EntryVersion(new Ballot(1, 1, 9, 1), 1);
        for (var node = 0; node < 4; node++)
        {
            var calls = Enumerable
                .Range(0, 30)
                .Select(i => new PendingCall(
                    new Key($"k{i}"),
                    i % 3 == 0 ? Operation.CompareAndSet(never, [1]) : Operation.Put([2]),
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
        Assert.Contains(
            "refers to member 9",
            Assert.IsType<Refused<Swap>>(await client.CompareAndSetAsync("k1", never, "v")).Message,
            StringComparison.Ordinal
        );
        // The attacker sends raw frames to bypass the validation in the client library.
        await using var attacker = Attacker();
        Request[] requests =
        [
            Put(1, new Key("fits"), 10),
            Put(2, new Key("large"), cluster.Node(0).Settings.Limits.Value + 1),
            Put(3, ReservedKeys.Create("kv739 127.0.0.1:1 7"), 10),
            Put(4, new Key("fits too"), 10),
        ];
        var said = (await AskAsync(attacker, cluster, 0, new RequestBatch(9, 1, requests))).ToDictionary(r => r.Id.Number);
        Assert.Equal(
            [ReplyStatus.OtherBallot, ReplyStatus.Invalid, ReplyStatus.Invalid, ReplyStatus.OtherBallot],
            requests.Select(r => said[r.Id.Number].Status)
        );
        Assert.Contains("firecloud.limits.value", said[2].Why, StringComparison.Ordinal);
        Assert.Contains("reserved for internal use", said[3].Why, StringComparison.Ordinal);

        static Request Put(ulong number, Key key, int length) =>
            new(
                new RequestId(9, number),
                key,
                Operation.Put(new byte[length]),
                1,
                Ballot.None,
                EntryVersion.None,
                RequestMode.MustOwn
            );
    }

    [Fact]
    public async Task More_gateways_than_are_remembered_take_no_ballot_from_an_owner()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings);
        var ballot = (await cluster.PutAsync(0, "k", "v")).Version.Ballot;
        await using var attacker = Attacker();
        for (var i = 0ul; i < 100; i++)
        {
            var ask = new Request(
                new RequestId(i, 1),
                new Key("k"),
                Operation.Get,
                1,
                Ballot.None,
                EntryVersion.None,
                RequestMode.Any
            );
            await AskAsync(attacker, cluster, 0, new RequestBatch(i, 1, [ask]));
        }
        // On a busy machine an owner may raise its ballot for other reasons, so this check has a tolerance (AdmissionTests has
        // the exact check). The original bug cost one ballot per evicted gateway, which was more than 80 ballots.
        for (var node = 0; node < 4; node++)
            Assert.InRange((await cluster.PutAsync(node, "k", "v")).Version.Ballot.Round, ballot.Round, ballot.Round + 5);
    }

    // Regression test. Replica responses were queued behind the client's requests. After 7 MiB of requests a put on another node
    // took 4.5 s, and after 22 MiB its outcome was unknown.
    [Fact]
    public async Task One_client_that_asks_without_end_stops_nobody()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings);
        await using var attacker = Attacker();
        var codec = Codec(cluster);
        var target = Clients(attacker, cluster, 0);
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
                    EntryVersion.None,
                    RequestMode.Any
                );
            }
            target.Tell(new Frame(codec.Encode(new RequestBatch(9, serial, requests))));
        }
        var counters = cluster.Node(0).Counters;
        var before = counters.ReplicaAnswersReceived;
        await UdpSystem.Until(() => counters.ReplicaAnswersReceived > before + 100, "the node executes the attacker's requests");
        for (var i = 0; i < 30; i++)
            Assert.Equal(ResultKind.Done, (await cluster.PutAsync(1 + i % 3, $"k{i}", "v")).Kind);
    }

    // Regression test. The kv739 endpoint claims each request ID in a reserved key, and an unauthenticated client could overwrite
    // that key through the same endpoint.
    [Fact]
    public async Task Datagrams_name_no_key_of_firecloud()
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1]);
        await using var server = await Kv739Server.StartAsync(cluster.System(0), cluster.Node(0));
        using var asker = new TextAsker();
        Assert.Equal(
            "FL [1]",
            await asker.AskAsync(cluster.Ports[0], $"PUT [\0firecloud\0kv739 {asker.Address} 7] [{Last}] [1]")
        );
        Assert.Equal("OK [7] []", await asker.AskAsync(cluster.Ports[0], "PUT [x] [y] [7]"));
        Assert.InRange((await cluster.GetAsync(0, "x")).Version.Ballot.Round, 1ul, 1000ul);
    }

    private static async Task ServesAsync(InProcessCluster cluster)
    {
        for (var node = 0; node < 4; node++)
        {
            var put = await cluster.PutAsync(node, "k", $"{node}");
            Assert.Equal(ResultKind.Done, put.Kind);
            Assert.InRange(put.Version.Ballot.Round, 1ul, 1000ul);
        }
    }

    // Retries the request until the reply is final, because a node may first respond with NotReady or Busy.
    private static async Task<Reply> UntilAnsweredAsync(UdpSystem attacker, InProcessCluster cluster, int node, Request request)
    {
        for (var serial = 1ul; ; serial++)
        {
            var reply = Assert.Single(await AskAsync(attacker, cluster, node, new RequestBatch(9, serial, [request])));
            if (reply.Status is not (ReplyStatus.NotReady or ReplyStatus.Busy))
                return reply;
        }
    }

    // Sends a batch and collects one reply per request. The replies may arrive in several frames, with announcements in between.
    private static async Task<IReadOnlyList<Reply>> AskAsync(
        UdpSystem attacker,
        InProcessCluster cluster,
        int node,
        RequestBatch batch
    )
    {
        var (codec, all) = (
            Codec(cluster),
            new TaskCompletionSource<IReadOnlyList<Reply>>(TaskCreationOptions.RunContinuationsAsynchronously)
        );
        var gateway = attacker.System.ActorOf(Props.Create(() => new Listener(codec, batch.Requests.Count, all)));
        Clients(attacker, cluster, node).Tell(new Frame(codec.Encode(batch)), gateway);
        return await all.Task.WaitAsync(TimeSpan.FromSeconds(30));
    }

    private static Codec Codec(InProcessCluster cluster) => new(cluster.Count, cluster.Node(0).Settings.Configuration.Shards);

    private static IActorRef Clients(UdpSystem attacker, InProcessCluster cluster, int node) =>
        ((ExtendedActorSystem)attacker.System).Provider.ResolveActorRef(
            $"akka.udp://firecloud@127.0.0.1:{cluster.Ports[node]}/user/{ActorNames.Node}/{ActorNames.Clients}"
        );

    private static UdpSystem Attacker() =>
        UdpSystem.Start(
            hocon: $$"""
            akka.remote.firecloud-udp.secrets = ["{{TestSecrets.Clients}}"]
            akka.actor.serializers.firecloud = "Firecloud.Transport.FrameSerializer, Firecloud.Transport"
            akka.actor.serialization-bindings { "Firecloud.Transport.Frame, Firecloud.Transport" = firecloud }
            """,
            name: "attacker"
        );

    private sealed class Listener(Codec codec, int expected, TaskCompletionSource<IReadOnlyList<Reply>> all) : UntypedActor
    {
        private readonly List<Reply> _replies = [];

        protected override void OnReceive(object message)
        {
            if (codec.Decode(((Frame)message).Bytes.Span) is ReplyBatch batch)
                _replies.AddRange(batch.Replies);
            if (_replies.Count >= expected)
                all.TrySetResult(_replies);
        }
    }
}
