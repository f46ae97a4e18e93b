// A remote client acts as its own gateway (see "At-most-once execution" in docs/internals/protocol.md). The client keeps the ID,
// attempt number and ballots of each request, so that a request can be retried at another node without being applied twice.
//
// This actor hosts the Gateway and CellLinks state machines, as the coordinator actor does on a node.
//
//   Receives                        From              Sends
//   PendingRequest, or a list       the application   RequestBatch to the owner of the shard
//   CancelRequest                   the application   nothing
//   CompletedRequest                the application   RequestReport to a node, on a later tick
//   MapRefresh                      RemoteConnection  ConfigurationRequest
//   SeedDiscovered                  SeedNodes         ConfigurationRequest
//   ConfigurationReply              a node            the requests that waited for the cell
//   ReplyBatch                      a coordinator     retries; the other replies complete their PendingRequest
//   AnnouncementBatch               a coordinator     nothing; it names the owner of a shard
//   PeerReachable, PeerUnreachable  the transport     ConfigurationRequest, and retries at other nodes
//   PeerSuspected                   the transport     retries at other nodes
//   Tick                            its timer         retries, RequestReport, and ConfigurationRequest as a heartbeat
//   HedgeCheck                      its timer         a second attempt of each slow get
//   Flush, DeferredFlush            itself            the output that the other messages have queued
using System.Diagnostics;
using Akka.Actor;
using Firecloud.Common.Dispatching;
using Firecloud.Common.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Client.Connections;

/// <summary>Discovers the seed nodes of a client, and connects its gateway to the transport.</summary>
internal sealed class ClientActor : UntypedActor, IWithTimers
{
    private const int FrameBytes = 48 * 1024;
    private const int DiscoveryIntervalMs = 250;
    private const int RoundsPerRediscovery = 8; // Unresponsive seeds are retried less often while a member is available.
    private const int IdleAfterMs = 2000;

    // Just under 1 s, because a 1 s interval would run on the SharedTimer, which wakes the process five times as often.
    private static readonly TimeSpan IdleTickInterval = TimeSpan.FromMilliseconds(990);
    private static readonly TimeSpan TickInterval = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan MaxFlushDeferral = TimeSpan.FromMilliseconds(5);

    private readonly PeerDirectory _peers = PeerDirectory.For(Context.System);
    private readonly SeedNodes _seeds;
    private readonly RemoteActors _remoteActors;
    private readonly Action<Membership> _publish;
    private readonly ClientLog _log;
    private readonly GatewayLimits _limits;
    private readonly TimeProvider _time = Context.System.Time();
    private readonly ulong _clientId = RandomId.Next();
    private readonly RequestReporter _reporter;
    private readonly DeferredFlush _deferredFlush = new(Context.Self, Workers.Of(Context.System.Scheduler));
    private readonly LinkCongestion _congestion;
    private readonly bool _ownsSystem;
    private Gateway? _gateway;
    private CellLinks? _links;
    private CellLink? _contactCell; // The cell that receives the messages that any node can handle.
    private HedgedGets? _hedges;
    private SizeLimits? _sizeLimits;
    private ClientRights _rights = ClientRights.Unrestricted;
    private Codec _codec = Codec.AnyCluster;
    private long _nextDiscoveryMs = long.MinValue;
    private int _discoveryRounds;
    private long _lastActivityMs;
    private bool _hasNewActivity = true;
    private bool _isIdle;
    private bool _isMembershipStale;
    private bool _isHedgeCheckScheduled;
    private bool _isFlushScheduled;
    private long? _flushDeferredAt;

    public ClientActor(IReadOnlyList<Member> seeds, FirecloudClientOptions options, Action<Membership> publish, bool ownsSystem)
    {
        _ownsSystem = ownsSystem;
        _publish = publish;
        _log = new ClientLog(options.LoggerFactory);
        _limits = FirecloudClientOptions.GatewayLimits with { QuorumGraceMs = (int)options.QuorumGrace.TotalMilliseconds };
        _remoteActors = new RemoteActors(Context.System, options.NodeSystemName, $"user/{ActorNames.Node}/{ActorNames.Clients}");
        _congestion = new LinkCongestion(_remoteActors, _limits.AttemptTimeoutMs);
        _seeds = new SeedNodes(Context.System, seeds, _log);
        _reporter = new RequestReporter(Send);
    }

    public ITimerScheduler Timers { get; set; } = null!;

    private long NowMs => _time.MonotonicMs();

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
        _gateway?.Wake(NowMs);
        switch (message)
        {
            case PendingRequest request:
                SubmitRequest(request);
                break;
            case CancelRequest cancel:
                _gateway?.Cancel(cancel.Pending);
                break;
            case Frame frame:
                OnMessage(Sender.Path.Address, _codec.DecodeOrNull(frame.Bytes.Span));
                frame.Release();
                break;
            case PeerReachable peer:
                OnActivity();
                _links?.OnLinkChanged(ToMember(peer.Peer), isUp: true);
                break;
            case PeerUnreachable peer:
                OnActivity();
                _seeds.OnUnreachable(peer.Peer);
                _links?.OnLinkChanged(ToMember(peer.Peer), isUp: false);
                _isMembershipStale = true;
                break;
            case PeerSuspected peer:
                OnActivity();
                _links?.OnSuspicion(ToMember(peer.Peer), peer.Suspected);
                break;
            case SeedDiscovered discovered:
                _seeds.OnDiscovered(discovered);
                _isMembershipStale = true;
                if (discovered.Node is { } node && (_links?.IsHome(node) != false || !_links.Contains(node)))
                    Send(node, new ConfigurationRequest());
                break;
            case MapRefresh refresh:
                Send(refresh.Node, new ConfigurationRequest());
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
                SendPendingRequests(_links!);
                return;
            case DeferredFlush:
                _flushDeferredAt = null;
                SendPendingRequests(_links!);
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
        if (_isMembershipStale && _links is not null)
            Publish(_links);
        ScheduleHedgeCheck();
        if (!_isFlushScheduled && _gateway is not null)
            ScheduleFlush(isAfterResponse: message is Frame && !_isIdle);
    }

    protected override void PostStop()
    {
        FrameFastPath.For(Context.System).Unregister(Self);
        _gateway?.Close("The client was closed.");
        SendReports();
    }

    // After a response, the flush is deferred through the thread pool. The continuations of the completed calls are queued first
    // and often submit new requests, which are then sent in one batch. While that flush is overdue, the pool is bypassed.
    private void ScheduleFlush(bool isAfterResponse)
    {
        if (_flushDeferredAt is null && isAfterResponse)
        {
            _flushDeferredAt = Stopwatch.GetTimestamp();
            ThreadPool.UnsafeQueueUserWorkItem(_deferredFlush, preferLocal: false);
        }
        else if (_flushDeferredAt is not { } deferredAt || Stopwatch.GetElapsedTime(deferredAt) > MaxFlushDeferral)
        {
            _isFlushScheduled = true;
            Self.Tell(Flush.Instance, ActorRefs.NoSender);
        }
    }

    private void SubmitRequest(PendingRequest request)
    {
        OnActivity();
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
            request.Complete(OperationResult.Refused(RefusalCode.NotReady, "The client is reconnecting. Nothing was written."));
    }

    // The sender is identified by its address, because any process with the client secret can send messages to this actor.
    private void OnMessage(Address sender, object? message)
    {
        if (message is ConfigurationReply reply)
            VerifyCluster(sender, reply);
        if (message is not null)
            _links?.TryHandle(sender.Host ?? "", sender.Port ?? 0, message);
        if (message is ConfigurationReply && _links?.IsInQuorum(ToMember(sender)) == true)
            _seeds.OnClusterResponded(_links.Contains);
    }

    // Verifies the cluster ID in a reply from the seed nodes' cell, or from a seed that is not a known member. Creates the
    // gateway on the first valid reply, and replaces it if the cluster was recreated with an incompatible configuration.
    private void VerifyCluster(Address sender, ConfigurationReply reply)
    {
        var node = ToMember(sender);
        var home = _links?.Home;
        var previousId = _seeds.ClusterId;
        var isUnlinkedSeed = _seeds.Contains(sender) && (_links is null || (!_links.Contains(node) && reply.ClusterId != 0));
        if (!(isUnlinkedSeed || _links?.IsHome(node) == true) || _links?.IsOfOtherCell(reply) == true)
            return;
        _isMembershipStale = true;
        var isOnlyNode =
            home is null
            || (home.Reachable.All(m => home.Members[m].HasSameAddress(node)) && !_links!.IsContradictedByOtherCell(reply));
        if (!_seeds.Verify(sender, reply.ClusterId, isOnlyNode))
            return;
        _rights = reply.Rights;
        var isRecreated = previousId != 0 && previousId != _seeds.ClusterId;
        if (home is null || isRecreated || reply.Configuration.Epoch >= home.Configuration.Epoch)
            _sizeLimits = reply.Limits;
        if (home is null || (isRecreated && !CanContinue(home.Configuration, reply.Configuration)))
            CreateGateway(reply.Configuration);
        else if (isUnlinkedSeed && isOnlyNode)
            _links!.AdoptHome(reply.Configuration); // The known members may all have been replaced.
    }

    // Returns true if the gateway's cached state is still usable with a recreated cluster.
    private bool CanContinue(Configuration previous, Configuration recreated) =>
        recreated.Epoch >= previous.Epoch
        && recreated.Shards == previous.Shards
        && recreated.Members.SequenceEqual(previous.Members)
        && _links!.Placement.Map.ClusterId == 0;

    private void CreateGateway(Configuration configuration)
    {
        _gateway?.Close("The cluster has been recreated.");
        _codec = new Codec(Votes.MaxMembers, configuration.Shards);
        _gateway = new Gateway(configuration, -1, RandomId.Next(), _limits, new Random((int)_clientId));
        _gateway.RequestCompleted = _reporter.Add;
        _gateway.OnTick(NowMs);
        _hedges = new HedgedGets(_gateway);
        _links = new CellLinks(_gateway, FrameBytes, node => _remoteActors.IsLinkUp(node.Host, node.Port));
        _links.Changed = () => _isMembershipStale = true;
        _links.LinkHome(MayUse, NowMs);
    }

    private bool MayUse(Member node) => _seeds.MayUse(_remoteActors.Get(node.Host, node.Port).Path.Address);

    // Publishes the membership with the healthiest members first. A hash of the client ID breaks ties, so that different clients
    // send their watches and scans to different members.
    private void Publish(CellLinks links)
    {
        _isMembershipStale = false;
        var home = links.Home!;
        var reachable = links.Live.Where(link => !link.Reachable.IsEmpty);
        var cell = reachable.MaxBy(link => (link == home, link.Responsive.Count, HashCode.Combine(_clientId, link.Cell))) ?? home;
        var byHealth = cell
            .Configuration.Votes.AllMembers.OrderByDescending(cell.Serving.Contains)
            .ThenByDescending(cell.Reachable.Contains)
            .ThenBy(cell.View.Suspected.Contains)
            .ThenBy(member => HashCode.Combine(_clientId, member))
            .ToArray();
        var contacts = byHealth.Where(m => cell == home ? MayUse(home.Members[m]) : cell.Responsive.Contains(m));
        var unreachable = cell.Reachable.IsEmpty ? [] : cell.Members.Where((_, m) => !cell.Reachable.Contains(m));
        _contactCell = cell;
        _log.OnReachability(links.Live.Contains(home) ? home.Members : [], home.Reachable);
        _log.OnCells(links.CreateView());
        _publish(
            Membership.From(contacts.DefaultIfEmpty(byHealth[0]).Select(m => cell.Members[m]), _sizeLimits) with
            {
                ClusterId = cell == home ? _seeds.ClusterId : 0, // The seed nodes' cluster ID is not valid in other cells.
                Rights = _rights,
                IsAnyNodeReachable = !cell.Reachable.IsEmpty,
                Cells = links.CreateView(cell == home ? null : cell.Cell),
                Unreachable = Membership.From(unreachable).Nodes,
                Unverified = Membership.From(home.Members.Where(node => links.IsHome(node) && !MayUse(node))).Nodes,
            }
        );
    }

    private void OnActivity()
    {
        _hasNewActivity = true;
        if (_isIdle)
            SetIdle(false);
    }

    // A client is not idle while a member is unavailable, because it polls for the return or the replacement of that member.
    private void DetectIdleness(long nowMs)
    {
        if (
            _gateway is not { UnfinishedCount: 0 }
            || _links!.Live.Any(cell => cell.Serving != cell.Configuration.Votes.AllMembers)
        )
            OnActivity();
        if (_hasNewActivity)
            _lastActivityMs = nowMs;
        else if (!_isIdle && nowMs - _lastActivityMs >= IdleAfterMs)
            SetIdle(true);
        _hasNewActivity = false;
    }

    // Most of an idle client's CPU time is the cost of waking threads for ticks and keep-alives.
    private void SetIdle(bool isIdle)
    {
        _isIdle = isIdle;
        Timers.StartPeriodicTimer(Tick.Instance, Tick.Instance, isIdle ? IdleTickInterval : TickInterval);
        if (_ownsSystem)
            _peers.IsIdle = isIdle;
    }

    private void OnTick()
    {
        var now = NowMs;
        DetectIdleness(now);
        _gateway?.TimeoutMultiplier = _peers.TimeoutMultiplier;
        foreach (var link in _links?.Live ?? [])
            link.Route.Congested = _congestion.Sample(link, now);
        _gateway?.OnTick(now);
        _links?.OnTick(now);
        if (now < _nextDiscoveryMs)
            return;
        _nextDiscoveryMs = now + DiscoveryIntervalMs;
        SendReports();
        if (_links?.Home is not { } home)
            _seeds.Discover(_ => false, Self);
        else if (++_discoveryRounds % RoundsPerRediscovery == 0 || (home.Serving.IsEmpty && _links.Live.Contains(home)))
            Rediscover(home);
    }

    private void Rediscover(CellLink home)
    {
        _seeds.Discover(node => home.Reachable.Any(m => home.Members[m].HasSameAddress(node)), Self);
        // Request the configuration again, because the cluster's size limits can change when any member restarts, and this client
        // may not notice the restart.
        if (!home.Serving.IsEmpty)
            Send(home.Members[home.Serving.First()], new ConfigurationRequest());
    }

    private void SendPendingRequests(CellLinks links)
    {
        links.Flush(NowMs);
        foreach (var (node, message) in links.Outbox)
            Send(node, message);
        links.Outbox.Clear();
        while (links.Unresponsive.TryDequeue(out var silent))
            _remoteActors.RenewSession(silent.Host, silent.Port);
        if (_reporter.HasFullReport)
            SendReports();
    }

    private void SendReports()
    {
        var responsive = _contactCell is { } cell ? cell.Reachable - cell.View.Suspected : [];
        _reporter.Flush(responsive.IsEmpty ? null : _contactCell!.Members[responsive.First()]);
    }

    // Tags the frame with the cluster ID, so that it is dropped if a node of another cluster has taken over the address.
    private void Send(Member node, object message)
    {
        var clusterId = message is not ConfigurationRequest && _links!.IsHome(node) ? _seeds.ClusterId : 0;
        var receiver = _remoteActors.Get(node.Host, node.Port);
        new OutgoingFrame(_codec.EncodeToSpan(message, clusterId, _peers.GetVersion(receiver))).SendTo(receiver, Self);
    }

    private void ScheduleHedgeCheck()
    {
        if (_isHedgeCheckScheduled || _hedges is not { HasPendingGets: true })
            return;
        _isHedgeCheckScheduled = true;
        Timers.StartSingleTimer(HedgeCheck.Instance, HedgeCheck.Instance, TimeSpan.FromMilliseconds(HedgedGets.HedgeDelayMs / 2));
    }

    private static Member ToMember(Address address) => new(address.Host ?? "", address.Port ?? 0);

    /// <summary>A work item that sends itself to the actor.</summary>
    private sealed class DeferredFlush(IActorRef actor, Workers workers) : IThreadPoolWorkItem
    {
        public void Execute() => InlineWorkQueue.SendInline(actor, this, workers);
    }
}
