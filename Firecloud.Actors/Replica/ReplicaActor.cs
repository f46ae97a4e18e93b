// This actor hosts the replica state machine. The actor decodes frames, syncs the store and sends the responses. The state
// machine decides which requests receive a response and which responses must wait for a sync.
//
// If the store is corrupt, the supervisor restarts this actor with an empty store. After a failed sync, the actor stops
// responding to requests.
using System.Diagnostics;
using System.Runtime.ExceptionServices;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;
using Firecloud.Storage;
using Firecloud.Transport;
using Firecloud.Transport.Dispatching;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Replica;

/// <summary>Hosts the replica of the local member, which stores records and votes on proposals.</summary>
internal sealed class ReplicaActor : UntypedActor, IWithTimers
{
    private const int BusyAntiEntropyIntervalMs = 60;
    private const int DiskCheckIntervalMs = 200;
    private const int DiskChecksPerSizeUpdate = 10;
    private const int TickMs = 20;

    // The tick interval of an idle replica. It equals the interval of the periodic checks for expired keys and free disk space.
    private const int IdleTickMs = SharedTimer.TickMs;

    private readonly IOpenStore _store;
    private readonly Firecloud.Protocol.Replicas.Replica _replica;
    private readonly ILoggingAdapter _log = Context.GetLogger();
    private readonly IActorRef _parent = Context.Parent;
    private readonly SlowSyncDetector _slowSyncs = new();
    private readonly IReadOnlyList<string> _movedAsideDirectories;
    private readonly RemoteActors _masters = new(
        Context.System,
        Context.System.Name,
        $"user/{ActorNames.Node}/{ActorNames.Master}"
    );
    private NodeContext _node;
    private AdaptiveTicker _ticker = null!;
    private long _lastDiskCheckMs;
    private int _diskCheckCount;
    private (long SizeBytes, long PendingCompactionBytes) _size;
    private bool _hasFailed;
    private bool _isFlushScheduled;
    private long _loggedDivergenceCount;
    private RecoveryProgress? _lastProgress;

    public ReplicaActor(NodeContext node, Func<IOpenStore> openStore)
    {
        (_node, _store) = (node, openStore());
        _store.LargeValues = node.LargeValues;
        _movedAsideDirectories = node.Settings.Storage.GetMovedAsideDirectories();
        var frame = node.Settings.FrameSize;
        var limits = new ReplicaLimits(
            frame,
            new AntiEntropyLimits(node.Settings.AntiEntropyIntervalMs, BusyAntiEntropyIntervalMs, frame)
        )
        {
            TombstonePurgeDelayMs = node.Settings.Proposer.TombstonePurgeDelayMs,
            NowMicros = () => (long)Stopwatch.GetElapsedTime(0).TotalMicroseconds,
        };
        _replica = new Firecloud.Protocol.Replicas.Replica(
            node.Configuration,
            node.Self,
            _store,
            limits,
            Random.Shared,
            address: node.Settings.Address
        );
    }

    public ITimerScheduler Timers { get; set; } = null!;

    private long NowMs => _node.Time.MonotonicMs();

    protected override void PreStart()
    {
        _ticker = new AdaptiveTicker(Timers, TickMs, Math.Min(IdleTickMs, _node.Settings.AntiEntropyIntervalMs))
        {
            IsBusy = true,
        };
        BlockingActorMailbox.SetNonBlockingFilter(Context, CanRunWithoutDiskAccess);
        CheckDiskSpace();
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
        Context.Parent.Tell(StoreOpened.From(_store), Self);
        base.PostRestart(reason);
    }

    protected override void PostStop() => _store.Dispose();

    protected override void OnReceive(object message)
    {
        if (_hasFailed && message is not AdminRequest)
        {
            (message as StoreQuery)?.Completed(null);
            return;
        }
        try
        {
            Handle(message);
        }
        catch (Exception e) when (StoreFailedException.FromException(e, _node.Settings.Storage.DataDirectory) is { } failure)
        {
            Fail(failure);
        }
        // An exception that reports a corrupt store is not caught here, so that the supervisor can restart the replica.
    }

    // Returns true if a message can be handled without blocking on the disk. A ballot check (Confirm) reads only memory, and a
    // flush only starts a sync. These messages run on the sender's thread, which saves a thread switch on reads. A flush can also
    // execute a queued range read, but that read's request has already moved the actor off the sender's thread.
    private static bool CanRunWithoutDiskAccess(object message) =>
        message switch
        {
            Frame frame => Codec.HasOnlyConfirms(frame.Bytes.Span),
            ReplicaRequest local => local.Items.All(i => i.Operation == ReplicaOperation.Confirm),
            _ => message is Flush,
        };

    private void Handle(object message)
    {
        switch (message)
        {
            case ReplicaRequest local:
                _replica.OnRequest(local);
                break;
            case Frame frame:
                OnFrame(frame);
                frame.Release();
                break;
            case RefreshResponse or RangePage:
                _replica.TryHandle(message);
                break;
            case ChangesRequest local:
                _replica.OnChangesRequest(local);
                break;
            case RangePageRequest local:
                _replica.OnRangePageRequest(local);
                break;
            case Flush or FlushWithBulkStep:
                _isFlushScheduled = false;
                OnFlush(mayRunBulkStep: message is FlushWithBulkStep);
                break; // Range reads that are still queued may need another flush.
            case SyncCompleted synced:
                OnSynced(synced);
                break;
            case StoreQuery query:
                query.Run(_store, _replica.Pacer);
                return;
            case ScrubFailed scrubFailure:
                OnScrubFailed(scrubFailure);
                return;
            case MembershipViewChanged membership:
                OnMembershipViewChanged(membership);
                break;
            case ConfigurationUpdate update:
                _replica.OnConfigurationCommitted(update.Record);
                break;
            case StaleStoreDetected stale:
                // A stale store, such as one restored from a snapshot, has lost Paxos promises. Treat it as corrupt, so that the
                // replica recovers from the other members.
                if (stale.StoreId == _store.Identity.Id)
                    throw new StoreCorruptedException(
                        $"The store in {_node.Settings.Storage.DataDirectory} is stale and cannot be trusted. {stale.Reason}"
                    );
                return;
            case Tick:
                OnTick();
                break;
            case AdminRequest { Command: AdminCommand.ForceRecovery }:
                Sender.Tell(ForceRecovery());
                break;
            default:
                Unhandled(message);
                return;
        }
        if (_replica.HasBackgroundWork)
            _ticker.IsBusy = true;
        if (_isFlushScheduled || !_replica.HasOutput)
            return;
        _isFlushScheduled = true;
        Self.Tell(_replica.HasDueBulkStep ? new FlushWithBulkStep() : Flush.Instance, ActorRefs.NoSender);
    }

    // A failed write or sync is never retried, because the written data may be lost. The node stops voting, and responses that
    // were waiting for the sync are never sent.
    private void Fail(StoreFailedException failure)
    {
        _hasFailed = true;
        _log.Error(failure, "F210 This node has stopped voting because its store failed: {Error}", failure.Message);
        _parent.Tell(new StoreFailed(failure.Message), Self);
    }

    private void OnFrame(Frame frame)
    {
        if (
            !_node.TryDecode(frame, out var message)
            || !(_replica.TryHandle(message) || TryIngest(message, frame) || TrySnapshot(message, frame))
        )
            _node.Counters.CountBadFrame();
        else if (message is ReplicaRequest)
            _node.Counters.ReplicaRequestsHandled++;
    }

    private bool TryIngest(object message, Frame frame)
    {
        if (message is not Ingest ingest || Caller.Identify(_node, Context.System, Sender, frame) is not { IsMember: true })
            return false;
        var address = Sender.Path.Address;
        _replica.OnIngest(ingest, new(address.Host!, address.Port!.Value));
        return true;
    }

    private bool TrySnapshot(object message, Frame frame)
    {
        if (message is not SnapshotRequest request)
            return false;
        if (Caller.Identify(_node, Context.System, Sender, frame)?.Principal.Level != AccessLevel.Admin)
            return false;
        var backup = Sender;
        // Check the cluster ID. If this address once belonged to another cluster, that cluster's backups may still contact it.
        if (request.ClusterId == _node.Configuration.GetClusterId(_node.ClusterId))
            _replica.OnSnapshotRequest(request, NowMs, _node.Time.UnixMs(), Respond);
        else
            Respond(new(IsDone: false));
        return true;

        void Respond(SnapshotResponse response) => Send((backup, _node.Encode(response)));
    }

    private void CheckDiskSpace()
    {
        _lastDiskCheckMs = NowMs;
        var (storage, diskSpace) = (_node.Settings.Storage, _store.Poll());
        var hasChanged = diskSpace.IsFull != _replica.DiskSpace.IsFull;
        _replica.DiskSpace = diskSpace;
        if (_diskCheckCount++ % DiskChecksPerSizeUpdate == 0 || !storage.IsOnDisk)
            _size = _store.GetSize();
        var status = new StoreStatus(
            storage.IsOnDisk ? "disk" : "memory",
            storage.IsOnDisk ? storage.DataDirectory : null,
            diskSpace.FreeBytes,
            diskSpace.IsFull,
            _movedAsideDirectories
        )
        {
            SizeBytes = _size.SizeBytes,
            PendingCompactionBytes = _size.PendingCompactionBytes,
            MemoryLimitBytes = storage.IsOnDisk ? null : storage.MemoryLimitBytes,
        };
        _node.Counters.Store = status;
        if (!hasChanged)
            return;
        _parent.Tell(new DiskSpaceChanged(status.Full), Self);
        if (status.Full)
            _log.Warning(
                "F211 {Store} is full ({Usage}). The node does not accept new values. {Remedy}",
                status.DescribeLocation(),
                status.DescribeUsage(),
                status.DescribeRemedy()
            );
        else
            _log.Info("F212 {Store} is no longer full ({Usage}).", status.DescribeLocation(), status.DescribeUsage());
    }

    private void OnScrubFailed(ScrubFailed scrubFailure)
    {
        if (scrubFailure.Store != _store)
            return;
        ExceptionDispatchInfo.Throw(scrubFailure.Error);
    }

    private void OnMembershipViewChanged(MembershipViewChanged membership)
    {
        if (membership.StoreId != _store.Identity.Id || membership.Epoch != _replica.Epoch)
            return; // Ignore a membership view that was computed for a previous store or for another configuration epoch.
        var view = new ReplicaView(membership.State, membership.Reachable, membership.Voting, membership.Full)
        {
            ClusterId = membership.ClusterId,
            DeclaredClusterId = _node.DeclaredClusterId,
            InitialStoreIds = membership.InitialStoreIds,
        };
        _replica.SetView(view, NowMs);
        // Tick quickly, so that anti-entropy starts immediately with a member that has become reachable.
        _ticker.IsBusy = true;
    }

    private void OnTick()
    {
        var now = NowMs;
        if (now - _lastDiskCheckMs >= DiskCheckIntervalMs)
            CheckDiskSpace();
        _replica.OnTick(now, _node.Time.UnixMs());
        _node.Counters.GarbagePages = _store.Pages.Garbage;
        _node.Counters.Tombstones = _store.Tombstones.Total;
        _node.Counters.ExpirationLagMs = RefreshScanner.GetLagMs(_store, _node.Time.UnixMs());
        if (_replica.CanVote)
            ReportAntiEntropy(_replica.AntiEntropy);
        if (_replica.Recovery is { } recovery)
            ReportRecoveryProgress(recovery);
        _node.Counters.StreamProgress = _replica.Stream?.Progress ?? double.NaN;
        _node.Counters.RecordsToErase = _replica.RecordsToErase;
        // Tick frequently only while the replica is recovering or repairing data. All other periodic work can run at the idle
        // interval.
        _ticker.IsBusy = !_replica.CanVote || _replica.AntiEntropy.MissingRecords > 0 || _replica.HasBackgroundWork;
    }

    private void ReportAntiEntropy(AntiEntropy antiEntropy)
    {
        var counters = _node.Counters;
        (counters.RecordsBehind, counters.RecordsRepaired, counters.DivergentKeys) = (
            antiEntropy.MissingRecords,
            antiEntropy.CopiedRecords,
            antiEntropy.DivergenceCount
        );
        counters.DifferingShards = antiEntropy.DifferingShards;
        if (antiEntropy.DivergenceCount == _loggedDivergenceCount)
            return;
        _loggedDivergenceCount = antiEntropy.DivergenceCount;
        _log.Error(
            "F213 DIVERGENCE: two members store different values for the same version of key {Key}. This indicates a bug. Keep the logs, compare "
                + "the key on every node, and report the problem. Divergences detected so far: {DivergenceCount}.",
            antiEntropy.LastDivergentKey,
            antiEntropy.DivergenceCount
        );
    }

    private void ReportRecoveryProgress(Recovery recovery)
    {
        _node.Counters.RecordsRecovered = recovery.RecordsCopied;
        _node.Counters.RecordsBehind = recovery.Stream.RemainingRecords;
        var progress = new RecoveryProgress(recovery.DescribeProgress(_node.GetMemberAddress));
        if (progress != _lastProgress)
            _parent.Tell(_lastProgress = progress, Self);
    }

    private AdminReply ForceRecovery()
    {
        if (_hasFailed)
            return new AdminReply(false, "The store has failed. Repair the disk and restart the node.");
        if (_replica.Recovery is not { } recovery)
            return new AdminReply(false, "This node is not recovering. Nothing was changed.");
        if (recovery.RespondingMembers.IsEmpty)
        {
            return new AdminReply(
                false,
                "This node reaches no member that has its data. Start or reconnect such a member, or restore a backup into a "
                    + "new cluster. Nothing was changed."
            );
        }
        if (!recovery.CanForce)
        {
            return new AdminReply(
                false,
                $"The running members that this node reaches hold fewer than the {_node.Configuration.Votes.Quorum} votes of a "
                    + "quorum. Restore the connectivity, or start the lost members with empty data directories, and then "
                    + "repeat the command. Nothing was changed."
            );
        }
        _replica.ForceRecovery();
        return new AdminReply(
            true,
            "Recovery continues without the missing members. Data that only they stored may be lost, including recent "
                + $"membership changes. The members are now {MemberChange.FormatMembers(_node.Configuration)}."
        );
    }

    private void OnFlush(bool mayRunBulkStep = false)
    {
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
        // Check an in-memory store now, because large values can fill a small heap between two periodic checks.
        if (_store is MemoryRecordStore && _store.Poll().IsFull != _replica.DiskSpace.IsFull)
            CheckDiskSpace();
    }

    private void SyncThenSend(List<ReplicaMessage> waiting)
    {
        var messages = new List<(IActorRef Recipient, object Message)>(waiting.Count);
        foreach (var outgoing in waiting)
            messages.Add(ResolveRecipient(outgoing));
        (_node.Counters.Records, _node.Counters.Keys) = (_store.Count, _store.Count - _store.Pages.Records);
        (_node.Counters.UserKeys, _node.Counters.ExpiringUserKeys, _, _) = _store.Totals;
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
        var (store, self, startTimestamp) = (_store, Self, Stopwatch.GetTimestamp());
        // Send the waiting responses directly from the sync thread, which saves one thread switch on every write.
        _ = sync.AsTask()
            .ContinueWith(
                syncTask =>
                {
                    var elapsed = Stopwatch.GetElapsedTime(startTimestamp);
                    if (syncTask.IsCompletedSuccessfully)
                        messages.ForEach(Send);
                    NodeTelemetry.RecordSync(elapsed);
                    self.Tell(
                        new SyncCompleted(store, (long)elapsed.TotalMilliseconds, syncTask.Exception?.GetBaseException()),
                        ActorRefs.NoSender
                    );
                },
                CancellationToken.None,
                TaskContinuationOptions.ExecuteSynchronously,
                TaskScheduler.Default
            );
    }

    private void OnSynced(SyncCompleted synced)
    {
        if (synced.Store != _store)
            return; // The store was abandoned after the sync started.
        if (synced.Failure is not null)
            ExceptionDispatchInfo.Throw(synced.Failure);
        if (_slowSyncs.RecordSync(synced.DurationMs, NowMs) is { } warning)
            _log.Warning("F214 {Warning}", warning);
        _replica.OnSynced();
        OnFlush();
    }

    // Resolves the recipient of an outgoing message. Only messages for other members are encoded.
    private (IActorRef Recipient, object Message) ResolveRecipient(in ReplicaMessage outgoing)
    {
        if (outgoing.To == ReplicaReceiver.Host)
            return RouteNotification(outgoing.Message);
        if (outgoing.Message is IngestReply reply)
            return (_masters.Get(reply.To.Host, reply.To.Port), _node.EncodeWithoutClusterId(reply.Ack));
        var peer = _node.Peers[outgoing.Member];
        var recipient = outgoing.To switch
        {
            ReplicaReceiver.Coordinator => peer.Coordinator,
            ReplicaReceiver.Watcher => peer.Watch,
            ReplicaReceiver.RangeReader => peer.Ranges,
            ReplicaReceiver.Reconfigurator => peer.Master,
            _ => peer.Replica,
        };
        return (recipient, outgoing.Member == _node.Self ? outgoing.Message : _node.Encode(outgoing.Message));
    }

    private (IActorRef Recipient, object Message) RouteNotification(object notification)
    {
        switch (notification)
        {
            case RecoveryCompleted recovered:
                _node.Counters.RecordsRecovered = recovered.Records;
                _log.Info(
                    "F215 Recovery is complete: {RecordCount} records recovered, incarnation {Incarnation}.",
                    recovered.Records,
                    recovered.Incarnation
                );
                return (_parent, new RecoveryProgress(null));
            case ReplicaConfigurationInstalled installed:
                object parentMessage = _replica.IsMember
                    ? new ConfigurationInstalled(installed.Record, StoreOpened.From(_store))
                    : new LocalMemberRemoved(installed.Record);
                return (_parent, parentMessage);
            default:
                return (_parent, notification);
        }
    }

    private static void Send((IActorRef Recipient, object Message) outgoing) =>
        outgoing.Recipient.Tell(outgoing.Message, ActorRefs.NoSender);

    private sealed record FlushWithBulkStep;

    private sealed record ScrubFailed(IOpenStore Store, Exception Error);

    private sealed record SyncCompleted(IOpenStore Store, long DurationMs, Exception? Failure);
}
