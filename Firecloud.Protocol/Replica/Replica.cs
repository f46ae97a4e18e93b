// Replica.cs - one replica: Acceptor (votes and records), Recovery when it has lost its memory, CatchUp when it missed writes,
// StateServer for others that recover. It decides who is answered, what a full disk still takes, when the memory is whole, and
// what waits for a sync. Product (Replica/ReplicaActor) and simulator (SimReplica) drive this class.
//
// INPUTS   messages, ticks, the view of the cluster, the disk's room, ends of syncs. All are handled in the order in which they
//          come.
// OUTPUTS  HasOutput says that Flush has something. The driver calls Flush once per run of inputs: what came together is answered
//          together, in one message for each coordinator. One sync at a time: what arrives during it goes with the next one.
// WATCH    Flush is the place where answers wait for the sync. Only reads of what is synced already overtake it (Acceptor.Part).
namespace Firecloud.Protocol;

/// <summary>Stores and votes for one member.</summary>
internal sealed class Replica
{
    private readonly int _self;
    private Member _member; // as which it keeps records
    private readonly IRecordStore _store;
    private readonly ReplicaLimits _limits;
    private readonly Random _random;
    private readonly Rules _rules;
    private readonly Tombstones _tombstones;
    private readonly Expiries _expiries;
    private readonly ChangeLog _changes;
    private readonly ReplicaOutput _output = new();

    // Of one epoch: with the next one they begin anew.
    private Configuration _configuration;
    private Acceptor _acceptor = null!;
    private CatchUp _catchUp = null!;
    private StateServer _stateServer = null!;
    private StateQueue _stateQueue = null!;
    private ReplicaOutbox _atOnce = null!; // rests on nothing unsynced
    private ReplicaOutbox _afterSync = null!; // waits for the next sync

    private ReplicaView _view = ReplicaView.None;
    private ConfigurationRecord? _learned; // waits for the next sync
    private ConfigurationRecord? _synced; // goes with the one under way
    private bool _hasVoted; // since the start, so its address was known
    private bool _syncing;
    private bool _wasAsked; // by a coordinator, since the last tick
    private long _nowMs;

    /// <param name="configuration">The cluster.</param>
    /// <param name="self">Its member index.</param>
    /// <param name="store">What it keeps.</param>
    /// <param name="limits">Pace and bounds.</param>
    /// <param name="random">For numbers of recoveries.</param>
    /// <param name="rules">For tests; the protocol's where null.</param>
    /// <param name="address">Its own, where that may be another one than the cluster knows; else null.</param>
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

    /// <summary>What the disk has left, by the driver's last look.</summary>
    public StoreRoom Room { get; set; } = StoreRoom.NoDisk;

    /// <summary>Both: what the cluster thinks of this memory, and what is in it.</summary>
    public bool Votes =>
        _view.State == NodeState.Voting && _store.Identity.IsWhole && _rules.IsMemoryOf(_store.Identity, Place) && IsMember;

    /// <summary>False when this member's place is another one's by now, or nobody's.</summary>
    public bool IsMember => Place == _member && Place != Member.Nobody;

    /// <summary>Of the configuration that it works by.</summary>
    public uint Epoch => _configuration.Epoch;

    /// <summary>Members that recover wait for what is here: ticks are to come often.</summary>
    public bool OwesState => _stateQueue.IsWaiting;

    /// <summary>The recovery under way, for status and log; null where there is none.</summary>
    public Recovery? Recovery { get; private set; }

    /// <summary>How it compares with the other members, for status and log.</summary>
    public CatchUp CatchUp => _catchUp;

    /// <summary>There is something to <see cref="Flush"/>.</summary>
    public bool HasOutput => !_atOnce.IsEmpty || (!_syncing && MustSync);

    private bool MustSync => !_afterSync.IsEmpty || IsFilling || _learned is not null || (_changes.HasAnswers && Votes);

    private Member Place => _self < _configuration.Members.Count ? _configuration.Members[_self] : Member.Nobody;

    // What a recovery takes is more than should wait in memory for its end.
    private bool IsFilling => Recovery is not null && _store.IsDirty;

    /// <summary>A coordinator asks, the own one or another member's.</summary>
    public void OnRequest(ReplicaRequest request)
    {
        // Without its memory a replica has forgotten its promises: it answers nothing (protocol.md section 7).
        if (!Votes)
            return;
        _wasAsked = true;
        if (Room.IsFull)
            request = WithoutWhatHasNoRoom(request);
        var (atOnce, afterSync) = _acceptor.Part(request);
        Answer(atOnce, _atOnce);
        Answer(afterSync, _afterSync);
    }

    /// <summary>Another member's coordinator or replica says something.</summary>
    /// <returns>False for what is no message to a replica, or names this member as its sender.</returns>
    public bool TryHandle(object message)
    {
        var own = _self;
        switch (message)
        {
            case ReplicaRequest m when m.From != own:
                OnRequest(m);
                return true; // most are: they touch nothing that is collected
            case LifeAnswer m when m.From != own:
                Recovery?.OnAnswer(m);
                break;
            case LifeNoted m when m.From != own:
                Recovery?.OnNoted(m);
                break;
            case StateChunk m when m.From != own:
                if (!Room.IsFull)
                    Recovery?.OnChunk(m);
                break; // it asks again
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

    /// <summary>A node where somebody watches keys asks what was accepted here: this one or another member's.</summary>
    public void OnChanges(ChangesQuestion question) => _changes.OnQuestion(question);

    /// <summary>Somebody wants a page of what is here. The answer is a <see cref="ScanRead"/>.</summary>
    /// <param name="question">From where.</param>
    /// <param name="asker">Comes back with the answer.</param>
    public void OnScan(ScanQuestion question, object asker)
    {
        var page = Votes ? ScanServer.Read(_store, _configuration, _self, question, _limits.FrameSize) : null;
        _afterSync.Add(ReplicaReceiver.Driver, _self, new ScanRead(asker, page));
    }

    /// <summary>
    /// A configuration that the cluster has decided. A newer one than is known here is adopted when it is synced; the driver
    /// is told then (section 9).
    /// </summary>
    public void Learn(ConfigurationRecord record)
    {
        // A store that begins anew knows nothing of the epoch that this replica is in, and old news may come late.
        if (!record.IsNewerThan(_store.Configuration) || record.Configuration.Epoch < Epoch)
            return;
        // Who has never been a member waits until it is one, and who has another address now until the cluster knows it.
        var isInvited = record.Configuration.Has(_member, _self);
        var hasMoved = !IsMember || (!_hasVoted && IsElsewhere(record.Configuration));
        if ((_store.Identity is { IsWhole: false, IsRecovering: false } || hasMoved) && !isInvited)
            return;
        _store.Configuration = record;
        _learned = record;
    }

    /// <summary>The cluster has changed, or what it thinks of this memory.</summary>
    /// <param name="view">What is known now.</param>
    /// <param name="nowMs">Milliseconds of any clock that does not go back.</param>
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
        // Once is enough: the word that it is done may cross news of links that still call the memory lost.
        if (view.State == NodeState.LostMemory && Recovery is null && !_store.Identity.IsWhole)
        {
            _store.Identity = _store.Identity with { IsRecovering = true };
            BeginRecovery();
        }
        Collect();
    }

    /// <summary>Time passes.</summary>
    /// <param name="nowMs">Milliseconds of any clock that does not go back.</param>
    /// <param name="wallMs">This node's wall clock, in milliseconds since 1970.</param>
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

    /// <summary>An operator gives up what only silent members know: see <see cref="Recovery.Force"/>.</summary>
    public void ForceRecovery()
    {
        Recovery?.Force();
        Collect();
    }

    /// <summary>What the inputs since the last call want to be sent, and whether the store has to be synced.</summary>
    /// <returns>The same object each time.</returns>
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

    /// <summary>The sync that the last output asked for has ended well; there may be another output now.</summary>
    public void OnSynced()
    {
        _syncing = false;
        if (_synced is { } record)
            Adopt(record);
        _synced = null;
    }

    // Nothing of the epoch before goes on: no answer, no comparison, no recovery, and nothing that waits to be sent. What its
    // driver has to know it is told all the same.
    private void Adopt(ConfigurationRecord record)
    {
        Invariant.That(record.Configuration.Epoch >= Epoch);
        if (record.Configuration.Epoch != _configuration.Epoch)
        {
            var news = _atOnce.TakeNews().Concat(_afterSync.TakeNews()).ToArray();
            Begin(record.Configuration);
            // Who has no memory yet is who the cluster says that it is.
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
            _stateQueue.Clear(); // it asks again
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

    // A full disk takes no new values while the others can do without this replica; else what comes is only what owners must
    // write again, since they refuse new values. An exhausted one takes nothing.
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

    // From here on the memory is whole, and counts as one after the sync that goes before the news.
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

    // The first ballots that the coordinator takes outrank them, or its writes would be refused.
    private void TellPromises()
    {
        var promised = new Ballot[_configuration.Shards];
        for (var shard = 0; shard < promised.Length; shard++)
            promised[shard] = _store.GetPromised(shard);
        _atOnce.Add(ReplicaReceiver.Coordinator, _self, new Promises(promised));
    }

    // Owners write again what this replica may not take otherwise, and what has expired; the preferred ones own, or will.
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
        // What a recovery asks waits for the sync of what it has taken, or more would come than the disk takes.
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

    // Members that were given up may come back, with versions above all that is known here. What is written from now on must not
    // be lost to them.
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
