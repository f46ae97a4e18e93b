// The child actors have fixed names and live as long as the actor system. A child that was stopped and recreated under a name
// that peers use would miss messages (see docs/architecture.md).
using Akka.Actor;
using Akka.Dispatch;
using Akka.Event;
using Firecloud.Actors.Coordinator;
using Firecloud.Actors.Master;
using Firecloud.Actors.Replica;
using Firecloud.Actors.Shared;
using Firecloud.Actors.Storage;
using Firecloud.Actors.Watch;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Lanes;

namespace Firecloud.Actors.Node;

/// <summary>
/// Creates and supervises the actors of a node and routes local messages to them. The actor's path is <c>/user/firecloud</c>.
/// </summary>
internal sealed class NodeActor : UntypedActor
{
    private readonly Action<NodeContext> _adopted;
    private readonly Func<IOpenStore> _openStore;
    private readonly StoreOpened _opened;
    private NodeContext _node;
    private IActorRef _master = ActorRefs.Nobody;
    private IActorRef _scans = ActorRefs.Nobody;
    private IActorRef _watch = ActorRefs.Nobody;
    private IActorRef _events = ActorRefs.Nobody;
    private bool _leaves;
    private IActorRef _links = ActorRefs.Nobody;

    /// <param name="node">The context that the node's actors share.</param>
    /// <param name="store">
    /// The open store. The caller opens the store so that a failure to open it is reported synchronously at startup.
    /// </param>
    /// <param name="openAgain">A function that opens a new store after a corrupt store has been abandoned.</param>
    /// <param name="adopted">A callback that receives the new node context whenever a cluster configuration is installed.</param>
    public NodeActor(NodeContext node, IOpenStore store, Func<IOpenStore> openAgain, Action<NodeContext> adopted)
    {
        (_node, _adopted) = (node, adopted);
        IOpenStore? first = store;
        _openStore = () => Interlocked.Exchange(ref first, null) ?? openAgain();
        _opened = StoreOpened.Of(store);
    }

    protected override void PreStart()
    {
        var system = Context.System;
        var provider = ((ExtendedActorSystem)system).Provider;
        var ways = FrameWays.Of(system);
        _events = Context.ActorOf(Props.Create(() => new NodeEventsActor(_node.Configuration, _node.Self)), "events");
        // A disk-backed replica needs a mailbox for blocking actors, because a disk read can block the receive thread for longer
        // than the other members' failure detection timeout.
        var ofReplica = _node.Settings.Storage.IsOnDisk ? BlockingActorMailbox.Id : Mailboxes.DefaultMailboxId;
        var replica = Context.ActorOf(
            Props.Create(() => new ReplicaActor(_node, _openStore)).WithDispatcher(FrameWays.Lane).WithMailbox(ofReplica),
            "replica"
        );
        var coordinator = Context.ActorOf(
            Props.Create(() => new CoordinatorActor(_node)).WithDispatcher(FrameWays.Lane),
            "coordinator"
        );
        _master = Context.ActorOf(Props.Create(() => new MasterActor(_node)), "master");
        var master = _master;
        var keys = Context.ActorOf(Props.Create(() => new KeysActor(_node)), "keys");
        _watch = Context.ActorOf(Props.Create(() => new WatchActor(_node)).WithDispatcher(FrameWays.Lane), "watch");
        var watch = _watch;
        var clients = Context.ActorOf(
            Props.Create(() => new ClientsActor(coordinator, master, keys, watch, _node.Counters)).WithDispatcher(FrameWays.Lane),
            ActorNames.Clients
        );
        _scans = Context.ActorOf(Props.Create(() => new ScanActor(_node, replica)), ActorNames.Scans);
        var scans = _scans;
        _node.SetPeers(configuration => [.. configuration.Members.Select(PeerOf)]);
        _links = Context.ActorOf(Props.Create(() => new LinksActor(_node, _opened)), "links");
        if (_node.Configuration.Epoch > Configuration.FirstEpoch)
            TellTransport(); // The transport's settings list only the initial members.
        ways.Open(replica);
        ways.Open(coordinator);
        ways.Open(clients);
        ways.Open(watch);

        Peer PeerOf(Protocol.Member member, int place) =>
            place == _node.Self ? new Peer(replica, coordinator, ActorRefs.Nobody, scans, watch)
            : member == Protocol.Member.Nobody ? Peer.Nobody
            : new Peer(
                Frames(member, "replica"),
                Frames(member, "coordinator"),
                Remote(member, "links"),
                Remote(member, ActorNames.Scans),
                Frames(member, "watch")
            );

        // Heartbeats use regular Akka remoting instead of the fast path, so that they also detect an Akka association that has
        // stopped delivering messages.
        IActorRef Remote(Protocol.Member member, string name)
        {
            var address = provider.DefaultAddress.WithHost(member.Host).WithPort(member.Port);
            return provider.ResolveActorRef(new RootActorPath(address) / "user" / ActorNames.Node / name);
        }

        IActorRef Frames(Protocol.Member member, string name) => ways.To(Remote(member, name));
    }

    // Requests from in-process clients are also routed through this actor, so that the clients need only one actor reference.
    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case LinksChanged:
                _master.Forward(message);
                _watch.Forward(message);
                _events.Forward(message);
                break;
            case ShardsOwned or NodeEventsActor.Subscribe:
                _events.Forward(message);
                break;
            case StatusRequest:
                _master.Forward(message);
                break;
            case ConfigurationNews:
                _node.Peers[_node.Self].Replica.Forward(message);
                break;
            case RecordAdopted adopted:
                OnAdopted(adopted);
                break;
            case Removed removed:
                Leave(removed.Record);
                break;
            case StoreOpened when _node.Record.IsNewerThan(new ConfigurationRecord(_node.Settings.Configuration)):
                // A recreated store is empty, so the replica must be sent the current cluster configuration.
                _node.Peers[_node.Self].Replica.Tell(new ConfigurationNews(_node.Record), Self);
                _links.Forward(message);
                break;
            case Recovered or StoreOpened or ClusterKept or StoreFailed or DiskChanged:
                _links.Forward(message);
                break;
            case AdminRequest { Order: AdminOrder.ForceRecovery }:
                _node.Peers[_node.Self].Replica.Forward(message);
                break;
            case AdminRequest:
                _links.Forward(message);
                break;
            case MemberRequest:
                _master.Forward(message);
                break;
            default:
                _node.Peers[_node.Self].Coordinator.Forward(message);
                break;
        }
    }

    private void OnAdopted(RecordAdopted adopted)
    {
        var isNext = adopted.Record.Configuration.Epoch != _node.Configuration.Epoch;
        _node = _node.Next(adopted.Record);
        _adopted(_node);
        if (isNext)
            TellTransport();
        foreach (var actor in (IActorRef[])[_node.Peers[_node.Self].Coordinator, _links, _master, _scans, _watch, _events])
            actor.Tell(adopted, Self);
    }

    private void TellTransport() =>
        _ = UdpTransport.Manage(
            Context.System,
            new SetMembers([.. _node.Configuration.Members.Select(m => m == Protocol.Member.Nobody ? "" : $"{m}")])
        );

    // Shuts down a node that was removed from the cluster. The remaining members no longer use the node, and its traffic would
    // only interfere with them.
    private void Leave(ConfigurationRecord record)
    {
        if (_leaves)
            return;
        _leaves = true;
        Context
            .GetLogger()
            .Error(
                "F207 {Member} is no longer a member of this cluster, so the node is shutting down. The current configuration is {Configuration}. To rejoin, run "
                    + "'firecloud member add' and start the node with an empty data directory instead of {DataDirectory}.",
                _node.Name(_node.Self),
                record.Configuration,
                _node.Settings.Storage.Folder
            );
        Environment.ExitCode = NoMember.Instance.ExitCode;
        _ = CoordinatedShutdown.Get(Context.System).Run(NoMember.Instance);
    }

    // If the store is corrupt, the replica restarts with an empty store and recovers from the other members. Any other exception
    // is a bug, because input is validated before it reaches a state machine. A state machine that threw partway through an
    // update cannot safely vote again, so the node shuts down instead of restarting the actor.
    protected override SupervisorStrategy SupervisorStrategy() => new OneForOneStrategy(-1, -1, e =>
        {
            if (e is DamagedStoreException)
            {
                Context
                    .GetLogger()
                    .Error("F208 The store is corrupt. This node abandons the store and recovers from the other members: {Error}", e.Message);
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

    private sealed class NoMember : CoordinatedShutdown.Reason
    {
        public static readonly NoMember Instance = new();

        public override int ExitCode => 69;
    }

    private sealed class BrokenInvariant : CoordinatedShutdown.Reason
    {
        public static readonly BrokenInvariant Instance = new();

        public override int ExitCode => 70;
    }
}
