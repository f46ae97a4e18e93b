// The master is the member with the most votes: two of five in the default cluster. It therefore forms a quorum with any one
// other member and breaks the tie in an even split, while the other three members form a quorum without it. The master casts its
// votes through its ReplicaActor, and its CoordinatorActor is the preferred owner of every shard.
//
// This actor takes no part in the reads and writes of clients. It administers the cluster, including the assignment of the votes.
// Every member runs one, so that the cluster can be administered while the master is down.
//
//   Receives                    From                            Sends
//   ConfigurationRequest        a client or another cell        ConfigurationReply with the members and their votes
//   StatusRequest               a client or this node           StatusReply, or NodeStatus within this node
//   ForwardRequest              a client                        the enclosed request to a member, and its response to the client
//   MemberRequest, CellRequest  an administrator, the balancer  AdminReply
//   AdminRequest                an administrator                the request to NodeActor, and its AdminReply to the sender
//   IssuedCommand               this node                       as for the admin command that it contains
//   MembershipViewChanged       NodeActor                       nothing
//   ConfigurationInstalled      NodeActor                       the next messages of a change in progress
//   ConfigurationUpdate         NodeActor                       nothing, but a discarded member's epoch starts a change
//   OtherCellsChanged           NodeActor                       MapUpdate, on a later tick
//   RedisAddressesChanged       NodeActor                       ConfigurationReply to the coordinators of other cells
//   TransportStatisticsReceived itself                          the response to a StatusRequest
//   Tick                        its timer                       the next messages of a change in progress
//
// MembershipChangeRunner carries out membership changes and shard moves with these messages:
//
//   Sends                To                              Receives
//   PendingRequest       the local coordinator           OperationCompleted, with the result of a quorum read or write
//   PauseForEpoch        the local coordinator           PausedForEpoch, when the writes in flight have completed
//   ConfigurationUpdate  every member                    ConfigurationInstalled, from this node only
//   RangeSliceRequest     the replicas                    RangeSlice with the records to copy
//   Ingest               the replicas of another cell    IngestAck
//   MapUpdate            master actors of other cells    MapUpdate
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Master;

/// <summary>
/// Serves status requests, cluster configuration requests from clients, and admin commands, including membership changes.
/// </summary>
internal sealed class MasterActor : UntypedActor, IWithTimers
{
    private const int TickMs = 50;
    private const int IdleTickMs = 1000;

    // The reply to a command that timed out. It reports an unknown outcome, because the command is still queued and may take
    // effect later.
    private static readonly AdminReply TimedOut = new(
        false,
        "The node did not complete the command in time. Run 'firecloud status' to check whether the command took effect."
    )
    {
        IsUnknown = true,
    };

    private readonly RequestForwarder _forwarder = new((ExtendedActorSystem)Context.System);
    private readonly AdminAudit _audit;
    private readonly AdminAuthorizer _authorizer;
    private readonly MembershipChangeRunner _changes;
    private readonly StatusReporter _status;
    private readonly RemoteActors _coordinators = new(
        Context.System,
        Context.System.Name,
        $"user/{ActorNames.Node}/{ActorNames.Coordinator}"
    );
    private IReadOnlyList<string> _redisAddresses = [];
    private CellView? _otherCells;
    private SizeLimits _sizeLimits;
    private NodeContext _node;
    private AdaptiveTicker _ticker = null!;
    private MembershipViewChanged? _membershipView;

    public MasterActor(NodeContext node)
    {
        _node = node;
        _sizeLimits = node.Settings.Limits;
        _audit = new AdminAudit(node.Settings.Security.Audit, Logging.GetLogger(Context.System, "admin"), Context.System.Time());
        _authorizer = new AdminAuthorizer(Context.System, Self, _audit);
        _changes = new MembershipChangeRunner(node, Self, Context.System);
        _status = new StatusReporter(node, Context.System, _changes);
    }

    public ITimerScheduler Timers { get; set; } = null!;

    private MemberSet HealthyMembers => _membershipView is { } view ? view.Usable - view.Avoided : [];

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case Frame frame:
                OnFrame(frame);
                frame.Release();
                break;
            case StatusRequest:
                OnStatusRequest(remote: null);
                break;
            case TransportStatisticsReceived received:
                ReplyWithStatus(received);
                break;
            case IssuedCommand command:
                OnAdminCommand(command, reply => reply);
                break;
            case MembershipChangeRunner.OperationCompleted completed:
                _changes.OnOperationCompleted(completed);
                break;
            case RangeSlice slice:
                _changes.OnSlice(slice);
                break;
            case MembershipViewChanged view:
                OnMembershipViewChanged(view);
                break;
            case ConfigurationInstalled installed:
                OnConfigurationInstalled(installed);
                break;
            case ConfigurationUpdate update:
                _changes.OnConfigurationReceived(update.Record.Configuration);
                break;
            case ConfigurationChosen chosen:
                _changes.OnConfigurationChosen(chosen.Record);
                break;
            case PausedForEpoch paused:
                _changes.OnPausedForEpoch(paused.Epoch);
                break;
            case OtherCellsChanged changed:
                _changes.OnOtherCellsChanged(_otherCells, changed.Cells);
                _otherCells = changed.Cells;
                break;
            case RedisAddressesChanged changed:
                _redisAddresses = changed.Addresses;
                AnnouncePrimary();
                break;
            case Tick:
                OnTick();
                break;
            default:
                Unhandled(message);
                break;
        }
        _ticker.IsBusy = _changes.IsBusy;
    }

    private void OnFrame(Frame frame)
    {
        switch (_node.Codec.TryDecode(frame, out var message) ? message : null)
        {
            case ConfigurationRequest:
                OnConfigurationRequest(frame);
                break;
            case StatusRequest:
                if (_authorizer.AuthorizeStatus(_node, Sender, frame) is { } caller)
                    OnStatusRequest(caller);
                break;
            case ForwardRequest forward:
                if (_authorizer.AuthorizeStatus(_node, Sender, frame) is { } client)
                    _forwarder.Forward(_node, forward, Sender, client);
                break;
            case MemberRequest or CellRequest or AdminRequest:
                if (_authorizer.AuthorizeCommand(_node, Sender, frame, message) is { } command)
                    OnAdminCommand(command, _node.Codec.Encode);
                break;
            case RangeSlice slice:
                _changes.OnSlice(slice);
                break;
            case IngestAck ack:
                _changes.OnIngestAck(ack);
                break;
            case MapUpdate update:
                if (!_authorizer.IsAdmin(_node, Sender, frame))
                    break;
                _status.ObserveMap(update.Sender.Map);
                _changes.OnMapUpdate(update, Sender);
                break;
            default:
                _node.Counters.CountBadFrame();
                break;
        }
    }

    // Even a client without rights may read the configuration. It could not otherwise connect and receive a permission error.
    private void OnConfigurationRequest(Frame frame) =>
        Sender.Tell(
            _node.Codec.Encode(DescribeConfiguration(Sender) with { Rights = _authorizer.GetRights(_node, Sender, frame) }),
            Self
        );

    // Notifies the other cells when this cell's Redis Cluster addresses change, so that they can redirect clients here. The
    // addresses are pushed because polling traffic would grow with the number of cells.
    private void AnnouncePrimary()
    {
        if (_redisAddresses.Count == 0)
            return;
        var placement = _otherCells?.Placement ?? _node.Configuration.Placement;
        foreach (var member in placement.OtherCells.SelectMany(cell => cell.Members))
        {
            var coordinator = _coordinators.Get(member.Host, member.Port);
            coordinator.Tell(_node.Codec.Encode(DescribeConfiguration(coordinator)), Self);
        }
    }

    private ConfigurationReply DescribeConfiguration(IActorRef recipient)
    {
        var isReady =
            _membershipView is { State: NodeState.Voting } view
            && !view.Demoted.Contains(_node.Self)
            && !_node.Shared.IsWarmingUp;
        // Send members this node's configured limits, and send clients the cell-wide minimum. If members exchanged the minimum, a
        // limit could never be raised.
        var limits = _node.Peers.IsMemberAddress(recipient.Path.Address) ? _node.Settings.Limits : _sizeLimits;
        return new ConfigurationReply(_node.Self, _node.Configuration, limits, isReady)
        {
            ClusterId = _node.Shared.ClusterId,
            RedisClusterAddresses = _redisAddresses,
        };
    }

    // Fetches fresh transport statistics each time the node's status is requested, so that the status shows the current routes.
    private void OnStatusRequest(Caller? remote)
    {
        var replyTo = Sender;
        UdpTransport
            .GetStatisticsAsync(Context.System)
            .PipeTo(
                Self,
                Self,
                transport => new TransportStatisticsReceived(replyTo, remote, transport),
                _ => new TransportStatisticsReceived(replyTo, remote, null)
            );
    }

    private void ReplyWithStatus(TransportStatisticsReceived received)
    {
        var status = _status.BuildStatus(received.Transport);
        if (received.Remote is not { } caller)
        {
            received.ReplyTo.Tell(status, Self);
            return;
        }
        var visible = StatusFilter.Restrict(status, caller.Principal);
        received.ReplyTo.Tell(_node.Codec.Encode(new StatusReply(visible.ToJson())), Self);
    }

    // Executes an admin command that has been authorized. The commands of all listeners pass through this method.
    private void OnAdminCommand(IssuedCommand issued, Func<AdminReply, object> toMessage)
    {
        var requester = Sender;
        _audit.OnStarted(issued);
        if (issued.Command is MemberRequest or CellRequest)
        {
            _changes.OnTick(HealthyMembers);
            var view = _membershipView;
            var requirement = new ClusterIdRequirement(
                _node.Shared.ClusterId,
                view?.InitialStoreIds.Count ?? 0,
                view?.Declaring ?? []
            );
            if (issued.Command is MemberRequest request)
                _changes.Execute(request, requirement, Respond);
            else
                _changes.Execute((CellRequest)issued.Command, requirement, Respond);
            return;
        }
        Context
            .Parent.Ask<AdminReply>(issued.Command, TimeSpan.FromSeconds(5))
            .PipeTo(requester, Self, Complete, _ => Complete(TimedOut));

        void Respond(AdminReply reply) => requester.Tell(Complete(reply), ActorRefs.NoSender);

        object Complete(AdminReply reply) => toMessage(_audit.OnEnded(issued, reply));
    }

    private void OnMembershipViewChanged(MembershipViewChanged view)
    {
        _sizeLimits = view.Limits;
        if (view.Epoch != _node.Configuration.Epoch)
            return; // The members of another configuration epoch may differ.
        _membershipView = view;
        _status.SetMembership(_node, view);
    }

    private void OnConfigurationInstalled(ConfigurationInstalled installed)
    {
        _node = _node.WithConfiguration(installed.Record);
        if (_membershipView?.Epoch != _node.Configuration.Epoch)
            _membershipView = null;
        _status.SetMembership(_node, _membershipView);
        _changes.OnConfigurationInstalled(installed);
    }

    private void OnTick()
    {
        _status.LogCellHealth();
        _changes.OnTick(HealthyMembers);
        _status.SampleStreams();
    }

    protected override void PreStart() => _ticker = new AdaptiveTicker(Timers, TickMs, IdleTickMs) { IsBusy = _changes.IsBusy };

    private sealed record TransportStatisticsReceived(IActorRef ReplyTo, Caller? Remote, TransportStatistics? Transport);
}
