// The child actors have fixed names and live as long as the actor system. Peers address the children by name, so a child would
// miss messages if it were stopped and recreated (see docs/concepts/architecture.md).
//
//   Receives                       From              Sends
//   MembershipViewChanged          MembershipActor   the same to the other actors that use the view
//   RedisAddressesChanged          MembershipActor   the same to master
//   ConfigurationUpdate            MembershipActor   the same to replica and master
//   ConfigurationInstalled         ReplicaActor      the same to the other actors that use the configuration
//   LocalMemberRemoved             ReplicaActor      nothing; the node shuts down
//   StoreOpened                    ReplicaActor      the current state to the restarted replica, and the same to membership
//   StoreFailed, RecoveryProgress  ReplicaActor      the same to membership
//   ClusterIdentitySynced          ReplicaActor      the same to membership
//   DiskSpaceChanged               ReplicaActor      the same to membership
//   StoreSpaceChanged              ReplicaActor      the same to page collector and evictor
//   AttachmentStored               ReplicaActor      the same to attachment cleaner
//   EvictorSpaceChanged            CoordinatorActor  the same to evictor
//   OtherCellsChanged              CoordinatorActor  the same to replica, membership, master and ranges
//   ShardsOwned                    CoordinatorActor  the same to events
//   AdminRequest                   MasterActor       the same to replica (forced recovery) or membership
//   StatusRequest, IssuedCommand   the node          the same to master
//   AnnounceShutdown               the node          the same to membership
//   RedisListeners                 the node          the same to membership
//   ClusterIdDeclared              the node          the same to membership
//   Subscribe                      the node          the same to events
using Akka.Actor;
using Akka.Dispatch;
using Akka.Event;
using Firecloud.Actors.Coordinator;
using Firecloud.Actors.Master;
using Firecloud.Actors.Replica;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Services;
using Firecloud.Common.Dispatching;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;
using Firecloud.Storage;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Node;

/// <summary>
/// Creates and supervises the actors of a node and routes control messages to them. The actor's path is <c>/user/firecloud</c>.
/// Requests from in-process clients bypass this actor and go directly to the coordinator.
/// </summary>
internal sealed class NodeActor : UntypedActor
{
    private readonly Action<NodeContext> _onContextChanged;
    private readonly TaskCompletionSource<IActorRef> _coordinatorCreated;
    private readonly Func<IOpenStore> _openStore;
    private readonly StoreOpened _initialStore;
    private readonly Func<ClusterMap, bool>? _tryRelease;
    private NodeContext _node;
    private IActorRef _master = ActorRefs.Nobody;
    private IActorRef _watch = ActorRefs.Nobody;
    private IActorRef _slotCleaner = ActorRefs.Nobody;
    private IActorRef _pageCollector = ActorRefs.Nobody;
    private IActorRef _attachmentCleaner = ActorRefs.Nobody;
    private IActorRef _events = ActorRefs.Nobody;
    private IActorRef _evictor = ActorRefs.Nobody;
    private OtherCellsChanged? _otherCells;
    private bool _isLeaving;
    private IActorRef _membership = ActorRefs.Nobody;

    /// <param name="node">The context that the node's actors share.</param>
    /// <param name="store">
    /// The open store. The caller opens the store so that a failure to open it is reported synchronously at startup.
    /// </param>
    /// <param name="reopenStore">A function that opens a new store after a corrupt store has been abandoned.</param>
    /// <param name="onContextChanged">
    /// A callback that receives the new node context whenever a cluster configuration is installed.
    /// </param>
    /// <param name="coordinatorCreated">The source that this actor completes with the coordinator's reference.</param>
    /// <param name="tryRelease">
    /// See <see cref="FirecloudNode.StartAssigned"/>. Null unless the node was started as a spare.
    /// </param>
    public NodeActor(
        NodeContext node,
        IOpenStore store,
        Func<IOpenStore> reopenStore,
        Action<NodeContext> onContextChanged,
        TaskCompletionSource<IActorRef> coordinatorCreated,
        Func<ClusterMap, bool>? tryRelease
    )
    {
        _tryRelease = tryRelease;
        _node = node;
        _onContextChanged = onContextChanged;
        _coordinatorCreated = coordinatorCreated;
        IOpenStore? initialStore = store;
        _openStore = () => Interlocked.Exchange(ref initialStore, null) ?? reopenStore();
        _initialStore = new StoreOpened(store, store.EmptyReason);
    }

    protected override void PreStart()
    {
        try
        {
            CreateChildren();
        }
        catch (Exception e)
        {
            // Pass the exception to FirecloudNode.Start, which would otherwise wait for the coordinator until it times out.
            _coordinatorCreated.TrySetException(e);
            throw;
        }
    }

    private void CreateChildren()
    {
        var system = (ExtendedActorSystem)Context.System;
        var fastPath = FrameFastPath.For(system);
        _node.Shared.ResolvePeer = (member, slot) => slot == _node.Self ? Peer.Vacant : ResolvePeer(system, member);
        _events = Context.ActorOf(Props.Create(() => new NodeEventsActor(_node.Configuration, _node.Self)), "events");
        // A disk-backed replica must not run on the network receive thread. A slow disk read could block that thread until the
        // other members consider this node failed.
        var replicaMailbox = _node.Settings.Storage.IsOnDisk ? BlockingActorMailbox.Id : Mailboxes.DefaultMailboxId;
        var replica = Context.ActorOf(
            Props
                .Create(() => new ReplicaActor(_node, _openStore))
                .WithDispatcher(FrameFastPath.InlineDispatcherId)
                .WithMailbox(replicaMailbox),
            ActorNames.Replica
        );
        var coordinator = Context.ActorOf(
            Props.Create(() => new CoordinatorActor(_node)).WithDispatcher(FrameFastPath.InlineDispatcherId),
            ActorNames.Coordinator
        );
        _master = Context.ActorOf(Props.Create(() => new MasterActor(_node)), ActorNames.Master);
        var master = _master;
        var ranges = Context.ActorOf(
            Props.Create(() => new RangeActor(_node)).WithDispatcher(FrameFastPath.InlineDispatcherId),
            ActorNames.Ranges
        );
        _slotCleaner = Context.ActorOf(
            Props.Create(() => new SlotCleanerActor(_node, ranges, coordinator)),
            ActorNames.SlotCleaner
        );
        _pageCollector = Context.ActorOf(
            Props.Create(() => new PageCollectorActor(_node, replica, coordinator)),
            ActorNames.PageCollector
        );
        _attachmentCleaner = Context.ActorOf(
            Props.Create(() => new AttachmentCleanerActor(_node, replica, coordinator)),
            ActorNames.AttachmentCleaner
        );
        if (!_node.Settings.Storage.Caches.IsEmpty)
            _evictor = Context.ActorOf(Props.Create(() => new EvictorActor(_node, replica, coordinator)), ActorNames.Evictor);
        _watch = Context.ActorOf(
            Props.Create(() => new WatchActor(_node)).WithDispatcher(FrameFastPath.InlineDispatcherId),
            "watch"
        );
        var watch = _watch;
        var pubSub = Context.ActorOf(Props.Create(() => new PubSubActor(_node)), PubSubActor.Name);
        var clients = Context.ActorOf(
            Props
                .Create(() => new ClientRouterActor(coordinator, master, ranges, replica, watch, _node))
                .WithDispatcher(FrameFastPath.InlineDispatcherId),
            ActorNames.Clients
        );
        _node.Shared.LocalPeer = new Peer(replica, coordinator, ActorRefs.Nobody, master, watch)
        {
            Ranges = ranges,
            PubSub = pubSub,
        };
        _coordinatorCreated.TrySetResult(coordinator);
        _membership = Context.ActorOf(
            Props
                .Create(() => new MembershipActor(_node, _initialStore, _tryRelease != null))
                .WithDispatcher(FrameFastPath.ChainDispatcherId),
            "links"
        );
        if (_node.Configuration.Epoch > Configuration.FirstEpoch)
            UpdateTransportMembers(); // The transport's settings list only the initial members.
        ReserveCellAddresses();
        fastPath.Register(replica);
        fastPath.Register(coordinator);
        fastPath.Register(clients);
        fastPath.Register(watch);
        fastPath.Register(ranges);
        fastPath.Register(pubSub);
    }

    private static Peer ResolvePeer(ExtendedActorSystem system, Firecloud.Protocol.Model.Member member)
    {
        if (member == Firecloud.Protocol.Model.Member.Vacant)
            return Peer.Vacant;
        var fastPath = FrameFastPath.For(system);
        var address = system.Provider.DefaultAddress.WithHost(member.Host).WithPort(member.Port);
        return new Peer(
            ResolveFastPath(ActorNames.Replica),
            ResolveFastPath(ActorNames.Coordinator),
            ResolveRemote("links"),
            ResolveRemote(ActorNames.Master),
            ResolveFastPath("watch")
        )
        {
            Ranges = ResolveFastPath(ActorNames.Ranges),
            PubSub = ResolveFastPath(PubSubActor.Name),
        };

        // Heartbeats go through Akka.Remote, which most other messages bypass, so that they also detect an Akka association that
        // has stopped delivering messages.
        IActorRef ResolveRemote(string name) =>
            system.Provider.ResolveActorRef(new RootActorPath(address) / "user" / ActorNames.Node / name);

        IActorRef ResolveFastPath(string name) => fastPath.Wrap(ResolveRemote(name));
    }

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case MembershipViewChanged:
                _master.Forward(message);
                _watch.Forward(message);
                _slotCleaner.Forward(message);
                _attachmentCleaner.Forward(message);
                _pageCollector.Forward(message);
                _node.Peers[_node.Self].Ranges.Forward(message);
                _node.Peers[_node.Self].PubSub.Forward(message);
                _events.Forward(message);
                break;
            case AttachmentStored:
                _attachmentCleaner.Forward(message);
                break;
            case ShardsOwned or NodeEventsActor.Subscribe:
                _events.Forward(message);
                break;
            case StatusRequest or RedisAddressesChanged:
                _master.Forward(message);
                break;
            case ConfigurationUpdate:
                _node.Peers[_node.Self].Replica.Forward(message);
                _master.Forward(message);
                break;
            case ConfigurationInstalled installed:
                OnConfigurationInstalled(installed);
                break;
            case LocalMemberRemoved removed:
                Leave(removed.Record);
                break;
            case OtherCellsChanged changed:
                OnOtherCellsChanged(changed);
                break;
            case StoreSpaceChanged:
                _pageCollector.Forward(message);
                _evictor.Forward(message);
                break;
            case EvictorSpaceChanged:
                _evictor.Forward(message);
                break;
            case StoreOpened opened:
                OnReplicaRestarted(opened);
                break;
            case RecoveryProgress or ClusterIdentitySynced or StoreFailed or DiskSpaceChanged:
                _membership.Forward(message);
                break;
            case AdminRequest { Command: AdminCommand.ForceRecovery }:
                _node.Peers[_node.Self].Replica.Forward(message);
                break;
            case AdminRequest or AnnounceShutdown or RedisListeners or ClusterIdDeclared:
                _membership.Forward(message);
                break;
            case IssuedCommand:
                _master.Forward(message);
                break;
            default:
                Unhandled(message);
                break;
        }
    }

    // The replica must be notified first. The membership actor may respond with a view that lets the replica vote, and the
    // replica must know by then whether its cell has been superseded.
    private void OnOtherCellsChanged(OtherCellsChanged changed)
    {
        _otherCells = changed;
        var local = _node.Peers[_node.Self];
        local.Replica.Forward(changed);
        _membership.Forward(changed);
        _master.Forward(changed);
        local.Ranges.Forward(changed);
    }

    // A restarted replica has an empty store and none of its earlier state. It cannot vote until the membership actor has sent a
    // view for the new store, so that actor is notified last.
    private void OnReplicaRestarted(StoreOpened opened)
    {
        var replica = _node.Peers[_node.Self].Replica;
        if (_node.Record.IsNewerThan(new ConfigurationRecord(_node.Settings.Configuration)))
            replica.Tell(new ConfigurationUpdate(_node.Record), Self);
        if (_otherCells is not null)
            replica.Tell(_otherCells, Self);
        _membership.Forward(opened);
    }

    private void OnConfigurationInstalled(ConfigurationInstalled installed)
    {
        var isNewEpoch = installed.Record.Configuration.Epoch != _node.Configuration.Epoch;
        _node = _node.WithConfiguration(installed.Record);
        _onContextChanged(_node);
        if (isNewEpoch)
            UpdateTransportMembers();
        ReserveCellAddresses();
        var local = _node.Peers[_node.Self];
        IActorRef[] actors =
        [
            local.Coordinator,
            local.Ranges,
            local.PubSub,
            _membership,
            _master,
            _watch,
            _events,
            _pageCollector,
        ];
        foreach (var actor in actors)
            actor.Tell(installed, Self);
    }

    private void UpdateTransportMembers() =>
        _ = UdpTransport.Manage(
            Context.System,
            new SetMembers([
                .. _node.Configuration.Members.Select(m => m == Firecloud.Protocol.Model.Member.Vacant ? "" : $"{m}"),
            ])
        );

    // Prevents clients from claiming the address of a node in another cell, and thereby receiving that node's messages.
    private void ReserveCellAddresses()
    {
        var members = _node.Configuration.Placement.Map.LiveCells.SelectMany(cell => cell.Members);
        if (_node.Configuration.Placement.HasOtherCells)
            _ = UdpTransport.Manage(Context.System, new ReserveAddresses(members.Select(member => $"{member}").ToHashSet()));
    }

    // Shuts down a node that was removed from the cluster. The remaining members no longer use the node, and its traffic would
    // only interfere with them.
    private void Leave(ConfigurationRecord record)
    {
        if (_isLeaving)
            return;
        _isLeaving = true;
        if (_tryRelease?.Invoke(record.Configuration.Placement.Map) == true)
            return;
        Context
            .GetLogger()
            .Error(
                "F207 {Member} is no longer a member of this cluster, so the node is shutting down. The current configuration is {Configuration}. To rejoin, run "
                    + "'firecloud member add' unless that configuration lists the node, and start the node with an empty data "
                    + "directory instead of {DataDirectory}.",
                _node.GetMemberAddress(_node.Self),
                record.Configuration,
                _node.Settings.Storage.DataDirectory
            );
        Environment.ExitCode = RemovedFromCluster.Instance.ExitCode;
        _ = CoordinatedShutdown.Get(Context.System).Run(RemovedFromCluster.Instance);
    }

    // If the store is corrupt, the replica restarts with an empty store and recovers from the other members. Any other exception
    // is a bug, because input is validated before it reaches a state machine. A state machine that threw partway through an
    // update cannot safely vote again, so the node shuts down instead of restarting the actor.
    protected override SupervisorStrategy SupervisorStrategy() => new OneForOneStrategy(-1, -1, e =>
        {
            if (e is StoreCorruptedException)
            {
                Context
                    .GetLogger()
                    .Error(
                        "F208 The store is corrupt. This node abandons the store and recovers from the other members: {Error}",
                        e.Message
                    );
                return Directive.Restart;
            }
            Context.GetLogger().Error(e, "F209 The node is shutting down after an unexpected error: {Error}", e.Message);
            Environment.ExitCode = BrokenInvariant.Instance.ExitCode;
            // Stop the transport immediately, so that the other members do not wait for this node while its actor system shuts
            // down.
            _ = UdpTransport.Manage(Context.System, new Crash());
            _ = CoordinatedShutdown.Get(Context.System).Run(BrokenInvariant.Instance);
            return Directive.Stop;
        });

    /// <summary>Returns true if the node can no longer serve when it shuts down for the given reason.</summary>
    public static bool IsFatal(CoordinatedShutdown.Reason? reason) => reason is RemovedFromCluster or BrokenInvariant;

    private sealed class RemovedFromCluster : CoordinatedShutdown.Reason
    {
        public static readonly RemovedFromCluster Instance = new();

        public override int ExitCode => 69;
    }

    private sealed class BrokenInvariant : CoordinatedShutdown.Reason
    {
        public static readonly BrokenInvariant Instance = new();

        public override int ExitCode => 70;
    }
}
