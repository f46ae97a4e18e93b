// Tests how a coordinator validates requests from untrusted clients, so that a malicious client cannot harm other clients. See
// docs/internals/protocol.md.
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Wire;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

public class AdmissionTests
{
    private const ulong NodeGatewayId = 200;
    private static readonly Requester Member = new("node", "10.0.0.1", IsTrusted: true);
    private static readonly Requester Client = new("client", "10.0.0.9", IsTrusted: false);
    private static readonly CoordinatorLimits Limits = new(
        GatewayHarness.Limits,
        OwnerHarness.ProductionLimits,
        MaxGateways: 100,
        FrameSize: 48 * 1024
    );

    private readonly ReplicaSet _replicas = new();
    private ulong _serial;

    // Regression test: a client sent a get with an extremely high ballot. The shard owner then persisted ballot round 2^62, which
    // every message decoder rejects.
    [Theory]
    [InlineData(Ballot.MaxRound, 1)]
    [InlineData(Ballot.MaxRound, 2)]
    [InlineData(Ballot.MaxRoundJump + 2, 1)]
    public void Coordinator_rejects_a_client_ballot_far_above_the_highest_ballot_known_to_a_quorum(ulong round, int attempt)
    {
        var node = CreateNode();
        var ballot = GetOwnedBallot(node);
        var farVersion = new RecordVersion(new Ballot(1, round, 3, 5), 1);
        SendRequests(
            node,
            Client,
            1,
            Make.Request(1, Operation.Get, farVersion.Ballot, attempt, attempt == 1 ? farVersion : default, RequestMode.MustOwn)
        );
        var reply = Assert.Single(RunUntilIdle(node));
        Assert.Equal(ReplyStatus.Invalid, reply.Status);
        Assert.Contains(
            $"refers to ballot round {round} of its shard, but a quorum knows of no round above {ballot.Round}",
            reply.Reason,
            StringComparison.Ordinal
        );
        Assert.Equal(ballot, GetOwnedBallot(node));
        Assert.All(_replicas.Stores, s => Assert.Equal(ballot, s.GetPromised(0)));
    }

    [Fact]
    public void Coordinator_that_has_seen_no_ballot_accepts_the_first_ballot_of_a_new_cluster()
    {
        const long WallMs = Epochs.ClockOriginMs + 1_000_000;
        var node = CreateNode();
        node.SetTime(new ClusterTime(WallMs, WallMs));
        var first = new Ballot(1, Ballot.GetFirstRound(1, WallMs - 10), 3, 5);

        SendRequests(node, Client, 1, Make.Request(1, Operation.Get, first, attempt: 2, mode: RequestMode.MustOwn));

        Assert.Equal(ReplyStatus.Done, Assert.Single(RunUntilIdle(node)).Status);
    }

    // Rejected requests must not count towards the rate limit for shard takeovers. Otherwise, a client that sends 1,000 such
    // requests per second could block failover for all other clients.
    [Fact]
    public void Rejected_takeover_request_does_not_block_a_later_takeover_request()
    {
        var node = CreateNode();
        SendRequests(
            node,
            Client,
            1,
            Make.Request(1, Make.Put("a"), Make.Ballot(1) with { Epoch = 2 }, attempt: 2, mode: RequestMode.MustOwn)
        );
        Assert.Equal(ReplyStatus.NotReady, Assert.Single(RunUntilIdle(node)).Status);
        SendRequests(node, Client, 2, Make.Request(2, Make.Put("b"), mode: RequestMode.MustOwn));
        Assert.Equal(ReplyStatus.BallotMismatch, Assert.Single(RunUntilIdle(node)).Status);
    }

    // A node forwards a get to the shard owner if the replicas disagree about the value. The owner trusts forwarded requests, so
    // the node must first remove the unvalidated ballot that the client supplied.
    [Fact]
    public void Coordinator_removes_the_ballot_supplied_by_a_client_before_forwarding_a_get()
    {
        var node = CreateNode(self: 1);
        node.Proposer.ObserveBallot(0, Make.Ballot(5));
        _replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(5, 1), "unfinished"), 0);
        SendRequests(
            node,
            Client,
            1,
            Make.Request(1, Operation.Get, Make.Ballot(6), floor: Make.Version(6, 1), mode: RequestMode.Forward)
        );
        var replicaRequest = Assert.Single(node.Flush().ToReplicas).Request;
        foreach (var acceptor in _replicas.Acceptors)
            node.Proposer.OnResponse(acceptor.Handle(replicaRequest)!);
        var (to, batch) = Assert.Single(node.Flush().ToCoordinator);
        var request = Assert.Single(batch.Requests);
        Assert.Equal((0, Ballot.None, RecordVersion.None), (to, request.FirstAttemptBallot, request.Floor));
    }

    // A client may have learned a ballot from another shard owner. If that ballot is only slightly above the coordinator's own,
    // the coordinator trusts it without querying the replicas.
    [Fact]
    public void Coordinator_skips_verifying_a_client_supplied_ballot_that_is_only_slightly_above_its_own()
    {
        var node = CreateNode();
        var ballot = GetOwnedBallot(node);
        var requestedBallot = ballot with { Round = ballot.Round + Ballot.MaxRoundJump, Node = 3 };
        var request = Make.Request(1, Make.Put("a"), requestedBallot, attempt: 2, mode: RequestMode.MustOwn);
        SendRequests(node, Client, 1, request);
        Assert.Equal(ReplyStatus.BallotMismatch, Assert.Single(RunUntilIdle(node)).Status);
        SendRequests(node, Client, 2, request);
        Assert.Equal(ReplyStatus.Done, Assert.Single(RunUntilIdle(node)).Status);
        Assert.Equal(requestedBallot.Round + 1, GetOwnedBallot(node).Round);
    }

    // The node missed more than 1,000 changes of the shard owner, so the client's ballot is far above its own. The node executes
    // the request once a quorum of replicas has confirmed that ballot.
    [Fact]
    public void Coordinator_trusts_a_much_higher_ballot_from_a_client_once_a_quorum_confirms_it()
    {
        var node = CreateNode();
        GetOwnedBallot(node);
        var remoteBallot = Make.Ballot(5000, 3);
        foreach (var store in _replicas.Stores.Skip(1))
            store.SetPromised(0, remoteBallot);
        var request = Make.Request(1, Make.Put("a"), remoteBallot, attempt: 2, mode: RequestMode.MustOwn);
        SendRequests(node, Client, 1, request);
        Assert.Equal(ReplyStatus.NotReady, Assert.Single(RunUntilIdle(node)).Status);
        SendRequests(node, Client, 2, request);
        Assert.Equal(ReplyStatus.BallotMismatch, Assert.Single(RunUntilIdle(node)).Status);
        SendRequests(node, Client, 3, request);
        Assert.Equal(ReplyStatus.Done, Assert.Single(RunUntilIdle(node)).Status);
        Assert.Equal(5001ul, GetOwnedBallot(node).Round);
    }

    // A restored cluster starts with ballots far above those of the original cluster. Members may therefore raise a ballot much
    // further than clients may.
    [Fact]
    public void Coordinator_accepts_ballot_numbers_from_members_up_to_half_of_the_largest_possible_number()
    {
        var node = CreateNode();
        var ballot = GetOwnedBallot(node);
        SendRequests(
            node,
            Member,
            2,
            Make.Request(1, Make.Put("a"), floor: new RecordVersion(ballot with { Round = 1 << 24 }, 0))
        );
        Assert.Equal((1ul << 24) + 1, Assert.Single(RunUntilIdle(node)).Ballot.Round);
        SendRequests(
            node,
            Member,
            3,
            Make.Request(2, Make.Put("a"), floor: new RecordVersion(ballot with { Round = Ballot.MaxRound / 2 + 1 }, 0))
        );
        Assert.Equal(ReplyStatus.Invalid, Assert.Single(RunUntilIdle(node)).Status);
    }

    [Fact]
    public void Client_that_spoofs_the_sender_ID_of_a_node_does_not_block_the_requests_of_that_node()
    {
        var node = CreateNode();
        SendRequests(node, Client, ulong.MaxValue, Make.Request(1, Make.Put("a")));
        Assert.Single(RunUntilIdle(node));
        SendRequests(node, Member, 1, Make.Request(2, Make.Put("b")));
        Assert.Equal(2ul, Assert.Single(RunUntilIdle(node)).Id.Number);
    }

    // The gateway ID of a node must be secret, but its boot ID is visible in every version. A client that knew the gateway ID
    // could forge a request ID, so that the node's next put would be skipped as a duplicate.
    [Fact]
    public void Node_does_not_use_its_publicly_visible_boot_ID_to_identify_its_requests()
    {
        var node = new Coordinator(Make.Configuration(), 1, 77, Limits, new Random(1), gatewayId: 4711) { IsReady = true };
        node.OnTick(100_000);
        node.Submit(new PendingCall(Make.Key, Make.Put("v"), 5000));
        var (_, batch) = Assert.Single(node.Flush().ToCoordinator);
        Assert.Equal((4711ul, 4711ul), (batch.Gateway, Assert.Single(batch.Requests).Id.Client));
    }

    [Fact]
    public void Coordinator_rejects_an_invalid_request_and_executes_the_rest_of_the_batch()
    {
        var node = CreateNode();
        var ballot = GetOwnedBallot(node);
        var invalid = Make.Request(2, Make.Put("b"), ballot) with { ValidationError = "It is too large." };
        SendRequests(node, Client, 1, Make.Request(1, Make.Put("a"), ballot), invalid, Make.Request(3, Make.Put("c"), ballot));
        var output = node.Flush();
        Assert.Equal(
            (2ul, "It is too large."),
            output.ToGateway.Select(g => Assert.Single(g.Batch.Replies)).Select(r => (r.Id.Number, r.Reason)).Single()
        );
        Assert.Equal([2ul, 1, 3], RunUntilIdle(node, output).Select(r => r.Id.Number));
    }

    // Regression test: a flood of gateway IDs made the owner step down from every shard and abort all in-flight requests.
    [Fact]
    public void Client_that_sends_requests_under_many_gateway_IDs_does_not_disrupt_other_gateways()
    {
        var node = CreateNode(10);
        var ballot = GetOwnedBallot(node);
        SendRequests(node, Member, 2, Make.Request(1, Make.Put("a"), ballot));
        for (var i = 0ul; i < 1000; i++)
        {
            node.TryHandle(
                new RequestBatch(1000 + i, 1, [Make.Request(i, Operation.Get, ballot)]),
                new ReplyTarget("flood"),
                Client
            );
        }
        // The member already used batch sequence number 2. The flood of client requests above must not make the coordinator
        // forget that, so this batch must be ignored as a duplicate.
        SendRequests(node, Member, 2, Make.Request(2, Make.Put("late"), ballot));
        SendRequests(node, Member, 3, Make.Request(3, Make.Put("b"), ballot));
        Assert.Equal(
            [1ul, 3],
            RunUntilIdle(node).Where(r => r.Id.Client == Make.Id(0).Client && r.IsOutcomeRecorded).Select(r => r.Id.Number)
        );
        Assert.Equal(ballot, GetOwnedBallot(node));
    }

    // The coordinator tracks a limited number of gateways (request senders). At the limit, an unknown gateway may be one that the
    // coordinator has forgotten, so its write may be a duplicate. The coordinator therefore rejects the first write and replies
    // with the latest committed version. Writes that include this version succeed.
    [Fact]
    public void Coordinator_asks_a_new_sender_to_resend_its_first_write_when_the_sender_table_is_full()
    {
        var node = CreateNode(1);
        var ballot = GetOwnedBallot(node);
        node.Submit(new PendingCall(Make.Key, Make.Put("v"), 5000));
        RunUntilIdle(node);
        SendRequests(node, Client, 5, Make.Request(1, Make.Put("a"), ballot));
        var reply = Assert.Single(RunUntilIdle(node));
        Assert.Equal((ReplyStatus.BallotMismatch, ballot), (reply.Status, reply.Ballot));
        SendRequests(node, Client, 6, Make.Request(1, Make.Put("a"), ballot, floor: reply.Chosen));
        Assert.Equal(ReplyStatus.Done, Assert.Single(RunUntilIdle(node)).Status);
        SendRequests(node, Client, 7, Make.Request(2, Make.Put("b"), ballot, floor: reply.Chosen));
        Assert.Equal(ReplyStatus.Done, Assert.Single(RunUntilIdle(node)).Status);
    }

    // Regression test: after a restore, a gateway knew of a chosen version with a higher ballot than the ballot in its request.
    // The coordinator asked that gateway to retry indefinitely.
    [Fact]
    public void Coordinator_with_a_full_gateway_table_accepts_writes_from_a_new_gateway_after_a_restore()
    {
        var node = CreateNode(1);
        var ballot = GetOwnedBallot(node);
        node.Submit(new PendingCall(Make.Key, Make.Put("v"), 5000));
        RunUntilIdle(node);
        var floor = new RecordVersion(ballot with { Round = 1 << 20 }, 0);
        SendRequests(node, Member, 5, Make.Request(1, Make.Put("a"), ballot, floor: floor));
        var reply = Assert.Single(RunUntilIdle(node));
        Assert.Equal((ReplyStatus.BallotMismatch, true), (reply.Status, reply.Ballot > floor.Ballot));
        SendRequests(node, Member, 6, Make.Request(1, Make.Put("a"), reply.Ballot, floor: floor));
        reply = Assert.Single(RunUntilIdle(node));
        Assert.Equal(ReplyStatus.BallotMismatch, reply.Status);
        SendRequests(node, Member, 7, Make.Request(1, Make.Put("a"), reply.Ballot, floor: reply.Chosen));
        Assert.Equal(ReplyStatus.Done, Assert.Single(RunUntilIdle(node)).Status);
    }

    // The table of known gateways must remember an eviction even before the first write has been assigned a version, because
    // a retry from the evicted gateway may still be waiting for a Prepare response.
    [Fact]
    public void GatewayTable_records_an_eviction_that_happens_before_the_first_write()
    {
        var table = new GatewayTable(1);
        Assert.Equal(0ul, table.GetOrAdd(1, Client, new ReplyTarget("there"), 0).TrackedSinceSequence);
        Assert.NotEqual(0ul, table.GetOrAdd(2, Client, new ReplyTarget("there"), 0).TrackedSinceSequence);
    }

    // No client request may cause the shard owner to send a message that other members cannot decode.
    [Fact]
    public void Coordinator_sends_only_decodable_messages_for_random_client_requests()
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
                    node.TryHandle(batch, new ReplyTarget("there"), random.Next(2) == 0 ? Client : Member);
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

    private static Coordinator CreateNode(int gateways = 100, int self = 0)
    {
        var node = new Coordinator(Make.Configuration(), self, 77, Limits with { MaxGateways = gateways }, new Random(1))
        {
            IsReady = true,
        };
        node.OnTick(100_000);
        return node;
    }

    // Makes the node the shard owner by sending it a get, and returns the node's ballot.
    private Ballot GetOwnedBallot(Coordinator node)
    {
        node.TryHandle(
            new RequestBatch(NodeGatewayId + 1, ++_serial, [Make.Request(999, Operation.Get, mode: RequestMode.MustOwn)]),
            new ReplyTarget("asker"),
            Member
        );
        return Assert.Single(RunUntilIdle(node)).Ballot;
    }

    private static void SendRequests(Coordinator node, Requester from, ulong serial, params Request[] requests) =>
        node.TryHandle(new RequestBatch(NodeGatewayId, serial, requests), new ReplyTarget("there"), from);

    // Delivers messages until none is in flight, and returns the replies sent to gateways.
    private List<Reply> RunUntilIdle(Coordinator node, List<CoordinatorMessage>? output = null)
    {
        var replies = new List<Reply>();
        for (output ??= node.Flush(); ; output = node.Flush())
        {
            replies.AddRange(output.ToGateway.SelectMany(g => g.Batch.Replies));
            ReplicaRequest[] requests = [.. output.ToReplicas.Select(r => r.Request)];
            if (requests.Length == 0 && output.ToGateway.Count == 0 && output.HandOvers.Count == 0)
                return replies;
            foreach (var (member, batch) in output.HandOvers)
                node.TryHandle(new HandOverBatch(member, Ballot.None, HasReleased: !batch.Claim.IsNone));
            foreach (var request in requests)
            {
                foreach (var acceptor in _replicas.Acceptors)
                    node.Proposer.OnResponse(acceptor.Handle(request)!);
            }
        }
    }
}
