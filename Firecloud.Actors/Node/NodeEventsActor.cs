// The events actor publishes node events on the event stream. NodeActor forwards all of its messages.
//
//   Receives                From              Sends
//   Subscribe               the node          the current state as events, to the subscriber
//   ConfigurationInstalled  ReplicaActor      MembershipChanged
//   MembershipViewChanged   MembershipActor   VotingStateChanged, MemberReachable, MemberUnreachable, QuorumChanged
//   ShardsOwned             CoordinatorActor  ShardOwnershipChanged
using Akka.Actor;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Node;

/// <summary>Converts the node's internal notifications to <see cref="INodeEvent"/>s and publishes the changes.</summary>
/// <remarks>
/// Only this actor publishes node events. A new subscriber therefore receives the current state and then every later change, with
/// no gap in between.
/// </remarks>
internal sealed class NodeEventsActor : UntypedActor
{
    private readonly int _self;
    private Configuration _configuration;
    private string[] _reachable = [];
    private VotingStateChanged _state = new(VotingState.Waiting);
    private QuorumChanged _quorum;
    private ShardOwnershipChanged _ownership = new([]);

    public NodeEventsActor(Configuration configuration, int self)
    {
        _configuration = configuration;
        _self = self;
        _quorum = new QuorumChanged(0, configuration.Votes.Quorum);
    }

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case Subscribe subscribe:
                foreach (var current in GetCurrentState())
                    subscribe.Subscriber.Tell(current, ActorRefs.NoSender);
                Context.System.EventStream.Subscribe(subscribe.Subscriber, typeof(INodeEvent));
                break;
            case ConfigurationInstalled installed:
                OnConfiguration(installed.Record.Configuration);
                break;
            case MembershipViewChanged view:
                OnMembershipViewChanged(view);
                break;
            case ShardsOwned owned:
                _ownership = new ShardOwnershipChanged(owned.Shards);
                Publish(_ownership);
                break;
            default:
                Unhandled(message);
                break;
        }
    }

    private static void Publish(INodeEvent change) => Context.System.EventStream.Publish(change);

    private static void PublishIfChanged<T>(ref T last, T current)
        where T : INodeEvent
    {
        if (current.Equals(last))
            return;
        last = current;
        Publish(current);
    }

    private static VotingState ToVotingState(NodeState state) =>
        state switch
        {
            NodeState.Voting => VotingState.Voting,
            NodeState.Recovering => VotingState.Recovering,
            NodeState.StoreFailed => VotingState.Failed,
            _ => VotingState.Waiting,
        };

    private INodeEvent[] GetCurrentState() =>
        [CreateMembershipEvent(), _state, .. _reachable.Select(address => new MemberReachable(address)), _quorum, _ownership];

    private MembershipChanged CreateMembershipEvent() =>
        new(_configuration.Epoch, _configuration.Votes.AllMembers.ToDictionary(GetAddress, i => _configuration.Votes[i]));

    private void OnConfiguration(Configuration configuration)
    {
        if (configuration.Epoch == _configuration.Epoch)
            return;
        _configuration = configuration;
        Publish(CreateMembershipEvent());
    }

    private void OnMembershipViewChanged(MembershipViewChanged view)
    {
        // Ignore a view from another epoch, because its member indexes may refer to different members.
        if (view.Epoch != _configuration.Epoch)
            return;
        PublishIfChanged(ref _state, new VotingStateChanged(ToVotingState(view.State)));
        string[] reachable =
        [
            .. (view.Reachable & MemberSet.FirstN(_configuration.Members.Count)).Without(_self).Select(GetAddress),
        ];
        foreach (var address in _reachable.Except(reachable))
            Publish(new MemberUnreachable(address));
        foreach (var address in reachable.Except(_reachable))
            Publish(new MemberReachable(address));
        _reachable = reachable;
        PublishIfChanged(
            ref _quorum,
            new QuorumChanged(_configuration.Votes.CountVotes(view.Usable), _configuration.Votes.Quorum)
        );
    }

    private string GetAddress(int slot) => _configuration.Members[slot].ToString();

    /// <summary>Requests the current state as events, followed by all later changes.</summary>
    /// <param name="Subscriber">The actor that receives the events.</param>
    internal sealed record Subscribe(IActorRef Subscriber);
}
