// This actor hosts the ClusterBootstrap, ReachabilityView, HealthMonitor and ClusterClock state machines.
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Node;

/// <summary>
/// Exchanges heartbeats with the other members, tracks which members are reachable, healthy and able to vote, and publishes that
/// view to the node's other actors.
/// </summary>
internal sealed class MembershipActor : UntypedActor, IWithTimers
{
    /// <summary>The time without a heartbeat response after which a session is reset, even if other datagrams arrive.</summary>
    public const int UnresponsiveTimeoutMs = 2000;

    private const int HeartbeatIntervalMs = 200;

    /// <summary>
    /// The heartbeat interval of an idle cluster, in milliseconds. The cluster is idle if all members are reachable, all can
    /// vote, and none is full, is unhealthy or has written new data.
    /// </summary>
    private const int IdleHeartbeatIntervalMs = 1000;

    // A starting node waits 3 s for another cell. It counts ticks, because a slow start would use up a timeout.
    private const int MaxTicksAwaitingOtherCells = 3000 / HeartbeatIntervalMs;

    private NodeContext _node;
    private long _ticks;

    // The ID to give the cluster if this node bootstraps it.
    private readonly ulong _newClusterId = (ulong)Random.Shared.NextInt64(1, long.MaxValue);
    private ClusterBootstrap _bootstrap;
    private readonly ILoggingAdapter _log = Context.GetLogger();
    private readonly Dictionary<Address, int> _memberByAddress = [];
    private readonly WarmingUpMembers _warmingUpMembers = new();
    private readonly HealthSampler _healthSampler;
    private readonly HealthMonitor _health;
    private readonly RedisListeners[] _redisListeners = [.. Enumerable.Repeat(RedisListeners.None, Votes.MaxMembers)];

    // The size limits that each member last reported. They are kept while a member is down, because it may restart with the same
    // limits.
    private readonly SizeLimits?[] _limits = new SizeLimits?[Votes.MaxMembers];

    // The members that have reported their limits in their current session.
    private MemberSet _limitsReported;
    private MemberProblems _problems;
    private ReachabilityView _reachability;
    private long _lastHeartbeatMs;
    private MemberSet _immediateHeartbeatsSent;

    // The number of the last write batch that each member had synced to disk, as reported in this node's latest heartbeat.
    private IReadOnlyList<StoreWatermark> _lastSentWatermarks = [];

    // Holds the most recent heartbeat from each member, by member index.
    private Firecloud.Protocol.Messages.Heartbeat?[] _lastHeartbeats;
    private MembershipViewChanged? _lastView;

    // False if the membership view must be published again. This is the case after a configuration change, because the other
    // local actors then discard their copies of the view.
    private bool _isViewPublished = true;

    public MembershipActor(NodeContext node, StoreOpened store)
    {
        _node = node;
        _healthSampler = new HealthSampler(node, PeerDirectory.For(Context.System), HeartbeatIntervalMs);
        _health = new HealthMonitor(node.Settings.Health);
        (_reachability, _lastHeartbeats) = CreateReachabilityState();
        _bootstrap = CreateBootstrap(store);
    }

    public ITimerScheduler Timers { get; set; } = null!;

    private long NowMs => _node.Time.MonotonicMs();

    // Only the other cells know whether this cell has been restored without the local store.
    private bool AwaitsOtherCells =>
        _ticks <= MaxTicksAwaitingOtherCells
        && _node.Configuration.Placement is { Status: PlacementStatus.Active } placement
        && placement.OtherCells.Any()
        && !_node.OtherCells.HasMapOfOtherCell;

    protected override void PreStart()
    {
        Context.System.EventStream.Subscribe(Self, typeof(PeerReachable));
        Context.System.EventStream.Subscribe(Self, typeof(PeerUnreachable));
        Context.System.EventStream.Subscribe(Self, typeof(PeerSuspected));
        IndexMembers();
        Timers.StartPeriodicTimer(Tick.Instance, Tick.Instance, TimeSpan.Zero, TimeSpan.FromMilliseconds(HeartbeatIntervalMs));
    }

    protected override void OnReceive(object message)
    {
        _bootstrap.DeclaredClusterId = _node.DeclaredClusterId;
        switch (message)
        {
            case Tick:
                _ticks++;
                AssessHealth();
                SendHeartbeatsIfDue();
                ResetUnresponsiveSessions();
                break;
            case Frame frame:
                OnFrame(frame);
                break;
            case ConfigurationInstalled installed:
                OnConfigurationInstalled(installed);
                break;
            case RecoveryProgress progress:
                _bootstrap.OnRecoveryProgress(progress.Progress);
                break;
            case StoreOpened opened:
                _bootstrap = CreateBootstrap(opened);
                break;
            case ClusterIdentitySynced:
                _bootstrap.OnIdentitySynced();
                break;
            case StoreFailed failed:
                _bootstrap.OnStoreFailed(failed.Reason);
                break;
            case DiskSpaceChanged disk:
                _bootstrap.SetDiskFull(disk.IsFull, disk.Budget);
                break; // The other members learn of the change from the next heartbeat response.
            case AdminRequest { Command: AdminCommand.Bootstrap }:
                Sender.Tell(Bootstrap(), Self);
                break;
            case AnnounceShutdown:
                _log.Info("F220 This node is shutting down. It hands over its shards and completes its requests first.");
                _node.Counters.HealthDescription = "The node is shutting down.";
                _problems = _problems.With(_node.Self, HealthProblem.Shutdown);
                RepeatHeartbeatResponses();
                break;
            case RedisListeners listeners:
                SetRedisListeners(_node.Self, listeners);
                RepeatHeartbeatResponses();
                break;
            case PeerReachable peer:
                OnReachabilityChanged(peer.Peer, true);
                break;
            case PeerUnreachable peer:
                OnReachabilityChanged(peer.Peer, false);
                break;
            case PeerSuspected peer:
                OnSuspicion(peer);
                break;
            default:
                Unhandled(message);
                break;
        }
        if (!AwaitsOtherCells)
            _bootstrap.StopAwaitingOtherCells();
        Publish();
    }

    private (ReachabilityView View, Firecloud.Protocol.Messages.Heartbeat?[] Heartbeats) CreateReachabilityState() =>
        (
            new ReachabilityView(_node.Configuration.Members.Count, _node.Self, UnresponsiveTimeoutMs),
            new Firecloud.Protocol.Messages.Heartbeat?[_node.Configuration.Members.Count]
        );

    private void IndexMembers()
    {
        _memberByAddress.Clear();
        for (var i = 0; i < _node.Peers.Count; i++)
        {
            if (_node.Peers[i] == Peer.Vacant)
                continue;
            var address = _node.Peers[i].Membership.Path.Address;
            _memberByAddress[address] = i;
            // Tell the new reachability tracker which members are already connected, because the transport reports each session
            // only once. The tracker can reset the session of an unresponsive member only if it knows about that session.
            if (PeerDirectory.For(Context.System).IsReachable(address))
                _reachability.SetLinkState(i, true);
        }
    }

    // Forgets which members are reachable when the configuration changes, because a member that responded earlier may not have
    // installed the new configuration yet.
    private void OnConfigurationInstalled(ConfigurationInstalled installed)
    {
        var previous = _node.Configuration;
        var bootstrap = _bootstrap;
        var isNewEpoch = installed.Record.Configuration.Epoch != previous.Epoch;
        _node = _node.WithConfiguration(installed.Record);
        _isViewPublished = false;
        if (!isNewEpoch)
            return;
        _lastView = null;
        _log.Info("F201 The cluster configuration has changed: {Configuration}", _node.Configuration);
        var unchangedMembers = _node.Configuration.GetUnchangedMembers(previous);
        var responding = (_reachability.Reachable - _reachability.Suspected) | _reachability.Installing;
        (_reachability, _lastHeartbeats) = CreateReachabilityState();
        _reachability.Installing = (responding & unchangedMembers).Without(_node.Self);
        _immediateHeartbeatsSent = [];
        IndexMembers();
        _bootstrap = CreateBootstrap(installed.Store);
        foreach (var member in (previous.Votes.AllMembers - unchangedMembers).Without(_node.Self))
        {
            _problems = _problems.With(member, HealthProblem.None);
            SetRedisListeners(member, RedisListeners.None);
            SetLimits(member, null);
        }
        _bootstrap.InheritFrom(bootstrap, unchangedMembers);
        _lastHeartbeatMs = 0;
        SendHeartbeatsIfDue();
    }

    private ClusterBootstrap CreateBootstrap(StoreOpened store)
    {
        var bootstrap = new ClusterBootstrap(
            _node.Self,
            store.Identity,
            store.EmptyReason,
            NodeSettings.Fingerprint(_node.Configuration),
            _node.Configuration.Votes,
            _newClusterId,
            store.SyncedBatch,
            store.CrashVector,
            AwaitsOtherCells
        )
        {
            DeclaredClusterId = _node.DeclaredClusterId,
            HasMembershipChanged = _node.Configuration.Epoch > Configuration.FirstEpoch,
        };
        _node.Counters.StoreWatermarks = bootstrap.Watermarks;
        return bootstrap;
    }

    private void AssessHealth()
    {
        UpdateClusterTime();
        if (_problems[_node.Self] == HealthProblem.Shutdown)
            return;
        var others = (_reachability.Reachable & _bootstrap.VotingMembers).Without(_node.Self);
        // Shard moves and backups fill the same uplink through their sessions with other cells and with clients.
        var sendDelayMs = FrameFastPath.For(Context.System).LongestSendDelayMs;
        var sample = _healthSampler.Take() with { SendDelayMs = sendDelayMs };
        _health.Update(sample, others, _node.Configuration.Votes, NowMs);
        _node.Counters.HealthDescription = _health.Description ?? _node.Counters.HealthDescription;
        if (_health.Problem == _problems[_node.Self])
            return;
        _problems = _problems.With(_node.Self, _health.Problem);
        if (_health.Problem.GetName() is { } name)
            _log.Warning("F217 This node is unhealthy. {Problem} {Remedy}", _health.Description, HealthProblems.GetRemedy(name));
        else
            _log.Info("F218 This node is healthy again.");
        RepeatHeartbeatResponses();
    }

    private void UpdateClusterTime()
    {
        var nowMs = NowMs;
        _node.Clock.OnSample(_node.Self, _node.Time.UnixMs(), nowMs, NowMs);
        _node.Clock.Update(_node.Configuration.Votes.AllMembers, _reachability.Reachable);
    }

    // Sends heartbeats when they are due. An idle cluster sends them less often, but new writes trigger a heartbeat on the next
    // tick. Heartbeats report the last synced write, which lets the members detect a store that was rolled back to an old copy.
    private void SendHeartbeatsIfDue()
    {
        var watermarks = _bootstrap.CreateHeartbeat().StoreWatermarks;
        var areAllMembersVoting = (_reachability.Reachable & _bootstrap.VotingMembers) == _node.Configuration.Votes.AllMembers;
        var areAllMembersHealthy = _bootstrap.DiskFullMembers.IsEmpty && _health.IsSettled && _problems.Slow.IsEmpty;
        var isIdle = areAllMembersVoting && areAllMembersHealthy && watermarks.SequenceEqual(_lastSentWatermarks);
        if (isIdle && NowMs - _lastHeartbeatMs < IdleHeartbeatIntervalMs)
            return;
        SendHeartbeats();
    }

    // Sends the next heartbeats early when another member sends its heartbeats. Idle members thereby exchange all heartbeats at
    // the same moment, which needs fewer datagrams and thread wake-ups than separate exchanges.
    private void JoinHeartbeatRound()
    {
        if (NowMs - _lastHeartbeatMs >= IdleHeartbeatIntervalMs / 2)
            SendHeartbeats();
    }

    private void SendHeartbeats()
    {
        _lastSentWatermarks = _bootstrap.CreateHeartbeat().StoreWatermarks;
        _lastHeartbeatMs = NowMs;
        for (var member = 0; member < _node.Peers.Count; member++)
        {
            if (member != _node.Self && _node.Peers[member] != Peer.Vacant)
                SendHeartbeat(member);
        }
    }

    private void SendHeartbeat(int member)
    {
        if (!_limitsReported.Contains(member))
            _node.Peers[member].Master.Tell(_node.EncodeWithoutClusterId(new ConfigurationRequest()), Self);
        var heartbeat = _bootstrap.CreateHeartbeat() with { Revision = _node.Record.Revision, SentMs = NowMs };
        _node.Peers[member].Membership.Tell(_node.EncodeWithoutClusterId(heartbeat), Self);
        _reachability.OnRequestSent(member, NowMs);
    }

    // Sends an immediate heartbeat to a member that is marked unreachable but has just contacted this node. The member may have
    // just installed the current epoch. To prevent an endless exchange, this is done only once per member and epoch.
    private void SendFirstImmediateHeartbeat(int member)
    {
        if ((_reachability.Reachable | _immediateHeartbeatsSent).Contains(member))
            return;
        _immediateHeartbeatsSent = _immediateHeartbeatsSent.With(member);
        SendHeartbeat(member);
    }

    private void RespondToHeartbeat(Firecloud.Protocol.Messages.Heartbeat heartbeat)
    {
        _lastHeartbeats[heartbeat.From] = heartbeat;
        var response = _bootstrap.OnHeartbeat(heartbeat) with
        {
            HeartbeatSentMs = heartbeat.SentMs,
            WallMs = _node.Time.UnixMs(),
            Problem = _problems[_node.Self],
            Delays = _health.Delays,
            RedisListeners = _redisListeners[_node.Self],
        };
        _node.Peers[heartbeat.From].Membership.Tell(_node.EncodeWithoutClusterId(response), ActorRefs.NoSender);
    }

    // Responds to the most recent heartbeats again, so that the other members learn of a change immediately.
    private void RepeatHeartbeatResponses()
    {
        foreach (var heartbeat in _lastHeartbeats)
        {
            if (heartbeat is not null)
                RespondToHeartbeat(heartbeat);
        }
    }

    private void OnHeartbeatResponse(HeartbeatResponse response)
    {
        var nowMs = NowMs;
        _reachability.OnResponseReceived(response.From);
        _bootstrap.OnHeartbeatResponse(response);
        _problems = _problems.With(response.From, response.Problem);
        SetRedisListeners(response.From, response.RedisListeners);
        _health.OnHeartbeatResponse(response.From, response.Delays, nowMs - response.HeartbeatSentMs);
        // The cluster time must include this member's clock before the member counts towards a quorum.
        _node.Clock.OnSample(response.From, response.WallMs, response.HeartbeatSentMs, nowMs);
        UpdateClusterTime();
        if (_bootstrap.StaleStoreReason is { } reason)
            _node.Peers[_node.Self].Replica.Tell(new StaleStoreDetected(_bootstrap.StoreId, reason), Self);
    }

    // Ignores replies from a different epoch. Their sender may have treated this node as a client, and so returned the cell-wide
    // minimum limits instead of its own configured limits.
    private void OnConfigurationReply(ConfigurationReply reply)
    {
        var isSameEpoch = reply.Configuration.Epoch == _node.Configuration.Epoch;
        if (isSameEpoch && _memberByAddress.TryGetValue(Sender.Path.Address, out var member))
            SetLimits(member, reply.Limits);
    }

    private void SetLimits(int member, SizeLimits? limits)
    {
        _limits[member] = limits;
        _limitsReported = limits is null ? _limitsReported.Without(member) : _limitsReported.With(member);
        _node.Limits = _limits.OfType<SizeLimits>().Aggregate(_node.Settings.Limits, SizeLimits.Min);
    }

    private void SetRedisListeners(int member, RedisListeners listeners)
    {
        if (_redisListeners[member] == listeners)
            return;
        _redisListeners[member] = listeners;
        if (_lastView is not null)
            PublishServiceView(_lastView);
    }

    private void PublishServiceView(MembershipViewChanged view)
    {
        var previous = _node.Service;
        _node.Service = previous.Update(_node.Configuration, _node.Self, view, _redisListeners, NowMs);
        previous.MarkReplaced();
    }

    // Handles a frame from a different epoch. If the sender is behind this node, sends it the local configuration. If the sender
    // is ahead, requests its configuration.
    private void OnEpochMismatch(Frame frame)
    {
        if (Sender.IsNobody())
            return;
        object response =
            Codec.PeekEpoch(frame.Bytes.Span) < _node.Configuration.Epoch
                ? new ConfigurationUpdate(_node.Record)
                : new ConfigurationUpdateRequest(_node.Configuration.Epoch, _node.Record.Revision);
        // The frame carries the cluster ID, so that nodes of another cluster ignore it.
        Sender.Tell(_node.Encode(response), Self);
    }

    private void OnFrame(Frame frame)
    {
        if (_node.IsFromOtherEpoch(frame))
        {
            OnEpochMismatch(frame);
            return;
        }
        if (!_node.TryDecode(frame, out var message))
        {
            _node.Counters.CountBadFrame();
            return;
        }
        switch (message)
        {
            case ConfigurationUpdate update:
                var isMember = update.Record.Configuration.IsInSlot(_node.Settings.Address, _node.Self);
                _bootstrap.ForeignClusterMembers = isMember ? null : MemberChange.FormatMembers(update.Record.Configuration);
                Context.Parent.Tell(message, Self);
                break;
            case ConfigurationUpdateRequest request when _node.Record.IsNewerThan(request.Epoch, request.Revision):
                Sender.Tell(_node.Encode(new ConfigurationUpdate(_node.Record)), Self);
                break;
            case ConfigurationUpdateRequest:
                break;
            case Firecloud.Protocol.Messages.Heartbeat heartbeat when heartbeat.From != _node.Self:
                if (heartbeat.Revision < _node.Record.Revision)
                    _node.Peers[heartbeat.From].Membership.Tell(_node.Encode(new ConfigurationUpdate(_node.Record)), Self);
                RespondToHeartbeat(heartbeat);
                SendFirstImmediateHeartbeat(heartbeat.From);
                JoinHeartbeatRound();
                break;
            case HeartbeatResponse response when response.From != _node.Self:
                OnHeartbeatResponse(response);
                break;
            case ConfigurationReply reply:
                OnConfigurationReply(reply);
                break;
            default:
                _node.Counters.CountBadFrame();
                break;
        }
    }

    private void ResetUnresponsiveSessions()
    {
        _reachability.OnTick(NowMs, HeartbeatIntervalMs, PeerDirectory.For(Context.System).TimeoutMultiplier);
        var unresponsive = _reachability.TakeUnresponsive(NowMs);
        foreach (var member in unresponsive)
        {
            _log.Warning(
                "F202 {Member} does not respond to heartbeats although its datagrams arrive. Resetting the session.",
                _node.GetMemberAddress(member)
            );
            _ = UdpTransport.Manage(Context.System, new RenewSession(_node.Peers[member].Membership.Path.Address));
        }
    }

    private AdminReply Bootstrap()
    {
        var reason = _bootstrap.TryBootstrap();
        return reason is null
            ? new AdminReply(
                true,
                "The cluster was bootstrapped with the reachable members. The other members will join when they start."
            )
            : new AdminReply(false, reason);
    }

    private void OnReachabilityChanged(Address address, bool reachable)
    {
        if (!_memberByAddress.TryGetValue(address, out var member) || member == _node.Self)
            return;
        _reachability.SetLinkState(member, reachable);
        _limitsReported = _limitsReported.Without(member);
        // Repeat the heartbeat on the next tick. The heartbeat that is sent below may arrive before the peer's membership actor
        // has started.
        _lastHeartbeatMs = 0;
        if (reachable)
            SendHeartbeat(member);
    }

    private void OnSuspicion(PeerSuspected peer)
    {
        if (!_memberByAddress.TryGetValue(peer.Peer, out var member) || member == _node.Self)
            return;
        _reachability.SetSuspected(member, peer.Suspected);
    }

    private void Publish()
    {
        var reason = _bootstrap.GetNotVotingReason(_node.GetMemberAddress);
        var usable = _reachability.Reachable & _bootstrap.VotingMembers;
        var votes = _node.Configuration.Votes;
        var demoted = _problems.SelectDemoted(usable, votes);
        var view = new MembershipViewChanged(
            _reachability.Reachable,
            _reachability.Suspected,
            _bootstrap.VotingMembers,
            _bootstrap.State,
            _bootstrap.ClusterId,
            _bootstrap.DiskFullMembers,
            _bootstrap.StoreId,
            _bootstrap.InitialStoreIds,
            reason,
            _node.Configuration.Epoch
        )
        {
            Budgets = _bootstrap.Budgets,
            Declaring = _bootstrap.DeclaringMembers,
            WarmingUp = _warmingUpMembers.Update(usable, _reachability.Suspected | demoted, votes, NowMs),
            Installing = _reachability.Installing,
            Problems = _problems,
            Demoted = demoted,
        };
        if (view == _lastView && _isViewPublished)
            return;
        _isViewPublished = true;
        if (view.State == NodeState.Voting && _lastView?.State is not NodeState.Voting)
            RepeatHeartbeatResponses();
        LogViewChanges(view);
        _node.ClusterId = view.ClusterId;
        PublishServiceView(view);
        _lastView = view;
        var localPeer = _node.Peers[_node.Self];
        localPeer.Replica.Tell(view, Self);
        localPeer.Coordinator.Tell(view, Self);
        Context.Parent.Tell(view, Self);
    }

    private void LogViewChanges(MembershipViewChanged view)
    {
        if (view.State != _lastView?.State)
        {
            if (view.State == NodeState.Voting)
                _log.Info("F203 This node is a voting member of cluster {ClusterId:x}.", view.ClusterId);
            else if (view.State == NodeState.Joining)
                _log.Info("F204 This node is an initial member of cluster {ClusterId:x}.", view.ClusterId);
            else
                _log.Warning("F205 {Reason}", view.NotVotingReason);
        }
        foreach (var member in view.Demoted - (_lastView?.Demoted ?? []))
        {
            _log.Info(
                "F219 {Member} is demoted because of a {Problem}. It owns no shards until it is healthy or a quorum needs it.",
                _node.GetMemberAddress(member),
                view.Problems[member].GetName()
            );
        }
        var previouslyReachable = _lastView?.Reachable ?? [_node.Self];
        for (var i = 0; i < _node.Peers.Count; i++)
        {
            if (view.Reachable.Contains(i) == previouslyReachable.Contains(i))
                continue;
            var votes = _node.Configuration.Votes;
            var reachableVotes = votes.CountVotes(view.Usable);
            var reachability = view.Reachable.Contains(i) ? "reachable" : "unreachable";
            if ((view.Reachable - view.Voting).Contains(i))
                reachability += ", but its votes do not count yet";
            _log.Info(
                "F206 {Member} is {Reachability}. Reachable votes: {ReachableVotes}, required: {RequiredVotes}.",
                _node.GetMemberAddress(i),
                reachability,
                reachableVotes,
                votes.Quorum
            );
        }
    }
}
