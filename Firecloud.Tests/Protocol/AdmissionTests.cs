// Tests how a coordinator validates requests from untrusted clients, so that a malicious client cannot harm other clients. See
// the ballot jump limit and the evicted gateway rule in docs/protocol.md.
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Wire;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class AdmissionTests
{
    private const ulong NodesNumber = 200;
    private static readonly Requester Member = new("node", "10.0.0.1", IsTrusted: true);
    private static readonly Requester Client = new("client", "10.0.0.9", IsTrusted: false);
    private static readonly CoordinatorLimits Limits = new(
        GatewayBench.Limits,
        OwnerBench.Limits,
        MaxGateways: 100,
        FrameSize: 48 * 1024
    );

    private readonly Replicas _replicas = new();
    private ulong _serial;

    // Regression test: a single get made the shard owner persist ballot round 2^62, which no message decoder accepts.
    [Theory]
    [InlineData(Ballot.LastRound, 1)]
    [InlineData(Ballot.LastRound, 2)]
    [InlineData(Ballot.MostLifted + 2, 1)]
    public void A_client_does_not_lift_a_shard_above_what_a_quorum_knows(ulong round, int attempt)
    {
        var node = Node();
        var ballot = Held(node);
        var far = new EntryVersion(new Ballot(1, round, 3, 5), 1);
        Ask(
            node,
            Client,
            1,
            Make.Request(1, Operation.Get, far.Ballot, attempt, attempt == 1 ? far : default, RequestMode.MustOwn)
        );
        var reply = Assert.Single(Run(node));
        Assert.Equal(ReplyStatus.Invalid, reply.Status);
        Assert.Contains(
            $"refers to ballot round {round} of its shard, but a quorum knows of no round above {ballot.Round}",
            reply.Why,
            StringComparison.Ordinal
        );
        Assert.Equal(ballot, Held(node));
        Assert.All(_replicas.Stores, s => Assert.Equal(ballot, s.GetPromised(0)));
    }

    // If rejected requests counted towards the takeover rate limit, 1,000 such requests per second would prevent all other
    // clients from moving a shard whose owner has failed.
    [Fact]
    public void Who_asks_in_vain_that_a_shard_be_moved_keeps_no_other_client_from_it()
    {
        var node = Node();
        Ask(
            node,
            Client,
            1,
            Make.Request(1, Make.Put("a"), Make.Ballot(1) with { Epoch = 2 }, attempt: 2, mode: RequestMode.MustOwn)
        );
        Assert.Equal(ReplyStatus.NotReady, Assert.Single(Run(node)).Status);
        Ask(node, Client, 2, Make.Request(2, Make.Put("b"), mode: RequestMode.MustOwn));
        Assert.Equal(ReplyStatus.OtherBallot, Assert.Single(Run(node)).Status);
    }

    // The shard owner trusts requests from members, and a get that a quorum read cannot resolve is forwarded without validation.
    // The forwarded request must therefore omit the client's ballot.
    [Fact]
    public void A_get_that_is_passed_on_names_no_ballot()
    {
        var node = Node(self: 1);
        node.Proposer.Saw(0, Make.Ballot(5));
        _replicas.Hold(Make.Written(Make.Version(5, 1), "unfinished"), 0);
        Ask(node, Client, 1, Make.Request(1, Operation.Get, Make.Ballot(6), floor: Make.Version(6, 1), mode: RequestMode.PassOn));
        var asked = Assert.Single(node.Flush().ToReplicas).Request;
        foreach (var acceptor in _replicas.Acceptors)
            node.Proposer.OnAnswer(acceptor.Handle(asked)!);
        var (to, batch) = Assert.Single(node.Flush().ToCoordinator);
        var request = Assert.Single(batch.Requests);
        Assert.Equal((0, Ballot.None, EntryVersion.None), (to, request.Named, request.Floor));
    }

    // A client may have learned a ballot from other shard owners. The coordinator accepts a ballot within the ballot jump limit
    // without querying the replicas.
    [Fact]
    public void A_ballot_that_may_be_is_believed_without_a_question()
    {
        var node = Node();
        var ballot = Held(node);
        var named = ballot with { Round = ballot.Round + Ballot.MostLifted, Node = 3 };
        Ask(node, Client, 1, Make.Request(1, Make.Put("a"), named, attempt: 2, mode: RequestMode.MustOwn));
        Assert.Equal(ReplyStatus.Done, Assert.Single(Run(node)).Status);
        Assert.Equal(named.Round + 1, Held(node).Round);
    }

    // This node was offline while the shard changed owners more than 1,000 times. The client's ballot is valid, and a quorum can
    // confirm that.
    [Fact]
    public void A_client_that_knows_more_than_the_coordinator_is_believed_when_a_quorum_has_been_asked()
    {
        var node = Node();
        Held(node);
        var there = Make.Ballot(5000, 3);
        foreach (var store in _replicas.Stores.Skip(1))
            store.SetPromised(0, there);
        var request = Make.Request(1, Make.Put("a"), there, attempt: 2, mode: RequestMode.MustOwn);
        Ask(node, Client, 1, request);
        Assert.Equal(ReplyStatus.NotReady, Assert.Single(Run(node)).Status);
        Ask(node, Client, 2, request);
        Assert.Equal(ReplyStatus.Done, Assert.Single(Run(node)).Status);
        Assert.Equal(5001ul, Held(node).Round);
    }

    // A restored cluster starts with ballots far above those of the original cluster, so members must be able to exceed the
    // ballot jump limit.
    [Fact]
    public void Who_has_the_members_secret_lifts_a_shard_as_far_as_leaves_rounds_for_ever()
    {
        var node = Node();
        var ballot = Held(node);
        Ask(node, Member, 2, Make.Request(1, Make.Put("a"), floor: new EntryVersion(ballot with { Round = 1 << 24 }, 0)));
        Assert.Equal((1ul << 24) + 1, Assert.Single(Run(node)).Ballot.Round);
        Ask(
            node,
            Member,
            3,
            Make.Request(2, Make.Put("a"), floor: new EntryVersion(ballot with { Round = Ballot.LastRound / 2 + 1 }, 0))
        );
        Assert.Equal(ReplyStatus.Invalid, Assert.Single(Run(node)).Status);
    }

    [Fact]
    public void A_client_that_takes_a_nodes_number_takes_only_its_own_place_in_the_order()
    {
        var node = Node();
        Ask(node, Client, ulong.MaxValue, Make.Request(1, Make.Put("a")));
        Assert.Single(Run(node));
        Ask(node, Member, 1, Make.Request(2, Make.Put("b")));
        Assert.Equal(2ul, Assert.Single(Run(node)).Id.Number);
    }

    // The boot ID is visible in every version. A client that knew the ID of a node's gateway could forge a deduplication entry
    // that marks the node's next put as already applied.
    [Fact]
    public void The_number_of_a_nodes_gateway_is_not_its_boot()
    {
        var node = new Coordinator(Make.Configuration(), 1, 77, Limits, new Random(1), gateway: 4711) { IsReady = true };
        node.OnTick(100_000);
        node.Submit(new PendingCall(Make.Key, Make.Put("v"), 5000));
        var (_, batch) = Assert.Single(node.Flush().ToCoordinator);
        Assert.Equal((4711ul, 4711ul), (batch.Gateway, Assert.Single(batch.Requests).Id.Client));
    }

    [Fact]
    public void A_request_that_cant_be_run_is_refused_alone()
    {
        var node = Node();
        var ballot = Held(node);
        var bad = Make.Request(2, Make.Put("b"), ballot) with { Invalid = "It is too large." };
        Ask(node, Client, 1, Make.Request(1, Make.Put("a"), ballot), bad, Make.Request(3, Make.Put("c"), ballot));
        var output = node.Flush();
        // The rejection is sent in a separate frame, so that an older gateway that cannot decode the Invalid status loses no
        // other replies.
        Assert.Equal(
            (2ul, "It is too large."),
            output.ToGateway.Select(g => Assert.Single(g.Batch.Replies)).Select(r => (r.Id.Number, r.Why)).Single()
        );
        Assert.Equal([2ul, 1, 3], Run(node, output).Select(r => r.Id.Number));
    }

    // Regression test: a flood of gateway IDs made the owner step down from every shard and abort all in-flight requests.
    [Fact]
    public void A_flood_of_gateways_takes_no_ballot_and_no_place_of_others()
    {
        var node = Node(10);
        var ballot = Held(node);
        Ask(node, Member, 2, Make.Request(1, Make.Put("a"), ballot));
        for (var i = 0ul; i < 1000; i++)
        {
            node.OnRequests(new RequestBatch(1000 + i, 1, [Make.Request(i, Operation.Get, ballot)]), "flood", Client);
        }
        // This batch is ignored because the coordinator still remembers the gateway's last sequence number.
        Ask(node, Member, 2, Make.Request(2, Make.Put("late"), ballot));
        Ask(node, Member, 3, Make.Request(3, Make.Put("b"), ballot));
        Assert.Equal([1ul, 3], Run(node).Where(r => r.Id.Client == Make.Id(0).Client && r.Kept).Select(r => r.Id.Number));
        Assert.Equal(ballot, Held(node));
    }

    // Under the evicted gateway rule, the gateway needs one extra round trip, like any new gateway that knows no ballot yet.
    // Afterwards the gateway can write to all shards.
    [Fact]
    public void A_gateway_whose_order_may_have_been_forgotten_shows_when_a_request_was_sent()
    {
        var node = Node(1);
        var ballot = Held(node);
        node.Submit(new PendingCall(Make.Key, Make.Put("v"), 5000));
        Run(node);
        Ask(node, Client, 5, Make.Request(1, Make.Put("a"), ballot));
        var asked = Assert.Single(Run(node));
        Assert.Equal((ReplyStatus.OtherBallot, ballot), (asked.Status, asked.Ballot));
        Ask(node, Client, 6, Make.Request(1, Make.Put("a"), ballot, floor: asked.Chosen));
        Assert.Equal(ReplyStatus.Done, Assert.Single(Run(node)).Status);
        Ask(node, Client, 7, Make.Request(2, Make.Put("b"), ballot, floor: asked.Chosen));
        Assert.Equal(ReplyStatus.Done, Assert.Single(Run(node)).Status);
    }

    // Regression test: after a restore, the gateway's floor (its highest known chosen version) is above the ballot in its
    // request, and the gateway was asked to retry indefinitely.
    [Fact]
    public void A_gateway_whose_order_may_have_been_forgotten_is_served_after_a_restore()
    {
        var node = Node(1);
        var ballot = Held(node);
        node.Submit(new PendingCall(Make.Key, Make.Put("v"), 5000));
        Run(node);
        var floor = new EntryVersion(ballot with { Round = 1 << 20 }, 0);
        Ask(node, Member, 5, Make.Request(1, Make.Put("a"), ballot, floor: floor));
        var asked = Assert.Single(Run(node));
        Assert.Equal((ReplyStatus.OtherBallot, true), (asked.Status, asked.Ballot > floor.Ballot));
        Ask(node, Member, 6, Make.Request(1, Make.Put("a"), asked.Ballot, floor: floor));
        asked = Assert.Single(Run(node));
        Assert.Equal(ReplyStatus.OtherBallot, asked.Status);
        Ask(node, Member, 7, Make.Request(1, Make.Put("a"), asked.Ballot, floor: asked.Chosen));
        Assert.Equal(ReplyStatus.Done, Assert.Single(Run(node)).Status);
    }

    // The second attempt of an evicted gateway may still be waiting for a Prepare, and therefore has no version yet.
    [Fact]
    public void An_order_that_is_forgotten_before_the_first_version_is_given_is_forgotten_too()
    {
        var table = new GatewayTable(1);
        Assert.Equal(0ul, table.Use(1, Client, "there", 0).KnownFrom);
        Assert.NotEqual(0ul, table.Use(2, Client, "there", 0).KnownFrom);
    }

    // For any client input, every member must be able to encode and decode the messages that the shard owner sends as a result.
    [Fact]
    public void Nothing_that_a_client_says_ends_up_in_a_frame_that_cant_be_read()
    {
        var seed = Environment.TickCount;
        for (var i = 0; i < 2000; i++)
        {
            var random = new Random(seed + i);
            var configuration = Make.Configuration(RandomMessages.Shards, [.. Enumerable.Repeat(1, RandomMessages.Members)]);
            var node = new Coordinator(configuration, 0, 77, Limits, random) { IsReady = true };
            node.OnTick(100_000);
            try
            {
                for (var n = 0; n < 5; n++)
                {
                    var frame = RandomMessages.Codec.Encode(new RandomMessages(random).Next(MessageKind.Requests));
                    var batch = (RequestBatch)RandomMessages.Codec.Decode(frame);
                    node.OnRequests(batch, "there", random.Next(2) == 0 ? Client : Member);
                    var output = node.Flush();
                    object[] sent =
                    [
                        .. output.ToReplicas.Select(r => r.Request),
                        .. output.ToCoordinator.Select(c => c.Batch),
                        .. output.ToGateway.Select(g => g.Batch),
                    ];
                    foreach (var message in sent)
                        RandomMessages.Codec.Decode(RandomMessages.Codec.Encode(message));
                }
            }
            catch (Exception e)
            {
                Assert.Fail($"seed {seed + i}: {e}");
            }
        }
    }

    private static Coordinator Node(int gateways = 100, int self = 0)
    {
        var node = new Coordinator(Make.Configuration(), self, 77, Limits with { MaxGateways = gateways }, new Random(1))
        {
            IsReady = true,
        };
        node.OnTick(100_000);
        return node;
    }

    // Returns the ballot that the node owns, which a quorum has promised.
    private Ballot Held(Coordinator node)
    {
        node.OnRequests(
            new RequestBatch(NodesNumber + 1, ++_serial, [Make.Request(999, Operation.Get, mode: RequestMode.MustOwn)]),
            "asker",
            Member
        );
        return Assert.Single(Run(node)).Ballot;
    }

    private static void Ask(Coordinator node, Requester from, ulong serial, params Request[] requests) =>
        node.OnRequests(new RequestBatch(NodesNumber, serial, requests), "there", from);

    // Delivers messages until none is in flight, and returns the replies sent to gateways.
    private List<Reply> Run(Coordinator node, CoordinatorOutput? output = null)
    {
        var replies = new List<Reply>();
        for (output ??= node.Flush(); ; output = node.Flush())
        {
            replies.AddRange(output.ToGateway.SelectMany(g => g.Batch.Replies));
            ReplicaRequest[] requests = [.. output.ToReplicas.Select(r => r.Request)];
            if (requests.Length == 0 && output.ToGateway.Count == 0)
                return replies;
            foreach (var request in requests)
            {
                foreach (var acceptor in _replicas.Acceptors)
                    node.Proposer.OnAnswer(acceptor.Handle(request)!);
            }
        }
    }
}
