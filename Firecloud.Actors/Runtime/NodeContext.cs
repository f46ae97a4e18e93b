using System.Reflection;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Actors.Load;
using Firecloud.Actors.Settings;
using Firecloud.Common.Logs;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.PubSub;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Space;
using Firecloud.Protocol.Wire;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Runtime;

/// <summary>Holds the references to the actors of one cluster member.</summary>
/// <param name="Replica">The member's replica actor.</param>
/// <param name="Coordinator">The member's coordinator actor.</param>
/// <param name="Membership">The member's membership actor, which exchanges heartbeats.</param>
/// <param name="Master">The member's master actor, which carries out membership changes.</param>
/// <param name="Watch">The member's watch actor, which notifies clients of changed keys.</param>
internal sealed record Peer(IActorRef Replica, IActorRef Coordinator, IActorRef Membership, IActorRef Master, IActorRef Watch)
{
    /// <summary>Gets the member's range actor, which reads ranges of keys for clients.</summary>
    public IActorRef Ranges { get; init; } = ActorRefs.Nobody;

    /// <summary>Gets the member's pub/sub actor, which exchanges published messages with other members.</summary>
    public IActorRef PubSub { get; init; } = ActorRefs.Nobody;

    /// <summary>Gets a function that returns <see cref="FrameRef.IsCongested"/> for the member.</summary>
    public Func<bool> IsCongested { get; init; } = () => Replica is FrameRef { IsCongested: true };

    /// <summary>Gets a function that returns <see cref="FrameRef.IsSendingLargeFrame"/> for the member.</summary>
    public Func<bool> IsSendingLargeFrame { get; init; } = () => Replica is FrameRef { IsSendingLargeFrame: true };

    /// <summary>The placeholder for an unused position in the member list.</summary>
    public static readonly Peer Vacant = new(
        ActorRefs.Nobody,
        ActorRefs.Nobody,
        ActorRefs.Nobody,
        ActorRefs.Nobody,
        ActorRefs.Nobody
    );
}

/// <summary>The free storage space in the local cell, which the coordinator computes from the members' reports.</summary>
/// <param name="GrowthBudgetBytes">The number of bytes still available to commits that do not reduce the data size.</param>
/// <param name="EvictorFreeBytes">
/// The free cache space on a quorum, in bytes, or null if this node is not currently responsible for eviction.
/// </param>
/// <param name="RefusesCacheWrites">True if cache writes are refused without waiting for an eviction.</param>
internal sealed record CellSpace(long GrowthBudgetBytes, long? EvictorFreeBytes, bool RefusesCacheWrites);

/// <summary>
/// Holds the state that all actors of a node share and that outlives configuration changes. This type is thread-safe.
/// </summary>
/// <remarks>
/// The limits, the space and the views are snapshots for the servers' threads and the status. An actor that decides with such a
/// value must receive it in a message.
/// </remarks>
/// <param name="log">The log for messages that cannot be decoded.</param>
/// <param name="time">The clock of the node.</param>
/// <param name="maxClockSkewMs">The largest error at which the node uses its own wall clock, in milliseconds.</param>
internal sealed class SharedNodeState(ILoggingAdapter log, TimeProvider time, long maxClockSkewMs)
{
    private readonly ManualResetEventSlim _hasPeerResolver = new();
    private readonly LogLimiter<int> _warnings = new(intervalMs: 60_000);
    private Func<Configuration, IReadOnlyList<Peer>>? _peerResolver;

    /// <summary>The ID of the cluster that this node belongs to, or 0 if the node has not joined a cluster.</summary>
    public ulong ClusterId;

    /// <summary>The strictest size limits of any member, or null until the membership actor has set them.</summary>
    public volatile SizeLimits? Limits;

    /// <summary>True until the node has completed its warm-up requests.</summary>
    public volatile bool IsWarmingUp;

    /// <summary>The callback that receives pub/sub messages from other members, or null if there is none.</summary>
    public volatile MessageDelivery? Subscribers;

    /// <summary>A function that lists this node's pub/sub subscriptions, or null if there is none.</summary>
    public volatile Func<SubscriptionQuery, SubscriptionResult>? Subscriptions;

    /// <summary>The latest view for Redis clients and load balancers.</summary>
    public volatile ServiceView Service = new() { Outage = "The node is starting.", OutageSinceMs = time.MonotonicMs() };

    /// <summary>The latest view of the other cells, or null until the coordinator has started.</summary>
    public volatile CellView? OtherCells;

    /// <summary>A function that returns the control plane status, or null if the node does not run the control plane.</summary>
    public volatile Func<ControlPlaneStatus?>? GetControlPlaneStatus;

    public volatile SpaceReport Space = SpaceReport.None;

    public volatile CellSpace CellSpace = new(long.MaxValue, null, false);

    public NodeCounters Counters { get; } = new();

    public required RecencyTable? Recency { get; init; }

    public required LoadMonitor Load { get; init; }

    public LargeValueSizes LargeValues { get; } = new();

    public Contention Contention { get; } = new();

    public Interruptions Interruptions { get; } = new();

    public TimeProvider Time => time;

    public ClusterClock Clock { get; } = new(maxClockSkewMs, Rules.Protocol);

    public OperationWatchdog Syncs { get; } = new();

    public OperationWatchdog Reads { get; } = new();

    /// <summary>Sets the function that finds the actors of all members. Call this method only once.</summary>
    public void SetPeerResolver(Func<Configuration, IReadOnlyList<Peer>> resolver)
    {
        _peerResolver = resolver;
        _hasPeerResolver.Set();
    }

    /// <summary>Returns the actors of each member of a configuration.</summary>
    /// <remarks>
    /// This method blocks until the supervisor has called <see cref="SetPeerResolver"/>. The supervisor makes that call after
    /// creating its children, so a child that receives an early message may have to wait.
    /// </remarks>
    public IReadOnlyList<Peer> GetPeers(Configuration configuration) =>
        _hasPeerResolver.Wait(TimeSpan.FromMinutes(1))
            ? _peerResolver!(configuration)
            : throw new InvalidOperationException("The node's supervisor did not finish starting within one minute.");

    public void LogUndecodableMessage(string reason)
    {
        if (_warnings.Admit(216, time.MonotonicMs()) is null)
            return;
        log.Warning(
            "F216 A message was dropped because this version cannot decode it: {Error} If other members or clients run a newer version, upgrade this node.",
            reason
        );
    }
}

/// <summary>
/// Provides an actor with the settings, configuration, peers and codec for one epoch. When a new configuration is installed, each
/// actor replaces its context by calling <see cref="WithConfiguration"/>. The replica actor does so first.
/// </summary>
internal sealed class NodeContext
{
    private readonly SharedNodeState _shared;
    private readonly Codec _codec;
    private readonly HashSet<(string Host, int Port)> _cellAddresses;
    private readonly Lazy<IReadOnlyList<Peer>> _peers;
    private readonly Lazy<IReadOnlyList<Peer>> _others;

    /// <param name="settings">The settings of the node.</param>
    /// <param name="record">
    /// The most recent stored cluster configuration, or null to use the initial configuration from the settings.
    /// </param>
    /// <param name="boot">The random ID of this run of the node.</param>
    /// <param name="log">The node's logger, which must be thread-safe.</param>
    /// <param name="time">The clock of the node.</param>
    public NodeContext(NodeSettings settings, ConfigurationRecord? record, ulong boot, ILoggingAdapter log, TimeProvider time)
        : this(
            settings,
            record ?? new ConfigurationRecord(settings.Configuration),
            boot,
            new SharedNodeState(log, time, settings.Health.MaxClockSkewMs)
            {
                Load = new LoadMonitor(settings.SlowLogThreshold, time),
                Recency = settings.Storage.Caches.IsEmpty ? null : new RecencyTable(settings.Storage.Caches),
            }
        ) { }

    private NodeContext(NodeSettings settings, ConfigurationRecord record, ulong boot, SharedNodeState shared)
    {
        Settings = settings;
        Record = record;
        Boot = boot;
        _shared = shared;
        var configuration = record.Configuration;
        _codec = new Codec(configuration.Members.Count, configuration.Shards, configuration.Epoch)
        {
            AllowsForeignBallots = configuration.Placement.HasOtherCells,
        };
        _cellAddresses = configuration
            .Placement.Map.LiveCells.SelectMany(c => c.Members)
            .Select(m => (m.Host, m.Port))
            .ToHashSet();
        _peers = new(() => shared.GetPeers(configuration));
        _others = new(() => [.. Peers.Where((p, i) => i != Self && p != Peer.Vacant)]);
    }

    /// <summary>Gets the Firecloud version number without the commit hash.</summary>
    public static string ProgramVersion { get; } =
        typeof(NodeContext)
            .Assembly.GetCustomAttribute<AssemblyInformationalVersionAttribute>()
            ?.InformationalVersion.Split('+')[0]
        ?? "";

    public NodeSettings Settings { get; }

    /// <summary>Gets the installed cluster configuration record.</summary>
    public ConfigurationRecord Record { get; }

    public Configuration Configuration => Record.Configuration;

    /// <summary>Gets the index of this node in the member list. The index does not change while the node runs.</summary>
    public int Self => Settings.Self;

    /// <summary>
    /// Gets the random ID that is generated at every start, so that ballots and request IDs from an earlier run are never reused.
    /// </summary>
    public ulong Boot { get; }

    /// <summary>Gets or sets the effective size limits, which are the minimum of the limits reported by all members.</summary>
    public SizeLimits Limits
    {
        get => _shared.Limits ?? Settings.Limits;
        set => _shared.Limits = value;
    }

    public NodeCounters Counters => _shared.Counters;

    /// <summary>Gets or sets the latest space usage report for the local store. The replica actor updates it.</summary>
    public SpaceReport Space
    {
        get => _shared.Space;
        set => _shared.Space = value;
    }

    /// <inheritdoc cref="Runtime.CellSpace" path="/summary"/>
    public CellSpace CellSpace
    {
        get => _shared.CellSpace;
        set => _shared.CellSpace = value;
    }

    /// <summary>Gets the last access times of cache entries, or null if no caches are configured.</summary>
    public RecencyTable? Recency => _shared.Recency;

    /// <inheritdoc cref="LoadMonitor"/>
    public LoadMonitor Load => _shared.Load;

    /// <summary>
    /// Gets the sizes of the large values in the local store, which are used to estimate request costs for throttling.
    /// </summary>
    public LargeValueSizes LargeValues => _shared.LargeValues;

    /// <summary>Gets the signal that paces the heavy work of the node's users.</summary>
    public Contention Contention => _shared.Contention;

    /// <summary>Gets the node's process pauses and quorum losses, which the coordinator detects.</summary>
    public Interruptions Interruptions => _shared.Interruptions;

    /// <summary>Gets the hooks of a node in a test cluster, or null for any other node.</summary>
    public INodeTestHooks? TestHooks { get; init; }

    /// <summary>Gets the credential reloader, or null if the actors are not hosted by a <c>FirecloudNode</c>.</summary>
    public SettingsReloader? Reloader { get; init; }

    /// <summary>Gets the clock of the node, which also drives the timers of the actors.</summary>
    public TimeProvider Time => _shared.Time;

    /// <summary>Gets the source of <see cref="ClusterTime"/>, which only the membership actor updates.</summary>
    public ClusterClock Clock => _shared.Clock;

    /// <summary>Gets the time on which most members agree. Expirations must use this time instead of the wall clock.</summary>
    public ClusterTime ClusterTime => Clock.Read(Time.MonotonicMs(), Time.UnixMs());

    /// <inheritdoc cref="ClusterClock.GetSkewMs" path="/summary"/>
    public long ClockSkewMs => Clock.GetSkewMs(Time.MonotonicMs(), Time.UnixMs());

    /// <summary>Gets the watchdog for the syncs of the store.</summary>
    public OperationWatchdog Syncs => _shared.Syncs;

    /// <summary>Gets the watchdog for the replica's handling of a message, which blocks while it reads from the disk.</summary>
    public OperationWatchdog Reads => _shared.Reads;

    /// <summary>Gets the actors of each member, by member index. The entry for this node holds local references.</summary>
    public IReadOnlyList<Peer> Peers => _peers.Value;

    /// <summary>Gets the actors of all other members, skipping unused positions in the member list.</summary>
    public IReadOnlyList<Peer> Others => _others.Value;

    /// <summary>Returns a context for the same node with a newly installed configuration.</summary>
    public NodeContext WithConfiguration(ConfigurationRecord record) =>
        new(Settings, record, Boot, _shared) { TestHooks = TestHooks, Reloader = Reloader };

    /// <summary>
    /// Returns true if the address belongs to another member of the cluster. This does not authenticate a sender, for which
    /// <see cref="Caller.Identify"/> must be used.
    /// </summary>
    public bool IsMemberAddress(Address address) => Others.Any(p => p.Coordinator.Path.Address == address);

    /// <summary>
    /// Returns true if the cluster map lists the address as a member of any cell. This does not authenticate a sender.
    /// </summary>
    public bool IsCellAddress(Address address) =>
        Configuration.Placement.HasOtherCells
        && address.HasGlobalScope
        && _cellAddresses.Contains((address.Host!, address.Port!.Value));

    public string GetMemberAddress(int member) => Configuration.Members[member].ToString();

    /// <summary>
    /// Sets the function that resolves the actors of the members. The supervisor calls this method once, after creating the local
    /// actors.
    /// </summary>
    /// <param name="resolver">
    /// A function that returns the actors of each member of a configuration, by member index.
    /// </param>
    public void SetPeerResolver(Func<Configuration, IReadOnlyList<Peer>> resolver) => _shared.SetPeerResolver(resolver);

    /// <summary>
    /// Gets or sets the ID of the cluster that this node belongs to. The value is 0 until the node joins a cluster and does not
    /// change afterwards.
    /// </summary>
    public ulong ClusterId
    {
        get => Volatile.Read(ref _shared.ClusterId);
        set => Volatile.Write(ref _shared.ClusterId, value);
    }

    /// <summary>Gets or sets a value indicating whether the node is still running its warm-up requests.</summary>
    public bool IsWarmingUp
    {
        get => _shared.IsWarmingUp;
        set => _shared.IsWarmingUp = value;
    }

    /// <summary>
    /// Gets or sets the callback that receives pub/sub messages from other members. If it is null, they are discarded.
    /// </summary>
    public MessageDelivery? Subscribers
    {
        get => _shared.Subscribers;
        set => _shared.Subscribers = value;
    }

    /// <summary>
    /// Gets or sets the function that lists this node's pub/sub subscriptions for other members. If it is null, none are
    /// reported.
    /// </summary>
    public Func<SubscriptionQuery, SubscriptionResult>? Subscriptions
    {
        get => _shared.Subscriptions;
        set => _shared.Subscriptions = value;
    }

    /// <summary>Gets or sets the latest view for Redis clients, which the membership actor maintains.</summary>
    public ServiceView Service
    {
        get => _shared.Service;
        set => _shared.Service = value;
    }

    /// <summary>Gets or sets the latest view of the other cells, which the coordinator maintains.</summary>
    public CellView OtherCells
    {
        get => _shared.OtherCells ?? CellView.CreateInitial(Configuration.Placement);
        set => _shared.OtherCells = value;
    }

    /// <inheritdoc cref="SharedNodeState.GetControlPlaneStatus"/>
    public Func<ControlPlaneStatus?>? GetControlPlaneStatus
    {
        get => _shared.GetControlPlaneStatus;
        set => _shared.GetControlPlaneStatus = value;
    }

    /// <summary>Returns the state of the transport's send queues to the members.</summary>
    public LinkDelays GetLinkDelays()
    {
        var congested = MemberSet.Empty;
        var delaysMs = new long[Votes.MaxMembers];
        for (var member = 0; member < Peers.Count; member++)
        {
            if (Peers[member].IsCongested())
                congested = congested.With(member);
            delaysMs[member] = (Peers[member].Replica as FrameRef)?.ForegroundDelayMs ?? 0;
        }
        return new LinkDelays(congested, delaysMs);
    }

    public Frame Encode(object message) => Encode(message, ClusterId);

    /// <summary>Encodes a message without the optional fields that are newer than the given protocol version.</summary>
    public Frame EncodeForVersion(object message, byte maxVersion) => Encode(message, ClusterId, maxVersion);

    /// <summary>
    /// Encodes a message without copying the bytes. The frame must be sent before this thread encodes another message.
    /// </summary>
    public OutgoingFrame EncodeToSend(object message, byte maxVersion = byte.MaxValue) =>
        new(_codec.EncodeToSpan(message, ClusterId, maxVersion), MayBeOvertaken(message));

    private Frame Encode(object message, ulong clusterId, byte maxVersion = byte.MaxValue) =>
        new(_codec.EncodeToSpan(message, clusterId, maxVersion).ToArray()) { MayBeOvertaken = MayBeOvertaken(message) };

    // Allow later frames to overtake the messages that can contain a large commit. Gateway requests can also contain one, but
    // must stay in order, because a coordinator drops a batch of requests that arrives out of order.
    private static bool MayBeOvertaken(object message) =>
        message is ReplicaRequest or ReplicaResponse or RecordsResponse or RangeSlice;

    /// <summary>
    /// Encodes a message without a cluster ID, so that any node can decode it regardless of the cluster that it belongs to.
    /// </summary>
    public Frame EncodeWithoutClusterId(object message) => Encode(message, clusterId: 0);

    /// <summary>Returns true if the frame was encoded in a different epoch, in which case its content must be ignored.</summary>
    public bool IsFromOtherEpoch(Frame frame)
    {
        var bytes = frame.Bytes.Span;
        var epoch = Codec.PeekEpoch(bytes);
        // A frame without an epoch is either valid in every epoch or malformed, which the decoder reports.
        return epoch != 0 && !Rules.Protocol.Reconfiguration.MayProcess(Codec.PeekKind(bytes), epoch, Configuration.Epoch);
    }

    /// <summary>Decodes a frame. Returns false if the frame is malformed or comes from another cluster or epoch.</summary>
    public bool TryDecode(Frame frame, out object message) => TryDecode(frame, frame.MayBeFromClient, out message);

    /// <summary>Decodes a frame whose sender is known. The frame of a client has a limited number of items.</summary>
    public bool TryDecode(Frame frame, bool isFromClient, out object message)
    {
        message = "";
        var senderClusterId = Codec.PeekClusterId(frame.Bytes.Span);
        if ((senderClusterId != 0 && ClusterId != 0 && senderClusterId != ClusterId) || IsFromOtherEpoch(frame))
            return false;
        try
        {
            message = _codec.Decode(frame.Bytes.Span, isFromClient);
            return true;
        }
        // Decoding changes no state, so a client's frame that does not fit into the heap can be dropped. The client retries.
        catch (Exception e) when (e is MalformedBytesException || (e is OutOfMemoryException && isFromClient))
        {
            _shared.LogUndecodableMessage(e.Message);
            return false;
        }
    }
}
