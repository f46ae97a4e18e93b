using System.Reflection;
using Akka.Actor;
using Firecloud.Actors.Replica;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Actors;

/// <summary>
/// Tests the messages that the replica of member 1 exchanges with coordinators (see replica operations in
/// docs/internals/protocol.md).
/// </summary>
public sealed class ReplicaConversationTests : ConversationTestKit
{
    private const int NewOwner = 2;

    private static readonly Ballot MasterBallot = Make.Ballot(round: 1, node: Master);
    private static readonly Ballot NewOwnerBallot = Make.Ballot(round: 2, node: NewOwner);

    private readonly SyncControl _disk;

    public ReplicaConversationTests(ITestOutputHelper output)
        : base(output)
    {
        var store = DispatchProxy.Create<IOpenStore, SyncControl>();
        _disk = (SyncControl)store;
        _disk.Store = Store;
        Func<IOpenStore> open = () => store;
        Start<ReplicaActor>(member: 1, node => Props.Create(() => new ReplicaActor(node, open)));

        // When a replica starts voting, it sends the local coordinator a list of its promised ballots.
        Coordinators[LocalMember].ExpectMsg<PromisedBallots>();
        Parent.ExpectMsg<StoreSpaceChanged>();
    }

    [Fact]
    public void Replica_does_not_report_its_space_again_while_there_is_nothing_to_reclaim()
    {
        Send(Accept(MasterBallot, sequence: 1, "v"), from: Master);
        ExpectResponse(ReplicaStatus.Ok, at: Master);

        Advance(milliseconds: 1000);

        Parent.ExpectNoMsg();
    }

    [Fact]
    public void Accept_is_acknowledged_only_after_the_store_has_synced()
    {
        var sync = _disk.DelayNextSync();

        Send(Accept(MasterBallot, sequence: 1, "v"), from: Master);
        Coordinators[Master].ExpectNoMsg();

        sync.SetResult();
        ExpectResponse(ReplicaStatus.Ok, at: Master);
    }

    [Fact]
    public void Accept_is_never_acknowledged_when_the_sync_fails()
    {
        var sync = _disk.DelayNextSync();
        Send(Accept(MasterBallot, sequence: 1, "v"), from: Master);

        sync.SetException(new StoreFailedException("The test simulates a disk failure."));
        Parent.ExpectMsg<StoreFailed>();

        // The replica may have lost data in the failed sync, so it also ignores later requests.
        Send(Read(), from: Master);
        Coordinators[Master].ExpectNoMsg();
    }

    [Theory, InlineData(false, 1), InlineData(true, 0)]
    public void Replica_does_not_compare_trees_with_a_member_whose_records_are_still_queued(bool isCongested, int responses)
    {
        Congested = isCongested ? [3] : [];

        SendRemote(new TreeRequest(From: 3, Nonce: 1, Hashes: [0]), Replicas[3]);

        Assert.Equal(responses, Replicas[3].TakeAll<object>().OfType<TreeResponse>().Count());
    }

    [Theory, InlineData(false, true, 1), InlineData(true, true, 0), InlineData(true, false, 1)]
    public void Replica_serves_recovery_pages_but_postpones_repair_pages_while_sending_a_large_frame(
        bool isSending,
        bool isVoting,
        int pages
    )
    {
        Congested = isSending ? [3] : [];
        SetReachable(isVoting ? [0, 1, 2, 3] : [0, 1, 2]);
        var request = new RangeSliceRequest(From: 3, Nonce: 1, KeyInterval.All, IsReverse: false, 10, RangeSliceContent.Records);

        SendRemote(request with { Reader = SliceReader.Replica }, Replicas[3]);
        Advance(100);

        Assert.Equal(pages, Replicas[3].TakeAll<object>().OfType<RangeSlice>().Count());
    }

    [Fact]
    public void Accept_frames_may_be_overtaken_but_gateway_frames_stay_in_order()
    {
        var accept = new ReplicaRequest(Master, 1, MasterBallot.Boot, [Accept(MasterBallot, sequence: 1, "v")]);
        var put = new RequestBatch(1, 1, [Make.Request(1, Make.Put("v"))]);

        Assert.Equal((true, false), (Encode(accept).MayBeOvertaken, Encode(put).MayBeOvertaken));
    }

    [Fact]
    public void Read_from_another_node_does_not_invalidate_the_ballot_of_the_shard_owner()
    {
        Send(Accept(MasterBallot, sequence: 1, "v"), from: Master);
        ExpectResponse(ReplicaStatus.Ok, at: Master);

        Send(Read(), from: 3);
        var record = ExpectResponse(ReplicaStatus.RecordReturned, at: 3).Stored.Record;
        Assert.Equal(("v", new RecordVersion(MasterBallot, 1)), (Make.Text(record.Value), record.Version));

        Send(Confirm(MasterBallot), from: Master);
        ExpectResponse(ReplicaStatus.Ok, at: Master);
    }

    [Fact]
    public void Replica_rejects_the_previous_owner_after_a_Prepare_from_a_new_owner()
    {
        Send(Accept(MasterBallot, sequence: 1, "before"), from: Master);
        ExpectResponse(ReplicaStatus.Ok, at: Master);

        Send(Prepare(NewOwnerBallot), from: NewOwner);
        Assert.Equal("before", ExpectValue(at: NewOwner));

        // Each rejection carries the promised ballot, from which the previous owner learns of the takeover.
        Send(Accept(MasterBallot, sequence: 2, "after"), from: Master);
        Assert.Equal(NewOwnerBallot, ExpectResponse(ReplicaStatus.Refused, at: Master).Promised);
        Send(Confirm(MasterBallot), from: Master);
        Assert.Equal(NewOwnerBallot, ExpectResponse(ReplicaStatus.Refused, at: Master).Promised);

        Send(Read(), from: NewOwner);
        Assert.Equal("before", ExpectValue(at: NewOwner));
    }

    [Fact]
    public void Retransmitted_Accept_is_acknowledged_and_does_not_overwrite_a_newer_version()
    {
        var first = Accept(MasterBallot, sequence: 1, "first");
        Send(first, from: Master);
        ExpectResponse(ReplicaStatus.Ok, at: Master);
        Send(Accept(MasterBallot, sequence: 2, "second"), from: Master);
        ExpectResponse(ReplicaStatus.Ok, at: Master);

        Send(first, from: Master);
        ExpectResponse(ReplicaStatus.Ok, at: Master);

        Send(Read(), from: Master);
        Assert.Equal("second", ExpectValue(at: Master));
    }

    [Fact]
    public void Replica_does_not_respond_while_its_node_is_not_voting()
    {
        SetView(NodeState.Waiting, 0, 2, 3);

        Send(Accept(MasterBallot, sequence: 1, "v"), from: Master);
        Coordinators[Master].ExpectNoMsg();

        SetView(NodeState.Voting, 0, 1, 2, 3);
        Send(Read(), from: Master);
        Assert.Null(ExpectValue(at: Master));
    }

    [Fact]
    public void Replica_reports_an_expired_value_to_the_shard_owner_after_a_grace_period()
    {
        var record = new Record
        {
            Version = new RecordVersion(MasterBallot, 1),
            Value = Make.Bytes("v"),
            ExpiresAt = Time.UnixMs() + 2000,
        };
        Send(Item(ReplicaOperation.Accept, MasterBallot, record), from: Master);
        ExpectResponse(ReplicaStatus.Ok, at: Master);

        Advance(milliseconds: 6999); // The value expires after 2000 ms, and a non-owner then waits a 5000 ms grace period.
        Coordinators[Master].ExpectNoMsg();

        Advance(milliseconds: 251); // The replica checks for expired values every 250 ms.
        Assert.Equal([Make.Key], Coordinators[Master].ExpectMsg<RefreshRequest>().Expired);
    }

    [Fact]
    public void Replica_ignores_requests_of_the_old_epoch_after_persisting_a_membership_change()
    {
        var next = Membership.Next(MembersReplacing(3), [2, 1, 1, 1]);
        var sync = _disk.DelayNextSync();

        SendLocal(new ConfigurationUpdate(next));
        Parent.ExpectNoMsg();

        sync.SetResult();
        Assert.Equal(next, Parent.ExpectMsg<ConfigurationInstalled>().Record);
        FollowMembership(next);

        Send(Accept(MasterBallot, sequence: 1, "epoch 1"), from: Master, epoch: 1);
        Coordinators[Master].ExpectNoMsg();

        Send(Accept(MasterBallot with { Epoch = 2 }, sequence: 2, "epoch 2"), from: Master, epoch: 2);
        ExpectResponse(ReplicaStatus.Ok, at: Master);
    }

    [Fact]
    public void Replica_stops_voting_when_a_membership_change_replaces_its_node()
    {
        var next = Membership.Next(MembersReplacing(LocalMember), [2, 1, 1, 1]);

        SendLocal(new ConfigurationUpdate(next));
        Assert.Equal(next, Parent.ExpectMsg<LocalMemberRemoved>().Record);

        Send(Accept(MasterBallot with { Epoch = 2 }, sequence: 1, "v"), from: Master, epoch: 2);
        Coordinators[Master].ExpectNoMsg();
    }

    private static ReplicaItem Accept(Ballot ballot, ulong sequence, string value) =>
        Item(ReplicaOperation.Accept, ballot, Make.BlindWriteRecord(new RecordVersion(ballot, sequence), value));

    private static ReplicaItem Prepare(Ballot ballot) => Item(ReplicaOperation.Prepare, ballot);

    private static ReplicaItem Confirm(Ballot ballot) => Item(ReplicaOperation.Confirm, ballot) with { Key = default };

    private static ReplicaItem Read() => Item(ReplicaOperation.Read, Ballot.None);

    private static ReplicaItem Item(ReplicaOperation kind, Ballot ballot, Record? record = null) =>
        new(kind, CallId: 1, Shard: 0, ballot, Make.Key, record);

    private void Send(ReplicaItem item, int from, uint epoch = Configuration.FirstEpoch) =>
        SendRemote(new ReplicaRequest(from, epoch, BootId, [item]), Coordinators[from], epoch);

    private ReplicaResponseItem ExpectResponse(ReplicaStatus status, int at)
    {
        var item = Assert.Single(Coordinators[at].ExpectMsg<ReplicaResponse>().Items);
        Assert.Equal(status, item.Status);
        return item;
    }

    private string? ExpectValue(int at) => Make.Text(ExpectResponse(ReplicaStatus.RecordReturned, at).Stored.Record.Value);

    /// <summary>Forwards every call to a store, and lets the test decide when and how a sync completes.</summary>
    public class SyncControl : DispatchProxy
    {
        private TaskCompletionSource? _nextSync;

        internal IOpenStore Store { get; set; } = null!;

        internal TaskCompletionSource DelayNextSync() => _nextSync = new TaskCompletionSource();

        protected override object? Invoke(MethodInfo? targetMethod, object?[]? args)
        {
            if (targetMethod!.Name != nameof(IOpenStore.SyncAsync) || _nextSync is not { } sync)
                return targetMethod.Invoke(Store, args);
            _nextSync = null;
            return new ValueTask(sync.Task);
        }
    }
}
