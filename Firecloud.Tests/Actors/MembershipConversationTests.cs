using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Node;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Transport.Management;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Actors;

/// <summary>Tests when the membership actor sends heartbeats and resets the session with an unresponsive member.</summary>
public sealed class MembershipConversationTests(ITestOutputHelper output) : ConversationTestKit(output)
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void MembershipActor_resets_an_unresponsive_session_that_was_opened_before_the_actor_started(bool inNewEpoch)
    {
        var warnings = CreateTestProbe();
        Sys.EventStream.Subscribe(warnings, typeof(Warning));
        PeerDirectory.For(Sys).SetReachable(MembershipActors[1].Ref.Path.Address, true);
        Start<MembershipActor>(Master, node =>
            Props.Create(() => new MembershipActor(node, new StoreOpened(Store, Store.EmptyReason), false))
        );
        if (inNewEpoch)
            Install(Membership.Next(MembersReplacing(3), [2, 1, 1, 1]));

        Advance(2 * MembershipTracker.UnresponsiveTimeoutMs);

        warnings.FishForMessage<Warning>(w => $"{w.Message}".StartsWith("F202 node1:1000", StringComparison.Ordinal));
    }

    [Fact]
    public void MembershipActor_aligns_its_heartbeats_with_those_of_a_peer_after_half_of_the_idle_interval()
    {
        Start<MembershipActor>(Master, node =>
            Props.Create(() => new MembershipActor(node, new StoreOpened(Store, Store.EmptyReason), false))
        );
        Advance(1);
        var heartbeat = MembershipActors[1].ExpectMsg<Heartbeat>();
        for (var member = 1; member < MemberCount; member++)
        {
            var response = new HeartbeatResponse(
                member,
                (ulong)member + 1,
                BootId,
                heartbeat.Fingerprint,
                Store.Identity.ClusterId,
                [1, 2, 3, 4],
                CanVote: true,
                IsDiskFull: false
            )
            {
                HeartbeatSentMs = heartbeat.SentMs,
                WallMs = Sys.Scheduler.Now.ToUnixTimeMilliseconds(),
            };
            SendRemote(response, MembershipActors[member]);
        }
        Advance(200);
        CountHeartbeats();
        var fromOther = new Heartbeat(From: 1, StoreId: 2, heartbeat.Fingerprint)
        {
            StoreWatermarks = new StoreWatermark[MemberCount],
        };

        Advance(200);
        SendRemote(fromOther, MembershipActors[1]);
        Assert.Equal(0, CountHeartbeats());

        Advance(398);
        SendRemote(fromOther, MembershipActors[1]);
        SendRemote(fromOther, MembershipActors[1]);
        Assert.Equal(1, CountHeartbeats());

        Advance(999);
        Assert.Equal(0, CountHeartbeats());
        Advance(2);
        Assert.Equal(1, CountHeartbeats());
    }

    [Fact]
    public void MembershipTracker_offers_the_cluster_ID_for_the_settings_only_when_all_members_vote()
    {
        var store = new StoreOpened(Store, Store.EmptyReason);
        NodeContext node = null!;
        Start<MembershipActor>(Master, context =>
        {
            node = context;
            return Props.Create(() => new MembershipActor(context, store, false));
        });
        var settings = new MembershipSettings(node.Self, node.Settings.Address, node.Settings.Limits, node.Settings.Health, 1);
        var tracker = new MembershipTracker(settings, node.Record, store, [], node.Shared.Clock);
        var fingerprint = ClusterBootstrap.GetFingerprint(node.Configuration);
        var id = Store.Identity.ClusterId;

        for (var member = 1; member < MemberCount; member++)
        {
            Assert.Equal(0UL, tracker.UndeclaredClusterId);
            tracker.TryHandle(
                new HeartbeatResponse(member, (ulong)member + 1, BootId, fingerprint, id, [1, 2, 3, 4], true, false)
            );
        }

        Assert.NotEqual(0UL, id);
        Assert.Equal(id, tracker.UndeclaredClusterId);
    }

    // Returns the number of heartbeats that member 2 has received since the previous call.
    private int CountHeartbeats()
    {
        MembershipActors[2].Ref.Tell("end");
        var count = 0;
        while (MembershipActors[2].ExpectMsg<object>() is not "end" and var message)
            count += message is Heartbeat ? 1 : 0;
        return count;
    }
}
