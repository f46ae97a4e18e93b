using Akka.Event;
using Firecloud.Actors.Load;
using Firecloud.Actors.Settings;
using Firecloud.Common.Logs;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.PubSub;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Space;

namespace Firecloud.Actors.Runtime;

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
/// <param name="settings">The settings of the node.</param>
/// <param name="log">The log for messages that cannot be decoded.</param>
/// <param name="time">The clock of the node.</param>
internal sealed class SharedNodeState(NodeSettings settings, ILoggingAdapter log, TimeProvider time)
{
    private readonly LogLimiter<int> _warnings = new(intervalMs: 60_000);
    private ulong _clusterId;

    /// <summary>
    /// The function that finds the actors of a member by its index. The supervisor sets it before it starts any actor.
    /// </summary>
    public volatile Func<Member, int, Peer> ResolvePeer = (_, _) => Peer.Vacant;

    /// <summary>
    /// The actors of this node. Until all of them exist, a message to them is lost, as it could be on the network.
    /// </summary>
    public volatile Peer LocalPeer = Peer.Vacant;

    /// <summary>The strictest size limits of any member.</summary>
    public volatile SizeLimits Limits = settings.Limits;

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

    /// <summary>Gets or sets the ID of the cluster, which is 0 until the node joins one and does not change afterwards.</summary>
    public ulong ClusterId
    {
        get => Volatile.Read(ref _clusterId);
        set => Volatile.Write(ref _clusterId, value);
    }

    /// <summary>Gets the last access times of cache entries, or null if no caches are configured.</summary>
    public RecencyTable? Recency { get; } = settings.Storage.Caches.IsEmpty ? null : new(settings.Storage.Caches);

    public LoadMonitor Load { get; } = new(settings.SlowLogThreshold, time);

    public LargeValueSizes LargeValues { get; } = new();

    public StoredCollections StoredCollections { get; } = new();

    public Contention Contention { get; } = new();

    public Interruptions Interruptions { get; } = new();

    public TimeProvider Time => time;

    /// <summary>Gets the source of <see cref="ClusterTime"/>, which only the membership actor updates.</summary>
    public ClusterClock Clock { get; } = new(settings.Health.MaxClockSkewMs, Rules.Protocol);

    public OperationWatchdog Syncs { get; } = new();

    /// <summary>Gets the watchdog for the replica's handling of a message, which blocks while it reads from the disk.</summary>
    public OperationWatchdog Reads { get; } = new();

    /// <summary>Gets the time on which most members agree. Expirations must use this time instead of the wall clock.</summary>
    public ClusterTime ClusterTime => Clock.Read(time.MonotonicMs(), time.UnixMs());

    /// <inheritdoc cref="ClusterClock.GetSkewMs" path="/summary"/>
    public long ClockSkewMs => Clock.GetSkewMs(time.MonotonicMs(), time.UnixMs());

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
