// The replica stores the records of its member and votes. Every member runs one. It responds to step 4 of the conversation in
// CoordinatorActor: a coordinator sends a ReplicaRequest with a batch of operations, and receives a ReplicaResponse.
//
//   Operation      The replica
//   Prepare        promises the ballot and returns the key's record (Paxos phase 1).
//   Accept         promises the ballot and stores the record (Paxos phase 2).
//   Confirm        promises the ballot, so that the owner can serve a get from its cache.
//   Read           returns the key's record without a promise.
//   Purge, Repair  purges a tombstone or stores a missing record, and adds nothing to the response.
//
// The replica refuses a ballot that is lower than its promise. It responds only when the state that it reports is durable, so a
// write passes through Dispatch, OnFlush and SyncThenSend. The other messages are:
//
//   Receives                        From                               Sends
//   RangeSliceRequest                RangeActor, MasterActor, replicas  RangeSlice
//   ChangesRequest                  WatchActor                         ChangesResponse
//   RangeSlice                       replicas                           the next RangeSliceRequest of a recovery or a repair
//   TreeRequest, VersionsRequest,   other replicas (anti-entropy)      the matching response
//     RecordsRequest
//   TreeResponse, VersionsResponse, other replicas (anti-entropy)      the next request
//     RecordsResponse
//   IncarnationRequest,             a recovering replica               IncarnationResponse, RegisterIncarnationAck
//     RegisterIncarnation
//   IncarnationResponse,            other replicas (recovery)          the next request
//     RegisterIncarnationAck
//   AgreementRequest                the local coordinator              AgreementResponse
//   Ingest                          MasterActor of another cell        IngestAck
//   SnapshotRequest                 a backup                           SnapshotResponse
//   StoreQuery                      the actors in Services             StoreQueryCompleted
//   MembershipViewChanged           MembershipActor                    PromisedBallots to the coordinator, once it can vote
//   OtherCellsChanged               NodeActor                          nothing, but a superseded cell stops voting
//   StaleStoreDetected              MembershipActor                    StoreOpened to NodeActor, after a restart
//   ConfigurationUpdate             MasterActor, NodeActor             ConfigurationInstalled or LocalMemberRemoved to NodeActor
//   AdminRequest (forced recovery)  MasterActor, through NodeActor     AdminReply
//   Tick                            its timer                          RefreshRequest to an owner
//   RefreshResponse                 coordinators                       nothing
//   Flush, FlushWithBulkStep        itself                             the queued responses
//   SyncCompleted, ScrubFailed      the store's threads                the next responses; StoreFailed to NodeActor
//
// The actor also sends RecoveryProgress, ClusterIdentitySynced, DiskSpaceChanged and StoreSpaceChanged to NodeActor. The state
// machine makes the decisions. If the store is corrupt, the supervisor restarts this actor with an empty store.
using System.Diagnostics;
using System.Runtime.ExceptionServices;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Dispatching;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;
using Firecloud.Storage;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Replica;

/// <summary>Hosts the replica of the local member, which stores records and votes on proposals.</summary>
internal sealed class ReplicaActor : UntypedActor, IWithTimers
{
    private const int BusyAntiEntropyIntervalMs = 60;
    private const int TickMs = 20;
    private const int DiskProbeIntervalMs = 1000;

    // The tick interval of an idle replica. It equals the interval of the periodic checks for expired keys and free disk space.
    private const int IdleTickMs = SharedTimer.TickMs;

    private readonly PeerDirectory _peers = PeerDirectory.For(Context.System);
    private readonly IOpenStore _store;
    private readonly Firecloud.Protocol.Replicas.Replica _replica;
    private readonly IActorRef _parent = Context.Parent;
    private readonly ReplicaReporter _reporter;
    private readonly DiskSpaceMonitor _diskSpace;
    private readonly TransferAuthorizer _transfers;
    private readonly ForceRecoveryCommand _forceRecovery;
    private readonly RemoteActors _masters = new(
        Context.System,
        Context.System.Name,
        $"user/{ActorNames.Node}/{ActorNames.Master}"
    );
    private NodeContext _node;
    private AdaptiveTicker _ticker = null!;
    private MemberSet _voting;
    private ClusterMap? _newestMap;
    private bool _hasFailed;
    private bool _isFlushScheduled;
    private long _lastSyncMs;

    public ReplicaActor(NodeContext node, Func<IOpenStore> openStore)
    {
        _node = node;
        _store = openStore();
        _store.LargeValues = node.Shared.LargeValues;
        var parent = Context.Parent;
        _store.OnStored = (key, record) =>
        {
            if (record is { Value: not null, ValueKind: not ValueKind.String })
                node.Shared.StoredCollections.Report(key);
            else if (record.Value is { } value && AttachmentKeys.Contains(key.Span))
                parent.Tell(new AttachmentStored(key, value), ActorRefs.NoSender);
        };
        var frame = node.Settings.FrameSize;
        var limits = new ReplicaLimits(
            frame,
            new AntiEntropyLimits(node.Settings.AntiEntropyIntervalMs, BusyAntiEntropyIntervalMs, frame)
        )
        {
            TombstonePurgeDelayMs = node.Settings.Proposer.TombstonePurgeDelayMs,
            NowMicros = () => (long)Stopwatch.GetElapsedTime(0).TotalMicroseconds,
            Stream = new() { NowMs = node.Time.MonotonicMs },
        };
        _replica = new Firecloud.Protocol.Replicas.Replica(
            node.Configuration,
            node.Self,
            _store,
            limits,
            Random.Shared,
            address: node.Settings.Address
        );
        var log = Context.GetLogger();
        _reporter = new ReplicaReporter(_replica, _store, node.Counters, log);
        _diskSpace = new DiskSpaceMonitor(_replica, _store, () => _node, log, _parent);
        _transfers = new TransferAuthorizer(_replica, Context.System, () => _node);
        _forceRecovery = new ForceRecoveryCommand(_replica);
    }

    public ITimerScheduler Timers { get; set; } = null!;

    private long NowMs => _node.Time.MonotonicMs();

    private bool IsRecoveringOrRepairing =>
        !_replica.CanVote
        || _replica.AntiEntropy is { MissingRecords: > 0 } or { IsHurrying: true }
        || _replica.HasBackgroundWork;

    protected override void OnReceive(object message)
    {
        if (_hasFailed && message is not AdminRequest)
        {
            if (message is StoreQuery query)
                Sender.Tell(new StoreQueryCompleted(query, Pause: null), ActorRefs.NoSender);
            return;
        }
        var isOnDisk = _node.Settings.Storage.IsOnDisk;
        if (isOnDisk)
            _node.Shared.Reads.OnStarted(NowMs);
        try
        {
            Dispatch(message);
        }
        catch (Exception e) when (StoreFailedException.FromException(e, _node.Settings.Storage.DataDirectory) is { } failure)
        {
            Fail(failure);
        }
        finally
        {
            if (isOnDisk)
                _node.Shared.Reads.OnEnded(NowMs);
        }
        // An exception that reports a corrupt store is not caught here, so that the supervisor can restart the replica.
    }

    private void Dispatch(object message)
    {
        switch (message)
        {
            case ReplicaRequest local:
                _replica.SetTime(_node.Shared.ClusterTime.EarliestMs);
                _replica.OnRequest(local);
                RecordUse(local);
                break;
            case Frame frame:
                OnFrame(frame);
                break;
            case Flush or FlushWithBulkStep:
                _isFlushScheduled = false;
                OnFlush(mayRunBulkStep: message is FlushWithBulkStep);
                break; // Range reads that are still queued may need another flush.
            case SyncCompleted synced:
                OnSyncCompleted(synced);
                break;
            case RangeSliceRequest local:
                _replica.OnRangeSliceRequest(local);
                break;
            case ChangesRequest local:
                _replica.OnChangesRequest(local);
                break;
            case RefreshResponse or RangeSlice or AgreementRequest:
                _replica.TryHandle(message);
                break;
            case StoreQuery query:
                query.Run(_store, _replica.Pacer, Sender);
                return;
            case OtherCellsChanged changed:
                _newestMap = changed.Cells.Placement.Map;
                CheckIfSuperseded();
                break;
            case MembershipViewChanged membership:
                OnMembershipViewChanged(membership);
                break;
            case StaleStoreDetected stale:
                OnStaleStoreDetected(stale);
                return;
            case ConfigurationUpdate update:
                _replica.OnConfigurationCommitted(update.Record);
                break;
            case AdminRequest { Command: AdminCommand.ForceRecovery }:
                _forceRecovery.Add(Sender, NowMs);
                _forceRecovery.RespondIfReady(_node, _hasFailed);
                break;
            case ScrubFailed scrubFailure:
                OnScrubFailed(scrubFailure);
                return;
            case Tick:
                OnTick();
                break;
            default:
                Unhandled(message);
                return;
        }
        if (_replica.HasBackgroundWork)
            _ticker.IsBusy = true;
        ScheduleFlush();
    }

    // Handles a message from another node. A ReplicaRequest reaches Replica.OnRequest, as a local one does.
    private void OnFrame(Frame frame)
    {
        var isHandled =
            _node.Codec.TryDecode(frame, out var message)
            && (IsPrematureRepair(message) || _replica.TryHandle(message) || _transfers.TryHandle(message, Sender, frame));
        _reporter.CountFrame(message, isHandled);
        if (message is ReplicaRequest request)
            RecordUse(request);
        frame.Release();
    }

    // Returns true if a repair request (a Merkle tree comparison or a slice request) must be ignored, because earlier data is
    // still queued for the requester. A response would cause that data to be sent twice. Slice requests from a recovering member
    // are always served, so that it can vote again soon.
    private bool IsPrematureRepair(object message) =>
        message switch
        {
            TreeRequest tree => _node.Peers[tree.From].IsCongested(),
            RangeSliceRequest { Reader: SliceReader.Replica } slice => _voting.Contains(slice.From)
                && _node.Peers[slice.From].IsSendingLargeFrame(),
            _ => false,
        };

    // Marks newly written cache entries as recently used. Otherwise, the evictor could delete a new entry before the access
    // report from another member arrives.
    private void RecordUse(ReplicaRequest request)
    {
        if (_node.Shared.Recency is not { } recency)
            return;
        var nowMs = NowMs;
        foreach (var item in request.Items)
        {
            if (item.Operation == ReplicaOperation.Accept)
                recency.OnStored(item.Key, nowMs);
        }
    }

    // The Flush message is queued behind all messages that are already in the mailbox, so concurrent writes share one sync.
    private void ScheduleFlush()
    {
        if (_isFlushScheduled || !_replica.HasOutput)
            return;
        _isFlushScheduled = true;
        Self.Tell(_replica.HasDueBulkStep ? new FlushWithBulkStep() : Flush.Instance, ActorRefs.NoSender);
    }

    // Sends the responses that need no sync, and starts the sync for the others.
    private void OnFlush(bool mayRunBulkStep = false)
    {
        if (mayRunBulkStep)
            _diskSpace.ReportIfFilled();
        var output = _replica.Flush(mayRunBulkStep);
        foreach (var outgoing in output.Immediate)
        {
            // Update the node context before sending, because the remaining messages must be encoded with the new epoch.
            if (outgoing.Message is ReplicaConfigurationInstalled installed)
                _node = _node.WithConfiguration(installed.Record);
            Send(ResolveRecipient(outgoing));
        }
        if (output.MustSync)
            SyncThenSend(output.AfterSync);
        _diskSpace.OnFlush();
    }

    // Sends the votes only after the sync, so that a crash cannot undo a promise or a record that a coordinator has counted.
    private void SyncThenSend(List<ReplicaMessage> waiting)
    {
        var messages = new List<(IActorRef Recipient, object Message)>(waiting.Count);
        foreach (var outgoing in waiting)
            messages.Add(ResolveRecipient(outgoing));
        _reporter.UpdateKeyCounts();
        var sync = _store.SyncAsync();
        if (sync.IsCompletedSuccessfully)
        {
            messages.ForEach(Send);
            _replica.OnSynced();
            if (_replica.HasOutput)
                // Flush now instead of queuing a Flush message. If the sync installed a new epoch, the other actors must be
                // notified before the replica processes another message.
                OnFlush();
            return;
        }
        var store = _store;
        var self = Self;
        var node = _node;
        var startTimestamp = Stopwatch.GetTimestamp();
        var earlierGcPauses = GC.GetTotalPauseDuration();
        _lastSyncMs = NowMs;
        node.Shared.Syncs.OnStarted(_lastSyncMs);
        // Send the waiting responses directly from the sync thread, which saves one thread switch on every write.
        _ = sync.AsTask()
            .ContinueWith(
                syncTask =>
                {
                    var elapsed = Stopwatch.GetElapsedTime(startTimestamp);
                    node.Shared.Syncs.OnEnded(node.Time.MonotonicMs());
                    if (syncTask.IsCompletedSuccessfully)
                        messages.ForEach(Send);
                    NodeTelemetry.RecordSync(elapsed);
                    // Exclude garbage collection pauses, so that they are not reported as a slow disk.
                    var diskTime = elapsed - (GC.GetTotalPauseDuration() - earlierGcPauses);
                    self.Tell(
                        new SyncCompleted(store, (long)diskTime.TotalMilliseconds, syncTask.Exception?.GetBaseException()),
                        ActorRefs.NoSender
                    );
                },
                CancellationToken.None,
                TaskContinuationOptions.ExecuteSynchronously,
                TaskScheduler.Default
            );
    }

    private void OnSyncCompleted(SyncCompleted synced)
    {
        if (synced.Store != _store)
            return; // The store was abandoned after the sync started.
        if (synced.Failure is not null)
            ExceptionDispatchInfo.Throw(synced.Failure);
        _reporter.OnSyncCompleted(synced.DurationMs, NowMs);
        _diskSpace.ReportIfFilled();
        _replica.OnSynced();
        OnFlush();
    }

    // Resolves the recipient of an outgoing message. Only messages for other members are encoded.
    private (IActorRef Recipient, object Message) ResolveRecipient(in ReplicaMessage outgoing)
    {
        if (outgoing.To == ReplicaReceiver.Host)
            return RouteNotification(outgoing.Message);
        if (outgoing.Message is IngestReply reply)
            return (_masters.Get(reply.To.Host, reply.To.Port), _node.Codec.EncodeWithoutClusterId(reply.Ack));
        var peer = _node.Peers[outgoing.Member];
        var recipient = outgoing.To switch
        {
            ReplicaReceiver.Coordinator => peer.Coordinator,
            ReplicaReceiver.Watcher => peer.Watch,
            ReplicaReceiver.RangeReader => peer.Ranges,
            ReplicaReceiver.Reconfigurator => peer.Master,
            _ => peer.Replica,
        };
        if (outgoing.Member == _node.Self)
            return (recipient, outgoing.Message);
        var maxVersion = outgoing.Message is ChangesResponse ? _peers.GetVersion(recipient) : byte.MaxValue;
        return (recipient, _node.Codec.EncodeForVersion(outgoing.Message, maxVersion));
    }

    private (IActorRef Recipient, object Message) RouteNotification(object notification)
    {
        switch (notification)
        {
            case RecoveryCompleted recovered:
                _reporter.OnRecoveryCompleted(recovered);
                return (_parent, new RecoveryProgress(null));
            case ReplicaConfigurationInstalled installed:
                object parentMessage = _replica.IsMember
                    ? new ConfigurationInstalled(installed.Record, new StoreOpened(_store, _store.EmptyReason))
                    : new LocalMemberRemoved(installed.Record);
                return (_parent, parentMessage);
            default:
                return (_parent, notification);
        }
    }

    private static void Send((IActorRef Recipient, object Message) outgoing) =>
        outgoing.Recipient.Tell(outgoing.Message, ActorRefs.NoSender);

    private void OnMembershipViewChanged(MembershipViewChanged membership)
    {
        if (!membership.AppliesTo(_store.Identity.Id, _replica.Epoch))
            return;
        _voting = membership.Voting;
        CheckIfSuperseded();
        _replica.SetView(membership.ToReplicaView(), NowMs);
        // Tick quickly, so that anti-entropy starts immediately with a member that has become reachable.
        _ticker.IsBusy = true;
    }

    private void CheckIfSuperseded()
    {
        var placement = _node.Configuration.Placement;
        _replica.IsSuperseded = placement.IsSupersededBy(_newestMap ?? placement.Map);
    }

    // A stale store, such as one restored from a snapshot, has lost Paxos promises. Treat it as corrupt, so that the replica
    // recovers from the other members.
    private void OnStaleStoreDetected(StaleStoreDetected stale)
    {
        if (stale.StoreId != _store.Identity.Id)
            return;
        throw new StoreCorruptedException(
            $"The store in {_node.Settings.Storage.DataDirectory} is stale and cannot be trusted. {stale.Reason}"
        );
    }

    private void OnScrubFailed(ScrubFailed scrubFailure)
    {
        if (scrubFailure.Store != _store)
            return;
        ExceptionDispatchInfo.Throw(scrubFailure.Error);
    }

    private void OnTick()
    {
        var now = NowMs;
        _diskSpace.OnTick(now);
        ProbeIdleDisk(now);
        _replica.IsSyncStalled = _node.Shared.Syncs.IsStalled;
        var wallMs = _node.Shared.ClusterTime.EarliestMs;
        CheckIfSuperseded();
        _replica.OnTick(now, wallMs);
        _forceRecovery.RespondIfReady(_node, _hasFailed);
        _reporter.OnTick(wallMs);
        if (_reporter.TakeRecoveryProgress(_node) is { } progress)
            _parent.Tell(progress, Self);
        // All other periodic work can run at the idle interval.
        _ticker.IsBusy = IsRecoveringOrRepairing;
    }

    // Without writes, a stalled disk would go unnoticed until a quorum needs it.
    private void ProbeIdleDisk(long nowMs)
    {
        var canProbe = _node.Settings.Storage.IsOnDisk && _replica.CanVote && !_replica.DiskSpace.IsFull;
        if (!canProbe || nowMs - _lastSyncMs < DiskProbeIntervalMs)
            return;
        _lastSyncMs = nowMs;
        _store.RequestDiskProbe();
        _replica.RequestSync();
    }

    // A failed write or sync is never retried, because the written data may be lost. The node stops voting, and responses that
    // were waiting for the sync are never sent.
    private void Fail(StoreFailedException failure)
    {
        _hasFailed = true;
        _reporter.OnStoreFailed(failure);
        _forceRecovery.RespondIfReady(_node, _hasFailed);
        _parent.Tell(new StoreFailed(failure.Message), Self);
    }

    protected override void PreStart()
    {
        _ticker = new AdaptiveTicker(Timers, TickMs, Math.Min(IdleTickMs, _node.Settings.AntiEntropyIntervalMs))
        {
            IsBusy = true,
        };
        // Requests would accumulate without a limit while a read blocks this actor. Their senders retransmit them.
        var reads = _node.Shared.Reads;
        BlockingActorMailbox.SetFilters(Context, CanRunWithoutDiskAccess, message =>
            reads.IsStalled && (message is Frame or ReplicaRequest or RangeSliceRequest or ChangesRequest)
        );
        _diskSpace.Check();
        var self = Self;
        _store.StartScrub(_replica.Pacer, error => self.Tell(new ScrubFailed(_store, error), ActorRefs.NoSender));
    }

    protected override void PreRestart(Exception reason, object message)
    {
        if (reason is StoreCorruptedException)
            _store.Abandon(reason.Message);
        base.PreRestart(reason, message);
    }

    protected override void PostRestart(Exception reason)
    {
        Context.Parent.Tell(new StoreOpened(_store, _store.EmptyReason), Self);
        base.PostRestart(reason);
    }

    protected override void PostStop() => _store.Dispose();

    // Returns true if a message can be handled without blocking on the disk. A Confirm uses only memory, and a flush only
    // starts a sync. These messages run on the sender's thread, which saves a thread switch on reads. A flush may also read a
    // queued range from disk. This is safe because a range request counts as blocking, so the actor is then on its own thread.
    private static bool CanRunWithoutDiskAccess(object message) =>
        message switch
        {
            Frame frame => Codec.HasOnlyConfirms(frame.Bytes.Span),
            ReplicaRequest local => local.Items.All(i => i.Operation == ReplicaOperation.Confirm),
            _ => message is Flush,
        };

    private sealed record FlushWithBulkStep;

    private sealed record ScrubFailed(IOpenStore Store, Exception Error);

    private sealed record SyncCompleted(IOpenStore Store, long DurationMs, Exception? Failure);
}
