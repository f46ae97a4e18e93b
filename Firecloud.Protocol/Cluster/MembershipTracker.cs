// Decides which members are reachable, healthy and able to vote, from the heartbeats that the members exchange. It combines
// ClusterBootstrap (who may vote), ReachabilityView (who responds), HealthMonitor (who is slow) and ClusterClock. The class is
// hosted by MembershipActor in production and by SimMembership in the simulator.
//
// The host calls SetTime before each input, and Flush after it. The class performs no I/O and reads no clock.
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cluster;

/// <summary>The properties of a node that do not change while it runs.</summary>
/// <param name="Self">The index of the local member.</param>
/// <param name="Address">The address of the local node.</param>
/// <param name="Limits">The size limits in the node's settings.</param>
/// <param name="Health">The thresholds for the node's health.</param>
/// <param name="NewClusterId">A random non-zero number that becomes the cluster ID if this node bootstraps the cluster.</param>
internal sealed record MembershipSettings(int Self, Member Address, SizeLimits Limits, HealthLimits Health, ulong NewClusterId);

/// <summary>A reading of the wall clock between two readings of the monotonic clock. All values are in milliseconds.</summary>
internal readonly record struct ClockReading(long BeforeMs, long WallMs, long AfterMs);

/// <summary>The state machine that maintains one node's view of its cell's members.</summary>
internal sealed class MembershipTracker
{
    /// <summary>The interval at which the host must call <see cref="OnTick"/>, in milliseconds.</summary>
    public const int HeartbeatIntervalMs = 200;

    /// <summary>
    /// The heartbeat interval of an idle cluster, in milliseconds. The cluster is idle if all members are reachable, all can
    /// vote, and none is full, is unhealthy or has written new data.
    /// </summary>
    public const int IdleHeartbeatIntervalMs = 1000;

    /// <summary>The time without a heartbeat response after which a session is reset, even if other datagrams arrive.</summary>
    public const int UnresponsiveTimeoutMs = 2000;

    // A starting node waits 3 s for another cell. It counts ticks, because a slow start would use up a timeout.
    private const int MaxTicksAwaitingOtherCells = 3000 / HeartbeatIntervalMs;

    private readonly MembershipSettings _settings;
    private readonly int _self;
    private readonly ClusterClock _clock;
    private readonly HealthMonitor _health;
    private readonly WarmingUpMembers _warmingUpMembers = new();
    private readonly List<(int To, object Message)> _outbox = [];
    private readonly RedisListeners[] _redisListeners = [.. Enumerable.Repeat(RedisListeners.None, Votes.MaxMembers)];

    // The size limits that each member last reported. They are kept while a member is down, because it may restart with the same
    // limits.
    private readonly SizeLimits?[] _limits = new SizeLimits?[Votes.MaxMembers];

    // The most recent heartbeat from each member in the current epoch.
    private readonly Heartbeat?[] _lastHeartbeats = new Heartbeat?[Votes.MaxMembers];

    private ConfigurationRecord _record;
    private ClusterBootstrap _bootstrap;
    private ReachabilityView _reachability;
    private ClockReading _time;
    private long _ticks;
    private SizeLimits _strictestLimits;
    private MemberSet _limitsReported; // The members that have reported their limits in their current session.
    private MemberProblems _problems;
    private long? _lastHeartbeatMs; // Null if the next tick must send heartbeats.
    private MemberSet _immediateHeartbeatsSent;
    private IReadOnlyList<StoreWatermark> _lastSentWatermarks = [];
    private MembershipViewChanged? _view; // The latest view of the current epoch.
    private bool _isViewPublished;

    /// <param name="settings">The properties of the node.</param>
    /// <param name="record">The installed configuration.</param>
    /// <param name="store">The replica's store.</param>
    /// <param name="linksUp">The members with which the transport already has a session.</param>
    /// <param name="clock">The source of the cluster time, which only this instance updates.</param>
    public MembershipTracker(
        MembershipSettings settings,
        ConfigurationRecord record,
        StoreOpened store,
        MemberSet linksUp,
        ClusterClock clock
    )
    {
        _settings = settings;
        _self = settings.Self;
        _record = record;
        _clock = clock;
        _strictestLimits = settings.Limits;
        _health = new HealthMonitor(settings.Health);
        _reachability = CreateReachability(linksUp);
        _bootstrap = CreateBootstrap(store);
    }

    /// <inheritdoc cref="ClusterBootstrap.DeclaredClusterId"/>
    public ulong DeclaredClusterId
    {
        get;
        set
        {
            field = value;
            _bootstrap.DeclaredClusterId = value;
        }
    }

    /// <summary>Gets the ID that other members declare while this empty node waits without one, and otherwise 0.</summary>
    public ulong AwaitedClusterId =>
        DeclaredClusterId == 0 && _bootstrap.State == NodeState.Waiting ? _bootstrap.AnyDeclaredClusterId : 0;

    /// <summary>Gets the ID that this member of cell 0 lacks and may now declare, and otherwise 0.</summary>
    /// <remarks>
    /// All members must vote first. An initial member that joins with a declared ID would take the new cluster for the
    /// replacement of a lost one, and suspend it.
    /// </remarks>
    public ulong UndeclaredClusterId =>
        DeclaredClusterId != 0 || Configuration.Placement.Cell != 0 ? 0
        : (Configuration.Votes.AllMembers - _bootstrap.VotingMembers).IsEmpty ? Configuration.GetClusterId(_bootstrap.ClusterId)
        : AwaitedClusterId;

    /// <summary>Gets or sets a value indicating whether another cell has sent its cluster map since the node started.</summary>
    public bool HasMapOfOtherCell { get; set; }

    /// <summary>Gets a sentence that describes the node's current or most recent health problem, or null.</summary>
    public string? HealthDescription { get; private set; }

    /// <inheritdoc cref="ClusterBootstrap.Watermarks"/>
    public IReadOnlyList<StoreWatermark> Watermarks => _bootstrap.Watermarks;

    private Configuration Configuration => _record.Configuration;

    private long NowMs => _time.AfterMs;

    private MemberSet Usable => _reachability.Reachable & _bootstrap.VotingMembers;

    // Only the other cells know whether this cell has been restored without the local store.
    private bool AwaitsOtherCells =>
        _ticks <= MaxTicksAwaitingOtherCells
        && Configuration.Placement is { Status: PlacementStatus.Active } placement
        && placement.OtherCells.Any()
        && !HasMapOfOtherCell;

    /// <summary>
    /// Returns the response to a message from another epoch. A sender that is behind receives the local configuration, and a
    /// sender that is ahead is asked for its configuration.
    /// </summary>
    public static object RespondToOtherEpoch(ConfigurationRecord record, uint senderEpoch) =>
        senderEpoch < record.Configuration.Epoch
            ? new ConfigurationUpdate(record)
            : new ConfigurationUpdateRequest(record.Configuration.Epoch, record.Revision);

    public void SetTime(ClockReading time) => _time = time;

    /// <summary>Assesses the node's health, sends the heartbeats that are due and detects unresponsive members.</summary>
    /// <param name="sample">The measurements since the previous tick.</param>
    /// <param name="timeoutMultiplier">The factor for timeouts, which exceeds 1 while processes are starved of CPU time.</param>
    public void OnTick(HealthSample sample, int timeoutMultiplier)
    {
        _ticks++;
        UpdateClusterTime();
        if (_problems[_self] != HealthProblem.Shutdown)
            AssessHealth(sample with { ClockSkewMs = _clock.GetSkewMs(NowMs, _time.WallMs) });
        SendHeartbeatsIfDue();
        _reachability.OnTick(NowMs, HeartbeatIntervalMs, timeoutMultiplier);
        foreach (var member in _reachability.TakeUnresponsive(NowMs))
            Notify(new MemberUnresponsive(member));
    }

    /// <summary>Handles a heartbeat or a heartbeat response of the current epoch.</summary>
    /// <returns>False if the message has another type or names this member as its sender.</returns>
    public bool TryHandle(object message)
    {
        switch (message)
        {
            case Heartbeat heartbeat when heartbeat.From != _self:
                OnHeartbeat(heartbeat);
                return true;
            case HeartbeatResponse response when response.From != _self:
                OnHeartbeatResponse(response);
                return true;
            default:
                return false;
        }
    }

    /// <summary>Records the size limits that a member has reported.</summary>
    public void OnConfigurationReply(int member, ConfigurationReply reply)
    {
        // A member of another epoch may have treated this node as a client, and returned the strictest limits of the cell.
        if (reply.Configuration.Epoch == Configuration.Epoch)
            SetLimits(member, reply.Limits);
    }

    /// <summary>Records whether the configuration that another node has sent includes this node.</summary>
    public void OnConfigurationUpdate(Configuration configuration)
    {
        var isMember = configuration.IsInSlot(_settings.Address, _self);
        _bootstrap.ForeignClusterMembers = isMember ? null : MemberChange.FormatMembers(configuration);
    }

    /// <summary>Switches to a configuration that the replica has installed.</summary>
    /// <param name="record">The configuration.</param>
    /// <param name="store">The replica's store after the installation.</param>
    /// <param name="linksUp">The members of that configuration with which the transport has a session.</param>
    public void OnConfigurationInstalled(ConfigurationRecord record, StoreOpened store, MemberSet linksUp)
    {
        var previous = Configuration;
        _record = record;
        _isViewPublished = false; // The coordinator discards its view whenever a configuration is installed.
        if (Configuration.Epoch != previous.Epoch)
            StartEpoch(previous, store, linksUp);
    }

    /// <summary>Records that the transport's session with a member has started, resumed or failed.</summary>
    public void OnLinkChanged(int member, bool isUp)
    {
        _reachability.SetLinkState(member, isUp);
        _limitsReported = _limitsReported.Without(member);
        // Repeat the heartbeat on the next tick, because the first one may arrive before the peer's membership actor has started.
        _lastHeartbeatMs = null;
        if (isUp)
            SendHeartbeat(member);
    }

    /// <inheritdoc cref="ReachabilityView.SetSuspected"/>
    public void OnSuspicion(int member, bool isSuspected) => _reachability.SetSuspected(member, isSuspected);

    /// <summary>Restarts the verification of the store after the replica has replaced it.</summary>
    public void OnStoreOpened(StoreOpened store) => _bootstrap = CreateBootstrap(store);

    /// <inheritdoc cref="ClusterBootstrap.OnIdentitySynced"/>
    public void OnIdentitySynced() => _bootstrap.OnIdentitySynced();

    /// <inheritdoc cref="ClusterBootstrap.OnRecoveryProgress"/>
    public void OnRecoveryProgress(string? progress) => _bootstrap.OnRecoveryProgress(progress);

    /// <inheritdoc cref="ClusterBootstrap.OnStoreFailed"/>
    public void OnStoreFailed(string reason) => _bootstrap.OnStoreFailed(reason);

    /// <summary>Records the state of the local disk, which the next heartbeat responses report.</summary>
    public void SetDiskFull(bool isFull, ReserveBudget budget) => _bootstrap.SetDiskFull(isFull, budget);

    /// <inheritdoc cref="ClusterBootstrap.TryBootstrap"/>
    public string? TryBootstrap() => _bootstrap.TryBootstrap();

    /// <summary>Reports to the other members that this node is about to stop.</summary>
    public void AnnounceShutdown()
    {
        HealthDescription = "The node is shutting down.";
        _problems = _problems.With(_self, HealthProblem.Shutdown);
        RepeatHeartbeatResponses();
    }

    /// <summary>Reports the local listeners to the other members.</summary>
    public void AnnounceRedisListeners(RedisListeners listeners)
    {
        SetRedisListeners(_self, listeners);
        RepeatHeartbeatResponses();
    }

    /// <summary>
    /// Returns the output since the previous call, which includes the view if it has changed. The notifications for the host are
    /// addressed to the local member.
    /// </summary>
    public (int To, object Message)[] Flush()
    {
        if (!AwaitsOtherCells)
            _bootstrap.StopAwaitingOtherCells();
        PublishView();
        var output = _outbox.ToArray();
        _outbox.Clear();
        return output;
    }

    // Forgets which members are reachable, because a member that responded earlier may not have installed the new epoch yet.
    private void StartEpoch(Configuration previous, StoreOpened store, MemberSet linksUp)
    {
        _view = null;
        var unchangedMembers = Configuration.GetUnchangedMembers(previous);
        var responding = (_reachability.Reachable - _reachability.Suspected) | _reachability.Installing;
        _reachability = CreateReachability(linksUp);
        _reachability.Installing = (responding & unchangedMembers).Without(_self);
        Array.Clear(_lastHeartbeats);
        _immediateHeartbeatsSent = [];
        foreach (var member in (previous.Votes.AllMembers - unchangedMembers).Without(_self))
        {
            _problems = _problems.With(member, HealthProblem.None);
            SetRedisListeners(member, RedisListeners.None);
            SetLimits(member, null);
        }
        var bootstrap = CreateBootstrap(store);
        bootstrap.InheritFrom(_bootstrap, unchangedMembers);
        _bootstrap = bootstrap;
        SendHeartbeats();
    }

    // The transport reports each session only once, and an unresponsive member's session is reset only if it is known.
    private ReachabilityView CreateReachability(MemberSet linksUp)
    {
        var reachability = new ReachabilityView(Configuration.Members.Count, _self, UnresponsiveTimeoutMs);
        foreach (var member in linksUp)
            reachability.SetLinkState(member, isUp: true);
        return reachability;
    }

    private ClusterBootstrap CreateBootstrap(StoreOpened store) =>
        new(
            _self,
            store.Identity,
            store.EmptyReason,
            ClusterBootstrap.GetFingerprint(Configuration),
            Configuration.Votes,
            _settings.NewClusterId,
            () => store.SyncedBatch,
            () => store.CrashVector,
            AwaitsOtherCells
        )
        {
            DeclaredClusterId = DeclaredClusterId,
            HasMembershipChanged = Configuration.Epoch > Configuration.FirstEpoch,
        };

    private void AssessHealth(HealthSample sample)
    {
        _health.Update(sample, Usable.Without(_self), Configuration.Votes, NowMs);
        HealthDescription = _health.Description ?? HealthDescription;
        if (_health.Problem == _problems[_self])
            return;
        _problems = _problems.With(_self, _health.Problem);
        Notify(new HealthChanged(_health.Problem));
        RepeatHeartbeatResponses();
    }

    private void UpdateClusterTime()
    {
        _clock.OnSample(_self, _time.WallMs, _time.BeforeMs, _time.AfterMs);
        _clock.Update(Configuration.Votes.AllMembers, _reachability.Reachable);
    }

    // An idle cluster sends heartbeats less often, but new writes trigger a heartbeat on the next tick. Heartbeats report the
    // last synced write, which lets the members detect a store that was rolled back to an old copy.
    private void SendHeartbeatsIfDue()
    {
        var areAllMembersVoting = Usable == Configuration.Votes.AllMembers;
        var areAllMembersHealthy = _bootstrap.DiskFullMembers.IsEmpty && _health.IsSettled && _problems.Slow.IsEmpty;
        var hasNewWrites = !_bootstrap.CreateHeartbeat().StoreWatermarks.SequenceEqual(_lastSentWatermarks);
        var isIdle = areAllMembersVoting && areAllMembersHealthy && !hasNewWrites;
        if (!isIdle || !HasSentHeartbeatsWithin(IdleHeartbeatIntervalMs))
            SendHeartbeats();
    }

    private bool HasSentHeartbeatsWithin(int periodMs) => NowMs - _lastHeartbeatMs < periodMs;

    private void SendHeartbeats()
    {
        _lastSentWatermarks = _bootstrap.CreateHeartbeat().StoreWatermarks;
        _lastHeartbeatMs = NowMs;
        foreach (var member in Configuration.Votes.AllMembers.Without(_self))
            SendHeartbeat(member);
    }

    private void SendHeartbeat(int member)
    {
        if (!_limitsReported.Contains(member))
            _outbox.Add((member, new ConfigurationRequest()));
        _outbox.Add((member, _bootstrap.CreateHeartbeat() with { Revision = _record.Revision, SentMs = NowMs }));
        _reachability.OnRequestSent(member, NowMs);
    }

    private void OnHeartbeat(Heartbeat heartbeat)
    {
        var member = heartbeat.From;
        if (heartbeat.Revision < _record.Revision)
            _outbox.Add((member, new ConfigurationUpdate(_record)));
        _lastHeartbeats[member] = heartbeat;
        Respond(heartbeat);
        // A member that counts as unreachable may have just installed the current epoch. Ask it immediately, but only once per
        // epoch, which prevents an endless exchange.
        if (!(_reachability.Reachable | _immediateHeartbeatsSent).Contains(member))
        {
            _immediateHeartbeatsSent = _immediateHeartbeatsSent.With(member);
            SendHeartbeat(member);
        }
        // Idle members exchange all heartbeats at the same moment, which needs fewer datagrams and thread wake-ups.
        if (!HasSentHeartbeatsWithin(IdleHeartbeatIntervalMs / 2))
            SendHeartbeats();
    }

    private void Respond(Heartbeat heartbeat)
    {
        var response = _bootstrap.OnHeartbeat(heartbeat) with
        {
            HeartbeatSentMs = heartbeat.SentMs,
            WallMs = _time.WallMs,
            Problem = _problems[_self],
            Delays = _health.Delays,
            RedisListeners = _redisListeners[_self],
        };
        _outbox.Add((heartbeat.From, response));
    }

    // Responds to the most recent heartbeats again, so that the other members learn of a change immediately.
    private void RepeatHeartbeatResponses()
    {
        foreach (var heartbeat in _lastHeartbeats.OfType<Heartbeat>())
            Respond(heartbeat);
    }

    private void OnHeartbeatResponse(HeartbeatResponse response)
    {
        _reachability.OnResponseReceived(response.From);
        _bootstrap.OnHeartbeatResponse(response);
        _problems = _problems.With(response.From, response.Problem);
        SetRedisListeners(response.From, response.RedisListeners);
        _health.OnHeartbeatResponse(response.From, response.Delays, NowMs - response.HeartbeatSentMs);
        // The cluster time must include this member's clock before the member counts towards a quorum.
        _clock.OnSample(response.From, response.WallMs, response.HeartbeatSentMs, NowMs);
        UpdateClusterTime();
        if (_bootstrap.StaleStoreReason is { } reason)
            Notify(new StaleStoreDetected(_bootstrap.StoreId, reason));
    }

    private void SetLimits(int member, SizeLimits? limits)
    {
        _limits[member] = limits;
        _limitsReported = limits is null ? _limitsReported.Without(member) : _limitsReported.With(member);
        _strictestLimits = _limits.OfType<SizeLimits>().Aggregate(_settings.Limits, SizeLimits.Min);
    }

    private void SetRedisListeners(int member, RedisListeners listeners)
    {
        if (_redisListeners[member] == listeners)
            return;
        _redisListeners[member] = listeners;
        Notify(new RedisListenersChanged([.. _redisListeners]));
    }

    private void PublishView()
    {
        var view = CreateView();
        if (view == _view && _isViewPublished)
            return;
        if (view.State == NodeState.Voting && _view?.State != NodeState.Voting)
            RepeatHeartbeatResponses();
        _view = view;
        _isViewPublished = true;
        Notify(view);
    }

    private MembershipViewChanged CreateView()
    {
        var demoted = _problems.SelectDemoted(Usable, Configuration.Votes);
        return new MembershipViewChanged(
            _reachability.Reachable,
            _reachability.Suspected,
            _bootstrap.VotingMembers,
            _bootstrap.State,
            _bootstrap.ClusterId,
            _bootstrap.DiskFullMembers,
            _bootstrap.StoreId,
            _bootstrap.InitialStoreIds,
            _bootstrap.GetNotVotingReason(member => Configuration.Members[member].ToString()),
            Configuration.Epoch
        )
        {
            Limits = _strictestLimits,
            Budgets = _bootstrap.Budgets,
            DeclaredClusterId = DeclaredClusterId,
            Declaring = _bootstrap.DeclaringMembers,
            WarmingUp = _warmingUpMembers.Update(Usable, _reachability.Suspected | demoted, Configuration.Votes, NowMs),
            Installing = _reachability.Installing,
            Problems = _problems,
            Demoted = demoted,
        };
    }

    private void Notify(object notification) => _outbox.Add((_self, notification));
}
