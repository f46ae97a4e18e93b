using Akka.Actor;
using Firecloud.Actors.Coordinator;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Actors;

/// <summary>Tests the messages that a coordinator exchanges with replicas and clients (see docs/internals/protocol.md).</summary>
public sealed class CoordinatorConversationTests(ITestOutputHelper output) : ConversationTestKit(output)
{
    private static readonly Ballot MasterBallot = Make.Ballot(round: 5, node: Master);
    private static readonly Record OldRecord = Make.BlindWriteRecord(new RecordVersion(MasterBallot, 1), "old");
    private static readonly Record NewRecord = Make.BlindWriteRecord(new RecordVersion(MasterBallot, 2), "new");

    [Fact]
    public void Write_completes_when_the_master_and_one_other_member_have_accepted()
    {
        StartCoordinator(Master);

        Submit(Make.Put("v"));
        CompleteTakeover();
        var accept = ExpectRequest(ReplicaOperation.Accept, at: [0, 1, 2, 3]);
        Assert.Equal("v", Make.Text(accept.Record!.Value));
        Client.ExpectNoMsg();

        RespondOk(accept, from: [Master]); // The write now has 2 of the 3 required votes.
        Client.ExpectNoMsg();

        RespondOk(accept, from: [2]); // The write now has all 3 required votes.
        Assert.Equal(accept.Record.Version, ExpectResult(ResultKind.Done).Version);
    }

    [Fact]
    public void Write_needs_all_three_non_master_members_when_the_master_does_not_respond()
    {
        StartCoordinator(Master);

        Submit(Make.Put("v"));
        CompleteTakeover();
        var accept = ExpectRequest(ReplicaOperation.Accept, at: [0, 1, 2, 3]);

        RespondOk(accept, from: [1, 2]); // The write now has 2 of the 3 required votes.
        Client.ExpectNoMsg();

        RespondOk(accept, from: [3]); // The write now has all 3 required votes.
        ExpectResult(ResultKind.Done);
    }

    [Fact]
    public void Write_counts_duplicate_responses_from_one_member_only_once()
    {
        StartCoordinator(Master);

        Submit(Make.Put("v"));
        CompleteTakeover();
        var accept = ExpectRequest(ReplicaOperation.Accept, at: [0, 1, 2, 3]);

        RespondOk(accept, from: [1, 1, 1]);
        Client.ExpectNoMsg();
    }

    [Fact]
    public void Transaction_commits_when_a_quorum_has_accepted_one_log_record_and_writes_its_keys_afterwards()
    {
        var attempt = new TransactionId(1, 1);
        var commitSlot = TransactionKeys.ForSlot(1);
        StartCoordinator(Master);
        Submit(Make.Put("old"));
        CompleteTakeover();
        AcceptBatch();
        ExpectResult(ResultKind.Done);
        Submit(Operation.Put(CommitRecord.Empty), key: commitSlot);
        AcceptBatch();
        var slotVersion = ExpectResult(ResultKind.Done).Version;

        // The lock exists only in the owner's memory.
        Submit(TransactionStep.CreateLock(new TransactionLock(attempt, slotVersion, 1, 250), 1, isSpeculative: true));
        var lockVersion = ExpectResult(ResultKind.Done).Chosen;
        ExpectNoMsgAt(Replicas);

        var write = new TransactionWrite(Make.Key, lockVersion, Make.Bytes("new"), ValueKind.String, 0, 0);
        Submit(TransactionStep.CreateCommit(slotVersion, new CommitRecord(attempt.Attempt, [write]).Encode()), key: commitSlot);
        Assert.Equal(LogSlots.Keys, AcceptBatch()); // Only the first commit of a cluster creates the log slots.
        var logged = ExpectRequest(ReplicaOperation.Accept, at: [0, 1, 2, 3]);
        Assert.Contains(logged.Key, LogSlots.Keys);
        Assert.Equal([commitSlot, Make.Key], LogCodec.Decode(logged.Record!.Value).Select(entry => entry.Key));

        RespondOk(logged, from: [Master]);
        Client.ExpectNoMsg();
        ExpectNoMsgAt(Replicas);

        RespondOk(logged, from: [2]);
        Assert.Equal(Outcome.Applied, ExpectResult(ResultKind.Done).Outcome);
        Assert.Equal([commitSlot, Make.Key], AcceptBatch());
    }

    [Fact]
    public void Read_on_a_node_that_does_not_own_the_shard_contacts_only_a_minimal_quorum()
    {
        StartCoordinator(1);

        Submit(Operation.Get);
        var read = ExpectRequest(ReplicaOperation.Read, at: [Master, 1]);

        RespondWith(NewRecord, read, from: [1]);
        Client.ExpectNoMsg();

        RespondWith(NewRecord, read, from: [Master]);
        Assert.Equal("new", Make.Text(ExpectResult(ResultKind.Done).Value));
    }

    [Fact]
    public void Read_is_sent_to_the_remaining_members_when_the_master_responds_too_slowly()
    {
        StartCoordinator(1);
        Submit(Operation.Get);
        var read = ExpectRequest(ReplicaOperation.Read, at: [Master, 1]);
        RespondWith(NewRecord, read, from: [1]);

        Advance(milliseconds: 5);
        Assert.Equal(read, ExpectRequest(ReplicaOperation.Read, at: [2, 3]));

        RespondWith(NewRecord, read, from: [2]);
        Client.ExpectNoMsg();

        RespondWith(NewRecord, read, from: [3]);
        Assert.Equal("new", Make.Text(ExpectResult(ResultKind.Done).Value));
    }

    [Fact]
    public void Read_of_divergent_replicas_completes_only_when_a_quorum_has_the_newest_version()
    {
        StartCoordinator(1);
        Submit(Operation.Get);
        var read = ExpectRequest(ReplicaOperation.Read, at: [Master, 1]);

        // A quorum responds, but only the master (two of five votes) has the newest version, so that version may not be chosen.
        RespondWith(OldRecord, read, from: [1]);
        RespondWith(NewRecord, read, from: [Master]);
        Client.ExpectNoMsg();
        ExpectRequest(ReplicaOperation.Read, at: [2, 3]);

        RespondWith(NewRecord, read, from: [2]);
        Assert.Equal("new", Make.Text(ExpectResult(ResultKind.Done).Value));
        Assert.Equal(NewRecord.Version, ExpectRequest(ReplicaOperation.Repair, at: [1]).Record!.Version);
    }

    [Fact]
    public void Shard_owner_returns_a_cached_value_only_after_a_quorum_confirms_its_ballot()
    {
        StartCoordinator(Master);
        Submit(Make.Put("v"));
        CompleteTakeover();
        var accept = ExpectRequest(ReplicaOperation.Accept, at: [0, 1, 2, 3]);
        RespondOk(accept, from: [0, 1, 2, 3]);
        ExpectResult(ResultKind.Done);

        Submit(Operation.Get);
        var confirm = ExpectRequest(ReplicaOperation.Confirm, at: [Master, 3]);
        Assert.Equal(accept.Ballot, confirm.Ballot);

        RespondOk(confirm, from: [Master]);
        Client.ExpectNoMsg();

        RespondOk(confirm, from: [3]);
        Assert.Equal("v", Make.Text(ExpectResult(ResultKind.Done).Value));
    }

    [Fact]
    public void Takeover_uses_a_higher_ballot_when_the_owner_becomes_unreachable()
    {
        StartCoordinator(1);
        AnnounceMasterAsOwner();
        Submit(Make.Put("v"));
        ExpectForwardedRequest(at: Master);
        ExpectNoMsgAt(Replicas);

        // There is no election. A node takes over a shard by sending a request with a higher ballot.
        SetReachable(1, 2, 3);
        CompleteTakeover();
        var prepare = ExpectRequest(ReplicaOperation.Prepare, at: [1, 2, 3]);
        Assert.Equal((MasterBallot.Round + 1, 1), (prepare.Ballot.Round, prepare.Ballot.Node));

        RespondWith(Record.None, prepare, from: [1, 2, 3]);
        var accept = ExpectRequest(ReplicaOperation.Accept, at: [0, 1, 2, 3]);
        Assert.Equal(prepare.Ballot, accept.Ballot);

        RespondOk(accept, from: [1, 2, 3]);
        ExpectResult(ResultKind.Done);
    }

    [Fact]
    public void New_shard_owner_completes_a_partially_replicated_write_instead_of_applying_it_twice()
    {
        StartCoordinator(1);
        AnnounceMasterAsOwner();
        Submit(Operation.Increment(1));
        var request = ExpectForwardedRequest(at: Master);

        // Build the record that the master writes for the increment. In this scenario, only member 2 stores the record before the
        // master fails.
        var incremented = Record.None.Apply(
            new RecordVersion(MasterBallot, 1),
            request.Id,
            request.Operation.Decide(Record.None)
        );
        SetReachable(1, 2, 3);
        CompleteTakeover();
        var prepare = ExpectRequest(ReplicaOperation.Prepare, at: [1, 2, 3]);
        RespondWith(Record.None, prepare, from: [1, 3]);
        RespondWith(incremented, prepare, from: [2]);

        var accept = ExpectRequest(ReplicaOperation.Accept, at: [0, 1, 2, 3]);
        Assert.Equal(("1", prepare.Ballot), (Make.Text(accept.Record!.Value), accept.Ballot));
        Client.ExpectNoMsg();

        RespondOk(accept, from: [1, 2, 3]);
        Assert.Equal(1, ExpectResult(ResultKind.Done).Number);
        ExpectNoMsgAt(Replicas);
    }

    [Fact]
    public void Owner_retries_under_a_higher_ballot_when_a_replica_rejects_its_ballot()
    {
        StartCoordinator(Master);
        Submit(Make.Put("v"));
        CompleteTakeover();
        var accept = ExpectRequest(ReplicaOperation.Accept, at: [0, 1, 2, 3]);

        var promised = Make.Ballot(round: 7, node: 2);
        Respond(accept, ReplicaResponseItem.Refused(accept.CallId, promised), from: [1]);

        // The holder of that ballot still responds, so the owner waits until it has completed its writes.
        Assert.False(Coordinators[2].ExpectMsg<HandOverBatch>().Claim.IsNone);
        ExpectNoMsgAt(Replicas);
        SendRemote(new HandOverBatch(2, Ballot.None, HasReleased: true), Coordinators[2]);
        CompleteTakeover();
        var prepare = ExpectRequest(ReplicaOperation.Prepare, at: [Master, 1]);
        Assert.True(prepare.Ballot > promised);

        // The owner has abandoned the first ballot, so late votes for it no longer count.
        RespondOk(accept, from: [Master, 3]);
        Client.ExpectNoMsg();
    }

    [Fact]
    public void Accept_is_retransmitted_to_the_members_that_have_not_responded()
    {
        StartCoordinator(Master);
        Submit(Make.Put("v"));
        CompleteTakeover();
        var accept = ExpectRequest(ReplicaOperation.Accept, at: [0, 1, 2, 3]);
        RespondOk(accept, from: [Master]);

        Advance(milliseconds: 499); // The default of advanced.coordinator.retransmit-after is 500 ms.
        ExpectNoMsgAt(Replicas);

        Advance(milliseconds: 1);
        var retransmitted = ExpectRequest(ReplicaOperation.Accept, at: [1, 2, 3]);
        Assert.Equal(accept.Record!.Version, retransmitted.Record!.Version);

        RespondOk(retransmitted, from: [3]);
        ExpectResult(ResultKind.Done);
    }

    [Fact]
    public void Forwarded_request_is_retried_with_the_same_id_when_the_owner_does_not_respond()
    {
        StartCoordinator(1);
        AnnounceMasterAsOwner();
        Submit(Make.Put("v"));
        var first = ExpectForwardedRequest(at: Master);

        Advance(milliseconds: 1499); // The default of advanced.gateway.attempt-timeout is 1500 ms.
        Coordinators[Master].ExpectNoMsg();

        Advance(milliseconds: 51); // The timeout has up to 20 ms of jitter and is checked every 50 ms.
        var second = ExpectForwardedRequest(at: Master);
        Assert.Equal((first.Id, 2), (second.Id, second.Attempt));

        var done = new Reply
        {
            Id = second.Id,
            Attempt = second.Attempt,
            Status = ReplyStatus.Done,
            Outcome = Outcome.Applied,
        };
        SendRemote(new ReplyBatch(Master, [done]), Coordinators[Master]);
        ExpectResult(ResultKind.Done);
    }

    [Fact]
    public void Duplicate_request_returns_the_recorded_result_and_is_not_applied_again()
    {
        StartCoordinator(Master);

        // A remote client must send the shard owner's ballot with a new request. The client does not know the ballot yet, so it
        // learns it from a BallotMismatch response.
        var increment = Make.Request(number: 1, Operation.Increment(1));
        SendRemote(new RequestBatch(increment.Id.Client, Serial: 1, [increment]), Client);
        increment = increment with { FirstAttemptBallot = ExpectReply(ReplyStatus.BallotMismatch).Ballot };
        CompleteTakeover();

        SendRemote(new RequestBatch(increment.Id.Client, Serial: 2, [increment]), Client);
        RespondWith(Record.None, ExpectRequest(ReplicaOperation.Prepare, at: [Master, 3]), from: [Master, 3]);
        RespondOk(ExpectRequest(ReplicaOperation.Accept, at: [0, 1, 2, 3]), from: [0, 1, 2, 3]);
        Assert.Equal(1, ExpectReply(ReplyStatus.Done).Number);

        // The response is lost and the client retries. The owner only confirms its ballot and sends no second Accept.
        SendRemote(new RequestBatch(increment.Id.Client, Serial: 3, [increment with { Attempt = 2 }]), Client);
        RespondOk(ExpectRequest(ReplicaOperation.Confirm, at: [Master, 1]), from: [Master, 1]);
        Assert.Equal(1, ExpectReply(ReplyStatus.Done).Number);
        ExpectNoMsgAt(Replicas);
    }

    [Fact]
    public void Write_has_an_unknown_outcome_when_it_times_out_after_being_sent_to_the_replicas()
    {
        StartCoordinator(Master);
        Submit(Make.Put("v"), timeoutMs: 200);
        CompleteTakeover();
        ExpectRequest(ReplicaOperation.Accept, at: [0, 1, 2, 3]);

        Advance(milliseconds: 199);
        Client.ExpectNoMsg();

        Advance(milliseconds: 1);
        ExpectResult(ResultKind.Unknown);
    }

    [Fact]
    public void Write_is_refused_when_it_times_out_before_being_sent()
    {
        StartCoordinator(1);
        SetReachable(1, 2);
        Submit(Make.Put("v"), timeoutMs: 200);

        Advance(milliseconds: 199);
        Client.ExpectNoMsg();

        Advance(milliseconds: 1);
        Assert.Equal(RefusalCode.TimedOut, ExpectResult(ResultKind.Refused).Reason);
        ExpectNoMsgAt([.. Replicas, .. Coordinators]);
    }

    [Fact]
    public void Read_that_times_out_is_refused_because_it_has_no_effect()
    {
        StartCoordinator(1);
        Submit(Operation.Get, timeoutMs: 200);
        ExpectRequest(ReplicaOperation.Read, at: [Master, 1]);

        Advance(milliseconds: 200);
        Assert.Equal(RefusalCode.TimedOut, ExpectResult(ResultKind.Refused).Reason);
    }

    [Fact]
    public void Write_is_refused_before_its_timeout_when_no_quorum_is_reachable()
    {
        StartCoordinator(1);
        SetReachable(1, 2);
        Submit(Make.Put("v"), timeoutMs: 5000);

        Advance(milliseconds: 299); // The default of advanced.gateway.quorum-grace is 300 ms.
        Client.ExpectNoMsg();

        Advance(milliseconds: 1);
        var result = ExpectResult(ResultKind.Refused);
        Assert.Equal((RefusalCode.NoQuorum, 2, 3), (result.Reason, result.VotesReachable, result.VotesNeeded));
        ExpectNoMsgAt([.. Replicas, .. Coordinators]);
    }

    [Fact]
    public void Membership_change_restarts_a_pending_write_in_the_new_epoch()
    {
        StartCoordinator(Master);
        Submit(Make.Put("v"));
        CompleteTakeover();
        var oldAccept = ExpectRequest(ReplicaOperation.Accept, at: [0, 1, 2, 3]);

        Install(Membership.Next(MembersReplacing(3), [2, 1, 1, 1]));
        CompleteTakeover();
        var prepare = ExpectRequest(ReplicaOperation.Prepare, at: [Master, 3]);
        Assert.Equal((1u, 2u), (oldAccept.Ballot.Epoch, prepare.Ballot.Epoch));

        RespondOk(oldAccept, from: [0, 1, 2, 3]);
        Client.ExpectNoMsg();

        // The responses to the Prepare show that a quorum of the new epoch already stores the value, so the coordinator does not
        // write it again.
        RespondWith(oldAccept.Record!, prepare, from: [Master, 3]);
        Assert.Equal(oldAccept.Record!.Version, ExpectResult(ResultKind.Done).Version);
        ExpectNoMsgAt(Replicas);
    }

    private void StartCoordinator(int member) =>
        Start<CoordinatorActor>(member, node => Props.Create(() => new CoordinatorActor(node)));

    private void Submit(Operation operation, int timeoutMs = 5000, Key? key = null) =>
        SendLocal(new ClientRequest(key ?? Make.Key, operation, timeoutMs, Client.Ref));

    private void AnnounceMasterAsOwner() =>
        SendRemote(new AnnouncementBatch(Master, [new Announcement(0, MasterBallot, RecordVersion.None)]), Coordinators[Master]);

    // A new owner reads the commit log and confirms its ballot, and then confirms the log ballot.
    private void CompleteTakeover()
    {
        for (var round = 0; round < 2; round++)
        {
            var requests = Replicas.Select(replica => replica.TakeAll<ReplicaRequest>()).ToList();
            for (var member = 0; member < MemberCount; member++)
            {
                foreach (var item in requests[member].SelectMany(request => request.Items))
                    RespondToTakeover(item, member);
            }
        }
    }

    private void RespondToTakeover(ReplicaItem item, int member)
    {
        if (item.Operation == ReplicaOperation.Confirm)
        {
            RespondOk(item, from: [member]);
            return;
        }
        Assert.Equal(ReplicaOperation.Prepare, item.Operation);
        Assert.True(Placement.IsLocal(item.Key)); // The log slots and the configuration.
        RespondWith(Record.None, item, from: [member]);
    }

    // Asserts that each listed replica received the same single request, and that the other replicas received none.
    private ReplicaItem ExpectRequest(ReplicaOperation kind, int[] at)
    {
        ReplicaItem[] items = [.. at.Select(member => Assert.Single(Replicas[member].ExpectMsg<ReplicaRequest>().Items))];
        Assert.All(items, item =>
            Assert.Equal((kind, items[0].CallId, items[0].Ballot), (item.Operation, item.CallId, item.Ballot))
        );
        ExpectNoMsgAt(Replicas);
        return items[0];
    }

    // Accepts one batch of writes at every replica, and returns its keys.
    private Key[] AcceptBatch()
    {
        Advance(milliseconds: 20); // The members outside the fastest quorum receive a batch after the accept delay.
        var batches = Replicas.Select(replica => replica.ExpectMsg<ReplicaRequest>().Items).ToList();
        foreach (var item in batches[Master])
        {
            Assert.Equal(ReplicaOperation.Accept, item.Operation);
            RespondOk(item, from: [0, 1, 2, 3]);
        }
        return [.. batches[Master].Select(item => item.Key)];
    }

    private Request ExpectForwardedRequest(int at) => Assert.Single(Coordinators[at].ExpectMsg<RequestBatch>().Requests);

    private OperationResult ExpectResult(ResultKind kind)
    {
        var result = Client.ExpectMsg<OperationResult>();
        Assert.Equal(kind, result.Kind);
        return result;
    }

    private Reply ExpectReply(ReplyStatus status)
    {
        var reply = Assert.Single(Client.ExpectMsg<ReplyBatch>().Replies);
        Assert.Equal(status, reply.Status);
        return reply;
    }

    private void RespondOk(ReplicaItem request, int[] from) =>
        Respond(request, new ReplicaResponseItem(ReplicaStatus.Ok, request.CallId), from);

    private void RespondWith(Record record, ReplicaItem request, int[] from) =>
        Respond(
            request,
            ReplicaResponseItem.WithRecord(request.CallId, new StoredRecord(record, IsUnaccepted: false), default),
            from
        );

    // A response uses the epoch of the request's ballot. A Read has no ballot, so its response uses the current epoch.
    private void Respond(ReplicaItem request, ReplicaResponseItem item, int[] from)
    {
        var epoch = request.Ballot.IsNone ? Membership.Configuration.Epoch : request.Ballot.Epoch;
        foreach (var member in from)
        {
            var response = new ReplicaResponse(member, epoch, BootId, new CrashVector(MemberCount), [item]);
            if (member == LocalMember)
                SendLocal(response);
            else
                SendRemote(response, Replicas[member], epoch);
        }
    }

    /// <summary>A client request on the local node whose result is sent to a probe.</summary>
    private sealed class ClientRequest(Key key, Operation operation, int timeoutMs, IActorRef client)
        : PendingRequest(key, operation, timeoutMs)
    {
        public override void Complete(in OperationResult result) => client.Tell(result, ActorRefs.NoSender);
    }
}
