// The replica's side of a quorum call. OnRequest passes a coordinator's operations to the acceptor and queues the responses.
// Flush returns them and requests a sync, whose completion the host reports to OnSynced. The class is hosted by ReplicaActor in
// production and by SimReplica in the simulator.
//
// The class also decides when the replica may vote, and dispatches the messages of recovery, anti-entropy and range reads.
// BulkScheduler runs their long work in steps between the requests.
//
// Inputs are processed in arrival order. When HasOutput is true, the host calls Flush once per batch of inputs, so that the
// responses are combined into one message per coordinator. Only one sync runs at a time, and writes that arrive during a sync are
// included in the next one.
//
// Flush holds responses back until the sync completes. Only operations that depend solely on synced state bypass the sync.
using System.Diagnostics.CodeAnalysis;
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Replicas;

/// <summary>The replica of one member, which stores records and votes in quorums.</summary>
internal sealed class Replica
{
    private readonly int _self;
    private readonly IRecordStore _store;
    private readonly ReplicaLimits _limits;
    private readonly Random _random;
    private readonly Rules _rules;
    private readonly RefreshScanner _refreshScanner;
    private readonly ChangeLog _changeLog;
    private readonly BulkScheduler _bulk;
    private readonly ReplicaOutput _output = new();
    private readonly LogMarks _marks;
    private readonly DeltaResolver _deltas;
    private readonly ReplicaSeat _seat;
    private readonly SyncOrder _syncs = new();
    private ReplicaView _view = ReplicaView.None;
    private RefilledKeys? _refilled;
    private long _nowMs;
    private long _eraseRangesAtMs;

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
        _self = self;
        _store = store;
        _limits = limits;
        _random = random;
        _rules = rules ?? Rules.Protocol;
        Pacer = new BulkStepPacer(limits.NowMicros);
        _bulk = new BulkScheduler(this, Pacer);
        _refreshScanner = new RefreshScanner(store, configuration, self, limits, SendToCoordinator);
        _changeLog = new ChangeLog(random, self, limits.ChangeLog);
        Snapshots = new SnapshotServer(store, RangeSliceServer.GetBulkSliceBytes(2 * limits.FrameSize));
        _marks = new LogMarks(store, configuration.Shards, random);
        _deltas = new DeltaResolver(store, configuration.Shards, limits.NowMicros);
        var occupant = ReplicaSeat.GetOccupant(configuration, self);
        _seat = new ReplicaSeat(
            self,
            address is null ? occupant : address with { JoinedInEpoch = occupant.JoinedInEpoch },
            store,
            _rules
        );
        StartEpoch(configuration);
    }

    /// <summary>Gets or sets the disk space status that the hosting actor last measured.</summary>
    public DiskSpaceStatus DiskSpace { get; set; } = DiskSpaceStatus.NoDisk;

    /// <summary>
    /// Gets or sets a value indicating whether the running sync does not return. The replica then drops the work that would wait
    /// for the next sync, so that its memory does not grow. The senders retransmit that work, as after a packet loss.
    /// </summary>
    public bool IsSyncStalled { get; set; }

    /// <summary>
    /// Gets a value indicating whether the pending write batch has reached the size limit set by the free disk space. To avoid
    /// filling the disk, the replica then drops requests that need a sync and stops copying records until the next sync starts.
    /// </summary>
    public bool IsBatchFull => _store.IsBatchFull;

    /// <summary>
    /// Gets or sets a value indicating whether the cell has been restored without this store. The replica then serves only the
    /// configuration record, through which the members suspend the cell.
    /// </summary>
    public bool IsSuperseded { get; set; }

    /// <summary>
    /// Gets a value indicating whether the replica may vote. This requires that the node is in the voting state, is still a
    /// member, and has a complete store that was created for this member.
    /// </summary>
    public bool CanVote =>
        _view.State == NodeState.Voting && _seat.MayVoteIn(Configuration) && _bulk.Eraser is not { BlocksVoting: true };

    /// <inheritdoc cref="ReplicaSeat.IsIn"/>
    public bool IsMember => _seat.IsIn(Configuration);

    /// <summary>Gets the parts of the replica that belong to the installed configuration.</summary>
    public ReplicaEpoch Current { get; private set; }

    /// <summary>Gets the epoch of the installed configuration.</summary>
    public uint Epoch => Configuration.Epoch;

    /// <summary>Gets a value indicating whether the replica needs frequent ticks, for bulk work or a snapshot pause.</summary>
    public bool HasBackgroundWork => Stream is not null || Snapshots.IsPaused || _bulk.HasWork || IsErasureDelayed;

    /// <summary>Gets a value indicating whether deleted ranges remain whose erasure may not start yet.</summary>
    public bool IsErasureDelayed => _nowMs < _eraseRangesAtMs && _bulk.RangeEraser is { HasWork: true };

    /// <summary>Gets a value indicating whether <see cref="Flush"/> can run a step of bulk work now.</summary>
    public bool HasDueBulkStep => _bulk.HasDueStep;

    /// <summary>Gets the throttle for this replica's bulk work, such as recovery and repair.</summary>
    public BulkStepPacer Pacer { get; }

    /// <summary>Gets the snapshots of the running backups. They are kept across epoch changes.</summary>
    public SnapshotServer Snapshots { get; }

    /// <summary>Gets the stream of the running recovery or repair pass, or null.</summary>
    public RecordStream? Stream => Recovery?.Stream ?? AntiEntropy.Pass?.Stream;

    /// <inheritdoc cref="ShardEraser.RecordsToErase"/>
    public long RecordsToErase => _bulk.Eraser is { HasWork: true } eraser ? eraser.RecordsToErase : 0;

    /// <summary>Gets the recovery in progress, or null if the replica is not recovering.</summary>
    public Recovery? Recovery { get; private set; }

    /// <summary>Gets the anti-entropy state, for status reports and logging.</summary>
    public AntiEntropy AntiEntropy => Current.AntiEntropy;

    /// <summary>Gets a value indicating whether <see cref="Flush"/> has messages to return or a sync to request.</summary>
    public bool HasOutput => !Snapshots.IsPaused && HasWorkToFlush;

    private bool HasWorkToFlush => !Current.Immediate.IsEmpty || Current.ClientSlices.HasWork || MustStartSync || HasDueBulkStep;

    private bool MustStartSync => !_syncs.IsSyncing && (MustSync || IsBatchFull);

    private bool MustSync => !Current.AfterSync.IsEmpty || HasUnsyncedBulkChanges || _syncs.HasPendingWork || HasDueChanges;

    private bool HasDueChanges => _changeLog.HasDueResponses && CanVote;

    private Configuration Configuration => Current.Configuration;

    // Bulk changes need a sync although no response waits for them, because they could otherwise exhaust the memory.
    private bool HasUnsyncedBulkChanges => _bulk.MayHaveWritten && _store.IsDirty;

    /// <summary>Handles a batch of operations from the local coordinator or from another member's coordinator.</summary>
    public void OnRequest(ReplicaRequest request)
    {
        // A replica that cannot vote must not respond, because it may have lost its promises. See recovery in
        // docs/internals/protocol.md.
        if (!CanVote)
            return;
        Pacer.OnClientRequests(request.Items.Count);
        if (IsSuperseded)
            request = request with { Items = [.. request.Items.Where(IsNeededForSuspension)] };
        _store.Prefetch(request.Items);
        request = _deltas.Resolve(request);
        if (DiskSpace.IsFull)
            request = new FullStoreFilter(_store, DiskSpace, _view, Configuration.Votes, _self).Apply(request);
        // During a snapshot pause, all responses go through one queue, so that they stay in order.
        var (immediate, afterSync) = Snapshots.IsPaused ? (null, request) : Current.Acceptor.SplitBySyncRequirement(request);
        ExecuteAndRespond(immediate, Current.Immediate);
        if (!IsSyncStalled && !IsBatchFull)
            ExecuteAndRespond(afterSync, Current.AfterSync);
    }

    // A Confirm names no key, and serves a read only together with a record that the owner has loaded before. A takeover
    // reads and rewrites the log slots, but a new value of a slot could be a commit.
    private static bool IsNeededForSuspension(ReplicaItem item) =>
        item.Operation == ReplicaOperation.Confirm
        || item.Key == ConfigurationRecord.Key
        || (LogSlots.Contains(item.Key) && (item.Record is null || item.Record.Modified < item.Record.Version));

    private void ExecuteAndRespond(ReplicaRequest? request, ReplicaOutbox outbox)
    {
        if (request is null)
            return;
        var response = Current.Acceptor.Handle(request);
        if (response is { Items.Count: > 0 })
            outbox.Add(request.From, response);
    }

    /// <summary>Returns the messages produced since the last call, and whether the store must be synced.</summary>
    /// <param name="mayRunBulkStep">False if the caller's thread must not be used for a step of bulk work.</param>
    /// <returns>The output, which is the same reused instance on every call.</returns>
    public ReplicaOutput Flush(bool mayRunBulkStep = true)
    {
        _output.Immediate.Clear();
        _output.AfterSync.Clear();
        _output.MustSync = false;
        if (Snapshots.IsPaused)
            return _output;
        if (Current.ClientSlices.HasWork)
            Current.ClientSlices.Step();
        if (mayRunBulkStep && _bulk.HasDueStep)
        {
            var couldVote = CanVote;
            _bulk.RunStep(_syncs.IsSyncing);
            OnBulkStepCompleted(couldVote);
        }
        Current.Immediate.MoveTo(_output.Immediate);
        _output.MustSync = MustStartSync;
        if (!_output.MustSync)
            return _output;
        _syncs.Start();
        _bulk.OnSyncStarted();
        if (HasDueChanges)
            _changeLog.SendDueResponses(Current.AfterSync, Epoch);
        Current.AfterSync.MoveTo(_output.AfterSync);
        return _output;
    }

    /// <summary>Makes <see cref="Flush"/> request a sync even if nothing has changed.</summary>
    public void RequestSync() => _syncs.IsRequested = true;

    /// <summary>
    /// Handles the successful completion of the sync that <see cref="Flush"/> requested. New output may be available afterwards.
    /// </summary>
    public void OnSynced()
    {
        IsSyncStalled = false;
        _bulk.OnSynced();
        if (_syncs.Complete() is { } record)
            InstallConfiguration(record);
    }

    /// <summary>Handles a message from another member's coordinator or replica.</summary>
    /// <returns>False if the message is not a replica message or names this member as its sender.</returns>
    public bool TryHandle(object message)
    {
        var self = _self;
        switch (message)
        {
            case ReplicaRequest m when m.From != self:
                OnRequest(m);
                // Skip CollectOutput on this hot path, because the request produces no recovery or anti-entropy messages.
                return true;
            case IncarnationResponse m when m.From != self:
                Recovery?.OnResponse(m);
                break;
            case RegisterIncarnationAck m when m.From != self:
                Recovery?.OnIncarnationRegistered(m);
                break;
            case RangeSlice m: // A repair pass also reads the local replica.
                Recovery?.OnSlice(m);
                AntiEntropy.Pass?.Stream.OnSlice(m);
                break;
            case IncarnationRequest m when m.From != self:
                Recovery?.OnMemberRecovering(m.From);
                if (CanVote)
                    SendToReplica(m.From, new IncarnationResponse(self, m.Nonce, _store.CrashVector));
                break;
            case RegisterIncarnation m when m.From != self:
                Recovery?.OnMemberRecovering(m.From);
                if (CanVote && !DiskSpace.Budget.IsReadOnly)
                    SendToReplica(m.From, Current.Acceptor.Handle(m, Configuration.Shards));
                break;
            case TreeRequest m when m.From != self:
                if (CanVote && !IsSyncStalled)
                    SendToReplica(m.From, AntiEntropy.OnRequest(m));
                break;
            case VersionsRequest m when m.From != self:
                if (CanVote)
                    Current.Versions.OnRequest(m);
                break;
            case RecordsRequest m when m.From != self:
                if (CanVote)
                    SendToReplica(m.From, AntiEntropy.OnRequest(m));
                break;
            case RefreshResponse m:
                if (CanVote)
                    _refreshScanner.OnResponse(m);
                return true;
            case AgreementRequest m:
                if (m.Epoch == Epoch)
                    AntiEntropy.OnRequest(m);
                return true;
            case ChangesRequest m when m.From != self:
                OnChangesRequest(m);
                return true;
            case RangeSliceRequest m when m.From != self:
                OnRangeSliceRequest(m);
                return true;
            case TreeResponse m when m.From != self:
                AntiEntropy.OnResponse(m);
                break;
            case VersionsResponse m when m.From != self:
                AntiEntropy.OnResponse(m);
                break;
            case RecordsResponse m when m.From != self:
                AntiEntropy.OnResponse(m);
                break;
            default:
                return false;
        }
        CollectOutput();
        return true;
    }

    /// <summary>Handles a change log poll from a node that has watchers. The node can be the local node.</summary>
    public void OnChangesRequest(ChangesRequest request) => _changeLog.OnRequest(request);

    /// <inheritdoc cref="IngestQueue.Add"/>
    public void OnIngest(Ingest ingest, Member sender) => Current.Ingests.Add(ingest, sender);

    /// <summary>Queues any member's request for a slice of a range. Each <see cref="Flush"/> serves one request.</summary>
    public void OnRangeSliceRequest(RangeSliceRequest request) => Current.AddSliceRequest(request);

    /// <summary>
    /// Handles a backup's snapshot request. The response is sent directly, because <see cref="Flush"/> returns nothing while the
    /// replica is paused for a snapshot.
    /// </summary>
    public void OnSnapshotRequest(SnapshotRequest request, long nowMs, long wallMs, Action<SnapshotResponse> respond)
    {
        // A demoted replica stays out of new snapshots, because all replicas pause until the slowest one has responded.
        var isAvoided = request.Step == SnapshotStep.Probe && _view.Demoted.Contains(_self);
        var state = new SnapshotResponse(CanVote && !isAvoided && !IsSuperseded && !Configuration.Placement.IsSuspended)
        {
            Configuration = Configuration,
            WallMs = wallMs,
            KeyCount = _store.Totals.Keys,
            CanHash = true,
        };
        Snapshots.Handle(request, state, nowMs, respond);
    }

    private void ServeRangeSlice(RangeSliceRequest request)
    {
        if (!CanVote || (IsSuperseded && request.Reader is SliceReader.Client or SliceReader.BulkClient))
            return;
        if (request.Reader == SliceReader.Client)
            Pacer.OnClientRequests(1);
        if (!_bulk.IsErasing)
            _refilled = null;
        var slice = RangeSliceServer.ReadSlice(
            _store,
            Configuration,
            _self,
            request,
            2 * _limits.FrameSize,
            _rules,
            _marks,
            _refilled
        );
        if (_bulk.IsErasing)
            slice = slice with { IsErasing = true };
        if (request.Reader is SliceReader.Replica or SliceReader.Reconfigurator)
        {
            // A slice for a record stream must wait until any purges are synced, because its reader also acts on which keys are
            // absent.
            var receiver = request.Reader == SliceReader.Replica ? ReplicaReceiver.Replica : ReplicaReceiver.Reconfigurator;
            Current.AfterSync.Add(receiver, request.From, slice);
            if (request.GetFollowing(slice) is { } following)
                Current.AddSliceRequest(following);
            return;
        }
        var hasUnsyncedChanges = _store.IsDirty || _syncs.IsSyncing;
        var mustWait =
            hasUnsyncedChanges
            && (
                slice.Entries.Any(entry => !_store.IsSynced(entry.Key.Shard(Configuration.Shards), entry.Key))
                || (slice.Summary is not null && !_store.IsSynced(request.Parts))
            );
        var outbox = mustWait ? Current.AfterSync : Current.Immediate;
        outbox.Add(ReplicaReceiver.RangeReader, request.From, slice);
    }

    /// <summary>
    /// Stores a committed configuration record if it is newer than the current one. The replica installs the record after the
    /// next sync and then notifies the hosting actor.
    /// </summary>
    public void OnConfigurationCommitted(ConfigurationRecord record)
    {
        if (!_seat.MayInstall(record, Configuration))
            return;
        RememberDeletions(_store.Configuration?.Configuration ?? Configuration, record.Configuration);
        _store.Configuration = record;
        _syncs.PendingConfiguration = record;
    }

    /// <summary>Updates the replica's view of the cluster and of the local node's state.</summary>
    /// <param name="view">The current view of the cluster.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void SetView(ReplicaView view, long nowMs)
    {
        var couldVote = CanVote;
        // The constructor must not read records, because its host could not recover from a corrupt one.
        if (view.State == NodeState.Voting && _view.State != NodeState.Voting)
            _marks.Load();
        _view = view;
        _refreshScanner.Demoted = view.Demoted;
        _nowMs = nowMs;
        _seat.HasVoted |= CanVote;
        if (!couldVote && CanVote)
            SendPromisesToCoordinator();
        AntiEntropy.SetReachable(CanVote && !DiskSpace.IsFull ? view.Usable : []);
        if (view.State == NodeState.Joining && !_store.Identity.IsComplete)
        {
            MarkStoreComplete(new ClusterIdentitySynced());
            if (
                _store.Configuration is null
                && ConfigurationSuccessors.AfterBootstrap(Configuration, view.DeclaredClusterId, _rules) is { } first
            )
                InstallBeforeVoting(first);
        }
        // Start a recovery only if the store still lacks data. The reported node state lags, and may be Recovering after the
        // recovery has finished.
        var mustStartRecovery = view.State == NodeState.Recovering && Recovery is null && !_store.Identity.IsComplete;
        if (mustStartRecovery)
        {
            _store.Identity = _store.Identity with { IsRecovering = true };
            StartRecovery();
        }
        CollectOutput();
    }

    /// <summary>
    /// Runs the replica's periodic work, such as retries, anti-entropy, and the scans for old tombstones and expired values.
    /// </summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="wallMs">The cluster time, in Unix milliseconds.</param>
    public void OnTick(long nowMs, long wallMs)
    {
        _nowMs = nowMs;
        if (IsSyncStalled)
            Current.AfterSync.DiscardMessages();
        _changeLog.OnTick(nowMs);
        Snapshots.OnTick(nowMs);
        Current.Versions.OnTick(nowMs);
        Recovery?.OnTick(nowMs);
        if (CanVote)
        {
            // A stalled replica differs from all others, and the records that it copied would accumulate in memory.
            if (!IsSyncStalled)
                AntiEntropy.OnTick(nowMs);
            if (_refreshScanner.TooOldKeys.Count == 0 && _marks.TakeOverdue(nowMs) is { } slot)
                _refreshScanner.TooOldKeys.Enqueue((slot, 0)); // The request makes a member take the log and replay it.
            _refreshScanner.OnTick(Configuration, _view.Usable, nowMs, wallMs);
        }
        CollectOutput();
    }

    /// <summary>Sets the cluster time in Unix milliseconds, by which the change log recognizes expired values.</summary>
    public void SetTime(long wallMs) => _changeLog.WallMs = wallMs;

    /// <summary>Continues the running recovery without the unresponsive members. See <see cref="Recovery.Force"/>.</summary>
    public void ForceRecovery()
    {
        Recovery?.Force();
        CollectOutput();
    }

    // When the configuration forgets a deleted range, its keys become like those whose tombstones have been purged.
    private void RememberDeletions(Configuration previous, Configuration next)
    {
        if (previous.DeletedRanges.Items.Except(next.DeletedRanges.Items).LastOrDefault() is not { } forgotten)
            return;
        for (var shard = 0; shard < next.Shards; shard++)
            _store.RaisePurgeWatermark(shard, forgotten.Version);
    }

    // An epoch change discards the work of the previous epoch, including unsent responses and anti-entropy. The notifications for
    // the hosting actor are kept.
    private void InstallConfiguration(ConfigurationRecord record)
    {
        Invariant.That(record.Configuration.Epoch >= Epoch);
        // End snapshot pauses, because they would hold back the new configuration, which the hosting actor needs immediately.
        Snapshots.AbortPauses();
        if (record.Configuration.Epoch != Configuration.Epoch)
        {
            var notifications = Current
                .Immediate.GetHostNotifications()
                .Concat(Current.AfterSync.GetHostNotifications())
                .ToArray();
            if (record.Configuration.DeletedRanges.Items.Any(range => range.Epoch > Epoch))
                _changeLog.Interrupt();
            StartEpoch(record.Configuration);
            _refilled = _store.Identity.IsComplete ? new RefilledKeys(_store, Configuration) : null;
            _seat.OnInstalled(record.Configuration);
            foreach (var notification in notifications)
                Current.AfterSync.Add(ReplicaReceiver.Host, _self, notification);
            _view = _view with { Reachable = [], Voting = [] };
            if (Recovery is { IsForced: var isForced } && !Recovery.TryContinueInEpoch(Configuration))
            {
                StartRecovery();
                if (isForced)
                    Recovery?.Force();
            }
        }
        Current.Immediate.Add(ReplicaReceiver.Host, _self, new ReplicaConfigurationInstalled(record));
    }

    [MemberNotNull(nameof(Current))]
    private void StartEpoch(Configuration configuration)
    {
        _changeLog.StartEpoch(configuration.Placement);
        var antiEntropy = new AntiEntropy(configuration, _self, _store, _limits.AntiEntropy, _random, _rules)
        {
            OnCopied = OnStored,
            OnAgreed = response => SendToCoordinator(_self, response),
            StreamLimits = _limits.Stream,
        };
        _refreshScanner.TooOldKeys = antiEntropy.TooOldKeys;
        var afterSync = new ReplicaOutbox(configuration.Members.Count, _self, _limits.FrameSize);
        Current = new ReplicaEpoch
        {
            Configuration = configuration,
            AntiEntropy = antiEntropy,
            Versions = new VersionServer(_store, _self, _limits.AntiEntropy.MessageSize, SendToReplica),
            Acceptor = new Acceptor(_store, _self, configuration.Epoch)
            {
                Rules = _rules,
                StoreUnaccepted = antiEntropy.StoreUnaccepted,
                OnAccepted = OnStored,
                Marks = _marks,
                OnPurged = antiEntropy.OnPurged,
                MaxRemoteReadBytes = _limits.MaxRemoteReadBytes,
                Placement = configuration.Placement,
                DeletedRanges = configuration.DeletedRanges,
            },
            Immediate = new ReplicaOutbox(configuration.Members.Count, _self, _limits.FrameSize),
            AfterSync = afterSync,
            ClientSlices = new RangeSliceQueue(ServeRangeSlice),
            RepairSlices = new RangeSliceQueue(ServeRangeSlice),
            OtherSlices = new RangeSliceQueue(ServeRangeSlice),
            Ingests = new IngestQueue(_store, configuration, _self, afterSync, _rules),
        };
        StartErasing();
    }

    private void OnStored(Key key, Record record, RecordMetadata before)
    {
        _refilled?.OnStored(key);
        _marks.OnStored(key, record);
        AntiEntropy.OnStored(key);
        _changeLog.Add(key, record, before);
    }

    private void OnErased(Key key)
    {
        _marks.OnStored(key, new Record { Version = Configuration.DeletedRanges.GetVersion(key) });
        AntiEntropy.OnStored(key);
    }

    // Starts erasing the records of moved shards and deleted ranges. Only stale records in a shard that has moved to this cell
    // delay voting, and there are normally none.
    private void StartErasing()
    {
        var cell = Configuration.Placement;
        var mayHaveMovedShards = _store.Identity.IsComplete && cell.HasOtherCells;
        _bulk.SetEraser(mayHaveMovedShards ? new ShardEraser(_store, cell, _rules) : null);
        _bulk.RangeEraser = _store.Identity.IsComplete ? new RangeEraser(_store, Configuration, OnErased) : null;
        _eraseRangesAtMs = _nowMs + _limits.RangeErasureDelayMs;
    }

    private void StartRecovery()
    {
        Recovery = null;
        if (!IsMember)
            return;
        Recovery = new Recovery(Configuration, _self, _random, _store, _rules, _limits.Stream);
        Recovery.Start(_nowMs);
    }

    // A step can complete a recovery, or the erasure that has kept the replica from voting.
    private void OnBulkStepCompleted(bool couldVote)
    {
        if (!couldVote && CanVote)
        {
            SendPromisesToCoordinator();
            SetView(_view, _nowMs);
        }
        CollectOutput();
    }

    // Records in the store's metadata that no data is missing. The notification is sent only after that change is synced to disk.
    private void MarkStoreComplete(object notification)
    {
        _store.Identity = _store.Identity with
        {
            ClusterId = _view.ClusterId,
            InitialStoreIds = _view.InitialStoreIds,
            JoinedInEpoch = _seat.Member.JoinedInEpoch,
            IsRecovering = false,
        };
        Current.AfterSync.Add(ReplicaReceiver.Host, _self, notification);
        _marks.Load();
        StartErasing();
    }

    // Installs a configuration that is saved in the same sync as a new store. The node can enter the voting state before OnSynced
    // is called, and a vote in the previous epoch could then serve the keys that the new configuration suspends.
    private void InstallBeforeVoting(ConfigurationRecord record)
    {
        OnConfigurationCommitted(record);
        _seat.MinVotingEpoch = _syncs.PendingConfiguration?.Configuration.Epoch ?? Epoch;
    }

    // Sends the promised ballots to the local coordinator, so that it starts with ballots above them. Otherwise, its first writes
    // would be rejected.
    private void SendPromisesToCoordinator()
    {
        var promised = new Ballot[Configuration.Shards];
        for (var shard = 0; shard < promised.Length; shard++)
            promised[shard] = _store.GetPromised(shard);
        Current.Immediate.Add(ReplicaReceiver.Coordinator, _self, new PromisedBallots(promised));
    }

    private void SendToCoordinator(int member, object message) =>
        Current.Immediate.Add(ReplicaReceiver.Coordinator, member, message);

    private void SendToReplica(int member, object message) => Current.AfterSync.Add(ReplicaReceiver.Replica, member, message);

    private void CollectOutput()
    {
        if (Stream is { Requests: var requests })
        {
            foreach (var (member, request) in requests)
                Current.Immediate.Add(ReplicaReceiver.Replica, member, request);
            requests.Clear();
        }
        if (Recovery is not null)
            DrainOutbox(Recovery.Outbox);
        DrainOutbox(AntiEntropy.Outbox);
        if (Recovery is not { IsDone: true } completed)
            return;
        MarkStoreComplete(new RecoveryCompleted(completed.RecordsCopied, completed.Incarnation));
        Recovery = null;
        if (!completed.IsForced)
            return;
        // A discarded store must not return, because its records would undo later deletes of keys that the cluster lacks.
        var next = ConfigurationSuccessors.AfterForcedRecovery(Configuration, _store, _view.DeclaredClusterId, _rules);
        InstallBeforeVoting(next.WithNewStores(completed.DiscardedMembers));
    }

    private void DrainOutbox(List<(int Member, object Message)> outbox)
    {
        foreach (var (member, message) in outbox)
            SendToReplica(member, message);
        outbox.Clear();
    }
}
