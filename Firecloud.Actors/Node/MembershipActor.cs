// The membership actor exchanges heartbeats with the other members. Every member runs one. The MembershipTracker state machine
// makes the decisions and queues its output, which is sent after each message.
//
//   Receives                           From                      Sends
//   Tick                               its timer                 Heartbeat, and ConfigurationRequest to a member's MasterActor
//   Heartbeat                          other members             HeartbeatResponse, and ConfigurationUpdate if it is behind
//   HeartbeatResponse                  other members             StaleStoreDetected to the replica, if the response proves that
//   ConfigurationReply                 MasterActor of a member   nothing; the reply has the member's size limits
//   a frame of another epoch           other nodes               ConfigurationUpdate or ConfigurationUpdateRequest
//   ConfigurationUpdateRequest         other nodes               ConfigurationUpdate
//   ConfigurationUpdate                other nodes               the same message to NodeActor
//   PeerReachable, PeerUnreachable     the transport             Heartbeat
//   PeerSuspected                      the transport
//   ConfigurationInstalled             NodeActor                 Heartbeat
//   OtherCellsChanged                  the coordinator (*)
//   ClusterIdDeclared                  the node (*)
//   StoreOpened, StoreFailed           the replica (*)
//   ClusterIdentitySynced              the replica (*)
//   RecoveryProgress                   the replica (*)
//   DiskSpaceChanged                   the replica (*)
//   AnnounceShutdown, RedisListeners   the node (*)              HeartbeatResponse
//   AdminRequest (bootstrap)           MasterActor (*)           AdminReply
//
// NodeActor forwards the messages marked (*). Whenever a message changes the view, the actor sends MembershipViewChanged to the
// replica, the coordinator and NodeActor. It also sends RedisAddressesChanged to NodeActor.
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Node;

/// <summary>
/// Exchanges heartbeats with the other members, and publishes to the node's other actors which members are reachable, healthy and
/// able to vote.
/// </summary>
internal sealed class MembershipActor : UntypedActor, IWithTimers
{
    private readonly ILoggingAdapter _log = Context.GetLogger();
    private readonly PeerDirectory _peers = PeerDirectory.For(Context.System);
    private readonly HealthSampler _healthSampler;
    private readonly MembershipTracker _membership;
    private readonly ClusterIdFile? _clusterIdFile;
    private readonly bool _isAssigned;
    private NodeContext _node;
    private MembershipViewChanged? _lastView; // Null until the first view of the current epoch.
    private IReadOnlyList<RedisListeners> _redisListeners = [.. Enumerable.Repeat(RedisListeners.None, Votes.MaxMembers)];
    private IReadOnlyList<string> _redisAddresses = [];

    /// <param name="node">The initial context of the node.</param>
    /// <param name="store">The replica's store.</param>
    /// <param name="isAssigned">True if the node started as a spare.</param>
    public MembershipActor(NodeContext node, StoreOpened store, bool isAssigned)
    {
        _node = node;
        _isAssigned = isAssigned;
        // A cluster in memory is meant to start empty after it has stopped.
        var file = ClusterIdSetting.GetFile(Context.System.Settings.Config.GetString("firecloud.cluster-id"));
        if (file.Length > 0 && node.Settings.Storage.IsOnDisk)
            _clusterIdFile = new ClusterIdFile(file, _log);
        _healthSampler = new HealthSampler(node, _peers, MembershipTracker.HeartbeatIntervalMs);
        // Subscribe before reading the state of the links, so that no change is missed.
        Context.System.EventStream.Subscribe(Self, typeof(PeerReachable));
        Context.System.EventStream.Subscribe(Self, typeof(PeerUnreachable));
        Context.System.EventStream.Subscribe(Self, typeof(PeerSuspected));
        var newClusterId = (ulong)Random.Shared.NextInt64(1, long.MaxValue);
        var settings = new MembershipSettings(
            node.Self,
            node.Settings.Address,
            node.Settings.Limits,
            node.Settings.Health,
            newClusterId
        );
        _membership = new MembershipTracker(settings, node.Record, store, GetLinksUp(), node.Shared.Clock)
        {
            DeclaredClusterId = node.Settings.DeclaredClusterId,
        };
    }

    public ITimerScheduler Timers { get; set; } = null!;

    private MemberSet OtherMembers => _node.Configuration.Votes.AllMembers.Without(_node.Self);

    protected override void PreStart() =>
        Timers.StartPeriodicTimer(
            Tick.Instance,
            Tick.Instance,
            TimeSpan.Zero,
            TimeSpan.FromMilliseconds(MembershipTracker.HeartbeatIntervalMs)
        );

    protected override void OnReceive(object message)
    {
        _membership.SetTime(new ClockReading(_node.Time.MonotonicMs(), _node.Time.UnixMs(), _node.Time.MonotonicMs()));
        switch (message)
        {
            case Tick:
                OnTick();
                break;
            case Frame frame:
                OnFrame(frame);
                break;
            case ConfigurationInstalled installed:
                OnConfigurationInstalled(installed);
                break;
            case OtherCellsChanged changed:
                _membership.HasMapOfOtherCell = changed.Cells.HasMapOfOtherCell;
                break;
            case ClusterIdDeclared declared:
                _membership.DeclaredClusterId = declared.ClusterId;
                break;
            case RecoveryProgress progress:
                _membership.OnRecoveryProgress(progress.Progress);
                break;
            case StoreOpened opened:
                _membership.OnStoreOpened(opened);
                break;
            case ClusterIdentitySynced:
                _membership.OnIdentitySynced();
                break;
            case StoreFailed failed:
                _membership.OnStoreFailed(failed.Reason);
                break;
            case DiskSpaceChanged disk:
                _membership.SetDiskFull(disk.IsFull, disk.Budget);
                break;
            case AdminRequest { Command: AdminCommand.Bootstrap }:
                Sender.Tell(Bootstrap(), Self);
                break;
            case AnnounceShutdown:
                _log.Info("F220 This node is shutting down. It hands over its shards and completes its requests first.");
                _membership.AnnounceShutdown();
                break;
            case RedisListeners listeners:
                _membership.AnnounceRedisListeners(listeners);
                break;
            case PeerReachable peer:
                OnLinkChanged(peer.Peer, isUp: true);
                break;
            case PeerUnreachable peer:
                OnLinkChanged(peer.Peer, isUp: false);
                break;
            case PeerSuspected peer:
                if (FindOtherMember(peer.Peer) is { } member)
                    _membership.OnSuspicion(member, peer.Suspected);
                break;
            default:
                Unhandled(message);
                break;
        }
        Flush();
    }

    private void OnTick()
    {
        // Shard moves and backups fill the same uplink through their sessions with other cells and with clients.
        var sendDelayMs = FrameFastPath.For(Context.System).LongestSendDelayMs;
        _membership.OnTick(_healthSampler.Take() with { SendDelayMs = sendDelayMs }, _peers.TimeoutMultiplier);
        _clusterIdFile?.Update(_membership.UndeclaredClusterId);
        // A spare need not keep the ID, because it becomes a spare again if it loses its disk.
        if (_isAssigned && _membership.AwaitedClusterId is not 0 and var awaited)
            _membership.DeclaredClusterId = awaited;
    }

    private void OnFrame(Frame frame)
    {
        if (_node.Codec.IsFromOtherEpoch(frame))
        {
            Respond(MembershipTracker.RespondToOtherEpoch(_node.Record, Codec.PeekEpoch(frame.Bytes.Span)));
            return;
        }
        if (!_node.Codec.TryDecode(frame, out var message))
        {
            _node.Counters.CountBadFrame();
            return;
        }
        switch (message)
        {
            case ConfigurationUpdate update:
                _membership.OnConfigurationUpdate(update.Record.Configuration);
                Context.Parent.Tell(message, Self);
                break;
            case ConfigurationUpdateRequest request:
                if (_node.Record.IsNewerThan(request.Epoch, request.Revision))
                    Respond(new ConfigurationUpdate(_node.Record));
                break;
            case ConfigurationReply reply:
                if (FindOtherMember(Sender.Path.Address) is { } member)
                    _membership.OnConfigurationReply(member, reply);
                break;
            default:
                if (!_membership.TryHandle(message))
                    _node.Counters.CountBadFrame();
                break;
        }
    }

    // The frame carries the cluster ID, so that nodes of another cluster ignore it.
    private void Respond(object response)
    {
        if (!Sender.IsNobody())
            Sender.Tell(_node.Codec.Encode(response), Self);
    }

    private void OnConfigurationInstalled(ConfigurationInstalled installed)
    {
        var isNewEpoch = installed.Record.Configuration.Epoch != _node.Configuration.Epoch;
        _node = _node.WithConfiguration(installed.Record);
        if (isNewEpoch)
        {
            _lastView = null;
            _log.Info("F201 The cluster configuration has changed: {Configuration}", _node.Configuration);
        }
        _membership.OnConfigurationInstalled(installed.Record, installed.Store, GetLinksUp());
    }

    private void OnLinkChanged(Address address, bool isUp)
    {
        if (FindOtherMember(address) is { } member)
            _membership.OnLinkChanged(member, isUp);
    }

    private AdminReply Bootstrap()
    {
        var reason = _membership.TryBootstrap();
        return reason is null
            ? new AdminReply(
                true,
                "The cluster was bootstrapped with the reachable members. The other members will join when they start."
            )
            : new AdminReply(false, reason);
    }

    private Address GetAddress(int member) => _node.Peers[member].Membership.Path.Address;

    private MemberSet GetLinksUp() => [.. OtherMembers.Where(member => _peers.IsReachable(GetAddress(member)))];

    private int? FindOtherMember(Address address)
    {
        foreach (var member in OtherMembers)
        {
            if (GetAddress(member) == address)
                return member;
        }
        return null;
    }

    private void Flush()
    {
        _node.Counters.StoreWatermarks = _membership.Watermarks;
        _node.Counters.HealthDescription = _membership.HealthDescription;
        foreach (var (member, message) in _membership.Flush())
        {
            if (member == _node.Self)
                OnNotification(message);
            else
                Send(_node.Peers[member], message);
        }
    }

    // Heartbeats carry no cluster ID, so that a member of another cluster responds and can be reported as misconfigured.
    private void Send(Peer peer, object message)
    {
        if (message is ConfigurationRequest)
            peer.Master.Tell(_node.Codec.EncodeWithoutClusterId(message), Self);
        else if (message is ConfigurationUpdate)
            peer.Membership.Tell(_node.Codec.Encode(message), Self);
        else // A response has no sender, so that a member of another epoch does not respond to it.
            peer.Membership.Tell(
                _node.Codec.EncodeWithoutClusterId(message),
                message is HeartbeatResponse ? ActorRefs.NoSender : Self
            );
    }

    private void OnNotification(object notification)
    {
        switch (notification)
        {
            case MembershipViewChanged view:
                Publish(view);
                break;
            case StaleStoreDetected:
                _node.Peers[_node.Self].Replica.Tell(notification, Self);
                break;
            case RedisListenersChanged listeners:
                _redisListeners = listeners.ByMember;
                PublishServiceView();
                PublishRedisAddresses();
                break;
            case HealthChanged health:
                LogHealth(health.Problem);
                break;
            case MemberUnresponsive unresponsive:
                ResetSession(unresponsive.Member);
                break;
        }
    }

    private void Publish(MembershipViewChanged view)
    {
        LogViewChanges(view);
        _lastView = view;
        _node.Shared.ClusterId = view.ClusterId;
        _node.Shared.Limits = view.Limits;
        PublishServiceView();
        var localPeer = _node.Peers[_node.Self];
        localPeer.Replica.Tell(view, Self);
        localPeer.Coordinator.Tell(view, Self);
        Context.Parent.Tell(view, Self);
        PublishRedisAddresses(); // This follows the view, because the master actor announces its readiness with the addresses.
    }

    private void PublishRedisAddresses()
    {
        var addresses = _node.Shared.Service.ClusterAddresses;
        if (addresses.SequenceEqual(_redisAddresses))
            return;
        _redisAddresses = addresses;
        Context.Parent.Tell(new RedisAddressesChanged(addresses), Self);
    }

    private void PublishServiceView()
    {
        if (_lastView is null)
            return;
        var previous = _node.Shared.Service;
        _node.Shared.Service = previous.Update(
            _node.Configuration,
            _node.Self,
            _lastView,
            _redisListeners,
            _node.Time.MonotonicMs()
        );
        previous.MarkReplaced();
    }

    private void ResetSession(int member)
    {
        _log.Warning(
            "F202 {Member} does not respond to heartbeats although its datagrams arrive. Resetting the session.",
            _node.GetMemberAddress(member)
        );
        _ = UdpTransport.Manage(Context.System, new RenewSession(GetAddress(member)));
    }

    private void LogHealth(HealthProblem problem)
    {
        if (problem.GetName() is { } name)
            _log.Warning(
                "F217 This node is unhealthy. {Problem} {Remedy}",
                _membership.HealthDescription,
                HealthProblems.GetRemedy(name)
            );
        else
            _log.Info("F218 This node is healthy again.");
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
