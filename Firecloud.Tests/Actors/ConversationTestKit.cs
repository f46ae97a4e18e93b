using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Akka.TestKit.Xunit2;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;
using Firecloud.Storage;
using Firecloud.Transport.Remoting;
using Microsoft.Extensions.Time.Testing;
using Xunit.Abstractions;

namespace Firecloud.Tests.Actors;

/// <summary>
/// The base class of tests that run one actor of one node in a four-member cluster with default settings. Member 0 is the master
/// and has two votes, the other members have one vote each, and a quorum is three votes. Every other actor of the cluster is a
/// test probe.
/// </summary>
/// <remarks>
/// The actor and its timers run on the test's thread. When a send or <see cref="Advance"/> returns, the actor has therefore
/// sent every resulting message, and a test can prove the absence of a message without waiting.
/// </remarks>
public abstract class ConversationTestKit : TestKit
{
    private protected const int MemberCount = 4;
    private protected const int Master = 0;
    private protected const ulong BootId = 1;

    private const ulong ClusterId = 739;

    private static readonly Config Settings = ConfigurationFactory.ParseString(
        """
        akka.loglevel = WARNING
        akka.test.single-expect-default = 10 s
        akka.scheduler.implementation = "Firecloud.Common.Timing.SleepingScheduler, Firecloud.Common"
        firecloud {
          members = ["node0:1000", "node1:1000", "node2:1000", "node3:1000"]
          votes = [2, 1, 1, 1]
          shards = 1
          storage.kind = memory
        }
        """
    );

    private NodeContext _node = null!;
    private IActorRef _actor = ActorRefs.Nobody;

    private protected ConversationTestKit(ITestOutputHelper output)
        : base(Settings, output: output)
    {
        ((SleepingScheduler)Sys.Scheduler).Time = Time;
        (Replicas, Coordinators, MembershipActors) = (
            CreateProbes("replica"),
            CreateProbes("coordinator"),
            CreateProbes("links")
        );
        (Parent, Client) = (CreateProbe("parent"), CreateProbe("client"));
    }

    private protected FakeTimeProvider Time { get; } = new();

    private protected MemoryRecordStore Store { get; } =
        new(shards: 1, MemberCount) { Identity = new StoreIdentity(BootId) { ClusterId = ClusterId } };

    private protected PeerProbe[] Replicas { get; }

    private protected PeerProbe[] Coordinators { get; }

    private protected PeerProbe[] MembershipActors { get; }

    /// <summary>Gets the probe that acts as the supervisor of the actor under test.</summary>
    private protected PeerProbe Parent { get; }

    private protected PeerProbe Client { get; }

    /// <summary>Gets or sets the members whose links are simulated as congested by a large frame.</summary>
    private protected MemberSet Congested { get; set; }

    /// <summary>Gets the index of the member on which the actor under test runs.</summary>
    private protected int LocalMember => _node.Self;

    /// <summary>Gets the cluster configuration that the node has installed.</summary>
    private protected ConfigurationRecord Membership => _node.Record;

    /// <summary>Starts the actor under test on a member, and reports all members as reachable.</summary>
    private protected void Start<TActor>(int member, Func<NodeContext, Props> props)
        where TActor : ActorBase
    {
        var settings = NodeSettings.From(ConfigurationFactory.ParseString($"firecloud.node = {member}").WithFallback(Settings));
        _node = new NodeContext(settings, record: null, BootId, Logging.GetLogger(Sys, "node"), Time)
        {
            Shared = { ClusterId = ClusterId },
        };
        Peer[] peers =
        [
            .. Enumerable
                .Range(0, MemberCount)
                .Select(i => new Peer(
                    Replicas[i].Ref,
                    Coordinators[i].Ref,
                    MembershipActors[i].Ref,
                    ActorRefs.Nobody,
                    ActorRefs.Nobody
                )
                {
                    IsCongested = () => Congested.Contains(i),
                    IsSendingLargeFrame = () => Congested.Contains(i),
                }),
        ];
        _node.Shared.ResolvePeer = (_, slot) => peers[slot];
        _node.Shared.LocalPeer = peers[_node.Self];
        _actor = ActorOfAsTestActorRef<TActor>(props(_node), Parent.Ref);
        // Wait until Akka's EventStreamUnsubscriber has started watching the actor. Otherwise, the unsubscriber's thread could
        // process the test's messages, and they would no longer run synchronously on the test thread.
        var identities = CreateTestProbe();
        Sys.ActorSelection("/system/EventStreamUnsubscriber-*").Tell(new Identify(null), identities);
        identities.ExpectMsg<ActorIdentity>(identity => identity.Subject is not null);
        SetReachable(0, 1, 2, 3);
    }

    private protected Frame Encode(object message) => _node.Codec.Encode(message);

    /// <summary>Sends an unencoded message to the actor under test, as another actor on the same node would.</summary>
    private protected void SendLocal(object message, PeerProbe? from = null) => _actor.Tell(message, from?.Ref);

    /// <summary>
    /// Sends an encoded message to the actor under test, as a remote node would. The epoch defaults to the node's current epoch.
    /// </summary>
    private protected void SendRemote(object message, PeerProbe from, uint? epoch = null)
    {
        var codec = new Codec(MemberCount, shardCount: 1, epoch ?? Membership.Configuration.Epoch);
        _actor.Tell(new Frame(codec.Encode(message, ClusterId)), from.Ref);
    }

    /// <summary>Reports which members are reachable and voting, as the node's membership actor would.</summary>
    private protected void SetReachable(params int[] members) => SetView(NodeState.Voting, members);

    /// <summary>
    /// Notifies the actor under test of the local node's state and of the members that are reachable and voting.
    /// </summary>
    private protected void SetView(NodeState state, params int[] members)
    {
        var usable = MemberSet.Of(members);
        var epoch = Membership.Configuration.Epoch;
        SendLocal(
            new MembershipViewChanged(
                usable,
                Suspected: [],
                usable,
                state,
                ClusterId,
                Full: [],
                Store.Identity.Id,
                [],
                null,
                epoch
            )
            {
                Limits = _node.Settings.Limits,
            }
        );
    }

    /// <summary>Installs a membership on the node and notifies the actor under test, as the node's supervisor would.</summary>
    private protected void Install(ConfigurationRecord membership)
    {
        FollowMembership(membership);
        SendLocal(new ConfigurationInstalled(membership, new StoreOpened(Store, Store.EmptyReason)));
    }

    /// <summary>Switches the test probes to a new cluster configuration without notifying the actor under test.</summary>
    private protected void FollowMembership(ConfigurationRecord membership) => _node = _node.WithConfiguration(membership);

    /// <summary>
    /// Returns a copy of the member list in which the given member is replaced by a new node that joins in the next epoch.
    /// </summary>
    private protected Member[] MembersReplacing(int member)
    {
        Member[] members = [.. Membership.Configuration.Members];
        members[member] = new Member("node4", 1000) { JoinedInEpoch = Membership.Configuration.Epoch + 1 };
        return members;
    }

    /// <summary>Advances virtual time in steps of one millisecond, so that every timer fires exactly when it is due.</summary>
    private protected void Advance(int milliseconds)
    {
        for (var i = 0; i < milliseconds; i++)
            Time.Advance(TimeSpan.FromMilliseconds(1));
    }

    private protected static void ExpectNoMsgAt(params PeerProbe[] probes) => Array.ForEach(probes, p => p.ExpectNoMsg());

    private PeerProbe[] CreateProbes(string name) => [.. Enumerable.Range(0, MemberCount).Select(i => CreateProbe($"{name}{i}"))];

    private PeerProbe CreateProbe(string name) => new(CreateTestProbe(name), Decode);

    private object Decode(object message) =>
        message is not Frame frame ? message
        : _node.Codec.TryDecode(frame, out var decoded) ? decoded
        : throw new InvalidOperationException($"The frame is not a valid message of epoch {Membership.Configuration.Epoch}.");
}
