// Combines the parts of a replica: the acceptor, recovery after a loss of state, anti-entropy for missed writes, and state
// transfer to recovering members. The class decides which requests are served, which writes a full disk still accepts, when the
// store is complete, and which responses must wait for a sync. It is hosted by ReplicaActor in production and by SimReplica in
// the simulator.
//
// Inputs are processed in arrival order. When HasOutput is true, the host calls Flush once per batch of inputs, so that the
// responses are combined into one message per coordinator. Only one sync runs at a time, and writes that arrive during a sync are
// included in the next one.
//
// Flush holds responses back until the sync completes. Only operations that depend solely on synced state bypass the sync.
namespace Firecloud.Protocol;

/// <summary>The replica of one member, which stores records and votes in quorums.</summary>
internal sealed class Replica
{
    private readonly int _self;
    private Member _member; // The member identity under which this replica stores records.
    private readonly IRecordStore _store;
    private readonly ReplicaLimits _limits;
    private readonly Random _random;
    private readonly Rules _rules;
    private readonly Tombstones _tombstones;
    private readonly Expiries _expiries;
    private readonly ChangeLog _changes;
    private readonly ReplicaOutput _output = new();

    // The following fields belong to one epoch and are recreated when the epoch changes.
    private Configuration _configuration;
    private Acceptor _acceptor = null!;
    private CatchUp _catchUp = null!;
    private StateServer _stateServer = null!;
    private StateQueue _stateQueue = null!;
    private ReplicaOutbox _atOnce = null!; // The messages that do not depend on unsynced state.
    private ReplicaOutbox _afterSync = null!; // The messages that must wait for the next sync.

    private ReplicaView _view = ReplicaView.None;
    private ConfigurationRecord? _learned; // A new configuration record that is waiting for the next sync.
    private ConfigurationRecord? _synced; // The configuration record that the current sync is persisting.
    // True if the replica has voted since it started, which proves that the cluster knew its address.
    private bool _hasVoted;
    private bool _syncing;
    private bool _wasAsked; // True if a coordinator has sent a request since the last tick.
    private long _nowMs;

    /// <param name="configuration">The cluster configuration.</param>
    /// <param name="self">The replica's member index.</param>
    /// <param name="store">The replica's record store.</param>
    /// <param name="limits">The timing and size limits of the replica.</param>
    /// <param name="random">The random source for recovery nonces and change log IDs.</param>
    /// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
    /// <param name="address">
    /// The local node's address if it may differ from the address in the configuration, otherwise null.
    /// </param>
    public Replica(
        Configuration configuration,
        int self,
        IRecordStore store,
        ReplicaLimits limits,
        Random random,
        Rules? rules = null,
        Member? address = null
    )
    {
        (_configuration, _self, _store) = (configuration, self, store);
        (_limits, _random, _rules) = (limits, random, rules ?? Rules.Protocol);
        _tombstones = new Tombstones(store, limits.KeysPerLook);
        _expiries = new Expiries(store, limits.KeysPerLook);
        _changes = new ChangeLog(random, self, limits.ChangeLog, _rules);
        Begin(configuration);
        _member = address is null ? Place : address with { Since = Place.Since };
    }

    /// <summary>Gets or sets the disk space status that the hosting actor last measured.</summary>
    public StoreRoom Room { get; set; } = StoreRoom.NoDisk;

    /// <summary>
    /// Gets a value indicating whether the replica may vote. The node must be in the voting state, and its store must be complete
    /// and belong to the current occupant of the member slot.
    /// </summary>
    public bool Votes =>
        _view.State == NodeState.Voting && _store.Identity.IsWhole && _rules.IsMemoryOf(_store.Identity, Place) && IsMember;

    /// <summary>
    /// Gets a value indicating whether this replica still occupies its member slot. False if the slot is vacant or was given to
    /// another member.
    /// </summary>
    public bool IsMember => Place == _member && Place != Member.Nobody;

    /// <summary>Gets the epoch of the installed configuration.</summary>
    public uint Epoch => _configuration.Epoch;

    /// <summary>
    /// Gets a value indicating whether state transfer requests from recovering members are queued. The hosting actor should then
    /// tick more often.
    /// </summary>
    public bool OwesState => _stateQueue.IsWaiting;

    /// <summary>
    /// Gets the recovery in progress, for status reports and logging, or null if the replica is not recovering.
    /// </summary>
    public Recovery? Recovery { get; private set; }

    /// <summary>Gets the anti-entropy state, for status reports and logging.</summary>
    public CatchUp CatchUp => _catchUp;

    /// <summary>Gets a value indicating whether <see cref="Flush"/> has messages to return or a sync to request.</summary>
    public bool HasOutput => !_atOnce.IsEmpty || (!_syncing && MustSync);

    private bool MustSync => !_afterSync.IsEmpty || IsFilling || _learned is not null || (_changes.HasAnswers && Votes);

    private Member Place => _self < _configuration.Members.Count ? _configuration.Members[_self] : Member.Nobody;

    // A recovery syncs its writes as it goes, because the recovered data may not fit into memory.
    private bool IsFilling => Recovery is not null && _store.IsDirty;

    /// <summary>Handles a batch of operations from the local coordinator or from another member's coordinator.</summary>
    public void OnRequest(ReplicaRequest request)
    {
        // A replica that cannot vote must not respond, because it may have lost its promises. See recovery in docs/protocol.md.
        if (!Votes)
            return;
        _wasAsked = true;
        if (Room.IsFull)
            request = WithoutWhatHasNoRoom(request);
        var (atOnce, afterSync) = _acceptor.Part(request);
        Answer(atOnce, _atOnce);
        Answer(afterSync, _afterSync);
    }

    /// <summary>Handles a message from another member's coordinator or replica.</summary>
    /// <returns>False if the message is not a replica message or names this member as its sender.</returns>
    public bool TryHandle(object message)
    {
        var own = _self;
        switch (message)
        {
            case ReplicaRequest m when m.From != own:
                OnRequest(m);
                // This is the common case, and it produces no recovery or anti-entropy output to collect.
                return true;
            case LifeAnswer m when m.From != own:
                Recovery?.OnAnswer(m);
                break;
            case LifeNoted m when m.From != own:
                Recovery?.OnNoted(m);
                break;
            case StateChunk m when m.From != own:
                if (!Room.IsFull)
                    Recovery?.OnChunk(m);
                break; // If the disk is full, the chunk is dropped and the recovery requests it again.
            case LifeQuestion m when m.From != own:
                if (Votes)
                    Tell(m.From, _stateServer.OnQuestion(m));
                break;
            case LifeAnnouncement m when m.From != own:
                if (Votes && !Room.IsExhausted)
                    Tell(m.From, _stateServer.OnAnnouncement(m));
                break;
            case StateQuestion m when m.From != own:
                _stateQueue.Add(m);
                SendState();
                break;
            case TreeQuestion m when m.From != own:
                if (Votes)
                    Tell(m.From, _catchUp.OnQuestion(m));
                break;
            case VersionsQuestion m when m.From != own:
                if (Votes)
                    Tell(m.From, _catchUp.OnQuestion(m));
                break;
            case RecordsQuestion m when m.From != own:
                if (Votes)
                    Tell(m.From, _catchUp.OnQuestion(m));
                break;
            case ChangesQuestion m when m.From != own:
                OnChanges(m);
                return true;
            case TreeAnswer m when m.From != own:
                _catchUp.OnAnswer(m);
                break;
            case VersionsAnswer m when m.From != own:
                _catchUp.OnAnswer(m);
                break;
            case RecordsAnswer m when m.From != own:
                _catchUp.OnAnswer(m);
                break;
            default:
                return false;
        }
        Collect();
        return true;
    }

    /// <summary>Handles a change log poll from a node that has watchers. The node can be the local node.</summary>
    public void OnChanges(ChangesQuestion question) => _changes.OnQuestion(question);

    /// <summary>Handles a request for one page of a scan. The result is delivered as a <see cref="ScanRead"/> message.</summary>
    /// <param name="question">The scan request, which specifies the start position.</param>
    /// <param name="asker">An opaque reference to the requester, which is returned with the result.</param>
    public void OnScan(ScanQuestion question, object asker)
    {
        var page = Votes ? ScanServer.Read(_store, _configuration, _self, question, _limits.FrameSize) : null;
        _afterSync.Add(ReplicaReceiver.Driver, _self, new ScanRead(asker, page));
    }

    /// <summary>
    /// Stores a committed configuration record if it is newer than the current one. The replica installs the record after the
    /// next sync and then notifies the hosting actor.
    /// </summary>
    public void Learn(ConfigurationRecord record)
    {
        // The epoch is checked separately, because a newly created store has no configuration record and an old update may arrive
        // late.
        if (!record.IsNewerThan(_store.Configuration) || record.Configuration.Epoch < Epoch)
            return;
        // A node that has never been a member, or whose address has changed, ignores configurations until one of them includes
        // it.
        var isInvited = record.Configuration.Has(_member, _self);
        var hasMoved = !IsMember || (!_hasVoted && IsElsewhere(record.Configuration));
        if ((_store.Identity is { IsWhole: false, IsRecovering: false } || hasMoved) && !isInvited)
            return;
        _store.Configuration = record;
        _learned = record;
    }

    /// <summary>Updates the replica's view of the cluster and of the local node's state.</summary>
    /// <param name="view">The current view of the cluster.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void SetView(ReplicaView view, long nowMs)
    {
        var voted = Votes;
        (_view, _nowMs) = (view, nowMs);
        _hasVoted |= Votes;
        if (!voted && Votes)
            TellPromises();
        _catchUp.SetReachable(Votes && !Room.IsFull ? view.Usable : 0);
        _stateServer.Forget(view.Voting);
        if (view.State == NodeState.Joining && !_store.Identity.IsWhole)
            Keep(new ClusterKept());
        // A complete store does not recover again, because a view that still reports the Recovering state may arrive after the
        // recovery has finished.
        if (view.State == NodeState.LostMemory && Recovery is null && !_store.Identity.IsWhole)
        {
            _store.Identity = _store.Identity with { IsRecovering = true };
            BeginRecovery();
        }
        Collect();
    }

    /// <summary>
    /// Runs the replica's periodic work, such as retries, anti-entropy, and the scans for old tombstones and expired values.
    /// </summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="wallMs">The node's wall-clock time, in milliseconds since the Unix epoch.</param>
    public void OnTick(long nowMs, long wallMs)
    {
        _nowMs = nowMs;
        _changes.OnTick(nowMs);
        Recovery?.OnTick(nowMs);
        _stateQueue.OnTick(nowMs, _wasAsked);
        _wasAsked = false;
        SendState();
        if (Votes)
        {
            _catchUp.OnTick(nowMs);
            Refresh([.. _catchUp.TooOld], _tombstones.Look(nowMs), _expiries.Look(nowMs, wallMs));
            _catchUp.TooOld.Clear();
        }
        Collect();
    }

    /// <summary>
    /// Forces the running recovery to continue without the unresponsive members. See <see cref="Recovery.Force"/>.
    /// </summary>
    public void ForceRecovery()
    {
        Recovery?.Force();
        Collect();
    }

    /// <summary>Returns the messages produced since the last call, and whether the store must be synced.</summary>
    /// <returns>The output, which is the same reused instance on every call.</returns>
    public ReplicaOutput Flush()
    {
        _output.AtOnce.Clear();
        _output.AfterSync.Clear();
        _atOnce.MoveTo(_output.AtOnce);
        _output.MustSync = !_syncing && MustSync;
        if (!_output.MustSync)
            return _output;
        _syncing = true;
        (_synced, _learned) = (_learned, null);
        if (_changes.HasAnswers && Votes)
            _changes.AnswerTo(_afterSync, Epoch);
        _afterSync.MoveTo(_rules.SyncsBeforeAnswering ? _output.AfterSync : _output.AtOnce);
        return _output;
    }

    /// <summary>
    /// Handles the successful completion of the sync that <see cref="Flush"/> requested. New output may be available afterwards.
    /// </summary>
    public void OnSynced()
    {
        _syncing = false;
        if (_synced is { } record)
            Adopt(record);
        _synced = null;
    }

    // An epoch change discards all work of the previous epoch, including unsent responses, anti-entropy and recovery progress.
    // Only the notifications for the hosting actor are kept.
    private void Adopt(ConfigurationRecord record)
    {
        Invariant.That(record.Configuration.Epoch >= Epoch);
        if (record.Configuration.Epoch != _configuration.Epoch)
        {
            var news = _atOnce.TakeNews().Concat(_afterSync.TakeNews()).ToArray();
            Begin(record.Configuration);
            // A replica without a complete store takes its member identity from the new configuration.
            if (!_store.Identity.IsWhole && record.Configuration.Has(_member, _self))
                _member = Place;
            foreach (var each in news)
                _afterSync.Add(ReplicaReceiver.Driver, _self, each);
            _view = _view with { Reachable = 0, Voting = 0 };
            if (Recovery is { Forced: var isForced })
            {
                BeginRecovery();
                if (isForced)
                    Recovery?.Force();
            }
        }
        _atOnce.Add(ReplicaReceiver.Driver, _self, new ConfigurationAdopted(record));
    }

    private void Begin(Configuration configuration)
    {
        _configuration = configuration;
        _changes.Forget();
        _catchUp = new CatchUp(configuration, _self, _store, _limits.CatchUp, _rules) { Copied = _changes.Add };
        _acceptor = new Acceptor(_store, _self, configuration.Epoch)
        {
            Rules = _rules,
            Hear = _catchUp.Hear,
            Accepted = _changes.Add,
            MostReadElsewhere = _limits.MostReadElsewhere,
        };
        _stateServer = new StateServer(_store, configuration, _self, _limits.FrameSize, _rules);
        _stateQueue = new StateQueue();
        _atOnce = new ReplicaOutbox(configuration.Members.Count, _self, _limits.FrameSize);
        _afterSync = new ReplicaOutbox(configuration.Members.Count, _self, _limits.FrameSize);
    }

    private bool IsElsewhere(Configuration configuration) =>
        _self < configuration.Members.Count && configuration.Members[_self].HasMemoryOf(_member);

    private void BeginRecovery()
    {
        Recovery = null;
        if (!IsMember)
            return;
        Recovery = new Recovery(_configuration, _self, _random, _store, _rules, _limits.MostHeld);
        Recovery.Start(_nowMs);
    }

    private void SendState()
    {
        if (!Votes)
            _stateQueue.Clear(); // The recovering members will retry their requests.
        while (_stateQueue.TryTake(out var question))
        {
            var begun = _limits.NowMicros();
            Tell(question.From, _stateServer.OnQuestion(question));
            _stateQueue.Spent(_limits.NowMicros() - begun);
        }
    }

    private void Answer(ReplicaRequest? request, ReplicaOutbox outbox)
    {
        if (request is not null && _acceptor.Handle(request) is { Items.Count: > 0 } answer)
            outbox.Add(request.From, answer);
    }

    // A replica with a full disk rejects new values if the other members form a quorum without it. Otherwise it accepts them,
    // because owners then refuse new values and send only required rewrites. A replica with an exhausted disk serves only reads.
    private ReplicaRequest WithoutWhatHasNoRoom(ReplicaRequest request)
    {
        var othersDo = _configuration.Votes.IsQuorum(_view.Usable & ~_view.Full & ~(1u << _self));
        return request with { Items = [.. request.Items.Where(HasRoom)] };

        bool HasRoom(ReplicaItem item)
        {
            if (item.Ask == ReplicaAsk.Read)
                return true;
            if (Room.IsExhausted)
                return false;
            return !(othersDo && item.Ask is ReplicaAsk.Accept or ReplicaAsk.Repair && item.Record?.Value is not null);
        }
    }

    // Marks the store as complete. The notification is sent only after the next sync has made the new identity durable.
    private void Keep(object news)
    {
        _store.Identity = _store.Identity with
        {
            ClusterId = _view.ClusterId,
            Founders = _view.Founders,
            Since = _member.Since,
            IsRecovering = false,
        };
        _afterSync.Add(ReplicaReceiver.Driver, _self, news);
    }

    // The local coordinator needs the promised ballots so that its first ballots are higher. Otherwise its first writes would be
    // rejected.
    private void TellPromises()
    {
        var promised = new Ballot[_configuration.Shards];
        for (var shard = 0; shard < promised.Length; shard++)
            promised[shard] = _store.GetPromised(shard);
        _atOnce.Add(ReplicaReceiver.Coordinator, _self, new Promises(promised));
    }

    // Asks the shard owners to rewrite records that are too old to copy, purge old tombstones and delete expired values. Each key
    // is sent to its shard's preferred member, which is the owner or will become the owner.
    private void Refresh(IReadOnlyList<Key> tooOld, IReadOnlyList<Key> tombstones, IReadOnlyList<Key> expired)
    {
        if (tooOld.Count + tombstones.Count + expired.Count == 0)
            return;
        var all = new RefreshRequest(_self, tooOld, tombstones) { Expired = expired };
        foreach (var (owner, request) in all.ByOwner(OwnerOf))
            _afterSync.Add(ReplicaReceiver.Coordinator, owner, request);

        int OwnerOf(Key key) => _configuration.Preferred(key.Shard(_configuration.Shards), _view.Usable);
    }

    private void Tell(int member, object message) => _afterSync.Add(ReplicaReceiver.Replica, member, message);

    private void Collect()
    {
        // Recovery requests are sent only after the received data is synced, so that data does not arrive faster than the disk
        // can write it.
        if (Recovery is not null)
            TakeFrom(Recovery.Outbox);
        TakeFrom(_catchUp.Outbox);
        if (Recovery is not { IsDone: true } done)
            return;
        Keep(new MemoryRecovered(done.RecordsTaken, done.Life));
        Recovery = null;
        if (done.Forced)
            BeginLaterEpoch();
    }

    // A forced recovery skips ahead to a later epoch, because the abandoned members may return with versions higher than any
    // known here. New writes must take precedence over those versions.
    private void BeginLaterEpoch()
    {
        var known = _store.Configuration ?? new ConfigurationRecord(_configuration);
        var epoch = known.Configuration.Epoch + Epochs.ForcedRecoveryJump;
        _store.Configuration = _learned = known.In(epoch) with { Revision = known.Revision };
    }

    private void TakeFrom(List<(int Member, object Message)> outbox)
    {
        foreach (var (member, message) in outbox)
            Tell(member, message);
        outbox.Clear();
    }
}
