// A remote client acts as its own gateway (see "At-most-once execution" in docs/internals/protocol.md). The client keeps the ID,
// attempt number and ballots of each request, so that a request can be retried at another node without being applied twice.
//
// This actor hosts the Gateway and ReachabilityView state machines, which on a node are hosted by the coordinator actors and the
// MembershipActor.
using System.Diagnostics;
using Akka.Actor;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Common;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Timing;

namespace Firecloud.Client;

/// <summary>Sends a client's requests to the cluster nodes, and tracks which nodes are reachable.</summary>
internal sealed class ClientActor : UntypedActor, IWithTimers
{
    private const int FrameBytes = 48 * 1024;
    private const int UnresponsiveAfterMs = 3000;
    private const int RoundsPerRefresh = 8; // The number of heartbeat rounds between two configuration refreshes.
    private static readonly TimeSpan TickInterval = TimeSpan.FromMilliseconds(50);

    private readonly SeedNodes _seeds;
    private readonly RemoteActors _remoteActors;
    private readonly TaskCompletionSource _connected;
    private readonly Action<Membership> _publish;
    private readonly ClientLog _log;
    private readonly GatewayLimits _limits;
    private readonly TimeProvider _time = Context.System.Time();
    private readonly ulong _clientId = RandomId.Next();
    private readonly UnsentRequests _awaitingConnection;
    private readonly Dictionary<Address, int> _byAddress = [];
    private readonly RequestReporter _reporter;
    private Configuration? _configuration;
    private Gateway? _gateway;
    private CellLinks? _otherCells;
    private HedgedGets? _hedges;
    private bool _isHedgeCheckScheduled;
    private SizeLimits? _sizeLimits;
    private ClientRights _rights = ClientRights.Unrestricted;
    private Codec _codec = new(Votes.MaxMembers, 65536);
    private IActorRef[] _nodes = [];
    private ReachabilityView _reachability = new(0, -1, UnresponsiveAfterMs);
    private readonly WarmingUpMembers _warmingUpMembers = new();
    private MemberSet _voting; // The members whose last heartbeat response reported that they can vote.
    private MemberSet _usable; // The members that may receive other messages than heartbeats. See SeedNodes.

    // The members that have recently become available. The gateway prefers other members while these warm up.
    private MemberSet _warmingUp;
    private long _lastHeartbeatMs = long.MinValue / 2;
    private uint _requestedEpoch;
    private int _heartbeatRounds;
    private bool _isFlushScheduled;

    public ClientActor(
        IReadOnlyList<Member> seeds,
        string systemName,
        GatewayLimits limits,
        TaskCompletionSource connected,
        Action<Membership> publish,
        ClientLog log
    )
    {
        (_limits, _connected, _publish, _log) = (limits, connected, publish, log);
        _awaitingConnection = new UnsentRequests(ClientSystem.GetConnectRemedy(Context.System.Settings.Config, systemName));
        _remoteActors = new RemoteActors(Context.System, systemName, $"user/{ActorNames.Node}/{ActorNames.Clients}");
        (_seeds, _reporter) = (new SeedNodes(Context.System, seeds, log), new RequestReporter(SendReport));
    }

    public ITimerScheduler Timers { get; set; } = null!;

    private long NowMs => _time.MonotonicMs();

    private MemberSet ReachableMembers => IsHomeRemoved ? [] : _reachability.Reachable & _usable;

    private MemberSet ServingMembers => ReachableMembers & _voting;

    private bool IsHomeRemoved => _otherCells is { IsHomeRemoved: true };

    protected override void PreStart()
    {
        Context.System.EventStream.Subscribe(Self, typeof(PeerReachable));
        Context.System.EventStream.Subscribe(Self, typeof(PeerUnreachable));
        Context.System.EventStream.Subscribe(Self, typeof(PeerSuspected));
        Timers.StartPeriodicTimer(Tick.Instance, Tick.Instance, TimeSpan.Zero, TickInterval);
        FrameFastPath.For(Context.System).Register(Self);
    }

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case PendingRequest request:
                SubmitRequest(request);
                break;
            case CancelRequest cancel:
                _gateway?.Cancel(cancel.Pending);
                _awaitingConnection.Cancel(cancel.Pending);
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
            case SeedDiscovered discovered:
                _seeds.OnDiscovered(discovered);
                if (_gateway is not null)
                    UpdateRouting();
                if (discovered.Node is { } node && (_gateway is null || IsMember(node, _configuration!.Votes.AllMembers)))
                    SendHeartbeat(ResolveMember(node));
                break;
            case MapRefresh refresh:
                SendHeartbeat(ResolveMember(refresh.Node));
                break;
            case CompletedRequest completed:
                _reporter.Add(completed);
                return;
            case Tick:
                OnTick();
                break;
            case HedgeCheck:
                _isHedgeCheckScheduled = false;
                _hedges!.Poll(NowMs);
                break;
            case Flush:
                _isFlushScheduled = false;
                SendPendingRequests();
                return;
            // This case comes last, because an interface type test costs more than all the other tests.
            case IReadOnlyList<PendingRequest> batch:
                foreach (var item in batch)
                    SubmitRequest(item);
                break;
            default:
                Unhandled(message);
                return;
        }
        ScheduleHedgeCheck();
        if (_isFlushScheduled || _gateway is null)
            return;
        _isFlushScheduled = true;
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
        FrameFastPath.For(Context.System).Unregister(Self);
        _awaitingConnection.Close();
        _gateway?.Close("The client was closed.");
        SendReports();
    }

    private void SubmitRequest(PendingRequest request)
    {
        if (_sizeLimits?.ValidateRequest(request.Key, request.Operation) is { } sizeError)
            request.Complete(OperationResult.Refused(RefusalCode.BadRequest, sizeError));
        else if (request.Operation.ValidationError is { } validationError)
            request.Complete(OperationResult.Refused(RefusalCode.BadRequest, $"{validationError} Nothing was written."));
        else if (_gateway is not null)
        {
            request.ReceivedTimestamp = Stopwatch.GetTimestamp();
            _gateway.Submit(request);
            if (request is ClientCall { IsCompleted: false, Operation.IsGet: true } get)
                _hedges!.Add(get, NowMs);
        }
        else
            _awaitingConnection.Add(request, NowMs);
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
        if (_otherCells is { Placement.HasOtherCells: true } && _otherCells.TryHandle(ToMember(Sender.Path.Address), message))
            return;
        if (message is ConfigurationReply reply && IsFrom(reply))
        {
            if (_otherCells?.TryHandleReusedAddress(reply) == true)
                return;
            var isOnlyNode = ReachableMembers.All(IsFrom) && _otherCells?.IsContradictedByOtherCell(reply) != true;
            var previousId = _seeds.ClusterId;
            if (_seeds.Verify(Sender.Path.Address, Codec.PeekClusterId(frame.Bytes.Span), isOnlyNode))
                OnConfiguration(reply, isRecreated: previousId != 0 && previousId != _seeds.ClusterId);
            else if (_gateway is not null)
                UpdateRouting();
        }
        else if (message is ReplyBatch batch && IsFrom(batch.From))
        {
            foreach (var item in batch.Replies)
            {
                _gateway!.OnReply(batch.From, item);
                RefreshIfNewerEpoch(item.Ballot, batch.From);
            }
            if (batch.HasMovedKeys)
                SendHeartbeat(batch.From);
        }
        else if (message is AnnouncementBatch announcements && IsFrom(announcements.From))
        {
            foreach (var item in announcements.Announcements)
            {
                _gateway!.OnAnnouncement(announcements.From, item);
                RefreshIfNewerEpoch(item.Ballot, announcements.From);
            }
        }
    }

    // Requests the current configuration if the ballot's epoch is higher than the epoch of the client's configuration. A higher
    // epoch means that the client has missed a membership change.
    private void RefreshIfNewerEpoch(Ballot ballot, int member)
    {
        if (ballot.Epoch <= _configuration!.Epoch || ballot.Epoch <= _requestedEpoch)
            return;
        _requestedEpoch = ballot.Epoch;
        SendHeartbeat(member);
    }

    // Returns true if the current message comes from the given member, according to the sender address that the transport
    // authenticated. The member index in a message cannot be trusted, because any process with the client secret can send
    // messages to this actor.
    private bool IsFrom(int member) => _byAddress.TryGetValue(Sender.Path.Address, out var sender) && sender == member;

    private bool IsFrom(ConfigurationReply reply) =>
        _gateway is not null ? _byAddress.ContainsKey(Sender.Path.Address) : _seeds.Contains(Sender.Path.Address);

    private bool IsMember(Member node, MemberSet members) => members.Any(m => _configuration!.Members[m].HasSameAddress(node));

    private bool MayUse(int member) => !_nodes[member].IsNobody() && _seeds.MayUse(_nodes[member].Path.Address);

    private void OnConfiguration(ConfigurationReply reply, bool isRecreated)
    {
        _rights = reply.Rights;
        // A recreated cluster cannot serve requests that are based on the map or on the higher epochs of its predecessor.
        var mustReset = isRecreated && (reply.Epoch < _configuration?.Epoch || _otherCells?.Placement.Map.ClusterId > 0);
        if ((mustReset || _configuration is null || reply.Epoch > _configuration.Epoch) && !TryInstall(reply, mustReset))
            return;
        if (!IsFrom(reply.From))
            return;
        _otherCells!.OnHomePlacement(reply.Placement ?? _configuration!.Placement);
        if (!_reachability.OnResponseReceived(reply.From))
            return;
        _voting = reply.Ready ? _voting.With(reply.From) : _voting.Without(reply.From);
        UpdateRouting();
        _connected.TrySetResult();
        _awaitingConnection.RefuseOverdue(NowMs, _seeds);
        foreach (var request in _awaitingConnection.TakeAll())
            SubmitRequest(request);
    }

    private bool TryInstall(ConfigurationReply reply, bool mustReset)
    {
        if (ConfigurationParser.Parse(reply) is not { } configuration)
            return false;
        var (previous, previousReachability, voting) = (_configuration, _reachability, _voting);
        _configuration = configuration;
        _codec = new Codec(Votes.MaxMembers, configuration.Shards);
        _sizeLimits = new SizeLimits(reply.MaxKeyBytes, reply.MaxValueBytes);
        _nodes = [.. configuration.Members.Select(m => m == Member.Vacant ? ActorRefs.Nobody : ResolveMember(m))];
        (_reachability, _voting) = (new ReachabilityView(_nodes.Length, -1, UnresponsiveAfterMs), MemberSet.Empty);
        _byAddress.Clear();
        for (var i = 0; i < _nodes.Length; i++)
        {
            if (configuration.Members[i] == Member.Vacant)
                continue;
            _byAddress[_nodes[i].Path.Address] = i;
            // The transport reports a session only when its state changes, so copy the existing sessions into the new
            // reachability view.
            if (PeerDirectory.For(Context.System).IsReachable(_nodes[i].Path.Address))
                _reachability.SetLinkState(i, true);
            // Carry over the reachability and voting state of each reachable member that keeps its slot in the new configuration.
            if (
                previous is null
                || i >= previous.Members.Count
                || !previous.Members[i].HasSameAddress(configuration.Members[i])
                || !previousReachability.IsReachable(i)
            )
                continue;
            _reachability.OnResponseReceived(i);
            _voting |= voting & MemberSet.Of(i);
        }
        if (_gateway is null || mustReset)
        {
            _gateway?.Close("The cluster has been recreated.");
            _requestedEpoch = 0;
            _gateway = new Gateway(configuration, -1, RandomId.Next(), _limits, new Random((int)_clientId));
            _gateway.RequestCompleted = _reporter.Add;
            _hedges = new HedgedGets(_gateway);
            _otherCells = new CellLinks(_gateway, FrameBytes, m => _remoteActors.IsLinkUp(m.Host, m.Port)) { Changed = Publish };
        }
        else
            _gateway.Adopt(configuration);
        _gateway.OnTick(NowMs);
        UpdateRouting();
        return true;
    }

    private void OnPeer(Address address, bool reachable)
    {
        _otherCells?.OnLinkChanged(ToMember(address), reachable);
        if (!_byAddress.TryGetValue(address, out var member))
            return;
        _reachability.SetLinkState(member, reachable);
        if (reachable)
        {
            SendHeartbeat(member);
            return;
        }
        _seeds.OnUnreachable(address);
        UpdateRouting();
    }

    private void OnSuspicion(PeerSuspected peer)
    {
        _otherCells?.OnSuspicion(ToMember(peer.Peer), peer.Suspected);
        if (!_byAddress.TryGetValue(peer.Peer, out var member))
            return;
        _reachability.SetSuspected(member, peer.Suspected);
        UpdateRouting();
    }

    // Updates the set of members that the gateway may send to. If no voting member is reachable, the gateway uses a non-voting
    // member, which forwards the request or returns the reason for refusing it.
    private void UpdateRouting()
    {
        _usable = Enumerable.Range(0, _nodes.Length).Where(MayUse).Aggregate(MemberSet.Empty, (set, m) => set.With(m));
        _warmingUp = GetWarmingUpMembers();
        _gateway!.SetReachable(ServingMembers.IsEmpty ? ReachableMembers : ServingMembers, _reachability.Suspected | _warmingUp);
        _log.OnReachability(IsHomeRemoved ? [] : _configuration!.Members, ReachableMembers);
        Publish();
    }

    private void Publish()
    {
        var (members, reachable, cells) = (_configuration!.Members, ReachableMembers, _otherCells!.CreateView());
        var contacts = MembersByHealth().Where(MayUse).DefaultIfEmpty(MembersByHealth().First(m => !_nodes[m].IsNobody()));
        var unreachable = reachable.IsEmpty ? [] : members.Where((_, m) => !reachable.Contains(m));
        var home = Membership.From(contacts.Select(m => members[m]), _sizeLimits) with
        {
            ClusterId = _seeds.ClusterId,
            Rights = _rights,
            IsAnyNodeReachable = !reachable.IsEmpty || cells.Responsive.Values.Any(cell => cell.Count > 0),
            Cells = cells,
            Unreachable = Membership.From(unreachable).Nodes,
            Unverified = Membership.From(members.Where((_, m) => !_usable.Contains(m))).Nodes,
        };
        _publish(reachable.IsEmpty ? home.WithOtherCell(_clientId) : home);
        _log.OnCells(cells);
    }

    // Orders the members by health. Reachable voting members come first, and suspicion is the next sort key. A
    // hash of the client ID breaks ties, so that different clients send their watches and scans to different members.
    private IEnumerable<int> MembersByHealth() =>
        Enumerable
            .Range(0, _nodes.Length)
            .OrderByDescending(ServingMembers.Contains)
            .ThenByDescending(_reachability.IsReachable)
            .ThenBy(_reachability.Suspected.Contains)
            .ThenBy(m => HashCode.Combine(_clientId, m));

    private MemberSet GetWarmingUpMembers() =>
        _warmingUpMembers.Update(ServingMembers, _reachability.Suspected, _configuration!.Votes, NowMs);

    private void OnTick()
    {
        var now = NowMs;
        var multiplier = PeerDirectory.For(Context.System).TimeoutMultiplier;
        _reachability.OnTick(now, (int)TickInterval.TotalMilliseconds, multiplier);
        _gateway?.TimeoutMultiplier = multiplier;
        _gateway?.OnTick(now);
        if (_gateway is not null && GetWarmingUpMembers() != _warmingUp)
            UpdateRouting();
        _otherCells?.OnTick(now);
        _awaitingConnection.RefuseOverdue(now, _seeds);
        if (now - _lastHeartbeatMs < 250)
            return;
        _lastHeartbeatMs = now;
        var isDue = _gateway is not null && ++_heartbeatRounds % RoundsPerRefresh == 0;
        if (!IsHomeRemoved && (isDue || ServingMembers.IsEmpty))
            _seeds.Discover(node => IsMember(node, ReachableMembers), Self);
        if (_gateway is null)
            return;
        SendReports();
        if (IsHomeRemoved)
            return; // Another cell may have taken over the addresses, and its sessions must not be renewed.
        // A client normally learns of a new epoch from the ballots in responses, but an idle client receives none. Send a
        // periodic heartbeat to one member at a time, so that an idle client also discovers added members.
        if (isDue)
            SendHeartbeat(_nodes[_heartbeatRounds / RoundsPerRefresh % _nodes.Length]);
        // While any member is unreachable or cannot vote, periodically send a heartbeat to all members. The unavailable member
        // may have been removed from the cluster, which only the remaining members can report.
        var isAnyMemberDown = ServingMembers != _configuration!.Votes.AllMembers && isDue;
        var needsRefresh = isAnyMemberDown || _requestedEpoch > _configuration.Epoch;
        // Behind forwarded ports, a member's own address may never be reachable, so it is tried less often.
        var isProbeDue = isDue || _heartbeatRounds == 1 || ServingMembers.IsEmpty;
        for (var member = 0; member < _nodes.Length; member++)
        {
            if (MayUse(member) ? needsRefresh || !ServingMembers.Contains(member) : isProbeDue && !_nodes[member].IsNobody())
                SendHeartbeat(member);
        }
        RenewUnresponsiveSessions(now);
    }

    private void RenewUnresponsiveSessions(long now)
    {
        var unresponsive = _reachability.TakeUnresponsive(now);
        if (unresponsive.IsEmpty)
            return;
        UpdateRouting();
        foreach (var member in unresponsive)
            _ = UdpTransport.Manage(Context.System, new RenewSession(_nodes[member].Path.Address));
    }

    private void SendHeartbeat(int member)
    {
        SendHeartbeat(_nodes[member]);
        _reachability.OnRequestSent(member, NowMs);
    }

    private void SendHeartbeat(IActorRef node) => node.Tell(new Frame(_codec.Encode(new ConfigurationRequest())), Self);

    private void SendPendingRequests()
    {
        for (var member = 0; member < _nodes.Length; member++)
        {
            foreach (var chunk in Batching.Split(_gateway!.TakeBatch(member, NowMs), FrameBytes))
                Send(member, _gateway.CreateBatch(chunk));
        }
        _otherCells!.Flush(NowMs);
        foreach (var (node, message) in _otherCells.Outbox)
            new OutgoingFrame(_codec.EncodeToSpan(message)).SendTo(ResolveMember(node), Self);
        _otherCells.Outbox.Clear();
        while (_otherCells.Unresponsive.TryDequeue(out var silent))
            _remoteActors.RenewSession(silent.Host, silent.Port);
        if (_reporter.HasFullReport)
            SendReports();
    }

    // A member of another cell receives the reports while the home cell is unreachable.
    private Member? FindSubstitute() => ReachableMembers.IsEmpty ? _otherCells?.FindResponsive() : null;

    private void SendReports() => _reporter.Flush(FindSubstitute() is null ? ReachableMembers - _reachability.Suspected : [0]);

    private void SendReport(int member, RequestReport report)
    {
        if (FindSubstitute() is { } substitute)
            new OutgoingFrame(_codec.EncodeToSpan(report)).SendTo(ResolveMember(substitute), Self);
        else
            Send(member, report);
    }

    // The cluster ID makes a node of another cluster drop the frame, if that node has just taken over the member's address.
    private void Send(int member, object message) =>
        new OutgoingFrame(_codec.EncodeToSpan(message, _seeds.ClusterId)).SendTo(_nodes[member], Self);

    private void ScheduleHedgeCheck()
    {
        if (_isHedgeCheckScheduled || _hedges is not { HasPendingGets: true })
            return;
        _isHedgeCheckScheduled = true;
        Timers.StartSingleTimer(HedgeCheck.Instance, HedgeCheck.Instance, TimeSpan.FromMilliseconds(HedgedGets.HedgeDelayMs / 2));
    }

    private IActorRef ResolveMember(Member member) => _remoteActors.Get(member.Host, member.Port);

    private static Member ToMember(Address address) => new(address.Host ?? "", address.Port ?? 0);
}
