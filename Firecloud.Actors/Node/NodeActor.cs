// NodeActor.cs - /user/firecloud: starts the actors of one node under fixed names and keeps them for the life of the system.
// (An actor that is stopped and started again under a name that peers address would miss messages: see architecture.md.)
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

/// <summary>Supervises the actors of one node.</summary>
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

    /// <param name="node">What the node's actors share.</param>
    /// <param name="store">The store, opened already: whoever starts a node hears at once when that can't be done.</param>
    /// <param name="openAgain">Opens it anew once what was in it has been abandoned.</param>
    /// <param name="adopted">Called when the cluster has decided anew of its members.</param>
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
        // A disk may keep its reader waiting for longer than others wait for this node's signs of life.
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
            TellTransport(); // its settings are of the beginning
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

        // Greetings go by Akka, so that they find out whether it still reads what comes: see LinkView.
        IActorRef Remote(Protocol.Member member, string name)
        {
            var address = provider.DefaultAddress.WithHost(member.Host).WithPort(member.Port);
            return provider.ResolveActorRef(new RootActorPath(address) / "user" / ActorNames.Node / name);
        }

        IActorRef Frames(Protocol.Member member, string name) => ways.To(Remote(member, name));
    }

    // Requests of this node's own clients pass through here, so that they need no second name.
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
                // One that began anew knows nothing of what was decided.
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

    // The others do without it already. Where it goes on it would only be in their way.
    private void Leave(ConfigurationRecord record)
    {
        if (_leaves)
            return;
        _leaves = true;
        Context
            .GetLogger()
            .Error(
                "F207 {0} is no member of this cluster any more; since {1}. The node stops. To bring the machine back: firecloud member add, and an "
                    + "empty folder instead of {2}.",
                _node.Name(_node.Self),
                record.Configuration,
                _node.Settings.Storage.Folder
            );
        Environment.ExitCode = NoMember.Instance.ExitCode;
        _ = CoordinatedShutdown.Get(Context.System).Run(NoMember.Instance);
    }

    // A store that is damaged is abandoned: the replica begins anew with an empty one, and recovers from the others. Whatever
    // else fails here is a bug: input is checked before it gets this far. A state machine that has thrown half way can't be
    // trusted with another vote, so the node stops instead of restarting the actor.
    protected override SupervisorStrategy SupervisorStrategy() => new OneForOneStrategy(-1, -1, e =>
        {
            if (e is DamagedStoreException)
            {
                Context
                    .GetLogger()
                    .Error("F208 The store is damaged, so this node forgets it and recovers from the others: {0}", e.Message);
                return Directive.Restart;
            }
            Context.GetLogger().Error(e, "F209 The node stops: {0}", e.Message);
            Environment.ExitCode = BrokenInvariant.Instance.ExitCode;
            // The others shall not wait for a node whose actors are gone while its system ends.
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
