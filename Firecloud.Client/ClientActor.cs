// A remote client acts as its own gateway (see "At-most-once execution" in docs/protocol.md). The client keeps the ID, attempt
// number and ballots of each request, so that a request can be retried at another node without being applied twice.
//
// This actor hosts the Gateway and ReachabilityView state machines, which on a node are hosted by the coordinator actors and the
// MembershipActor.
using Akka.Actor;
using Firecloud.Client.Backup;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Timing;

namespace Firecloud.Client;

/// <summary>Sends a client's requests to the cluster nodes, and tracks which nodes are reachable.</summary>
internal sealed class ClientActor : UntypedActor, IWithTimers
{
    private const int MaxWaiting = 16384;
    private const int DeafAfterMs = 3000;
    private const int AskAllEvery = 8; // Measured in heartbeat rounds.
    private static readonly TimeSpan TickInterval = TimeSpan.FromMilliseconds(50);

    private readonly IReadOnlyList<Member> _contacts;
    private readonly string _systemName;
    private readonly TaskCompletionSource _connected;
    private readonly Action<Membership> _publish;
    private readonly GatewayLimits _limits;
    private readonly TimeProvider _time = Context.System.Time();
    private readonly ulong _client = RandomId.Draw();
    private readonly List<(PendingRequest Request, long DeadlineMs)> _waiting = [];
    private readonly Dictionary<Address, int> _byAddress = [];
    private Configuration? _configuration;
    private Gateway? _gateway;
    private HedgedGets? _hedges;
    private bool _looks;
    private SizeLimits? _sizes;
    private Codec _codec = new(Votes.MaxMembers, 65536);
    private IActorRef[] _nodes = [];
    private LinkView _links = new(0, -1, DeafAfterMs);
    private readonly Newcomers _newcomers = new();
    private uint _voting; // A bit mask of the members whose last heartbeat response reported that they can vote.
    // A bit mask of the members that are still warming up, which the gateway avoids if possible.
    private uint _settling;
    private ulong _serial;
    private long _lastGreetingMs = long.MinValue / 2;
    private uint _askedAfterEpoch;
    private int _greetings;
    private bool _flushing;

    public ClientActor(
        IReadOnlyList<Member> contacts,
        string systemName,
        GatewayLimits limits,
        TaskCompletionSource connected,
        Action<Membership> publish
    )
    {
        (_contacts, _systemName, _limits, _connected, _publish) = (contacts, systemName, limits, connected, publish);
    }

    public ITimerScheduler Timers { get; set; } = null!;

    private long NowMs => _time.MonotonicMs();

    private uint Serving => _links.Reachable & _voting;

    protected override void PreStart()
    {
        Context.System.EventStream.Subscribe(Self, typeof(PeerReachable));
        Context.System.EventStream.Subscribe(Self, typeof(PeerUnreachable));
        Context.System.EventStream.Subscribe(Self, typeof(PeerSuspected));
        Timers.StartPeriodicTimer(Tick.Instance, Tick.Instance, TimeSpan.Zero, TickInterval);
        FrameWays.Of(Context.System).Open(Self);
    }

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case PendingRequest request:
                Take(request);
                break;
            case CancelRequest cancel:
                Cancel(cancel.Pending);
                break;
            case RaiseFloors raise:
                _gateway?.RaiseFloors(raise.Floor);
                break;
            case Frame frame:
                OnFrame(frame);
                frame.Release();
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
            case Tick:
                OnTick();
                break;
            case Look:
                _looks = false;
                _hedges!.Look(NowMs);
                break;
            case Flush:
                _flushing = false;
                Send();
                return;
            // This case comes last, because an interface type test costs more than all the other tests.
            case IReadOnlyList<PendingRequest> batch:
                foreach (var each in batch)
                    Take(each);
                break;
            default:
                Unhandled(message);
                return;
        }
        LookAgain();
        if (_flushing || _gateway is null)
            return;
        _flushing = true;
        // After a response, defer the flush through the thread pool. The continuations of the completed calls are queued first
        // and often submit new requests, which are then sent in one batch.
        if (message is Frame)
        {
            ThreadPool.UnsafeQueueUserWorkItem(static self => self.Tell(Flush.Instance, ActorRefs.NoSender), Self, false);
        }
        else
            Self.Tell(Flush.Instance, ActorRefs.NoSender);
    }

    protected override void PostStop()
    {
        FrameWays.Of(Context.System).Close(Self);
        foreach (var (request, _) in _waiting)
        {
            request.Complete(OperationResult.Refused(RefusalReason.NotReady, "The client was closed. Nothing was written."));
        }
        _gateway?.Close("The client was closed.");
    }

    private void Take(PendingRequest request)
    {
        if (_sizes?.Violation(request.Key, request.Operation.Value?.Length ?? 0) is { } wrong)
        {
            request.Complete(OperationResult.Refused(RefusalReason.BadRequest, wrong));
        }
        else if (request.Operation.Wrong is { } unfit)
        {
            request.Complete(OperationResult.Refused(RefusalReason.BadRequest, $"{unfit} Nothing was written."));
        }
        else if (_gateway is not null)
        {
            _gateway.Submit(request);
            if (request is ClientCall { IsAnswered: false, Operation.IsGet: true } get)
                _hedges!.Add(get, NowMs);
        }
        else if (_waiting.Count >= MaxWaiting)
        {
            request.Complete(
                OperationResult.Refused(
                    RefusalReason.Busy,
                    $"{MaxWaiting} requests are already waiting for the client to connect to a node. Nothing was written. Try again later."
                )
            );
        }
        else
        {
            _waiting.Add((request, NowMs + request.TimeoutMs));
        }
    }

    private void Cancel(PendingRequest request)
    {
        _gateway?.Cancel(request);
        if (_waiting.RemoveAll(w => w.Request == request) > 0)
        {
            request.Complete(OperationResult.Refused(RefusalReason.Cancelled, "The operation was cancelled. Nothing was written."));
        }
    }

    private void OnFrame(Frame frame)
    {
        object message;
        try
        {
            message = _codec.Decode(frame.Bytes.Span);
        }
        catch (MalformedBytesException)
        {
            return; // Ignore frames that cannot be decoded.
        }
        if (message is ConfigurationReply reply && IsFrom(reply))
            OnConfiguration(reply);
        else if (message is ReplyBatch batch && IsFrom(batch.From))
        {
            foreach (var each in batch.Replies)
            {
                _gateway!.OnReply(batch.From, each);
                AskAfter(each.Ballot, batch.From);
            }
        }
        else if (message is AnnouncementBatch news && IsFrom(news.From))
        {
            foreach (var each in news.Announcements)
            {
                _gateway!.OnAnnouncement(news.From, each);
                AskAfter(each.Ballot, news.From);
            }
        }
    }

    // Requests the current configuration if a ballot belongs to a newer epoch, because the membership has then changed since the
    // client last received it.
    private void AskAfter(Ballot ballot, int member)
    {
        if (ballot.Epoch <= _configuration!.Epoch || ballot.Epoch <= _askedAfterEpoch)
            return;
        _askedAfterEpoch = ballot.Epoch;
        Greet(member);
    }

    // Checks that the current message really comes from the given member. Any process with the client secret can send messages to
    // this actor, so the member index in a message is checked against the sender address that the transport has authenticated.
    private bool IsFrom(int member) => _byAddress.TryGetValue(Sender.Path.Address, out var sender) && sender == member;

    private bool IsFrom(ConfigurationReply reply) =>
        _gateway is not null
            ? _byAddress.ContainsKey(Sender.Path.Address)
            : _contacts.Any(contact => Remote(contact).Path.Address == Sender.Path.Address);

    private void OnConfiguration(ConfigurationReply reply)
    {
        if ((_configuration is null || reply.Epoch > _configuration.Epoch) && !TryLearn(reply))
            return;
        if (!IsFrom(reply.From))
            return;
        if (!_links.Answered(reply.From))
            return;
        _voting = reply.Ready ? _voting | 1u << reply.From : _voting & ~(1u << reply.From);
        Steer();
        _connected.TrySetResult();
        var now = NowMs;
        foreach (var (request, deadlineMs) in _waiting)
        {
            if (deadlineMs > now)
                Take(request);
            else
                RefuseLate(request);
        }
        _waiting.Clear();
    }

    private bool TryLearn(ConfigurationReply reply)
    {
        if (ClusterView.ConfigurationOf(reply) is not { } configuration)
            return false;
        var (before, links, voting) = (_configuration, _links, _voting);
        _configuration = configuration;
        _codec = new Codec(Votes.MaxMembers, configuration.Shards);
        _sizes = new SizeLimits(reply.MaxKey, reply.MaxValue);
        _nodes = [.. configuration.Members.Select(m => m == Member.Nobody ? ActorRefs.Nobody : Remote(m))];
        (_links, _voting) = (new LinkView(_nodes.Length, -1, DeafAfterMs), 0);
        _byAddress.Clear();
        for (var i = 0; i < _nodes.Length; i++)
        {
            if (configuration.Members[i] == Member.Nobody)
                continue;
            _byAddress[_nodes[i].Path.Address] = i;
            // The transport reports each session only once, so the new view must be initialized with the existing sessions.
            if (PeerDirectory.Of(Context.System).IsReachable(_nodes[i].Path.Address))
                _links.SetPassing(i, true);
            // Carry over the reachability and voting state of each reachable member that keeps its slot in the new configuration.
            if (
                before is null
                || i >= before.Members.Count
                || !before.Members[i].IsAt(configuration.Members[i])
                || !links.Reaches(i)
            )
                continue;
            _links.Answered(i);
            _voting |= voting & 1u << i;
        }
        if (_gateway is null)
        {
            _gateway = new Gateway(configuration, -1, _client, _limits, new Random((int)_client));
            _hedges = new HedgedGets(_gateway);
        }
        else
            _gateway.Adopt(configuration);
        _gateway.OnTick(NowMs);
        Steer();
        return true;
    }

    private void OnPeer(Address address, bool reachable)
    {
        if (!_byAddress.TryGetValue(address, out var member))
            return;
        _links.SetPassing(member, reachable);
        if (reachable)
            Greet(member);
        else
            Steer();
    }

    private void OnSuspicion(PeerSuspected peer)
    {
        if (!_byAddress.TryGetValue(peer.Peer, out var member))
            return;
        _links.SetSuspected(member, peer.Suspected);
        Steer();
    }

    // Updates the set of members that the gateway may send to. If no voting member is reachable, the gateway uses a non-voting
    // member, which forwards the request or returns the reason for refusing it.
    private void Steer()
    {
        _settling = Settling();
        _gateway!.SetReachable(Serving != 0 ? Serving : _links.Reachable, _links.Suspected | _settling);
        _publish(Membership.Of(MembersByHealth().Select(m => _configuration!.Members[m]), _sizes));
    }

    // Orders the members so that serving and unsuspected ones come first. Ties are broken by a hash of the client ID, so that
    // different clients send their watches and scans to different members.
    private IEnumerable<int> MembersByHealth() =>
        Enumerable
            .Range(0, _nodes.Length)
            .OrderByDescending(m => Serving >> m & 1)
            .ThenBy(m => _links.Suspected >> m & 1)
            .ThenBy(m => HashCode.Combine(_client, m));

    private uint Settling() => _newcomers.Among(Serving, _links.Suspected, _configuration!.Votes, NowMs);

    private void OnTick()
    {
        var now = NowMs;
        _gateway?.OnTick(now);
        if (_gateway is not null && Settling() != _settling)
            Steer();
        foreach (var (request, _) in _waiting.Where(w => w.DeadlineMs <= now))
            RefuseLate(request);
        _waiting.RemoveAll(w => w.DeadlineMs <= now);
        if (now - _lastGreetingMs < 250)
            return;
        _lastGreetingMs = now;
        if (_gateway is null)
        {
            foreach (var contact in _contacts)
                Greet(Remote(contact));
            return;
        }
        var isDue = ++_greetings % AskAllEvery == 0;
        // A client normally learns of a new epoch from the ballots in responses, but an idle client receives none. Send a
        // periodic heartbeat to one member at a time, so that an idle client also discovers added members.
        if (isDue)
            Greet(_nodes[_greetings / AskAllEvery % _nodes.Length]);
        // While any member is not serving, periodically send a heartbeat to all members. That member may have been removed from
        // the cluster, and only the other members can report the removal.
        var isAnyAway = Serving != _configuration!.Votes.AllMembers && isDue;
        var isBehind = isAnyAway || _askedAfterEpoch > _configuration.Epoch;
        for (var member = 0; member < _nodes.Length; member++)
            if ((isBehind || (Serving >> member & 1) == 0) && !_nodes[member].IsNobody())
                Greet(member);
        RenewDeafLinks(now);
    }

    private void RenewDeafLinks(long now)
    {
        var deaf = _links.TakeDeaf(now);
        if (deaf == 0)
            return;
        Steer();
        for (var member = 0; member < _nodes.Length; member++)
        {
            if ((deaf >> member & 1) != 0)
                _ = UdpTransport.Manage(Context.System, new RenewSession(_nodes[member].Path.Address));
        }
    }

    private void Greet(int member)
    {
        Greet(_nodes[member]);
        _links.Asked(member, NowMs);
    }

    private void Greet(IActorRef node) => node.Tell(new Frame(_codec.Encode(new ConfigurationRequest())), Self);

    private void RefuseLate(PendingRequest request) =>
        request.Complete(
            OperationResult.Refused(
                RefusalReason.TimedOut,
                $"None of the nodes {string.Join(", ", _contacts)} responded within {request.TimeoutMs} ms. "
                    + "Nothing was written. Check the node addresses."
            )
        );

    private void Send()
    {
        for (var member = 0; member < _nodes.Length; member++)
        {
            foreach (var part in Batching.Cut(_gateway!.Take(member), 48 * 1024))
            {
                var batch = new RequestBatch(_client, ++_serial, part);
                new OutgoingFrame(_codec.EncodeToSpan(batch)).SendTo(_nodes[member], Self);
            }
        }
    }

    private void LookAgain()
    {
        if (_looks || _hedges is not { MayBeLate: true })
            return;
        _looks = true;
        Timers.StartSingleTimer(Look.Instance, Look.Instance, TimeSpan.FromMilliseconds(HedgedGets.AfterMs / 2));
    }

    private IActorRef Remote(Member member)
    {
        var address = new Address("akka.udp", _systemName, member.Host, member.Port);
        var path = new RootActorPath(address) / "user" / ActorNames.Node / ActorNames.Clients;
        return FrameWays.Of(Context.System).To(((ExtendedActorSystem)Context.System).Provider.ResolveActorRef(path));
    }

    private sealed class Look
    {
        public static readonly Look Instance = new();
    }
}
