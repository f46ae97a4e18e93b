// LinksActor.cs - whom this node reaches and who votes: greets the other members, drives Formation and LinkView, listens to the
// transport, and tells the node's other actors. Also joins Akka.Cluster, which is advisory: see docs/architecture.md.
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

/// <summary>Greets the other members and keeps the view of them.</summary>
internal sealed class LinksActor : UntypedActor, IWithTimers
{
    /// <summary>Between two greetings of a member while all are there and none has written anything, milliseconds.</summary>
    private const int QuietHelloMs = 1000;

    private NodeContext _node;
    private readonly ulong _newClusterId = (ulong)Random.Shared.NextInt64(1, long.MaxValue); // if this node founds the cluster
    private Formation _formation;
    private readonly ILoggingAdapter _log = Context.GetLogger();
    private readonly Dictionary<Address, int> _byAddress = [];
    private readonly Newcomers _newcomers = new();
    private LinkView _view;
    private long _greetedMs;
    private uint _greetedBack;
    private IReadOnlyList<MemoryMark> _marks = []; // as they were when the others were greeted last
    private Protocol.Hello?[] _hellos; // by member: its last
    private LinksChanged? _last;
    private bool _isHeard = true; // whether all actors of this node have heard the last: one that began anew has not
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
                break; // the others hear it when they greet next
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

    // Who answered as a member of the epoch before has to answer again: it may not have adopted this one yet.
    private void OnAdopted(RecordAdopted adopted)
    {
        var (before, formation) = (_node.Configuration, _formation);
        var isNext = adopted.Record.Configuration.Epoch != before.Epoch;
        _node = _node.Next(adopted.Record);
        _isHeard = false;
        if (!isNext)
            return;
        _last = null;
        _log.Info("F201 The cluster has changed: {0}", _node.Configuration);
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

    // What a greeting tells of memories is what finds a folder from the past (protocol.md section 7), so one that has grown is
    // told with the next tick.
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

    // Who adopts an epoch first greets members that can't answer yet. When they can, they greet, and are greeted back at once.
    // Once in an epoch, or two that do not reach each other would greet without end.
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

    // Greetings tell who has not heard of a change yet.
    private void TellOrAsk(Frame frame)
    {
        if (Sender.IsNobody())
            return;
        object answer =
            Codec.EpochOf(frame.Bytes.Span) < _node.Configuration.Epoch
                ? new ConfigurationNews(_node.Record)
                : new ConfigurationQuestion(_node.Configuration.Epoch, _node.Record.Revision);
        Sender.Tell(_node.Encode(answer), Self); // nothing for another cluster's nodes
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
            _log.Warning("F202 {0} does not answer though datagrams pass; the session with it begins anew.", _node.Name(member));
            _ = UdpTransport.Manage(Context.System, new RenewSession(_node.Peers[member].Links.Path.Address));
        }
    }

    private AdminReply Bootstrap()
    {
        var why = _formation.TryBootstrap();
        return why is null
            ? new AdminReply(true, "The cluster is founded with the members that are there; the others join when they come.")
            : new AdminReply(false, why);
    }

    private void OnPeer(Address address, bool reachable)
    {
        if (!_byAddress.TryGetValue(address, out var member) || member == _node.Self)
            return;
        _view.SetPassing(member, reachable);
        _greetedMs = 0; // a first greeting may come before who is to read it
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
            // The others need not wait for their next greeting to ask this node for its vote.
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
                _log.Info("F203 Part of cluster {0:x}, voting.", now.ClusterId);
            else if (now.State == NodeState.Joining)
                _log.Info("F204 Founding member of cluster {0:x}.", now.ClusterId);
            else
                _log.Warning("F205 {0}", now.WhyNotVoting);
        }
        var changed = (_last?.Reachable ?? 1u << _node.Self) ^ now.Reachable;
        for (var i = 0; i < _node.Peers.Count; i++)
        {
            if ((changed >> i & 1) == 0)
                continue;
            var votes = _node.Configuration.Votes;
            var reached = votes.Of(now.Usable);
            var what = (now.Reachable >> i & 1) != 0 ? "can be reached" : "is silent";
            _log.Info("F206 {0} {1}; {2} of {3} votes needed are in reach.", _node.Name(i), what, reached, votes.Quorum);
        }
    }

    // Only the founder may begin a cluster of Akka's, at the founding or when all nodes were started again from their disks: then
    // it asks the others first, and only once it reaches a quorum of them, or an island would begin a second one (first-seed
    // trap). Everybody else asks the others, for ever.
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
