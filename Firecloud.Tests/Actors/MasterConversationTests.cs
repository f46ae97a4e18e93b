using Akka.Actor;
using Firecloud.Actors.Master;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Actors;

/// <summary>
/// Tests the messages that the master actor exchanges during a membership change (see reconfiguration in
/// docs/internals/protocol.md).
/// </summary>
/// <remarks>
/// The membership is the value of a reserved key. The actor reads and writes that key through the local coordinator, so every
/// step of a change is a quorum read followed by a compare-and-set.
/// </remarks>
public sealed class MasterConversationTests(ITestOutputHelper output) : ConversationTestKit(output)
{
    private static readonly MemberRequest ReplaceMember3 = new(MembershipCommand.Replace, "node3:1000", "node4:1000");

    // The value and version of the key that stores the membership. The key does not exist before the first membership change.
    private byte[]? _storedValue;
    private RecordVersion _storedVersion;

    [Fact]
    public void Configuration_request_returns_the_members_and_their_votes()
    {
        StartMasterActor(1);

        SendRemote(new ConfigurationRequest(), Client);

        var reply = Client.ExpectMsg<ConfigurationReply>();
        Assert.Equal(["node0:1000", "node1:1000", "node2:1000", "node3:1000"], reply.Configuration.Members.Select(m => $"{m}"));
        Assert.Equal([2, 1, 1, 1], reply.Configuration.Votes.ToArray());
    }

    [Fact]
    public void Membership_change_is_committed_in_three_steps()
    {
        StartMasterActor(Master);

        // The membership change first stores the target member list. The operator and the other members are notified only after
        // that write has committed.
        SendLocal(new IssuedCommand(ReplaceMember3, "admin", null), from: Client);
        RespondToRead();
        var (write, goal) = ExpectCompareAndSet();
        Assert.Equal((1u, "node4:1000"), (goal.Configuration.Epoch, $"{goal.Goal!.Members[3]}"));
        ExpectNoMsgAt([Client, .. Replicas, .. MembershipActors]);
        Commit(write);
        Assert.True(Client.ExpectMsg<AdminReply>().Done);
        Install(ExpectBroadcast(goal));

        // The second step of the membership change commits a configuration (epoch 2) that includes the new member.
        RespondToRead();
        (write, var replaced) = ExpectCompareAndSet();
        Assert.Equal((2u, "node4:1000"), (replaced.Configuration.Epoch, $"{replaced.Configuration.Members[3]}"));
        Commit(write);

        // A new epoch ends every ballot, so the coordinators complete their writes first.
        var pause = Coordinators[LocalMember].ExpectMsg<PauseForEpoch>();
        ExpectNoMsgAt([.. Replicas, .. MembershipActors]);
        SendLocal(new PausedForEpoch(pause.Epoch));
        Install(ExpectBroadcast(replaced));

        // In its third and last step, the membership change removes the target member list from the configuration.
        RespondToRead();
        (write, var completed) = ExpectCompareAndSet();
        Assert.False(completed.IsChangeInProgress);
        Commit(write);
        ExpectBroadcast(completed);
    }

    [Fact]
    public void Membership_change_is_refused_when_a_concurrent_change_is_committed_first()
    {
        StartMasterActor(Master);
        SendLocal(new IssuedCommand(ReplaceMember3, "admin", null), from: Client);
        RespondToRead();

        ExpectCompareAndSet().Request.Complete(new OperationResult(ResultKind.Done) { Outcome = Outcome.NotMatched });

        Assert.True(Client.ExpectMsg<AdminReply>() is { Done: false, IsUnknown: false });
        ExpectNoMsgAt([.. Replicas, .. MembershipActors]);
    }

    [Fact]
    public void Membership_change_is_not_broadcast_when_its_write_has_an_unknown_outcome()
    {
        StartMasterActor(Master);
        SendLocal(new IssuedCommand(ReplaceMember3, "admin", null), from: Client);
        RespondToRead();

        ExpectCompareAndSet().Request.Complete(OperationResult.Unknown("The write timed out."));

        Assert.True(Client.ExpectMsg<AdminReply>() is { Done: false, IsUnknown: true });
        ExpectNoMsgAt([.. Replicas, .. MembershipActors]);
    }

    [Fact]
    public void Membership_change_is_refused_as_retryable_when_the_membership_cannot_be_read()
    {
        StartMasterActor(Master);
        SendLocal(new IssuedCommand(ReplaceMember3, "admin", null), from: Client);

        ExpectRequest(OperationKind.Get).Complete(OperationResult.Refused(RefusalCode.NoQuorum, "No quorum is reachable."));

        Assert.True(Client.ExpectMsg<AdminReply>() is { Done: false, IsRetryable: true });
        Coordinators[LocalMember].ExpectNoMsg();
    }

    [Fact]
    public void Another_member_takes_over_a_membership_change_when_the_master_becomes_unreachable()
    {
        StartMasterActor(1);
        var goal = Membership.Configuration.With(MembersReplacing(Master), [2, 1, 1, 1], Membership.Configuration.Epoch);

        // The master is responsible for the membership change while it is reachable, so member 1 sends no request.
        Install(Membership with { Goal = goal, Revision = 1 });
        Advance(milliseconds: 1000);
        Coordinators[LocalMember].ExpectNoMsg();

        SetReachable(1, 2, 3);
        Advance(milliseconds: 50); // The actor polls the progress of a change every 50 ms.
        RespondToRead();
        var next = ExpectCompareAndSet().Proposed.Configuration;
        Assert.Equal((2u, "node4:1000"), (next.Epoch, $"{next.Members[Master]}"));
    }

    [Fact]
    public void Master_resends_a_pending_page_request_after_the_vote_weights_change()
    {
        StartMasterActor(Master);

        // Changing the vote weights changes which sets of members form a quorum. The actor therefore scans the members for keys
        // that must be replicated again.
        Install(Membership.Next(Membership.Configuration.Members, [1, 1, 1, 1]));
        SetReachable(0, 1, 2, 3);
        RespondToRead();
        Assert.Equal(SliceReader.Reconfigurator, Replicas[3].ExpectMsg<RangeSliceRequest>().Reader);

        Advance(milliseconds: 499);
        ExpectNoMsgAt(Replicas);

        Advance(milliseconds: 1);
        Assert.Equal(SliceReader.Reconfigurator, Replicas[2].ExpectMsg<RangeSliceRequest>().Reader);
    }

    private void StartMasterActor(int member)
    {
        Start<MasterActor>(member, node => Props.Create(() => new MasterActor(node)));

        // On its first timer tick, the actor on the master node checks for an unfinished membership change.
        Advance(milliseconds: 1000);
        if (member == Master)
            RespondToRead();
        Coordinators[LocalMember].ExpectNoMsg();
    }

    private PendingRequest ExpectRequest(OperationKind kind)
    {
        var request = Coordinators[LocalMember].ExpectMsg<PendingRequest>();
        Assert.Equal((ConfigurationRecord.Key, kind), (request.Key, request.Operation.Kind));
        return request;
    }

    private void RespondToRead() =>
        ExpectRequest(OperationKind.Get)
            .Complete(new OperationResult(ResultKind.Done) { Value = _storedValue, Version = _storedVersion });

    // Expects a compare-and-set of the membership key. The expected version must be the version that the actor last read.
    private (PendingRequest Request, ConfigurationRecord Proposed) ExpectCompareAndSet()
    {
        var request = ExpectRequest(OperationKind.CompareVersionAndSet);
        Assert.Equal(_storedVersion, request.Operation.ExpectedVersion);
        return (request, ConfigurationCodec.Decode(request.Operation.Value));
    }

    private void Commit(PendingRequest write)
    {
        (_storedValue, _storedVersion) = (write.Operation.Value, Make.Version(round: 1, _storedVersion.Sequence + 1));
        write.Complete(new OperationResult(ResultKind.Done) { Outcome = Outcome.Applied, Version = _storedVersion });
    }

    // Asserts that the local replica and every other member received the given configuration record, and returns that record.
    private ConfigurationRecord ExpectBroadcast(ConfigurationRecord membership)
    {
        foreach (var probe in MembershipActors.Where((_, member) => member != LocalMember).Append(Replicas[LocalMember]))
        {
            var received = probe.ExpectMsg<ConfigurationUpdate>().Record;
            Assert.Equal(ConfigurationCodec.Encode(membership), ConfigurationCodec.Encode(received));
        }
        return membership;
    }
}
