// A simulated node, which consists of a replica and a coordinator. This class imitates the mailbox, flushing and timers of
// CoordinatorActor. All protocol logic is the production code.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal sealed class SimNode(Simulation world, int id) : ISimPlace
{
    private const int MostBetweenInputs = 400;
    private static readonly object[] Addresses = [.. Enumerable.Range(0, Simulation.MaxPlaces).Select(i => (object)i)];
    private static readonly string[] Hosts = [.. Addresses.Select(a => $"host {a}")];

    private SimReplica _replica = null!;
    private ConfigurationDriver _driver = null!;
    private ConfigurationRecord? _invitation;
    private long _lastAnnounceMs;
    private bool _mayAnnounce;
    private bool _ticking;
    private bool _flushing;
    private long _awakeMs;
    private long _pausedFromMs = -1;

    public int Id => id;
    public Simulation World => world;
    public IRecordStore Store { get; private set; } = null!;
    public SimReplica Replica => _replica;

    /// <summary>Gets the node's coordinator, or null while the node is down.</summary>
    public Coordinator? Coordinator { get; private set; }

    /// <summary>Gets the configuration that the node's coordinator has installed.</summary>
    public ConfigurationRecord Adopted { get; private set; } = world.Group.Newest;

    public Configuration Configuration => Adopted.Configuration;

    /// <summary>Gets the node's member slot in its configuration, or -1 if the node is not a member.</summary>
    public int Place { get; private set; }

    public Gateway? Gateway => Coordinator?.Gateway;
    public bool IsUp => Coordinator is not null;

    /// <summary>
    /// Gets a value indicating whether the node's state is complete. A node that has lost its state must not vote until it has
    /// recovered.
    /// </summary>
    public bool HasMemory { get; private set; } = id < world.Options.Votes.Length;

    /// <summary>
    /// Gets or sets a value indicating whether the node recovers from the other members after it loses its state.
    /// </summary>
    public bool Recovers { get; set; } = world.Options.Recovers;

    public uint View { get; private set; }
    public uint Suspected { get; private set; }

    /// <summary>
    /// Gets the number of times that the node has crashed. Events that were scheduled for an earlier incarnation are discarded.
    /// </summary>
    public int Life { get; private set; }

    public long PausedUntilMs { get; private set; }

    /// <summary>Gets or sets the free-space status of the node's disk.</summary>
    public StoreRoom Room { get; set; } = StoreRoom.NoDisk;

    /// <summary>Gets the bit mask of the members whose disks this node considers full.</summary>
    public uint Full { get; private set; }

    /// <summary>
    /// Gets the node's monotonic clock, in milliseconds. Each node has a different offset, because only timeouts may depend on
    /// this clock.
    /// </summary>
    private long ClockMs => world.NowMs + id * 100_000L;

    /// <summary>
    /// Gets or sets the error of the node's wall clock, in milliseconds. Runs with clock skew choose a new error at every start.
    /// </summary>
    public long ClockError { get; set; }

    public long WallMs => world.WallMs + ClockError;

    public void Start()
    {
        if (world.Options is { Expiring: > 0, ClockSkew: > 0 and var skew })
            ClockError = world.Random.Next(-skew, skew + 1);
        Adopted = new[] { Store?.Configuration, _invitation, world.Group.First }.MaxBy(r =>
            (r?.Configuration.Epoch ?? 0, r?.Revision ?? 0)
        )!;
        Place = SimGroup.PlaceOf(Configuration, id);
        if (Place < 0)
            return; // The node is not a member, because it has not been added yet or has been removed.
        // The node may have crashed after syncing the configuration but before reporting it.
        world.Group.Adopted(Adopted);
        // A store whose recovery was interrupted counts as lost.
        if (Store is null || !HasMemory)
            NewStore();
        // Discard a store that belongs to an earlier membership of this node, because that state must not be used for voting.
        if (HasMemory && !world.Rules.IsMemoryOf(Store!.Identity, Configuration.Members[Place]))
        {
            HasMemory = false;
            NewStore();
        }
        Coordinator = new Coordinator(Configuration, Place, world.Random.NextUInt64(), world.Limits, world.Random, world.Rules)
        {
            IsReady = true,
            WallMs = WallMs,
        };
        Coordinator.OnTick(ClockMs);
        _driver = new ConfigurationDriver(Place, Adopted, world.Rules);
        (_ticking, _flushing, PausedUntilMs, _pausedFromMs, _awakeMs) = (false, false, 0, -1, world.NowMs);
        StartReplica();
    }

    /// <summary>
    /// Sets the configuration that the node receives when an operator starts it as a new member, unless a newer configuration is
    /// already set.
    /// </summary>
    public void Invite(ConfigurationRecord record)
    {
        if (record.IsNewerThan(_invitation))
            _invitation = record;
    }

    /// <summary>
    /// Returns true if the node is a member of the configuration and has a complete store that belongs to that membership.
    /// </summary>
    public bool HasMemoryOf(Configuration configuration) =>
        HasMemory
        && SimGroup.PlaceOf(configuration, id) is >= 0 and var place
        && Store.Identity.Since == configuration.Members[place].Since;

    /// <summary>Pauses the node's process for the given number of milliseconds.</summary>
    public void Pause(long forMs) => (_pausedFromMs, PausedUntilMs) = (world.NowMs, world.NowMs + forMs);

    /// <summary>Ends a process pause immediately.</summary>
    public void Continue() => PausedUntilMs = 0;

    /// <summary>
    /// Simulates store corruption. The replica restarts with an empty store while the coordinator keeps running.
    /// </summary>
    public void LoseStore()
    {
        HasMemory = false;
        NewStore();
        StartReplica();
    }

    private void StartReplica()
    {
        _replica = new SimReplica(world, this, Configuration);
        _replica.SetView(ClockMs);
        if (!_ticking && IsBusy)
            TickAgain();
    }

    /// <summary>Passes a chosen configuration to the node's replica, which installs it before the coordinator does.</summary>
    public void Learn(ConfigurationRecord record) => _replica.Learn(record);

    /// <summary>
    /// Gets or sets a value indicating whether the coordinator ignores new configurations. Scripts use this to keep a ballot
    /// across epochs.
    /// </summary>
    public bool KeepsCoordinator { get; set; }

    // Runs after the replica has installed and synced a configuration. A node that is no longer a member shuts down.
    private void OnAdopted(ConfigurationRecord record)
    {
        world.Group.Adopted(record);
        if (KeepsCoordinator || !record.IsNewerThan(Adopted))
            return;
        if (SimGroup.PlaceOf(record.Configuration, id) != Place || !_replica.IsMember)
        {
            world.Remove(this);
            return;
        }
        var isNext = record.Configuration.Epoch != Configuration.Epoch;
        Adopted = record;
        Coordinator!.Adopt(record.Configuration);
        _driver.OnAdopted(record);
        if (isNext)
            world.NoticeSoon();
    }

    public void Crash()
    {
        Coordinator = null;
        Life++;
        if ((Store as SimStore)?.Crash() == true)
            world.CheckMemories();
    }

    /// <summary>
    /// Crashes the node and erases its store. After a restart, the node coordinates requests but does not vote until it has
    /// recovered.
    /// </summary>
    public void LoseMemory()
    {
        Crash();
        HasMemory = false;
        NewStore();
    }

    /// <summary>Marks the recovery protocol as completed, so that the replica votes again.</summary>
    public void HasRecovered()
    {
        HasMemory = true;
        world.CheckMemories();
        _replica.SetView(ClockMs);
        world.NoticeLinksSoon();
    }

    /// <summary>Marks the store as complete after a script has filled it directly from the other nodes.</summary>
    public void HasMemoryAgain()
    {
        SyncAtOnce();
        HasMemory = true;
        Store.Identity = Whole();
        _replica.SetView(ClockMs);
    }

    public void Deliver(int from, object message, uint epoch)
    {
        if (message is ConfigurationAdopted adopted)
        {
            OnAdopted(adopted.Record);
            return;
        }
        var own = Packet.IsForReplica(message) ? _replica.Epoch : Coordinator!.Epoch;
        if (!world.Rules.SameEpoch(epoch, own) && !world.Rules.MayCross(message) && message is not SimHub.Got)
        {
            TellOrAsk(from, epoch, own);
            return;
        }
        switch (message)
        {
            case ConfigurationNews news:
                Learn(news.Record);
                return;
            case ConfigurationQuestion question:
                if (Adopted.IsNewerThan(question.Epoch, question.Revision))
                    world.Network.Send(id, from, new ConfigurationNews(Adopted), own);
                return;
            case ScanQuestion question:
                _replica.OnScan(question, from);
                return;
            case ScanAnswer page:
                _driver.OnPage(page);
                Drive();
                return;
        }
        if (Packet.IsForReplica(message) && !_replica.IsMember)
            return; // The replica is no longer a member, and the node will shut down shortly.
        if (_replica.TryHandle(message))
        {
            if (!_ticking && IsBusy)
                TickAgain();
            return;
        }
        BeforeInput();
        switch (message)
        {
            case ReplicaAnswer answer:
                Coordinator!.Proposer.OnAnswer(answer);
                break;
            case RequestBatch batch:
                Coordinator!.OnRequests(batch, Addresses[from], RequesterOf(from));
                break;
            case ReplyBatch batch:
                Coordinator!.OnReplies(batch);
                break;
            case RefreshRequest refresh:
                Coordinator!.OnRefresh(refresh);
                break;
            case AnnouncementBatch batch:
                Coordinator!.OnAnnouncements(batch);
                break;
            case Promises promises:
                Coordinator!.OnPromises(promises.ByShard);
                break;
            default:
                throw new InvalidOperationException($"A simulated node cannot handle a message of type {message.GetType().Name}.");
        }
        AfterInput();
    }

    // Handles a message from a different epoch, which is discarded. The node sends its configuration to a sender that is behind,
    // and requests the configuration from a sender that is ahead.
    private void TellOrAsk(int from, uint epoch, uint own)
    {
        if (from == id || from >= world.Members)
            return;
        if (epoch < own)
            world.Network.Send(id, from, new ConfigurationNews(Adopted), own);
        else
            world.Network.Send(id, from, new ConfigurationQuestion(Configuration.Epoch, Adopted.Revision), own);
    }

    // Sends the reconfigurator's pending requests, and broadcasts a newly chosen configuration to all nodes.
    private void Drive()
    {
        foreach (var (member, question) in _driver.Questions)
            SendTo(member, question, Coordinator!.Epoch);
        _driver.Sweep?.Questions.Clear();
        if (_driver.Requests.Count > 0)
        {
            BeforeInput();
            foreach (var request in _driver.Requests.ToArray())
            {
                _driver.Requests.Remove(request);
                Coordinator!.Submit(request);
            }
            AfterInput();
        }
        if (_driver.News is not { } news)
            return;
        Learn(news);
        for (var node = 0; node < world.Members; node++)
        {
            if (node != id)
                world.Network.Send(id, node, new ConfigurationNews(news), Coordinator!.Epoch);
        }
    }

    /// <summary>Submits an operator's membership change at this node.</summary>
    public void Order(Func<ConfigurationRecord, ConfigurationRecord?> change)
    {
        _driver.Order(change, _ => { });
        Drive();
    }

    /// <summary>Sends a message to the node that occupies a member slot in this node's configuration.</summary>
    public void SendTo(int member, object message, uint epoch)
    {
        if (SimGroup.NodeAt(Configuration, member) is >= 0 and var node)
            world.Network.Send(id, node, message, epoch);
    }

    // Members are trusted. Clients are trusted in runs with restores, because a restore uses the cluster secret, and in scripts,
    // which must bypass the takeover rate limit.
    private Requester RequesterOf(int place) =>
        new(
            Addresses[place],
            Hosts[place],
            place < world.Members || (world.Options.Faults & Faults.Restore) != 0 || world.Network.Manual is not null
        );

    public void Submit(PendingRequest call)
    {
        BeforeInput();
        Coordinator!.Submit(call);
        AfterInput();
    }

    public void Cancel(SimCall call)
    {
        BeforeInput();
        Coordinator!.Gateway.Cancel(call);
        AfterInput();
    }

    public void SetView(uint view, uint suspected = 0)
    {
        (View, Suspected) = (view, suspected);
        BeforeInput();
        Coordinator!.SetReachable(view, suspected);
        _replica.SetView(ClockMs);
        AfterInput();
    }

    public void SetFull(uint full)
    {
        Full = full;
        Coordinator!.SetFull(full);
        _replica.SetView(ClockMs);
    }

    public void Tick()
    {
        Wake();
        Coordinator!.WallMs = WallMs;
        Coordinator.OnTick(ClockMs);
        _replica.OnTick(ClockMs);
        if (world.Options.Changes)
        {
            _driver.OnTick(ClockMs, View & ~Suspected);
            Drive();
        }
        if (world.NowMs - _lastAnnounceMs >= world.Options.AnnounceEvery)
        {
            _lastAnnounceMs = world.NowMs;
            _mayAnnounce = false;
            if (Coordinator.TakeAnnouncements() is { } news)
            {
                for (var other = 0; other < Configuration.Members.Count; other++)
                {
                    if (other != Place)
                        SendTo(other, news, Coordinator.Epoch);
                }
                foreach (var gateway in Coordinator.RecentGateways().Cast<int>().Where(g => g >= world.Members))
                {
                    world.Network.Send(id, gateway, news, Coordinator.Epoch);
                }
            }
        }
        if (HasOutput)
            FlushSoon();
        _ticking = false;
        TickAgain();
    }

    public void Flush()
    {
        _flushing = false;
        var output = Coordinator!.Flush();
        foreach (var (members, request) in output.ToReplicas)
        {
            for (var member = 0; member < Configuration.Members.Count; member++)
            {
                if ((members >> member & 1) != 0)
                    SendTo(member, request, Coordinator.Epoch);
            }
        }
        foreach (var (member, batch) in output.ToCoordinator)
            SendTo(member, batch, Coordinator.Epoch);
        foreach (var (gateway, batch) in output.ToGateway)
            world.Network.Send(id, (int)gateway, batch, Coordinator.Epoch);
    }

    /// <summary>
    /// Notifies the replica that a disk sync has completed. The call is ignored if the replica has been replaced since the sync
    /// started.
    /// </summary>
    public void Synced(object replica, int written)
    {
        if (replica == _replica)
            _replica.Synced(written);
    }

    public void SyncAtOnce()
    {
        if (Store is SimStore disk)
            disk.Synced(disk.Written);
    }

    private void NewStore()
    {
        Store =
            world.Options.SyncTime > 0
                ? new SimStore(world.Options.Shards, Votes.MaxMembers, world.Rules)
                : SimStore.InMemory(world.Options.Shards, Votes.MaxMembers, world.Rules);
        if (HasMemory)
            Store.Identity = Whole();
    }

    private StoreIdentity Whole() => new(1) { ClusterId = SimReplica.ClusterId, Since = Configuration.Members[Place].Since };

    // True if the node has background work, even without client requests.
    private bool IsBusy => _replica.IsBusy || (world.Options.Changes && Adopted.IsUnderWay);

    private bool HasOutput
    {
        get
        {
            var (proposer, gateway) = (Coordinator!.Proposer.Outbox, Coordinator.Gateway.Outbox);
            if (proposer.ToAll.Count > 0 || Coordinator.Proposer.Context.Rounds.Questions.HasUnsent || proposer.Replies.Count > 0)
                return true;
            for (var member = 0; member < Configuration.Members.Count; member++)
            {
                if (proposer.ToMember[member].Count > 0 || gateway[member].Count > 0)
                    return true;
            }
            return false;
        }
    }

    // Production ticks idle nodes too, but the simulator skips those ticks. This method replays them, so that the coordinator
    // detects only real process pauses.
    private void Wake()
    {
        var awakeUntil = _pausedFromMs >= 0 ? _pausedFromMs : world.NowMs;
        for (; _awakeMs < awakeUntil; _awakeMs += MostBetweenInputs)
            Coordinator!.Wake(ClockMs - world.NowMs + _awakeMs);
        Coordinator!.Wake(ClockMs - world.NowMs + awakeUntil);
        Coordinator.Wake(ClockMs);
        (_pausedFromMs, _awakeMs) = (-1, world.NowMs);
    }

    private void BeforeInput()
    {
        Wake();
        Coordinator!.WallMs = WallMs;
        if (!_ticking)
            Coordinator.OnTick(ClockMs);
    }

    private void AfterInput()
    {
        _mayAnnounce = true;
        if (!_ticking)
            TickAgain();
        FlushSoon();
    }

    // An idle node is ticked only to send a pending announcement. Otherwise its next input starts with a tick.
    private void TickAgain()
    {
        var busy =
            Coordinator!.Gateway.Pending > 0
            || Coordinator.Proposer.Context.Rounds.Count > 0
            || Coordinator.Proposer.DropsWaiting > 0
            || IsBusy;
        if (!busy && !_mayAnnounce)
            return;
        _ticking = true;
        var toAnnounce = _lastAnnounceMs + world.Options.AnnounceEvery - world.NowMs;
        var delay = busy ? world.Options.TickEvery : Math.Max(1, toAnnounce);
        world.After(delay, new SimEvent(EventKind.Tick, id, id, null, Life));
    }

    private void FlushSoon()
    {
        if (world.Options.FlushAfter == 0)
            Flush();
        else if (!_flushing)
        {
            _flushing = true;
            world.After(world.Random.Next(world.Options.FlushAfter), new SimEvent(EventKind.Flush, id, id, null, Life));
        }
    }
}
