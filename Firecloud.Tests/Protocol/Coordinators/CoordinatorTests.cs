// Tests request ordering, forwarding and batching in the Coordinator, both alone and in an in-memory cluster of four
// coordinators.
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

public class CoordinatorTests
{
    private static readonly CoordinatorLimits Limits = new(
        GatewayHarness.Limits,
        OwnerHarness.ProductionLimits with
        {
            MaxCachedKeys = OwnerHarness.Limits.MaxCachedKeys,
        },
        MaxGateways: 100,
        FrameSize: 48 * 1024
    );

    [Fact]
    public void Coordinator_replies_to_a_remote_gateway_in_one_batch()
    {
        var node = CreateNode(0);
        node.TryHandle(Batch(1, Make.Request(1, Make.Put("a")), Make.Request(2, Make.Put("b"))), new ReplyTarget("there"));
        var (gateway, batch) = Assert.Single(node.Flush().ToGateway);
        Assert.Equal(("there", 0), (gateway.GetAddress<string>(), batch.From));
        Assert.Equal([1ul, 2], batch.Replies.Select(r => r.Id.Number));
        Assert.All(batch.Replies, r => Assert.Equal(ReplyStatus.BallotMismatch, r.Status));
    }

    // A batch is executed only if its sequence number exceeds that of every batch already received from the same gateway.
    // Mutation tests cover this rule with the mutant ExecuteReorderedRequests.
    [Fact]
    public void Coordinator_ignores_duplicate_and_reordered_batches_from_a_gateway()
    {
        var node = CreateNode(0);
        node.TryHandle(Batch(5, Make.Request(1, Make.Put("a"))), new ReplyTarget("there"));
        foreach (var serial in new ulong[] { 5, 4, 1 })
        {
            node.TryHandle(Batch(serial, Make.Request(2, Make.Put("b"))), new ReplyTarget("there"));
        }
        Assert.Equal([1ul], Assert.Single(node.Flush().ToGateway).Batch.Replies.Select(r => r.Id.Number));
        node.TryHandle(Batch(6, Make.Request(3, Make.Put("c"))), new ReplyTarget("there"));
        Assert.Equal([3ul], Assert.Single(node.Flush().ToGateway).Batch.Replies.Select(r => r.Id.Number));
        // Sequence numbers are tracked separately for each gateway.
        node.TryHandle(new RequestBatch(999, 1, [Make.Request(4, Make.Put("d"))]), new ReplyTarget("elsewhere"));
        Assert.Equal(new ReplyTarget("elsewhere"), Assert.Single(node.Flush().ToGateway).Gateway);
    }

    // After a restart, the local replica still holds the promises that it persisted. It would reject writes with any ballot below
    // the promised one.
    [Fact]
    public void Coordinator_starts_with_a_ballot_above_the_promise_of_the_local_replica()
    {
        var node = CreateNode(0);
        node.TryHandle(new PromisedBallots([.. Enumerable.Repeat(Make.Ballot(7), Make.Configuration().Shards)]));
        node.TryHandle(Batch(1, Make.Request(1, Make.Put("a"))), new ReplyTarget("there"));
        Assert.Equal(8u, Assert.Single(node.Flush().ToGateway).Batch.Replies[0].Ballot.Round);
    }

    [Fact]
    public void Coordinator_leaves_the_shards_to_a_member_that_has_taken_them_during_its_warm_up()
    {
        var node = CreateNode(1);
        node.SetReachable([0, 1, 2, 3], warmingUp: [0]);
        node.Submit(new PendingCall(Make.Key, Make.Put("a"), 60_000));
        var call = node.Flush().ToReplicas[0].Request.Items[0];

        var rejection = ReplicaResponseItem.Refused(call.CallId, Make.Ballot(9, node: 0));
        var crashVector = new ReplicaSet().Stores[2].CrashVector;
        node.TryHandle(new ReplicaResponse(2, node.Epoch, node.Proposer.Context.Boot, crashVector, [rejection]));

        Assert.Equal(0, Assert.Single(node.Flush().ToCoordinator).Member);
        Assert.Equal(0, node.Proposer.OwnedShardCount);
    }

    // A get that meets a write in flight goes to the owner, and forces a takeover if its gateway avoids that owner.
    [Fact]
    public void Member_that_takes_the_shards_during_its_warm_up_keeps_them()
    {
        var cluster = CreateCluster(seed: 1);
        PublishViews();
        Run(cluster, 1, Operation.Increment(1));
        var interim = cluster.Nodes[1].Proposer.Context.Log.Owner.Ballot;

        for (var node = 0; node < 4; node++)
        {
            Repeat(node, Operation.Increment(1));
            Repeat(node, Operation.Get);
        }
        cluster.RunUntil(cluster.NowMs + 200);
        PublishViews();
        cluster.RunUntil(cluster.NowMs + 200);

        Assert.Equal(interim.Round + 1, cluster.Nodes[0].Proposer.Context.Log.Owner.Ballot.Round);

        void PublishViews()
        {
            for (var node = 1; node < 4; node++)
                cluster.Nodes[node].SetReachable([0, 1, 2, 3], warmingUp: [0]);
        }

        void Repeat(int node, Operation operation) =>
            cluster.Call(node, Make.Key, operation).OnCompleted = () => Repeat(node, operation);
    }

    [Fact]
    public void RecentGateways_returns_the_gateways_that_sent_a_request_in_the_last_second()
    {
        var node = CreateNode(0);
        node.OnTick(10_000);
        node.TryHandle(new RequestBatch(1, 1, [Make.Request(1, Make.Put("a"))]), new ReplyTarget("early"));
        node.OnTick(10_900);
        node.TryHandle(new RequestBatch(2, 1, [Make.Request(2, Make.Put("a"))]), new ReplyTarget("late"));
        Assert.Equal([new ReplyTarget("late"), new ReplyTarget("early")], node.GetRecentGateways());
        node.OnTick(11_100);
        Assert.Equal([new ReplyTarget("late")], node.GetRecentGateways());
    }

    [Fact]
    public void Coordinator_replies_NotReady_before_joining_a_cluster()
    {
        var node = CreateNode(0);
        node.IsReady = false;
        node.TryHandle(Batch(1, Make.Request(1, Make.Put("a"))), new ReplyTarget("there"));
        Assert.Equal(ReplyStatus.NotReady, Assert.Single(node.Flush().ToGateway).Batch.Replies[0].Status);
    }

    [Fact]
    public void Coordinator_forwards_a_request_to_the_shard_owner_and_relays_the_reply_to_the_gateway()
    {
        var node = CreateNode(2);
        node.TryHandle(new AnnouncementBatch(0, [new Announcement(0, Make.Ballot(5, 0), Make.Version(5, 1))]));
        node.TryHandle(
            Batch(1, Make.Request(1, Make.Put("a"), mode: RequestMode.Forward | RequestMode.RequireHigherBallot)),
            new ReplyTarget("there")
        );
        var output = node.Flush();
        Assert.Empty(output.ToGateway);
        var (member, batch) = Assert.Single(output.ToCoordinator);
        var forwarded = Assert.Single(batch.Requests);
        Assert.Equal(
            (0, 1ul, RequestMode.AsOwner | RequestMode.RequireHigherBallot),
            (member, forwarded.Id.Number, forwarded.Mode)
        );
        node.TryHandle(
            new ReplyBatch(
                0,
                [
                    new Reply
                    {
                        Id = forwarded.Id,
                        Attempt = 1,
                        Status = ReplyStatus.BallotMismatch,
                        Ballot = Make.Ballot(5),
                    },
                ]
            )
        );
        var (gateway, replies) = Assert.Single(node.Flush().ToGateway);
        Assert.Equal(("there", ReplyStatus.BallotMismatch), (gateway.GetAddress<string>(), replies.Replies[0].Status));
        // A duplicate reply is ignored because the forwarded request is no longer pending.
        node.TryHandle(
            new ReplyBatch(
                0,
                [
                    new Reply
                    {
                        Id = forwarded.Id,
                        Attempt = 1,
                        Status = ReplyStatus.Deposed,
                    },
                ]
            )
        );
        Assert.Empty(node.Flush().ToGateway);
    }

    [Fact]
    public void Coordinator_tells_the_gateway_to_retry_a_forwarded_request_if_the_owner_becomes_unreachable()
    {
        var node = CreateNode(2);
        node.TryHandle(new AnnouncementBatch(0, [new Announcement(0, Make.Ballot(5, 0), Make.Version(5, 1))]));
        node.TryHandle(
            Batch(1, Make.Request(1, Make.Put("a"), mode: RequestMode.Forward | RequestMode.RequireHigherBallot)),
            new ReplyTarget("there")
        );
        Assert.Single(node.Flush().ToCoordinator);
        node.SetReachable([0, 1, 2]);
        Assert.Empty(node.Flush().ToGateway);
        // The owner may have executed the request, so the gateway must start a new attempt instead of resending the same attempt.
        node.SetReachable([1, 2]);
        var (gateway, replies) = Assert.Single(node.Flush().ToGateway);
        Assert.Equal(
            ("there", 1ul, 1, ReplyStatus.Deposed),
            (gateway.GetAddress<string>(), replies.Replies[0].Id.Number, replies.Replies[0].Attempt, replies.Replies[0].Status)
        );
        // A late reply is ignored, and the gateway is not notified twice.
        node.TryHandle(
            new ReplyBatch(
                0,
                [
                    new Reply
                    {
                        Id = replies.Replies[0].Id,
                        Attempt = 1,
                        Status = ReplyStatus.Done,
                    },
                ]
            )
        );
        node.SetReachable([1]);
        Assert.Empty(node.Flush().ToGateway);
    }

    [Fact]
    public void Coordinator_redirects_a_non_forwardable_request_to_the_shard_owner()
    {
        var node = CreateNode(2);
        node.TryHandle(new AnnouncementBatch(0, [new Announcement(0, Make.Ballot(5, 0), Make.Version(5, 1))]));
        node.TryHandle(Batch(1, Make.Request(1, Make.Put("a"))), new ReplyTarget("there"));
        var output = node.Flush();
        Assert.Empty(output.ToCoordinator);
        Assert.Equal(ReplyStatus.Redirect, Assert.Single(output.ToGateway).Batch.Replies[0].Status);
    }

    [Fact]
    public void Coordinator_takes_over_a_shard_from_an_unreachable_owner()
    {
        var node = CreateNode(2);
        node.TryHandle(new AnnouncementBatch(0, [new Announcement(0, Make.Ballot(5, 0), Make.Version(5, 1))]));
        node.SetReachable([1, 2, 3]);
        node.TryHandle(Batch(1, Make.Request(1, Make.Put("a"), mode: RequestMode.Forward)), new ReplyTarget("there"));
        Assert.Equal(ReplyStatus.BallotMismatch, Assert.Single(node.Flush().ToGateway).Batch.Replies[0].Status);
    }

    [Fact]
    public void Coordinator_takes_over_a_shard_from_an_owner_that_is_suspected_to_have_failed()
    {
        var node = CreateNode(2);
        node.TryHandle(new AnnouncementBatch(0, [new Announcement(0, Make.Ballot(5, 0), Make.Version(5, 1))]));
        node.TryHandle(
            Batch(1, Make.Request(1, Make.Put("a"), mode: RequestMode.Forward | RequestMode.RequireHigherBallot)),
            new ReplyTarget("there")
        );
        Assert.Single(node.Flush().ToCoordinator);
        node.SetReachable([0, 1, 2, 3], suspected: [0]);
        Assert.Equal(ReplyStatus.Deposed, Assert.Single(node.Flush().ToGateway).Batch.Replies[0].Status);
        node.TryHandle(Batch(2, Make.Request(2, Make.Put("a"), mode: RequestMode.Forward)), new ReplyTarget("there"));
        Assert.Equal(ReplyStatus.BallotMismatch, Assert.Single(node.Flush().ToGateway).Batch.Replies[0].Status);
    }

    [Theory, InlineData("demotion"), InlineData("return"), InlineData("epoch")]
    public void Hand_over_decides_every_write_to_a_hot_key(string cause)
    {
        const int Writes = 60;
        for (var seed = 1; seed <= 100; seed++)
        {
            var cluster = CreateCluster(seed);
            var nodes = cluster.Nodes;
            for (var node = 1; node < 4 && cause == "return"; node++)
                nodes[node].SetReachable([0, 1, 2, 3], warmingUp: [0]);
            Run(cluster, 1, Operation.Increment(1));
            List<PendingCall> calls = [];
            bool? wasIdleWhenPaused = null;
            cluster.Paused = () => wasIdleWhenPaused = !nodes.Any(node => node.Proposer.HasUndecidedWrites);
            for (var i = 0; i < Writes; i++)
            {
                // The nodes learn of the change at different times.
                var informed = (i - 10) % 5 == 0 && i is >= 10 and < 30 ? (i + seed) % 4 : -1;
                if (informed >= 0 && cause != "epoch")
                    nodes[informed].SetReachable([0, 1, 2, 3], demoted: cause == "demotion" ? [0] : []);
                if (i == 10 && cause == "epoch")
                    nodes[1].PauseForEpoch(2);
                calls.Add(Submit(cluster, 1 + (i % 3), Operation.Increment(1)));
                cluster.RunEvents(count: 4);
            }
            RunUntilIdle(cluster);

            Assert.Equal(Enumerable.Range(2, Writes), calls.Select(call => (int)GatewayHarness.GetResult(call).Number).Order());
            Assert.All(calls, call => Assert.False(call.MayHaveRun));
            Assert.Equal(cause == "epoch" ? true : null, wasIdleWhenPaused);
            Assert.Equal(cause == "demotion" ? 0 : 1, nodes[0].Proposer.OwnedShardCount);
        }
    }

    [Theory, InlineData(true), InlineData(false)]
    public void Claimant_stops_waiting_when_the_owner_is_suspected_or_the_timeout_expires(bool isSuspected)
    {
        var node = CreateNode(0);
        node.TryHandle(new AnnouncementBatch(2, [new Announcement(0, Make.Ballot(5, 2), Make.Version(5, 1))]));
        node.TryHandle(Batch(1, Make.Request(1, Make.Put("a"))), new ReplyTarget("there"));
        var claiming = node.Flush();
        Assert.Equal(2, Assert.Single(claiming.HandOvers).Member);
        Assert.Empty(claiming.ToGateway);

        if (isSuspected)
            node.SetReachable([0, 1, 2, 3], suspected: [2]);
        else
            node.OnTick(100_750);

        Assert.Equal(6u, Assert.Single(node.Flush().ToGateway).Batch.Replies[0].Ballot.Round);
    }

    [Fact]
    public void Claimant_does_not_claim_again_after_a_competing_claim()
    {
        var node = CreateNode(0);
        node.TryHandle(new AnnouncementBatch(2, [new Announcement(0, Make.Ballot(5, 2), Make.Version(5, 1))]));
        node.TryHandle(Batch(1, Make.Request(1, Make.Put("a"))), new ReplyTarget("there"));
        node.Flush();

        node.TryHandle(new HandOverBatch(2, Make.Ballot(7, 2), HasReleased: true));

        Assert.True(Assert.Single(node.Flush().HandOvers).Batch.Claim.IsNone);
        Assert.Equal(1, node.Proposer.OwnedShardCount);
    }

    [Theory, InlineData("suspected"), InlineData("installing")]
    public void Write_is_not_retried_while_its_owner_is_late_and_cannot_be_replaced(string state)
    {
        var cluster = CreateCluster();
        foreach (var node in cluster.Nodes[1..])
            node.SetReachable([1, 2, 3]);
        Run(cluster, 1, Operation.Increment(1));
        var owner = Array.FindIndex(cluster.Nodes, node => node.Proposer.OwnedShardCount > 0);
        var gateway = owner == 1 ? 2 : 1;
        var call = Submit(cluster, gateway, Operation.Increment(1));

        if (state == "suspected")
        {
            cluster.Nodes[gateway].SetReachable([1, 2, 3], suspected: [owner]);
        }
        else
        {
            cluster.Nodes[gateway].SetReachable([gateway], installing: [owner]);
        }
        RunUntilIdle(cluster);

        Assert.Equal((2, false), (GatewayHarness.GetResult(call).Number, call.MayHaveRun));
    }

    [Fact]
    public void Every_write_to_a_hot_key_has_a_definite_result_when_its_owner_crashes()
    {
        const int Writes = 120;
        for (var seed = 1; seed <= 100; seed++)
        {
            var cluster = CreateCluster(seed);
            for (var node = 1; node < 4; node++)
                Run(cluster, node, Operation.Increment(1));
            List<PendingCall> calls = [];
            for (var i = 0; i < Writes; i++)
            {
                calls.Add(Submit(cluster, 1 + (i % 3), Operation.Increment(1)));
                cluster.RunEvents(count: 6);
            }
            cluster.FailMember(0);
            RunUntilIdle(cluster);

            Assert.Equal(Enumerable.Range(4, Writes), calls.Select(call => (int)GatewayHarness.GetResult(call).Number).Order());
        }
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Late_retry_on_a_hot_key_has_a_definite_result(bool isHandedOver)
    {
        var cluster = CreateCluster(1);
        for (var round = 0; round < 2; round++)
        {
            for (var i = 0; i < 8; i++)
                Submit(cluster, 1, Operation.Increment(1));
            RunUntilIdle(cluster);
        }
        var floor = cluster.Nodes[1].Gateway.GetFloor(0);
        for (var i = 0; i < 100; i++)
            Run(cluster, 1, Operation.Increment(1));
        foreach (var node in cluster.Nodes)
            node.SetReachable([0, 1, 2, 3], demoted: isHandedOver ? [0] : []);
        Run(cluster, 1, Operation.Increment(1));
        var owner = cluster.Nodes.Single(node => node.Proposer.OwnedShardCount > 0);

        var retry = Make.Request(1, Operation.Increment(1), floor.Ballot, attempt: 2, floor: floor);
        owner.Proposer.Submit(retry, LocalOrigin.Instance);

        Assert.Empty(owner.Proposer.Outbox.Replies);
        Assert.Equal(118, Run(cluster, 1, Operation.Increment(0)).Number);
    }

    [Fact]
    public void Stopping_coordinator_completes_its_writes_and_then_announces_that_it_holds_no_ballot()
    {
        var cluster = CreateCluster();
        Run(cluster, 0, Operation.Increment(1));
        var call = Submit(cluster, 0, Operation.Increment(1));
        Assert.Null(cluster.Nodes[0].TryStop());
        RunUntilIdle(cluster);

        Assert.Equal(2, GatewayHarness.GetResult(call).Number);
        Assert.All(cluster.Nodes[0].TryStop()!.Announcements, announcement => Assert.True(announcement.Ballot.IsNone));
        cluster.Nodes[0].TryHandle(Batch(1, Make.Request(1, Make.Put("a"))), new ReplyTarget("there"));
        Assert.Equal(ReplyStatus.NotReady, Assert.Single(cluster.Nodes[0].Flush().ToGateway).Batch.Replies[0].Status);
    }

    [Fact]
    public void Coordinator_releases_all_shards_after_a_process_pause()
    {
        var node = CreateNode(0);
        node.Wake(1000);
        node.Submit(new PendingCall(Make.Key, Make.Put("v"), 5000));
        node.Flush();
        node.Wake(1400);
        Assert.Equal(1, node.Proposer.OwnedShardCount);
        node.Wake(2000);
        Assert.Equal(0, node.Proposer.OwnedShardCount);
    }

    [Fact]
    public void Write_that_precedes_the_first_tick_after_a_process_pause_has_its_full_timeout()
    {
        var node = CreateNode(0);
        var call = new PendingCall(Make.Key, Make.Put("v"), 5000);
        node.OnTick(1000);

        node.Wake(7000);
        node.Submit(call);
        node.Flush();

        node.OnTick(11_999);
        Assert.False(call.Task.IsCompleted);
        node.OnTick(12_000);
        Assert.True(call.Task.IsCompleted);
    }

    [Fact]
    public void Coordinator_tolerates_longer_pauses_before_releasing_its_shards_under_CPU_starvation()
    {
        var node = CreateNode(0);
        node.Gateway.TimeoutMultiplier = 4;
        node.Wake(1000);
        node.Submit(new PendingCall(Make.Key, Make.Put("v"), 5000));
        node.Flush();
        node.Wake(3000);
        Assert.Equal(1, node.Proposer.OwnedShardCount);
        node.Wake(5200);
        Assert.Equal(0, node.Proposer.OwnedShardCount);
    }

    // An idle node receives only timer ticks, so the tick interval must not be mistaken for a process pause.
    [Fact]
    public void Coordinator_does_not_treat_a_long_tick_interval_as_a_process_pause()
    {
        var node = CreateNode(0, Limits with { TickMs = 1000 });
        node.Wake(0);
        node.Submit(new PendingCall(Make.Key, Make.Put("v"), 5000));
        node.Flush();
        for (var now = 1000; now <= 10_000; now += 1050)
            node.Wake(now);
        Assert.Equal(1, node.Proposer.OwnedShardCount);
        node.Wake(12_000);
        Assert.Equal(0, node.Proposer.OwnedShardCount);
    }

    [Fact]
    public void Coordinator_treats_a_request_sender_as_inactive_after_one_idle_second()
    {
        var node = CreateNode(0);
        node.TryHandle(new RequestBatch(1, 1, [Make.Request(1, Make.Put("a"))]), new ReplyTarget("there"));
        node.OnTick(100_900);
        Assert.Single(node.GetRecentGateways());
        node.OnTick(101_100);
        Assert.Empty(node.GetRecentGateways());
    }

    [Fact]
    public void Put_submitted_at_the_shard_owner_goes_directly_to_the_replicas_without_forwarding()
    {
        var node = CreateOwner();
        node.Submit(new PendingCall(new Key("uncached"), Make.Put("v"), 5000));
        var output = node.Flush();
        Assert.Equal(ReplicaOperation.Accept, Assert.Single(Assert.Single(output.ToReplicas).Request.Items).Operation);
        Assert.Empty(output.ToCoordinator);
    }

    [Fact]
    public void Coordinator_sends_concurrent_puts_to_the_replicas_in_one_batch()
    {
        var node = CreateOwner();
        for (var i = 0; i < 50; i++)
            node.Submit(new PendingCall(new Key($"k{i}"), Make.Put("v"), 5000));
        Assert.Equal(50, Assert.Single(node.Flush().ToReplicas).Request.Items.Count);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(3)]
    public void Basic_operations_succeed_on_any_node(int nodeIndex)
    {
        var cluster = CreateCluster();
        Assert.Equal(ResultKind.Done, Run(cluster, nodeIndex, Make.Put("1")).Kind);
        Assert.Equal("1", Make.Text(Run(cluster, nodeIndex, Operation.Get).Value));
        Assert.Equal(6, Run(cluster, nodeIndex, Operation.Increment(5)).Number);
        Assert.Equal("6", Make.Text(Run(cluster, nodeIndex, Operation.Put(Make.Bytes("x"), true)).Value));
        Assert.Equal(Outcome.NotANumber, Run(cluster, nodeIndex, Operation.Increment(1)).Outcome);
        Assert.Equal(Outcome.NotMatched, Run(cluster, nodeIndex, Operation.CompareAndSet(Make.Bytes("y"), null)).Outcome);
        Assert.Equal("x", Make.Text(Run(cluster, nodeIndex, Operation.Delete(returnsOld: true)).Value));
        for (var i = 0; i < 4; i++)
            Assert.Null(Run(cluster, i, Operation.Get).Value);
    }

    // A shard owner must also announce chosen versions to the gateway on its own node. The gateway needs a recent version to
    // determine the outcome of a retried write after many other writes to the key.
    [Fact]
    public void Shard_owner_announces_chosen_versions_to_its_local_gateway()
    {
        var cluster = CreateCluster();
        var call = Submit(cluster, 1, Make.Put("a"));
        cluster.RunUntil(40);
        var written = GatewayHarness.GetResult(call).Version;
        Assert.False(written.IsNone);
        Assert.True(cluster.Nodes[0].Gateway.GetFloor(0) < written);
        Assert.Equal(written, Assert.Single(cluster.Nodes[0].TakeAnnouncements()!.Announcements).Chosen);
        Assert.Equal(written, cluster.Nodes[0].Gateway.GetFloor(0));
    }

    [Fact]
    public void Competing_coordinators_neither_lose_nor_duplicate_increments()
    {
        for (var seed = 1; seed <= 200; seed++)
        {
            var cluster = CreateCluster(seed);
            var calls = Enumerable
                .Range(0, 30)
                .Select(i => Submit(cluster, i % 4, Operation.Increment(1), mustOwn: i % 3 == 0))
                .ToList();
            RunUntilIdle(cluster);
            Assert.True(calls.TrueForAll(c => c.Task.IsCompleted), $"seed {seed}");
            var results = calls.ConvertAll(GatewayHarness.GetResult);
            var done = results.Count(r => r.Kind == ResultKind.Done);
            var unknown = results.Count(r => r.Kind == ResultKind.Unknown);
            var numbers = results.Where(r => r.Kind == ResultKind.Done).Select(r => r.Number).ToList();
            Assert.True(numbers.Distinct().Count() == numbers.Count, $"seed {seed}: two increments returned the same value");
            var text = Make.Text(Run(cluster, 0, Operation.Get).Value);
            var sum = int.Parse(text ?? "0", System.Globalization.CultureInfo.InvariantCulture);
            Assert.True(
                sum >= done && sum <= done + unknown,
                $"seed {seed}: the counter is {sum} after {done} successful increments and {unknown} with an unknown outcome"
            );
        }
    }

    private static Coordinator CreateNode(int self, CoordinatorLimits? limits = null)
    {
        var node = new Coordinator(Make.Configuration(), self, (ulong)(100 + self), limits ?? Limits, new Random(1))
        {
            IsReady = true,
        };
        node.OnTick(100_000);
        return node;
    }

    private static Coordinator CreateOwner()
    {
        var cluster = CreateCluster();
        Run(cluster, 0, Make.Put("first"));
        return cluster.Nodes[0];
    }

    private static RequestBatch Batch(ulong serial, params Request[] requests) => new(55, serial, requests);

    private static VirtualTimeCluster CreateCluster(int seed = 0) =>
        new(Limits, shards: 1) { Jitter = seed == 0 ? null : new Random(seed) };

    private static PendingCall Submit(VirtualTimeCluster cluster, int node, Operation operation, bool mustOwn = false) =>
        cluster.Submit(
            node,
            new PendingCall(Make.Key, operation, 60_000) { Mode = mustOwn ? RequestMode.MustOwn : RequestMode.Any }
        );

    private static void RunUntilIdle(VirtualTimeCluster cluster) => cluster.RunUntil(cluster.NowMs + 2000);

    private static OperationResult Run(VirtualTimeCluster cluster, int node, Operation operation)
    {
        var call = Submit(cluster, node, operation);
        RunUntilIdle(cluster);
        return GatewayHarness.GetResult(call);
    }
}
