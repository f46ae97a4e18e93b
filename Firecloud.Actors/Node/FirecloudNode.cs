using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Actors.Shared;
using Firecloud.Actors.Storage;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Node;

/// <summary>One Firecloud node inside an ActorSystem.</summary>
public sealed class FirecloudNode : IExtension, ILocalGateway
{
    private readonly IActorRef _actor;
    private volatile NodeContext _context;

    private FirecloudNode(ExtendedActorSystem system, NodeSettings settings)
    {
        var boot = RandomId.Draw();
        var store = OpenStore(settings, boot);
        if (ValidateMembership(settings, store.Configuration, store.Identity) is { } error)
        {
            store.Dispose();
            throw new StoreRefusedException(error);
        }
        var log = Logging.GetLogger(system, typeof(FirecloudNode));
        _context = new NodeContext(settings, store.Configuration, boot, log, system.Time());
        var (context, openAgain) = (_context, (Func<IOpenStore>)(() => OpenStore(settings, boot)));
        var adopted = (Action<NodeContext>)(next => _context = next);
        _actor = system.ActorOf(Props.Create(() => new NodeActor(context, store, openAgain, adopted)), ActorNames.Node);
        LocalGateways.Add(system, this);
    }

    /// <summary>The node's settings.</summary>
    public NodeSettings Settings => _context.Settings;

    /// <summary>Who the members are now.</summary>
    public Configuration Configuration => _context.Configuration;

    /// <inheritdoc/>
    public Member Address => Settings.Address;

    /// <inheritdoc/>
    public SizeLimits Limits => Settings.Limits;

    /// <summary>While it is set the node does not say that it serves, though it does.</summary>
    internal bool IsWarmingUp
    {
        get => _context.IsWarmingUp;
        set => _context.IsWarmingUp = value;
    }

    /// <summary>What it counted.</summary>
    public NodeCounters Counters => _context.Counters;

    /// <summary>Starts a node in an ActorSystem that was created with <see cref="SystemConfig"/>.</summary>
    /// <param name="system">The system; its name must be the same on every node.</param>
    /// <returns>The node; the same one when called again.</returns>
    /// <exception cref="ConfigurationException">A setting can't work; the message says which and what to do.</exception>
    /// <exception cref="StoreRefusedException">The folder can't be used; the message says why and what to do.</exception>
    public static FirecloudNode Start(ActorSystem system) => system.WithExtension<FirecloudNode, Provider>();

    /// <summary>The node of a system, or null where none was started.</summary>
    /// <param name="system">The system.</param>
    public static FirecloudNode? Find(ActorSystem system) =>
        system.HasExtension<FirecloudNode>() ? system.GetExtension<FirecloudNode>() : null;

    /// <summary>The whole configuration of a node's ActorSystem: Akka, transport, defaults.</summary>
    /// <param name="user">What the user wrote: the section <c>firecloud</c>, and whatever else of Akka's.</param>
    /// <exception cref="ConfigurationException">A setting can't work; the message says which and what to do.</exception>
    public static Config SystemConfig(Config user)
    {
        var settings = NodeSettings.From(user);
        var address = ConfigurationFactory.ParseString(
            $$"""
            akka.remote.firecloud-udp {
              hostname = "{{settings.Address.Host}}"
              port = {{settings.Address.Port}}
              members = [{{string.Join(", ", settings.Configuration.Members.Select(m => $"\"{m}\""))}}]
            }
            """
        );
        var provider = ConfigurationFactory.ParseString(
            $"akka.actor.provider = {(settings.JoinsCluster ? "cluster" : "remote")}"
        );
        // If the configuration sets a user list, anonymous access defaults to none. This applies to an empty list too, so that
        // removing the last user does not open the node to anonymous clients.
        var isAuto = SettingTypes.Find(user, "firecloud.anonymous-access")?.GetString() is null or "auto";
        if (isAuto && SettingTypes.Find(user, "firecloud.resp.users") is not null)
            user = ConfigurationFactory.ParseString("firecloud.anonymous-access = none").WithFallback(user);
        var config = user.WithFallback(address)
            .WithFallback(provider)
            .WithFallback(AkkaOverUdp.Config)
            .WithFallback(NodeSettings.Reference);
        // What is wrong there is better said now than by a system that fails to start
        _ = new UdpSettings(config.GetConfig(UdpSettings.Section));
        return config;
    }

    /// <summary>Hands a request to this node's gateway. Never blocks; the answer comes through the request itself.</summary>
    /// <param name="request">The request.</param>
    public void Submit(PendingRequest request) => _actor.Tell(request, ActorRefs.NoSender);

    /// <summary>Hands several requests to this node's gateway, as one message.</summary>
    /// <param name="requests">Not to be changed afterwards.</param>
    public void Submit(IReadOnlyList<PendingRequest> requests) => _actor.Tell(requests, ActorRefs.NoSender);

    /// <summary>Gives a request up.</summary>
    /// <param name="request">A request that was submitted here.</param>
    public void Cancel(PendingRequest request) => _actor.Tell(new CancelRequest(request), ActorRefs.NoSender);

    /// <inheritdoc/>
    public void RaiseFloors(EntryVersion floor) => _actor.Tell(new RaiseFloors(floor), ActorRefs.NoSender);

    /// <summary>The newest version of a key's shard that this node's gateway knows to be chosen.</summary>
    /// <param name="key">The key.</param>
    public Task<EntryVersion> FloorAsync(Key key)
    {
        var query = new Coordinator.FloorQuery(key.Shard(Configuration.Shards));
        _actor.Tell(query, ActorRefs.NoSender);
        return query.Answer.Task;
    }

    /// <summary>Sends the node's current state to an actor as <see cref="INodeEvent"/>s, followed by all later changes.</summary>
    /// <remarks>The subscription ends when the actor stops or unsubscribes from the EventStream.</remarks>
    /// <param name="subscriber">An actor in this process.</param>
    public void Subscribe(IActorRef subscriber)
    {
        ArgumentNullException.ThrowIfNull(subscriber);
        _actor.Tell(new NodeEventsActor.Subscribe(subscriber), ActorRefs.NoSender);
    }

    /// <summary>This node's status.</summary>
    /// <param name="timeout">How long to wait for it.</param>
    public Task<NodeStatus> StatusAsync(TimeSpan timeout) => _actor.Ask<NodeStatus>(new StatusRequest(), timeout);

    /// <summary>
    /// Gives up what only missing members know: a recovery that waits for a quorum of memory goes on without it.
    /// </summary>
    /// <param name="timeout">How long to wait for the answer.</param>
    /// <returns>What was done, for people.</returns>
    public async Task<string> ForceRecoveryAsync(TimeSpan timeout) =>
        (await _actor.Ask<AdminReply>(new AdminRequest(AdminOrder.ForceRecovery), timeout)).Message;

    /// <summary>Gives the cluster an order about its members.</summary>
    internal Task<AdminReply> OrderAsync(MemberRequest request, TimeSpan timeout) => _actor.Ask<AdminReply>(request, timeout);

    /// <summary>Asks a member, this one or another, for a page of its keys.</summary>
    /// <param name="member">Which one.</param>
    /// <param name="question">From where.</param>
    /// <param name="timeout">How long to wait.</param>
    /// <returns>Null where it can't, or what came is not the answer.</returns>
    /// <exception cref="AskTimeoutException">No answer came.</exception>
    internal async Task<ScanAnswer?> PageAsync(int member, ScanQuestion question, TimeSpan timeout)
    {
        var frame = await _context.Peers[member].Scans.Ask<Frame>(_context.Encode(question), timeout).ConfigureAwait(false);
        var isPage =
            _context.TryDecode(frame, out var message)
            && message is ScanAnswer page
            && page.From == member
            && page.Nonce == question.Nonce;
        return isPage ? (ScanAnswer)message : null;
    }

    /// <summary>Runs the startup checks on the data directory without changing it.</summary>
    /// <exception cref="StoreRefusedException">The node would refuse to start with this data directory.</exception>
    /// <exception cref="DamagedStoreException">The store is corrupt, and the node would move it aside at startup.</exception>
    internal static void InspectStore(NodeSettings settings)
    {
        var stored = RocksFolder.Inspect(settings.Storage.OptionsFor(settings.Self, settings.Configuration));
        if (stored is var (record, identity) && ValidateMembership(settings, record, identity) is { } error)
            throw new StoreRefusedException(error);
    }

    private static IOpenStore OpenStore(NodeSettings settings, ulong boot)
    {
        var (storage, configuration) = (settings.Storage, settings.Configuration);
        return storage.IsOnDisk
            ? RocksRecordStore.OpenOrBeginAnew(storage.OptionsFor(settings.Self, configuration))
            : new MemoryRecordStore(configuration.Shards, configuration.Members.Count) { Identity = new StoreIdentity(boot) };
    }

    // What the cluster decided counts; of the settings only who this node is.
    private static string? ValidateMembership(NodeSettings settings, ConfigurationRecord? record, StoreIdentity identity)
    {
        if (record is null)
            return null;
        var members = record.Configuration.Members;
        var own = settings.Self < members.Count ? members[settings.Self] : Protocol.Member.Nobody;
        var place = members.ToList().FindIndex(m => m.IsAt(settings.Address));
        var (isThere, isItsMemory) = (place == settings.Self, identity.IsWhole && identity.Since == own.Since);
        if (isThere && (isItsMemory || !identity.IsWhole))
            return null;
        // The same memory at another address: it waits until the cluster knows that.
        if (place < 0 && own != Protocol.Member.Nobody && isItsMemory)
            return null;
        if (isThere)
        {
            return $"{settings.Storage.Folder} predates the removal of {settings.Address}. Rejoining the cluster requires an empty data directory.";
        }
        return place < 0
            ? $"{settings.Address} is no member of this cluster any more; since {record.Configuration}. To bring the machine back: firecloud member add, "
                + $"and an empty folder instead of {settings.Storage.Folder}."
            : $"{settings.Address} is member {place} of this cluster, and not {settings.Self}: set firecloud.node.";
    }

    private sealed class Provider : ExtensionIdProvider<FirecloudNode>
    {
        public override FirecloudNode CreateExtension(ExtendedActorSystem system) =>
            new(system, NodeSettings.From(system.Settings.Config));
    }
}
