// This actor hosts the ClusterBootstrap and ReachabilityView state machines. The actor also joins Akka.Cluster, whose membership
// is advisory only (see docs/architecture.md).
using Akka.Actor;
using Akka.Cluster;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Actors.Shared;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Node;

/// <summary>
/// Exchanges heartbeats with the other members, tracks which members are reachable and can vote, and publishes that view to the
/// node's other actors.
/// </summary>
internal sealed class LinksActor : UntypedActor, IWithTimers
{
    /// <summary>
    /// The heartbeat interval, in milliseconds, that applies while all members are reachable and voting and no member has written
    /// new data.
    /// </summary>
    private const int QuietHelloMs = 1000;

    private NodeContext _node;
    // This ID is used only if this node bootstraps the cluster.
    private readonly ulong _newClusterId = (ulong)Random.Shared.NextInt64(1, long.MaxValue);
    private Formation _formation;
    private readonly ILoggingAdapter _log = Context.GetLogger();
    private readonly Dictionary<Address, int> _byAddress = [];
    private readonly Newcomers _newcomers = new();
    private LinkView _view;
    private long _greetedMs;
    private uint _greetedBack;
    // These are the store watermarks that were sent with the previous heartbeat.
    private IReadOnlyList<MemoryMark> _marks = [];
    private Protocol.Hello?[] _hellos; // Holds the most recent heartbeat from each member, by member index.
    private LinksChanged? _last;
    // False if the view must be published again because the local actors have discarded their copy.
    private bool _isHeard = true;
    private bool _joined;

    public LinksActor(NodeContext node, StoreOpened store)
    {
        _node = node;
        (_view, _hellos) = LookAnew();
        _formation = Begin(store);
    }

    public ITimerScheduler Timers { get; set; } = null!;

    private long NowMs => _node.Time.MonotonicMs();

    protected override void PreStart()
    {
        Context.System.EventStream.Subscribe(Self, typeof(PeerReachable));
        Context.System.EventStream.Subscribe(Self, typeof(PeerUnreachable));
        Context.System.EventStream.Subscribe(Self, typeof(PeerSuspected));
        NameMembers();
        Timers.StartPeriodicTimer(Tick.Instance, Tick.Instance, TimeSpan.Zero, TimeSpan.FromMilliseconds(_node.Settings.HelloMs));
    }

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case Tick:
                GreetIfDue();
                RenewDeafLinks();
                break;
            case Frame frame:
                OnFrame(frame);
                break;
            case RecordAdopted adopted:
                OnAdopted(adopted);
                break;
            case Recovered recovered:
                _formation.OnRecovered(recovered.Progress);
                break;
            case StoreOpened opened:
                _formation = Begin(opened);
                break;
            case ClusterKept:
                _formation.OnKept();
                break;
            case StoreFailed failed:
                _formation.OnStoreFailed(failed.Reason);
                break;
            case DiskChanged disk:
                _formation.SetFull(disk.Full);
                break; // The other members learn of the change from the next heartbeat response.
            case AdminRequest { Order: AdminOrder.Bootstrap }:
                Sender.Tell(Bootstrap(), Self);
                break;
            case PeerReachable peer:
                OnPeer(peer.Peer, true);
                break;
            case PeerUnreachable peer:
                OnPeer(peer.Peer, false);
                break;
            case PeerSuspected peer:
                OnSuspicion(peer);
                break;
            default:
                Unhandled(message);
                break;
        }
        Publish();
    }

    private (LinkView View, Protocol.Hello?[] Hellos) LookAnew() =>
        (
            new LinkView(_node.Configuration.Members.Count, _node.Self, _node.Settings.DeafAfterMs),
            new Protocol.Hello?[_node.Configuration.Members.Count]
        );

    private void NameMembers()
    {
        _byAddress.Clear();
        for (var i = 0; i < _node.Peers.Count; i++)
        {
            if (_node.Peers[i] == Peer.Nobody)
                continue;
            var address = _node.Peers[i].Links.Path.Address;
            _byAddress[address] = i;
            // The transport reports each session only once. A new reachability view must therefore be initialized with the
            // existing sessions, or a session with an unresponsive member would never be reset.
            if (PeerDirectory.Of(Context.System).IsReachable(address))
                _view.SetPassing(i, true);
        }
    }

    // A new epoch resets the reachability view, because a member that responded in the previous epoch may not have installed the
    // new configuration yet.
    private void OnAdopted(RecordAdopted adopted)
    {
        var (before, formation) = (_node.Configuration, _formation);
        var isNext = adopted.Record.Configuration.Epoch != before.Epoch;
        _node = _node.Next(adopted.Record);
        _isHeard = false;
        if (!isNext)
            return;
        _last = null;
        _log.Info("F201 The cluster configuration has changed: {Configuration}", _node.Configuration);
        (_view, _hellos) = LookAnew();
        _greetedBack = 0;
        NameMembers();
        _formation = Begin(adopted.Store);
        var same = 0u;
        for (var i = 0; i < Math.Min(before.Members.Count, _node.Configuration.Members.Count); i++)
            same |= _node.Configuration.Members[i].HasMemoryOf(before.Members[i]) ? 1u << i : 0;
        _formation.GoOnFrom(formation, same);
        _greetedMs = 0;
        GreetIfDue();
    }

    private Formation Begin(StoreOpened store)
    {
        var formation = new Formation(
            _node.Self,
            store.Identity,
            store.WhyEmpty,
            NodeSettings.Fingerprint(_node.Configuration),
            _node.Configuration.Votes,
            _newClusterId,
            store.SyncedBatch,
            store.Lives
        )
        {
            HasChanged = _node.Configuration.Epoch > Configuration.FirstEpoch,
        };
        _node.Counters.Marks = formation.Marks;
        return formation;
    }

    // Heartbeats carry the store watermarks, which stale-store detection depends on. A watermark that has advanced is therefore
    // sent on the next tick, even if the cluster is otherwise idle.
    private void GreetIfDue()
    {
        var marks = _formation.Greet().Marks;
        var isWhole = (_view.Reachable & _formation.Voting) == _node.Configuration.Votes.AllMembers;
        if (isWhole && NowMs - _greetedMs < QuietHelloMs && marks.SequenceEqual(_marks))
            return;
        (_marks, _greetedMs) = (marks, NowMs);
        for (var member = 0; member < _node.Peers.Count; member++)
        {
            if (member != _node.Self && _node.Peers[member] != Peer.Nobody)
                Greet(member);
        }
    }

    private void Greet(int member)
    {
        _node.Peers[member].Links.Tell(_node.EncodeForAll(_formation.Greet()), Self);
        _view.Asked(member, NowMs);
    }

    // Sends an immediate heartbeat to an unreachable member whose heartbeat has arrived, because the member may have only just
    // installed the current epoch. This happens once per member and epoch, so that two members cannot trigger each other
    // indefinitely.
    private void GreetBack(int member)
    {
        if (((_view.Reachable | _greetedBack) >> member & 1) != 0)
            return;
        _greetedBack |= 1u << member;
        Greet(member);
    }

    private void Answer(Protocol.Hello hello)
    {
        _hellos[hello.From] = hello;
        _node.Peers[hello.From].Links.Tell(_node.EncodeForAll(_formation.OnHello(hello)), ActorRefs.NoSender);
    }

    // Handles a frame from a different epoch. A sender with an older epoch receives the local configuration, and a sender with a
    // newer epoch is asked for its configuration.
    private void TellOrAsk(Frame frame)
    {
        if (Sender.IsNobody())
            return;
        object answer =
            Codec.EpochOf(frame.Bytes.Span) < _node.Configuration.Epoch
                ? new ConfigurationNews(_node.Record)
                : new ConfigurationQuestion(_node.Configuration.Epoch, _node.Record.Revision);
        // The frame carries the cluster ID, so that nodes of another cluster ignore it.
        Sender.Tell(_node.Encode(answer), Self);
    }

    private void OnFrame(Frame frame)
    {
        if (_node.IsOfOtherEpoch(frame))
        {
            TellOrAsk(frame);
            return;
        }
        if (!_node.TryDecode(frame, out var message))
        {
            _node.Counters.CountBadFrame();
            return;
        }
        switch (message)
        {
            case ConfigurationNews news:
                var isMember = news.Record.Configuration.Has(_node.Settings.Address, _node.Self);
                _formation.Uninvited = isMember ? null : MemberChange.Members(news.Record.Configuration);
                Context.Parent.Tell(message, Self);
                break;
            case ConfigurationQuestion question when _node.Record.IsNewerThan(question.Epoch, question.Revision):
                Sender.Tell(_node.Encode(new ConfigurationNews(_node.Record)), Self);
                break;
            case ConfigurationQuestion:
                break;
            case Protocol.Hello hello when hello.From != _node.Self:
                Answer(hello);
                GreetBack(hello.From);
                break;
            case Welcome welcome when welcome.From != _node.Self:
                _view.Answered(welcome.From);
                _formation.OnWelcome(welcome);
                if (_formation.Outdated is not { } reason)
                    break;
                _node.Peers[_node.Self].Replica.Tell(new MemoryOutdated(_formation.Memory, reason), Self);
                break;
            default:
                _node.Counters.CountBadFrame();
                break;
        }
    }

    private void RenewDeafLinks()
    {
        var deaf = _view.TakeDeaf(NowMs);
        for (var member = 0; member < _node.Peers.Count; member++)
        {
            if ((deaf >> member & 1) == 0)
                continue;
            _log.Warning("F202 {Member} does not respond to heartbeats although its datagrams arrive. Resetting the session.", _node.Name(member));
            _ = UdpTransport.Manage(Context.System, new RenewSession(_node.Peers[member].Links.Path.Address));
        }
    }

    private AdminReply Bootstrap()
    {
        var why = _formation.TryBootstrap();
        return why is null
            ? new AdminReply(true, "The cluster was bootstrapped with the reachable members. The other members will join when they start.")
            : new AdminReply(false, why);
    }

    private void OnPeer(Address address, bool reachable)
    {
        if (!_byAddress.TryGetValue(address, out var member) || member == _node.Self)
            return;
        _view.SetPassing(member, reachable);
        // Send another heartbeat on the next tick, because the first one may arrive before the receiving actor has started.
        _greetedMs = 0;
        if (reachable)
            Greet(member);
    }

    private void OnSuspicion(PeerSuspected peer)
    {
        if (!_byAddress.TryGetValue(peer.Peer, out var member) || member == _node.Self)
            return;
        _view.SetSuspected(member, peer.Suspected);
    }

    private void Publish()
    {
        var why = _formation.WhyNotVoting(_node.Name);
        var usable = _view.Reachable & _formation.Voting;
        var now = new LinksChanged(
            _view.Reachable,
            _view.Suspected,
            _formation.Voting,
            _formation.State,
            _formation.ClusterId,
            _formation.Full,
            _formation.Memory,
            _formation.Founders,
            why,
            _node.Configuration.Epoch
        )
        {
            New = _newcomers.Among(usable, _view.Suspected, _node.Configuration.Votes, NowMs),
        };
        if (now == _last && _isHeard)
            return;
        _isHeard = true;
        if (now.State == NodeState.Voting && _last?.State is not NodeState.Voting)
        {
            // Respond to the most recent heartbeats again, so that the other members learn immediately that this node can vote.
            foreach (var hello in _hellos)
                if (hello is not null)
                    Answer(hello);
        }
        Log(now);
        _node.ClusterId = now.ClusterId;
        _last = now;
        var own = _node.Peers[_node.Self];
        own.Replica.Tell(now, Self);
        own.Coordinator.Tell(now, Self);
        Context.Parent.Tell(now, Self);
        if (_formation.State != NodeState.Waiting && _node.Settings.JoinsCluster)
            JoinCluster(now);
    }

    private void Log(LinksChanged now)
    {
        if (now.State != _last?.State)
        {
            if (now.State == NodeState.Voting)
                _log.Info("F203 This node is a voting member of cluster {ClusterId:x}.", now.ClusterId);
            else if (now.State == NodeState.Joining)
                _log.Info("F204 This node is an initial member of cluster {ClusterId:x}.", now.ClusterId);
            else
                _log.Warning("F205 {Reason}", now.WhyNotVoting);
        }
        var changed = (_last?.Reachable ?? 1u << _node.Self) ^ now.Reachable;
        for (var i = 0; i < _node.Peers.Count; i++)
        {
            if ((changed >> i & 1) == 0)
                continue;
            var votes = _node.Configuration.Votes;
            var reached = votes.Of(now.Usable);
            var what = (now.Reachable >> i & 1) != 0 ? "reachable" : "unreachable";
            _log.Info("F206 {Member} is {Reachability}. Reachable votes: {ReachableVotes}, required: {RequiredVotes}.", _node.Name(i), what, reached, votes.Quorum);
        }
    }

    // Only the bootstrap node (member 0) may create a new Akka cluster, either during bootstrap or after all nodes have
    // restarted. After a restart, the bootstrap node waits for a quorum and contacts the other members first, because an isolated
    // first seed node would create a second cluster. All other nodes keep trying to join an existing cluster.
    private void JoinCluster(LinksChanged now)
    {
        if (_joined)
            return;
        var others = _node.Others.Select(p => p.Links.Path.Address);
        var cluster = Cluster.Get(Context.System);
        if (_node.Self != 0 || now.State == NodeState.LostMemory)
            cluster.JoinSeedNodes(others);
        else if (now.State == NodeState.Joining)
            cluster.Join(cluster.SelfAddress);
        else if (!_node.Configuration.Votes.IsQuorum(now.Usable))
            return;
        else
            cluster.JoinSeedNodes([cluster.SelfAddress, .. others]);
        _joined = true;
    }
}
