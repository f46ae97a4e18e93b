// A simulated node, which consists of a replica and a coordinator. This class imitates the mailbox, flushing and timers of
// CoordinatorActor. All protocol logic is the production code.
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;

namespace Firecloud.Simulator.Engine;

internal sealed class SimNode(Simulation simulation, int id, SimGroup group) : ISimEndpoint
{
    /// <summary>The size limits that every node reports. No simulated request reaches them.</summary>
    public static readonly SizeLimits Limits = new(MaxKeyBytes: 1 << 10, MaxValueBytes: 1 << 20);

    // The round trip of a heartbeat adds to the uncertainty of another member's clock.
    private const int RoundTripToleranceMs = 1000;

    private static readonly object[] Addresses = [.. Enumerable.Range(0, Simulation.MaxEndpoints).Select(i => (object)i)];
    private static readonly string[] Hosts = [.. Addresses.Select(a => $"host {a}")];

    private readonly SimHints? _hints = simulation.Options.DrawsHints ? new(simulation) : null;
    private SimReplica _replica = null!;
    private ConfigurationRecord? _joinConfiguration;
    private ClusterClock _clock = null!;

    // True if the node is an initial member and has never lost a store, so that it may vote without a recovery.
    private bool _hasInitialStore = SimGroup.SlotOf(group.First.Configuration, id) >= 0;

    public int Id => id;
    public Simulation Simulation => simulation;
    public IRecordStore Store { get; private set; } = null!;
    public SimReplica Replica => _replica;
    public SimGroup Group => group;
    public SimMaster Master { get; private set; } = null!;
    public SimCellLinks? Links { get; private set; }

    /// <summary>Gets the actor to which each slice is addressed, by its nonce. Simulated packets name only the node.</summary>
    public Dictionary<ulong, ReplicaReceiver> SliceReceivers { get; } = [];

    /// <summary>Gets the host of the node's heartbeats, or null if the simulator sets the node's view directly.</summary>
    public SimMembership? Membership { get; private set; }

    /// <summary>Gets the host of the node's range reader, or null if the run has no range reads.</summary>
    public SimRangeHost? Ranges { get; private set; }

    /// <summary>Gets the node's coordinator, or null while the node is down.</summary>
    public Coordinator? Coordinator { get; private set; }

    /// <summary>Gets the configuration that the node's coordinator has installed.</summary>
    public ConfigurationRecord InstalledConfiguration { get; private set; } = group.Newest;

    public Configuration Configuration => InstalledConfiguration.Configuration;

    /// <summary>Gets the node's index in the member list of its configuration, or -1 if the node is not a member.</summary>
    public int Slot { get; private set; }

    public Gateway? Gateway => Coordinator?.Gateway;
    public bool IsUp => Coordinator is not null;

    /// <summary>
    /// Gets a value indicating whether the node's state is complete. A node that has lost its state must not vote until it has
    /// recovered.
    /// </summary>
    public bool HasCompleteState { get; private set; } =
        !simulation.Options.ExchangesHeartbeats && SimGroup.SlotOf(group.First.Configuration, id) >= 0;

    /// <summary>Gets a value indicating whether the node's store has been rolled back to an earlier state.</summary>
    public bool HasOldCopy { get; private set; }

    /// <summary>Gets a value indicating whether the node reports to clients that it votes and is not demoted.</summary>
    public bool IsReady =>
        Membership is null
            ? HasCompleteState
            : Membership.View is { State: NodeState.Voting } view && !view.Demoted.Contains(Slot);

    /// <summary>
    /// Gets or sets a value indicating whether the node recovers from the other members after it loses its state.
    /// </summary>
    public bool RecoversLostState { get; set; } = simulation.Options.RecoversLostState;

    public MemberSet View { get; private set; }
    public MemberSet Suspected { get; private set; }

    /// <summary>Gets the members that the node considers reachable and able to vote.</summary>
    public MemberSet Usable => Membership is null ? View : Membership.View?.Usable ?? [];

    /// <summary>Gets the members that the node considers suspected or demoted.</summary>
    public MemberSet Avoided => Membership is null ? Suspected : Membership.View?.Avoided ?? [];

    /// <summary>
    /// Gets the number of times that the node has crashed. Events that were scheduled for an earlier incarnation are discarded.
    /// </summary>
    public int Incarnation { get; private set; }

    public long PausedUntilMs => Scheduler.PausedUntilMs;

    /// <inheritdoc cref="SimNodeScheduler.DeferredUntilMs"/>
    public long DeferredUntilMs => Scheduler.DeferredUntilMs;

    private SimNodeScheduler Scheduler => field ??= new SimNodeScheduler(simulation, this);

    /// <summary>Gets or sets the free-space status of the node's disk.</summary>
    public DiskSpaceStatus DiskSpace { get; set; } = DiskSpaceStatus.NoDisk;

    /// <summary>Gets the members whose disks this node considers full.</summary>
    public MemberSet FullDiskMembers { get; private set; }

    /// <summary>Gets the reserve budgets that this node knows, indexed by member.</summary>
    public IReadOnlyList<ReserveBudget> Budgets { get; private set; } = ReserveBudget.AllUnlimited;

    /// <summary>
    /// Gets the node's monotonic clock, in milliseconds. Each node's clock has a different offset, to expose code that compares
    /// the monotonic clocks of different nodes.
    /// </summary>
    public long ClockMs => simulation.NowMs + id * 100_000L;

    /// <summary>
    /// Gets or sets the error of the node's wall clock, in milliseconds. Runs with clock skew choose a new error at every start.
    /// </summary>
    public long ClockErrorMs { get; set; }

    public long WallMs => simulation.WallMs + ClockErrorMs;

    public ClusterTime ClusterTime => _clock.Read(ClockMs, WallMs);

    /// <summary>Gets the largest error at which the node uses its wall clock. Two clocks within the skew must agree.</summary>
    public long ClockToleranceMs =>
        (2L * simulation.Options.MaxClockSkewMs)
        + (simulation.Options is { ExchangesHeartbeats: true, NodeWithWrongClock: null } ? RoundTripToleranceMs : 0);

    /// <summary>Gets a value indicating whether the node has ever known clocks that disagree and no majority.</summary>
    public bool HadUncertainTime { get; private set; }

    /// <summary>Sets the wall clock to the correct time, or to a time that is wrong by a second or a day.</summary>
    public void StepClock() => ClockErrorMs = simulation.Random.Pick(0, 1000, -1000, 86_400_000, -86_400_000);

    public void Start()
    {
        if (simulation.Options is { ExpirationRate: > 0, MaxClockSkewMs: > 0 and var skew })
            ClockErrorMs = simulation.Random.Next(-skew, skew + 1);
        if (id == simulation.Options.NodeWithWrongClock)
            StepClock();
        _clock = new ClusterClock(ClockToleranceMs, simulation.Rules);
        InstalledConfiguration = new[] { Store?.Configuration, _joinConfiguration, group.First }.MaxBy(r =>
            (r?.Configuration.Epoch ?? 0, r?.Revision ?? 0)
        )!;
        Slot = SimGroup.SlotOf(Configuration, id);
        if (Slot < 0 || group.IsRemoved)
            return; // The node is not a member, because it has not been added yet or has been removed.
        // Report the stored configuration to the simulator again, because the node may have crashed between syncing the
        // configuration to disk and reporting it.
        group.OnInstalled(InstalledConfiguration);
        // A store whose recovery was interrupted counts as lost.
        if (Store is null || (!HasCompleteState && !simulation.Options.ExchangesHeartbeats))
            CreateEmptyStore();
        else if (Store.Identity.IsRecovering)
            DiscardStore(isWiped: false);
        // Discard a store that belongs to an earlier membership of this node, because that state must not be used for voting.
        if (
            Store!.Identity.IsComplete
            && !simulation.Rules.Reconfiguration.IsStoreOf(Store.Identity.JoinedInEpoch, Configuration.Members[Slot])
        )
            DiscardStore(isWiped: true);
        simulation.Network.OnProcessStarted(id);
        Membership = simulation.Options.ExchangesHeartbeats ? new SimMembership(simulation, this, _clock) : null;
        Coordinator = new Coordinator(
            Configuration,
            Slot,
            simulation.Random.NextUInt64(),
            _hints?.Apply(simulation.Limits) ?? simulation.Limits,
            simulation.Random,
            simulation.Rules
        )
        {
            IsReady = Membership is null,
            MayDeleteRanges = () => true,
        };
        Coordinator.Gateway.RequestCompleted = simulation.Lifetimes.OnCompleted;
        Coordinator.SetTime(ClusterTime);
        Coordinator.OnTick(CreateTick());
        Master = new SimMaster(simulation, this);
        Links = simulation.Cells is null ? null : new SimCellLinks(simulation, this, Coordinator.Gateway, ClockMs);
        Ranges = simulation.Options is { RangeReadRate: > 0 } or { RangeTransactionRate: > 0 }
            ? new SimRangeHost(simulation, this)
            : null;
        Scheduler.OnNodeStarted();
        StartReplica();
    }

    /// <summary>
    /// Sets the configuration with which the node starts when it joins the cluster. The call is ignored unless the configuration
    /// is newer than the one already set.
    /// </summary>
    public void SetJoinConfiguration(ConfigurationRecord record)
    {
        if (record.IsNewerThan(_joinConfiguration))
            _joinConfiguration = record;
    }

    /// <summary>
    /// Returns true if the node is a member of the configuration and its store is complete. A store left over from before the
    /// node last joined the cluster does not count.
    /// </summary>
    public bool HasCompleteStateFor(Configuration configuration) =>
        HasCompleteState
        && SimGroup.SlotOf(configuration, id) is >= 0 and var slot
        && Store.Identity.JoinedInEpoch == configuration.Members[slot].JoinedInEpoch;

    /// <summary>Pauses the node's process for the given number of milliseconds.</summary>
    public void Pause(long durationMs) => Scheduler.Pause(durationMs);

    /// <summary>Ends a process pause immediately.</summary>
    public void Resume() => Scheduler.Resume();

    /// <summary>
    /// Simulates store corruption. The replica restarts with an empty store while the coordinator keeps running.
    /// </summary>
    public void LoseStore()
    {
        DiscardStore(isWiped: false);
        StartReplica();
        Membership?.OnStoreReplaced();
    }

    public void EnsureTickingIfBusy() => Scheduler.EnsureTickingIfBusy();

    private void StartReplica()
    {
        _replica = new SimReplica(simulation, this, Configuration);
        _replica.SetView(ClockMs);
        Scheduler.EnsureTickingIfBusy();
    }

    /// <summary>Passes a chosen configuration to the node's replica, which installs it before the coordinator does.</summary>
    public void InstallConfiguration(ConfigurationRecord record) => _replica.InstallConfiguration(record);

    /// <summary>
    /// Gets or sets a value indicating whether the coordinator ignores new configurations. Scripts set this to make a coordinator
    /// keep its ballot after an epoch change.
    /// </summary>
    public bool KeepsCoordinator { get; set; }

    // Runs after the replica has installed and synced a configuration. A node that is no longer a member shuts down.
    private void OnConfigurationInstalled(ConfigurationRecord record)
    {
        group.OnInstalled(record);
        if (!IsUp || KeepsCoordinator || !record.IsNewerThan(InstalledConfiguration))
            return;
        if (SimGroup.SlotOf(record.Configuration, id) != Slot || !_replica.IsMember)
        {
            simulation.Remove(this);
            return;
        }
        var isNewEpoch = record.Configuration.Epoch != Configuration.Epoch;
        InstalledConfiguration = record;
        if (Links is not null)
            Scheduler.BeforeInput();
        Coordinator!.Adopt(record.Configuration);
        Links?.OnHomePlacement(record.Configuration.Placement);
        Master.OnConfigurationInstalled(record);
        Ranges?.OnConfigurationInstalled();
        Membership?.OnConfigurationInstalled();
        if (isNewEpoch)
            simulation.ScheduleHeartbeats(group);
        if (Links is not null)
            Scheduler.AfterInput();
    }

    public void Crash()
    {
        Coordinator = null;
        Incarnation++;
        simulation.Lifetimes.OnCrashed(id);
        if ((Store as SimStore)?.Crash() == true)
            simulation.CheckDurability();
    }

    /// <summary>
    /// Crashes the node and erases its store. After a restart, the node coordinates requests but does not vote until it has
    /// recovered.
    /// </summary>
    public void LoseState()
    {
        Crash();
        DiscardStore(isWiped: true);
    }

    /// <summary>Crashes the node and replaces its store with a copy from a random earlier time.</summary>
    public void RestoreOldCopy()
    {
        Crash();
        HasCompleteState = false;
        HasOldCopy = true;
        _hasInitialStore = false;
        ((SimStore)Store).RollBack(entryCount: simulation.Random.Next(1, (int)Store.SyncedBatch));
    }

    /// <summary>Erases the store of a stopped node whose whole cell has lost state.</summary>
    public void ReplaceStore(bool isInitialMember)
    {
        (HasCompleteState, InstalledConfiguration, _joinConfiguration) = (isInitialMember, group.First, null);
        CreateEmptyStore();
    }

    /// <summary>Marks the recovery protocol as completed, so that the replica votes again.</summary>
    public void OnRecoveryCompleted()
    {
        HasCompleteState = true;
        simulation.CheckDurability();
        Membership?.Apply(tracker => tracker.OnRecoveryProgress(null));
        _replica.SetView(ClockMs);
        simulation.ScheduleViewUpdates();
    }

    /// <summary>Handles the replica's report that it has stored the identity of a cluster without a recovery.</summary>
    public void OnIdentitySynced()
    {
        HasCompleteState = _hasInitialStore;
        Membership!.Apply(tracker => tracker.OnIdentitySynced());
        simulation.ScheduleViewUpdates();
    }

    /// <summary>Marks the store as complete after a script has filled it directly from the other nodes.</summary>
    public void MarkStateComplete()
    {
        HasCompleteState = true;
        Store.Identity = CreateCompleteIdentity();
        SyncImmediately();
        _replica.SetView(ClockMs);
    }

    public void Deliver(int from, object message, uint epoch)
    {
        if (message is ReplicaConfigurationInstalled installed)
        {
            OnConfigurationInstalled(installed.Record);
            return;
        }
        if (message is ConfigurationReply reply && Membership is not null)
        {
            Membership.OnConfigurationReply(from, reply);
            return;
        }
        var isReplicaSlice = message is RangeSlice slice && SliceReceivers[slice.Nonce] == ReplicaReceiver.Replica;
        var isForReplica = message is RangeSlice ? isReplicaSlice : Packet.IsForReplica(message);
        var localEpoch = isForReplica ? _replica.Epoch : Coordinator!.Epoch;
        // A real node filters frames, and its actors send each other local messages without a frame.
        if (from != id && !simulation.Rules.Reconfiguration.MayProcess(MessageTable.GetFormat(message).Kind, epoch, localEpoch))
        {
            // A real node responds only to a heartbeat. Without heartbeats, any message stands in for one.
            if (Membership is null || message is Heartbeat)
                HandleEpochMismatch(from, epoch, localEpoch);
            return;
        }
        if (!isReplicaSlice && (Master.TryHandle(from, message) || Ranges?.TryHandle(from, message) == true))
            return;
        if (message is Ingest ingest)
        {
            _replica.OnIngest(ingest, from);
            Scheduler.EnsureTickingIfBusy();
            return;
        }
        if (Links?.IsFromOtherCell(from, message) == true)
        {
            Scheduler.BeforeInput();
            Links.Handle(from, message);
            Scheduler.AfterInput();
            return;
        }
        switch (message)
        {
            case Heartbeat or HeartbeatResponse:
                Membership!.OnHeartbeatMessage(message);
                return;
            case ConfigurationUpdate update:
                Membership?.Apply(tracker => tracker.OnConfigurationUpdate(update.Record.Configuration));
                if (simulation.Cells?.Faults.MissesConfiguration(this, update.Record) != true)
                    InstallConfiguration(update.Record);
                return;
            case ConfigurationUpdateRequest query:
                if (InstalledConfiguration.IsNewerThan(query.Epoch, query.Revision))
                    simulation.Network.Send(id, from, new ConfigurationUpdate(InstalledConfiguration), localEpoch);
                return;
        }
        if (Packet.IsForReplica(message) && !_replica.IsMember)
            return; // The replica is no longer a member, and the node will shut down shortly.
        if (_replica.TryHandle(message))
        {
            Scheduler.EnsureTickingIfBusy();
            return;
        }
        foreach (var attempt in (message as RequestBatch)?.Requests ?? [])
            OnInTransit(attempt);
        Scheduler.BeforeInput();
        if (!Coordinator!.TryHandle(message, new ReplyTarget(Addresses[from]), RequesterOf(from)))
            throw new InvalidOperationException($"A simulated node cannot handle a message of type {message.GetType().Name}.");
        Scheduler.AfterInput();
    }

    private void OnInTransit(Request attempt)
    {
        simulation.Lifetimes.OnInTransit(attempt);
        if (attempt.Operation.IsFence)
            simulation.Invariants?.FencedRequests.Add(attempt.Id);
    }

    // Discards a message from a different epoch. If the sender is behind, this node sends it the current configuration. If the
    // sender is ahead, this node requests the sender's configuration.
    private void HandleEpochMismatch(int from, uint epoch, uint localEpoch)
    {
        if (from >= simulation.NodeCount)
            return;
        simulation.Network.Send(id, from, MembershipTracker.RespondToOtherEpoch(InstalledConfiguration, epoch), localEpoch);
    }

    /// <summary>Sends a message to the member with the given index in this node's configuration.</summary>
    public void SendTo(int member, object message, uint epoch, ReplicaRequest? deltas = null)
    {
        if (SimGroup.NodeAt(Configuration, member) is >= 0 and var node)
            simulation.Network.Send(id, node, message, epoch, deltas);
    }

    // Identifies the sender of a request and decides whether it is trusted. Members are always trusted. Clients are trusted only
    // in scripted simulations, which must bypass the rate limit on shard ownership changes.
    private Requester RequesterOf(int endpoint) =>
        new(
            Addresses[endpoint],
            Hosts[endpoint],
            endpoint < simulation.NodeCount || simulation.Network.ScriptedPackets is not null
        )
        {
            Principal = endpoint < simulation.NodeCount ? null : Hosts[endpoint],
            IsOfOtherCell = endpoint < simulation.NodeCount && simulation.Nodes[endpoint].Group != group,
        };

    public void Submit(PendingRequest call)
    {
        simulation.Lifetimes.OnSubmitted(call, id);
        Scheduler.BeforeInput();
        Coordinator!.Submit(call);
        Scheduler.AfterInput();
    }

    /// <summary>Submits several requests to the coordinator without flushing its output in between.</summary>
    public void SubmitAll(PendingRequest[] calls)
    {
        Scheduler.BeforeInput();
        foreach (var call in calls)
            Coordinator!.Submit(call);
        Scheduler.AfterInput();
    }

    /// <inheritdoc cref="Coordinator.PauseForEpoch"/>
    public void PauseForEpoch(uint epoch)
    {
        Scheduler.BeforeInput();
        Coordinator!.PauseForEpoch(epoch);
        Scheduler.AfterInput();
    }

    public void Cancel(SimCall call)
    {
        Scheduler.BeforeInput();
        Coordinator!.Gateway.Cancel(call);
        Scheduler.AfterInput();
    }

    /// <summary>Reports the sessions with other cells that have started or ended.</summary>
    public void UpdateSessions()
    {
        if (Links is null)
            return;
        // The clock of an idle gateway is outdated, which would backdate the start of its grace period.
        Scheduler.BeforeInput();
        Links.UpdateSessions();
    }

    public void SetView(MemberSet view, MemberSet suspected = default)
    {
        var lost = ((View - view) | (suspected - Suspected)).Without(Slot) & Configuration.Votes.AllMembers;
        (View, Suspected) = (view, suspected);
        if (Membership is null)
            SampleClocks(view.With(Slot) & Configuration.Votes.AllMembers);
        Scheduler.BeforeInput();
        foreach (var member in lost)
            Coordinator!.OnPeerSilent(Addresses[SimGroup.NodeAt(Configuration, member)]);
        if (Membership is not null)
        {
            Membership.SetLinks(view, suspected);
            if (_hints is not null)
                OnMembershipViewChanged(Membership.View!); // Draw new hints even if the view has not changed.
            return;
        }
        var demoted = simulation.Options.InjectsDemotions ? suspected : [];
        var next = new CoordinatorView(
            view,
            suspected.Without(Slot) - demoted,
            demoted,
            WarmingUp: [],
            Installing: [],
            FullDiskMembers,
            Budgets
        );
        ApplyView(next);
    }

    public void OnMembershipViewChanged(MembershipViewChanged view)
    {
        Scheduler.BeforeInput();
        Coordinator!.IsReady = view.State != NodeState.Waiting;
        ApplyView(view.ToCoordinatorView(Slot));
    }

    private void ApplyView(CoordinatorView view)
    {
        Coordinator!.SetView(_hints?.Draw(this, view) ?? view);
        _replica.SetView(ClockMs);
        Scheduler.AfterInput();
        Ranges?.OnViewChanged();
        Master.OnViewChanged();
    }

    // A member enters the view through a heartbeat response, which also carries its wall-clock time.
    private void SampleClocks(MemberSet reachable)
    {
        foreach (var member in reachable)
            _clock.OnSample(member, simulation.Nodes[SimGroup.NodeAt(Configuration, member)].WallMs, ClockMs, ClockMs);
        _clock.Update(Configuration.Votes.AllMembers, reachable);
        OnClusterTimeUpdated();
    }

    public void OnClusterTimeUpdated() =>
        HadUncertainTime |= ClusterTime.LatestMs - ClusterTime.EarliestMs > 2L * simulation.Options.MaxClockSkewMs;

    public void SetFullDiskMembers(MemberSet members)
    {
        Membership?.OnDiskSpaceChanged();
        if (members.IsEmpty && FullDiskMembers.IsEmpty)
            return;
        FullDiskMembers = members;
        Budgets = members.IsEmpty ? ReserveBudget.AllUnlimited : simulation.GetBudgets(this);
        SetView(View, Suspected);
    }

    /// <summary>Returns the input for a tick of the coordinator at the node's current time.</summary>
    public CoordinatorTick CreateTick() =>
        _hints is not null && !simulation.IsHealed
            ? _hints.CreateTick(ClockMs)
            : new CoordinatorTick
            {
                NowMs = ClockMs,
                Links = LinkDelays.None,
                TimeoutMultiplier = 1,
                IsPageCollectorBehind = false,
            };

    public void Tick()
    {
        Scheduler.ReplayIdleTicks();
        Coordinator!.SetTime(ClusterTime);
        Coordinator.OnTick(CreateTick());
        Links?.OnTick(ClockMs);
        _replica.OnTick(ClockMs);
        Ranges?.OnTick();
        if (simulation.Options.ChangesEpochs)
            Master.OnTick();
        if (Scheduler.TryStartAnnouncement() && Coordinator.TakeAnnouncements() is { } announcements)
            Announce(announcements, Coordinator.GetRecentGateways());
        Scheduler.AfterTick();
    }

    /// <summary>Stops serving, and announces that to all gateways. Returns false while writes are in flight.</summary>
    public bool TryStop()
    {
        Scheduler.BeforeInput();
        var announcements = Coordinator!.TryStop();
        if (announcements is not null)
            Announce(announcements, Coordinator.GetAllGateways());
        Scheduler.AfterInput();
        return announcements is not null;
    }

    private void Announce(AnnouncementBatch announcements, IEnumerable<ReplyTarget> gateways)
    {
        var epoch = Coordinator!.Epoch;
        foreach (var other in MemberSet.FirstN(Configuration.Members.Count).Without(Slot))
            SendTo(other, announcements, epoch);
        foreach (var gateway in gateways.Select(target => target.GetAddress<int>()))
        {
            if (gateway >= simulation.NodeCount || simulation.Nodes[gateway].Group != group)
                simulation.Network.Send(id, gateway, announcements, epoch);
        }
    }

    public void Flush()
    {
        Scheduler.OnFlushStarted();
        foreach (var attempt in Coordinator!.Gateway.Outbox[Slot])
            OnInTransit(attempt);
        var output = Coordinator.Flush();
        foreach (var message in output)
        {
            var request = message.Body as ReplicaRequest;
            if (request is not null)
                simulation.OnReplicaRequest(this, request);
            var deltas = request?.ToDeltas();
            foreach (var member in message.Members & MemberSet.FirstN(Configuration.Members.Count))
                SendTo(member, message.Body, Coordinator.Epoch, message.DeltaRecipients.Contains(member) ? deltas : null);
            if (message.To == Destination.Gateway)
                simulation.Network.Send(id, message.Gateway.GetAddress<int>(), message.Body, Coordinator.Epoch);
        }
        Links?.Flush(ClockMs);
        if (output is [.., { Body: PausedForEpoch }])
            Master.OnPausedForEpoch();
        else if (output is [.., { Body: ConfigurationChosen chosen }])
            Master.OnConfigurationChosen(chosen.Record);
    }

    /// <summary>
    /// Notifies the replica that a disk sync has completed. The call is ignored if the replica has been replaced since the sync
    /// started.
    /// </summary>
    public void OnSyncCompleted(object replica, int written)
    {
        if (replica == _replica)
            _replica.OnSyncCompleted(written);
    }

    public void SyncImmediately()
    {
        if (Store is SimStore disk)
            disk.MarkSynced(disk.WrittenCount);
    }

    // A wiped disk, unlike a store that was moved aside, has no trace of the earlier store.
    private void DiscardStore(bool isWiped)
    {
        HasCompleteState = false;
        HasOldCopy = false;
        _hasInitialStore = false;
        CreateEmptyStore(replacesLostStore: !isWiped);
    }

    private void CreateEmptyStore(bool replacesLostStore = false)
    {
        Store =
            simulation.Options.MaxSyncTimeMs > 0
                ? new SimStore(simulation.Options.Shards, Votes.MaxMembers, simulation.Rules)
                : SimStore.CreateInMemory(simulation.Options.Shards, Votes.MaxMembers, simulation.Rules);
        if (HasCompleteState)
            Store.Identity = CreateCompleteIdentity();
        else if (simulation.Options.ExchangesHeartbeats)
            Store.Identity = new StoreIdentity(simulation.Random.NextUInt64() | 1) { ReplacesLostStore = replacesLostStore };
        SyncImmediately();
    }

    private StoreIdentity CreateCompleteIdentity() =>
        new(1) { ClusterId = SimReplica.ClusterId, JoinedInEpoch = Configuration.Members[Slot].JoinedInEpoch };

    /// <summary>Gets a value indicating whether the node has background work, even without client requests.</summary>
    public bool IsBusy => _replica.IsBusy || Ranges is { IsBusy: true } || Master.IsBusy;
}
