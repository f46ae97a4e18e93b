using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Actors.Control;
using Firecloud.Actors.Load;
using Firecloud.Actors.Master;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Services;
using Firecloud.Actors.Settings;
using Firecloud.Common.Runtime;
using Firecloud.Common.Settings;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.PubSub;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Space;
using Firecloud.Protocol.Wire;
using Firecloud.Storage;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Settings;

namespace Firecloud.Actors.Node;

/// <summary>Represents a Firecloud node that runs inside an <see cref="ActorSystem"/>.</summary>
public sealed class FirecloudNode : IExtension, IStore
{
    private static readonly TimeSpan StartTimeout = TimeSpan.FromMinutes(1);

    private readonly IActorRef _supervisor;
    private readonly IActorRef _coordinator;
    private readonly MemberControlPlane _control;
    private volatile NodeContext _context;

    private FirecloudNode(
        ExtendedActorSystem system,
        NodeSettings settings,
        INodeTestHooks? hooks,
        Func<ClusterMap, bool>? tryRelease
    )
    {
        if (settings.Join is not null)
            throw new ConfigurationException(
                "firecloud.join.address is set, but only 'firecloud serve' can run a spare node. Set firecloud.members instead."
            );
        if (system.Settings.HasCluster)
            throw new ConfigurationException(
                "akka.actor.provider = cluster: not supported in the actor system of a node, because Akka.Cluster would down "
                    + "nodes that still form a quorum. Use the remote provider, and run Akka.Cluster in another actor system."
            );
        System = system;
        var boot = RandomId.Next();
        var store = hooks?.OpenStore(() => OpenStore(settings, boot)) ?? OpenStore(settings, boot);
        var placement = (store.Configuration?.Configuration ?? settings.Configuration).Placement;
        var error = ValidateMembership(settings, store.Configuration, store.Identity)
            ?? ClusterIdSetting.Validate(settings.DeclaredClusterId, placement, store.Identity.ClusterId);
        if (error is not null)
        {
            store.Dispose();
            throw new StoreRefusedException(error);
        }
        var log = Logging.GetLogger(system, typeof(FirecloudNode));
        Reloader = new SettingsReloader(system.Settings.Config, settings, log, TimeProvider.System);
        Reloader.Register((security, _) => () => settings.Access.ReplaceUsers(security));
        Reloader.Register((_, config) => UdpTransport.PrepareClientSecrets(system, config));
        system.RegisterOnTermination(Reloader.Dispose);
        _context = new NodeContext(settings, store.Configuration, boot, log, system.Time())
        {
            TestHooks = hooks,
            Reloader = Reloader,
        };
        var context = _context;
        var reopenStore = (Func<IOpenStore>)(() => OpenStore(settings, boot));
        _control = new MemberControlPlane(system);
        _control.OnConfigurationInstalled(context);
        var onContextChanged = (Action<NodeContext>)OnContextChanged;
        var coordinatorCreated = new TaskCompletionSource<IActorRef>(TaskCreationOptions.RunContinuationsAsynchronously);
        _supervisor = system.ActorOf(
            Props.Create(() => new NodeActor(context, store, reopenStore, onContextChanged, coordinatorCreated, tryRelease)),
            ActorNames.Node
        );
        Reloader.Register(
            (_, config) => PrepareClusterId(NodeSettings.From(config).DeclaredClusterId, isAssigned: tryRelease is not null)
        );
        // Wait until the coordinator exists, so that all requests go directly to its mailbox and keep their order. The actor
        // reference remains valid if the coordinator restarts.
        var created = coordinatorCreated.Task;
#pragma warning disable RS0030 // The task has completed.
        _coordinator =
            Task.WaitAny([created], StartTimeout) == 0 && created.IsCompletedSuccessfully
                ? created.Result
                : throw CreateStartFailure(created.Exception?.InnerException);
#pragma warning restore RS0030
        Drain = new NodeDrain(system, _supervisor, _coordinator);
        Drain.Register();
        new LocalNode(this, () => [Address, .. Configuration.Members])
        {
            GetClusterId = () => _context.Shared.ClusterId,
        }.Register(system);
    }

    /// <summary>Gets the actor system in which the node runs. The node stops when this system terminates.</summary>
    /// <remarks>In a coordinated shutdown, the node first hands over its shards and completes its requests.</remarks>
    public ActorSystem System { get; }

    internal NodeDrain Drain { get; }

    /// <inheritdoc cref="ServiceView"/>
    internal ServiceView Service => _context.Shared.Service;

    /// <summary>Gets the reason of an outage that has exceeded the grace period for Redis clients, or null.</summary>
    internal string? LastingOutage =>
        Service is { Outage: { } outage } service && Time.MonotonicMs() - service.OutageSinceMs >= Settings.Resp.OutageGraceMs
            ? outage
            : null;

    /// <summary>Gets the settings of the node.</summary>
    internal NodeSettings Settings => _context.Settings;

    /// <summary>Gets the settings reloader. Components register with it to receive changed credentials.</summary>
    internal SettingsReloader Reloader { get; }

    /// <summary>Gets the current cluster configuration, which lists the members and their votes.</summary>
    internal Configuration Configuration => _context.Configuration;

    /// <inheritdoc cref="NodeContext.HaveAllMembersSupported"/>
    internal bool HaveAllMembersSupported(byte version) => _context.HaveAllMembersSupported(version, PeerDirectory.For(System));

    /// <inheritdoc cref="NodeContext.MayDeleteRanges"/>
    internal bool MayDeleteRanges => _context.MayDeleteRanges(PeerDirectory.For(System));

    /// <inheritdoc cref="IStore.Cells"/>
    internal CellView Cells => _context.OtherCells;

    /// <summary>Gets the control plane, or null if the node does not run it.</summary>
    internal ControlPlane? ControlPlane => _control.Running;

    /// <summary>Gets the address of the node's UDP socket.</summary>
    internal Member Address => Settings.Address;

    /// <inheritdoc cref="SharedNodeState.Limits"/>
    internal SizeLimits Limits => _context.Shared.Limits;

    /// <inheritdoc cref="SharedNodeState.Space"/>
    internal SpaceReport Space => _context.Shared.Space;

    /// <inheritdoc cref="SharedNodeState.CellSpace"/>
    internal CellSpace CellSpace => _context.Shared.CellSpace;

    /// <inheritdoc cref="SharedNodeState.Recency"/>
    internal RecencyTable? Recency => _context.Shared.Recency;

    /// <inheritdoc cref="SharedNodeState.Contention"/>
    internal Contention Contention => _context.Shared.Contention;

    /// <inheritdoc cref="SharedNodeState.Interruptions"/>
    internal Interruptions Interruptions => _context.Shared.Interruptions;

    internal ArrivalClock Arrivals { get; } = new();

    /// <summary>Gets the sizes of the large values in the local store.</summary>
    internal LargeValueSizes LargeValues => _context.Shared.LargeValues;

    /// <inheritdoc cref="Runtime.StoredCollections" path="/summary"/>
    internal StoredCollections StoredCollections => _context.Shared.StoredCollections;

    /// <summary>
    /// Gets or sets a value indicating whether the node is warming up. During warm-up the node serves requests but reports that
    /// it is not ready.
    /// </summary>
    internal bool IsWarmingUp
    {
        get => _context.Shared.IsWarmingUp;
        set => _context.Shared.IsWarmingUp = value;
    }

    /// <summary>Gets the clock of the node.</summary>
    internal TimeProvider Time => _context.Time;

    /// <summary>Gets the bounds of the time on which most members agree.</summary>
    internal ClusterTime ClusterTime => _context.Shared.ClusterTime;

    /// <summary>Gets the upper bound of <see cref="ClusterTime"/>, which is the wall-clock time if the two agree.</summary>
    internal DateTimeOffset ClusterNow
    {
        get
        {
            var now = Time.GetUtcNow();
            var wallMs = now.ToUnixTimeMilliseconds();
            return now.AddMilliseconds(_context.Shared.Clock.Read(Time.MonotonicMs(), wallMs).LatestMs - wallMs);
        }
    }

    /// <summary>Gets the diagnostic counters of the node.</summary>
    internal NodeCounters Counters => _context.Counters;

    /// <inheritdoc cref="LoadMonitor"/>
    internal LoadMonitor Load => _context.Shared.Load;

    /// <summary>
    /// Starts a node in an actor system that was created with the configuration from <see cref="SystemConfig"/>.
    /// </summary>
    /// <param name="system">The actor system. The system name must be the same on every node.</param>
    /// <returns>The node. Repeated calls for the same actor system return the same instance.</returns>
    /// <exception cref="ConfigurationException">
    /// A setting is invalid. The message names the setting and explains how to correct it.
    /// </exception>
    /// <exception cref="StoreRefusedException">
    /// The data directory cannot be used. The message gives the reason and the remedy.
    /// </exception>
    /// <exception cref="InvalidOperationException">The node's actors could not be started.</exception>
    public static FirecloudNode Start(ActorSystem system) => system.WithExtension<FirecloudNode, Provider>();

    /// <summary>Validates a new value of <c>firecloud.cluster-id</c>, and returns an action that applies it.</summary>
    /// <param name="declared">The new cluster ID, or 0 if the setting is empty.</param>
    /// <param name="isAssigned">
    /// True if the node started as a spare. Its cluster ID may then come from its cell assignment instead of its settings.
    /// </param>
    internal Action PrepareClusterId(ulong declared, bool isAssigned = false)
    {
        if (Configuration.Placement.Cell != 0 || (isAssigned && declared == 0))
            return () => { };
        return ClusterIdSetting.Validate(declared, Configuration.Placement, _context.Shared.ClusterId) is { } error
            ? throw new ConfigurationException(error)
            : () => _supervisor.Tell(new ClusterIdDeclared(declared), ActorRefs.NoSender);
    }

    private void OnContextChanged(NodeContext next)
    {
        _context = next;
        _control.OnConfigurationInstalled(next);
    }

    /// <summary>Starts a node of a test cluster.</summary>
    internal static FirecloudNode StartWithHooks(ActorSystem system, INodeTestHooks hooks) =>
        (FirecloudNode)system.RegisterExtension(new Provider { Hooks = hooks });

    /// <summary>Starts the data node of a spare that has been assigned to a cell.</summary>
    /// <param name="system">The actor system.</param>
    /// <param name="tryRelease">
    /// A function that is called with the cluster map when the node is removed from its cell. It returns true if the caller will
    /// stop the node.
    /// </param>
    internal static FirecloudNode StartAssigned(ActorSystem system, Func<ClusterMap, bool> tryRelease) =>
        (FirecloudNode)system.RegisterExtension(new Provider { TryRelease = tryRelease });

    /// <summary>Returns the node that runs in an actor system, or null if no node was started there.</summary>
    /// <param name="system">The actor system to search.</param>
    public static FirecloudNode? Find(ActorSystem system) =>
        system.HasExtension<FirecloudNode>() ? system.GetExtension<FirecloudNode>() : null;

    /// <summary>
    /// Builds the complete configuration for a node's actor system by combining the user's settings with the defaults for Akka
    /// and the transport.
    /// </summary>
    /// <param name="user">The user's configuration, which contains the <c>firecloud</c> section and any Akka overrides.</param>
    /// <exception cref="ConfigurationException">
    /// A setting is invalid. The message names the setting and explains how to correct it.
    /// </exception>
    public static Config SystemConfig(Config user)
    {
        var settings = NodeSettings.From(user);
        SecuritySettings.ThrowIfMisplaced(user);
        var derived = ConfigurationFactory.ParseString(
            $$"""
            akka.remote.firecloud-udp {
              hostname = "{{settings.Address.Host}}"
              port = {{settings.Address.Port}}
              members = {{Hocon.List(settings.Configuration.Members)}}
            }
            akka.coordinated-shutdown.phases.{{NodeDrain.Phase}}.timeout = {{NodeDrain.TimeoutSeconds + 1}} s
            """
        );
        // Omit the firecloud defaults, because they would override the security settings of a fallback that the caller adds.
        var config = user.WithFallback(derived).WithFallback(AkkaOverUdp.Config);
        // Validate the transport settings now, because the error is clearer here than when the actor system fails to start.
        _ = new UdpSettings(config);
        return config;
    }

    /// <summary>
    /// Submits a request to this node's gateway without blocking. The result is delivered by completing the request object.
    /// </summary>
    /// <param name="request">The request to execute.</param>
    internal void Submit(PendingRequest request) => _coordinator.Tell(request, ActorRefs.NoSender);

    /// <summary>Submits several requests to this node's gateway in a single actor message.</summary>
    /// <param name="requests">The requests to execute. The caller must not modify the list afterwards.</param>
    internal void Submit(IReadOnlyList<PendingRequest> requests) => _coordinator.Tell(requests, ActorRefs.NoSender);

    /// <inheritdoc cref="MemberControlPlane.Start"/>
    internal void StartControlPlane(Action<ActorSystem>? onSystemCreated = null) => _control.Start(onSystemCreated);

    /// <summary>Cancels a pending request.</summary>
    /// <param name="request">A request that was submitted to this node.</param>
    internal void Cancel(PendingRequest request) => _coordinator.Tell(new CancelRequest(request), ActorRefs.NoSender);

    /// <summary>Sends the node's current state to an actor as <see cref="INodeEvent"/>s, followed by all later changes.</summary>
    /// <remarks>The subscription ends when the actor stops or unsubscribes from the EventStream.</remarks>
    /// <param name="subscriber">An actor in this process.</param>
    public void Subscribe(IActorRef subscriber)
    {
        ArgumentNullException.ThrowIfNull(subscriber);
        _supervisor.Tell(new NodeEventsActor.Subscribe(subscriber), ActorRefs.NoSender);
    }

    /// <summary>Applies the users, client secrets and TLS files of a new configuration to the node and its servers.</summary>
    /// <remarks>Files that the configuration refers to are reloaded automatically when their content changes.</remarks>
    /// <param name="user">The user's complete configuration, as for <see cref="SystemConfig"/>.</param>
    /// <exception cref="ConfigurationException">The configuration is invalid. The previous credentials remain.</exception>
    public void ReloadCredentials(Config user)
    {
        ArgumentNullException.ThrowIfNull(user);
        if (Reloader.Reload(_ => user) is { } error)
            throw new ConfigurationException(error);
    }

    /// <summary>Returns the current status of this node.</summary>
    /// <param name="timeout">The maximum time to wait for the status.</param>
    internal Task<NodeStatus> StatusAsync(TimeSpan timeout) => _supervisor.Ask<NodeStatus>(new StatusRequest(), timeout);

    /// <summary>
    /// Forces a stalled recovery to continue although too few members with intact data are reachable to form a quorum. Data that
    /// exists only on the missing members is lost. Make sure that those members are stopped.
    /// </summary>
    /// <param name="timeout">The maximum time to wait for the result.</param>
    /// <returns>A human-readable description of the result.</returns>
    public async Task<string> ForceRecoveryAsync(TimeSpan timeout)
    {
        var command = new IssuedCommand(new AdminRequest(AdminCommand.ForceRecovery), Flow.Local.Principal, null);
        return (await _supervisor.Ask<AdminReply>(command, timeout)).Message;
    }

    /// <summary>Updates the request metrics for one client request that was executed as several internal requests.</summary>
    internal void Report(CompletedRequest request) => _coordinator.Tell(new RequestReport([request]), ActorRefs.NoSender);

    /// <summary>Adds a batch of completed client requests to the request metrics.</summary>
    internal void Report(RequestReport report) => _coordinator.Tell(report, ActorRefs.NoSender);

    /// <summary>Executes a membership command and returns the reply.</summary>
    /// <param name="request">The command, which the caller has authorized.</param>
    /// <param name="timeout">The maximum time to wait for the reply.</param>
    /// <param name="user">The user for the audit log, or null if the command comes from this process.</param>
    /// <param name="clientAddress">The address of the client for the audit log.</param>
    internal Task<AdminReply> ExecuteMembershipCommandAsync(
        MemberRequest request,
        TimeSpan timeout,
        Principal? user = null,
        object? clientAddress = null
    ) => _supervisor.Ask<AdminReply>(new IssuedCommand(request, user?.Name ?? Flow.Local.Principal, clientAddress), timeout);

    /// <summary>Executes a command that changes the cluster map and returns the reply.</summary>
    /// <param name="request">The command, which the caller has authorized.</param>
    /// <param name="timeout">The maximum time to wait for the reply.</param>
    internal Task<AdminReply> ExecuteCellCommandAsync(CellRequest request, TimeSpan timeout) =>
        _supervisor.Ask<AdminReply>(new IssuedCommand(request, Flow.Local.Principal, null), timeout);

    /// <summary>Reads the first keys of an interval. The result omits all keys that the user may not read.</summary>
    /// <param name="request">The request, which the node validates.</param>
    /// <param name="user">The user for whom the keys are read.</param>
    /// <param name="cancellationToken">A token that ends the wait for the response.</param>
    /// <param name="flow">The fair-queuing flow to charge for the read, or null to create one for the user.</param>
    /// <param name="scope">The keys that the user may read, or null for those in database 0.</param>
    internal Task<RangeResponse> ReadRangeAsync(
        RangeRequest request,
        Principal user,
        CancellationToken cancellationToken,
        Flow? flow = null,
        RangeScope? scope = null
    )
    {
        if (cancellationToken.IsCancellationRequested)
            return Task.FromCanceled<RangeResponse>(cancellationToken);
        if (_context.TestHooks?.FilterRangeRequest() is { } refusal)
            return Task.FromResult(RangeResponse.Refused(refusal));
        var local = new LocalRangeRequest(request, scope ?? user.Scope, flow ?? new Flow(user.Name));
        _context.Peers[_context.Self].Ranges.Tell(local, ActorRefs.NoSender);
        return local.Completion.Task.WaitAsync(cancellationToken);
    }

    /// <summary>Reports the state of this node's Redis listeners to all members.</summary>
    internal void Advertise(RedisListeners listeners) => _supervisor.Tell(listeners, ActorRefs.NoSender);

    /// <summary>Sends published messages to the other members. The caller delivers them to the local subscribers.</summary>
    internal void Publish(Publication publication) => _context.Peers[_context.Self].PubSub.Tell(publication, ActorRefs.NoSender);

    /// <summary>Sets the callback that receives pub/sub messages from other members. If it is null, they are discarded.</summary>
    internal void SetSubscribers(MessageDelivery? subscribers) => _context.Shared.Subscribers = subscribers;

    /// <summary>
    /// Sets the function that lists this node's pub/sub subscriptions for other members. If it is null, none are reported.
    /// </summary>
    internal void SetSubscriptions(Func<SubscriptionQuery, SubscriptionResult>? report) => _context.Shared.Subscriptions = report;

    /// <summary>Queries all other members, in every cell, for their pub/sub subscriptions.</summary>
    internal Task<List<SubscriptionResult>> SurveyAsync(SubscriptionSurvey survey, CancellationToken cancellationToken)
    {
        _context.Peers[_context.Self].PubSub.Tell(survey, ActorRefs.NoSender);
        return survey.Completion.Task.WaitAsync(cancellationToken);
    }

    /// <summary>Runs the startup checks on the data directory without changing it.</summary>
    /// <exception cref="StoreRefusedException">The node would refuse to start with this data directory.</exception>
    /// <exception cref="StoreCorruptedException">The store is corrupt, and the node would move it aside at startup.</exception>
    internal static void InspectStore(NodeSettings settings)
    {
        var stored = RocksDirectory.Inspect(settings.Storage.StoreOptions);
        if (stored is var (record, identity) && ValidateMembership(settings, record, identity) is { } error)
            throw new StoreRefusedException(error);
    }

    CellView? IStore.Cells => Cells;

    SizeLimits? IStore.Limits => Limits;

    void IStore.Submit(PendingRequest request) => Submit(request);

    void IStore.Submit(IReadOnlyList<PendingRequest> requests) => Submit(requests);

    void IStore.Cancel(PendingRequest request) => Cancel(request);

    void IStore.Report(CompletedRequest request) => Report(request);

    private static InvalidOperationException CreateStartFailure(Exception? cause) =>
        new(
            cause is null
                ? "The node's actors did not start within one minute."
                : $"The node's actors failed to start. Create the actor system with FirecloudNode.SystemConfig. Cause: {cause.Message}",
            cause
        );

    private static IOpenStore OpenStore(NodeSettings settings, ulong boot)
    {
        var storage = settings.Storage;
        var configuration = settings.Configuration;
        return storage.IsOnDisk
            ? RocksRecordStore.OpenOrRecreate(storage.StoreOptions)
            : new MemoryRecordStore(configuration.Shards, configuration.Members.Count)
            {
                Identity = new StoreIdentity(boot),
                LimitBytes = storage.MemoryLimitBytes,
            };
    }

    // Checks the node's index and address against the stored cluster configuration, which takes precedence over the member list
    // in the settings. Returns an error message, or null if the node may start.
    private static string? ValidateMembership(NodeSettings settings, ConfigurationRecord? record, StoreIdentity identity)
    {
        if (record is null)
            return null;
        var members = record.Configuration.Members;
        var configuredMember = settings.Self < members.Count ? members[settings.Self] : Firecloud.Protocol.Model.Member.Vacant;
        var slot = members.ToList().FindIndex(m => m.HasSameAddress(settings.Address));
        var isInConfiguredSlot = slot == settings.Self;
        var isCurrentStore = identity.IsComplete && identity.JoinedInEpoch == configuredMember.JoinedInEpoch;
        if (isInConfiguredSlot && (isCurrentStore || !identity.IsComplete))
            return null;
        // An existing member was restarted at a new address with its current store. The node may start, and then waits until the
        // cluster configuration contains the new address.
        if (slot < 0 && configuredMember != Firecloud.Protocol.Model.Member.Vacant && isCurrentStore)
            return null;
        if (isInConfiguredSlot)
        {
            return $"The data directory {settings.Storage.DataDirectory} was created before {settings.Address} was removed from the cluster. To rejoin, start the node with an empty data directory.";
        }
        return slot < 0
            ? $"{settings.Address} is no longer a member of this cluster. The stored configuration is {record.Configuration}. To rejoin, run 'firecloud member add' "
                + $"and start the node with an empty data directory instead of {settings.Storage.DataDirectory}."
            : $"{settings.Address} is member {slot} of this cluster, but the node is configured as member {settings.Self}. Correct the firecloud.node setting.";
    }

    private sealed class Provider : ExtensionIdProvider<FirecloudNode>
    {
        public INodeTestHooks? Hooks { get; init; }

        public Func<ClusterMap, bool>? TryRelease { get; init; }

        public override FirecloudNode CreateExtension(ExtendedActorSystem system) =>
            new(system, NodeSettings.From(system.Settings.Config), Hooks, TryRelease);
    }
}
