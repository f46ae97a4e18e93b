// This actor hosts the replica state machine. The actor decodes frames, syncs the store and sends the responses. The state
// machine decides which requests receive a response and which responses must wait for a sync.
//
// If the store is corrupt, the supervisor restarts this actor with an empty store. After a failed sync, the actor stops
// responding to requests.
using System.Diagnostics;
using System.Runtime.ExceptionServices;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Shared;
using Firecloud.Actors.Storage;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Lanes;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Replica;

/// <summary>Hosts the replica of the local member, which stores records and votes on proposals.</summary>
internal sealed class ReplicaActor : UntypedActor, IWithTimers
{
    private const int BusyCompareMs = 60;
    private const int LookAtDiskMs = 200;
    private const int LooksPerSize = 10;
    private const int TickMs = 20;
    // This is about half the interval between expiration checks and between disk space checks.
    private const int IdleTickMs = 125;

    private readonly IOpenStore _store;
    private readonly Protocol.Replica _replica;
    private readonly ILoggingAdapter _log = Context.GetLogger();
    private readonly IActorRef _parent = Context.Parent;
    private readonly SlowSyncs _slowSyncs = new();
    private readonly IReadOnlyList<string> _setAside;
    private NodeContext _node;
    private Pace _pace = null!;
    private string? _whyNotVoting;
    private long _lookedAtDiskMs;
    private int _looks;
    private (long SizeBytes, long ToMergeBytes) _size;
    private bool _failed;
    private bool _flushing;
    private long _divergentSaid;
    private Recovered? _lastProgress;

    public ReplicaActor(NodeContext node, Func<IOpenStore> openStore)
    {
        (_node, _store) = (node, openStore());
        _setAside = node.Settings.Storage.SetAside();
        var frame = node.Settings.FrameSize;
        var limits = new ReplicaLimits(frame, new CatchUpLimits(node.Settings.CompareMs, BusyCompareMs, frame))
        {
            NowMicros = () => (long)Stopwatch.GetElapsedTime(0).TotalMicroseconds,
        };
        _replica = new Protocol.Replica(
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
        _pace = new Pace(Timers, TickMs, Math.Min(IdleTickMs, _node.Settings.CompareMs)) { IsBusy = true };
        BlockingActorMailbox.SetQuick(Context, NeedsNoDisk);
        LookAtDisk();
        var self = Self;
        _store.StartScrub(found => self.Tell(new Scrubbed(_store, found), ActorRefs.NoSender));
    }

    protected override void PreRestart(Exception reason, object message)
    {
        if (reason is DamagedStoreException)
            _store.Abandon(reason.Message);
        base.PreRestart(reason, message);
    }

    protected override void PostRestart(Exception reason)
    {
        Context.Parent.Tell(StoreOpened.Of(_store), Self);
        base.PostRestart(reason);
    }

    protected override void PostStop() => _store.Dispose();

    protected override void OnReceive(object message)
    {
        if (_failed && message is not AdminRequest)
            return;
        try
        {
            Handle(message);
        }
        catch (Exception e) when (StoreFailedException.Of(e, _node.Settings.Storage.Folder) is { } failure)
        {
            Fail(failure);
        }
        // An exception that reports a corrupt store is not caught here, so that the supervisor can restart the replica.
    }

    // Confirm requests only read promises, which are cached in memory, and a flush only starts a sync. Both can run inline, so
    // that a read at the shard owner needs no thread switch.
    private static bool NeedsNoDisk(object message) =>
        message switch
        {
            Frame frame => Codec.HasOnlyConfirms(frame.Bytes.Span),
            ReplicaRequest local => local.Items.All(i => i.Ask == ReplicaAsk.Confirm),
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
            case ChangesQuestion local:
                _replica.OnChanges(local);
                break;
            case Flush:
                OnFlush();
                return;
            case Synced synced:
                OnSynced(synced);
                return;
            case Scrubbed scrubbed:
                OnScrubbed(scrubbed);
                return;
            case LinksChanged links:
                OnLinks(links);
                break;
            case ConfigurationNews news:
                _replica.Learn(news.Record);
                break;
            case MemoryOutdated outdated:
                // A stale store is treated as corrupt, because it has lost promises in the same way as a store with a truncated
                // log.
                if (outdated.Memory == _store.Identity.Id)
                    throw new DamagedStoreException($"The store in {_node.Settings.Storage.Folder} is stale and cannot be trusted. {outdated.Reason}");
                return;
            case Tick:
                OnTick();
                break;
            case AdminRequest { Order: AdminOrder.ForceRecovery }:
                Sender.Tell(Force());
                break;
            case ScanQuestion question:
                _replica.OnScan(question, Sender);
                break;
            default:
                Unhandled(message);
                return;
        }
        if (_replica.Recovery is { } recovery)
            TellProgress(recovery);
        if (_replica.OwesState)
            _pace.IsBusy = true;
        if (_flushing || !_replica.HasOutput)
            return;
        _flushing = true;
        Self.Tell(Flush.Instance, ActorRefs.NoSender);
    }

    // A failed write or sync is never retried, because the written data may be lost. The node stops voting, and responses that
    // were waiting for the sync are never sent.
    private void Fail(StoreFailedException failure)
    {
        _failed = true;
        _log.Error(failure, "F210 This node has stopped voting because its store failed: {Error}", failure.Message);
        _parent.Tell(new StoreFailed(failure.Message), Self);
    }

    private void OnFrame(Frame frame)
    {
        if (!_node.TryDecode(frame, out var message) || !_replica.TryHandle(message))
            _node.Counters.CountBadFrame();
        else if (message is ReplicaRequest)
            _node.Counters.ReplicaRequestsHandled++;
    }

    private void LookAtDisk()
    {
        _lookedAtDiskMs = NowMs;
        var (storage, room) = (_node.Settings.Storage, _store.Poll());
        if (room.IsFull != _replica.Room.IsFull)
        {
            _parent.Tell(new DiskChanged(room.IsFull), Self);
            if (room.IsFull)
                _log.Warning(
                    "F211 The disk that holds {DataDirectory} is full ({FreeBytes} bytes free). The node does not accept new values.",
                    storage.Folder,
                    room.FreeBytes
                );
            else
                _log.Info("F212 The disk that holds {DataDirectory} is no longer full ({FreeBytes} bytes free).", storage.Folder, room.FreeBytes);
        }
        _replica.Room = room;
        if (_looks++ % LooksPerSize == 0)
            _size = _store.Size();
        _node.Counters.Store = new StoreStatus(
            storage.IsOnDisk ? "disk" : "memory",
            storage.IsOnDisk ? storage.Folder : null,
            room.FreeBytes,
            room.IsFull,
            _setAside
        )
        {
            SizeBytes = _size.SizeBytes,
            ToMergeBytes = _size.ToMergeBytes,
        };
    }

    private void OnScrubbed(Scrubbed scrubbed)
    {
        if (scrubbed.Store != _store)
            return;
        ExceptionDispatchInfo.Throw(scrubbed.Found);
    }

    private void OnLinks(LinksChanged links)
    {
        if (links.Memory != _store.Identity.Id || links.Epoch != _replica.Epoch)
            return; // Ignore a view that refers to an abandoned store or to a different epoch.
        _whyNotVoting = links.WhyNotVoting;
        var view = new ReplicaView(links.State, links.Reachable, links.Voting, links.Full)
        {
            ClusterId = links.ClusterId,
            Founders = links.Founders,
        };
        _replica.SetView(view, NowMs);
        // Tick quickly, so that anti-entropy starts immediately with a member that has become reachable.
        _pace.IsBusy = true;
    }

    private void OnTick()
    {
        var now = NowMs;
        if (now - _lookedAtDiskMs >= LookAtDiskMs)
            LookAtDisk();
        _replica.OnTick(now, _node.Time.UnixMs());
        if (_replica.Votes)
            Report(_replica.CatchUp);
        // All other periodic work has an interval longer than the idle tick, so it does not need fast ticks.
        _pace.IsBusy = !_replica.Votes || _replica.CatchUp.Behind > 0 || _replica.OwesState;
    }

    private void Report(CatchUp catchUp)
    {
        var counters = _node.Counters;
        (counters.Behind, counters.Heard, counters.Divergent) = (catchUp.Behind, catchUp.Taken, catchUp.Divergent);
        counters.Differing = catchUp.Differing;
        if (catchUp.Divergent == _divergentSaid)
            return;
        _divergentSaid = catchUp.Divergent;
        _log.Error(
            "F213 DIVERGENCE: two members store different values for the same version of key {Key}. This indicates a bug. Keep the logs, compare "
                + "the key on every node, and report the problem. Divergences detected so far: {DivergenceCount}.",
            catchUp.LastDivergent,
            catchUp.Divergent
        );
    }

    private void TellProgress(Recovery recovery)
    {
        _node.Counters.RecordsRecovered = recovery.RecordsTaken;
        var progress = new Recovered(recovery.Progress(_node.Name));
        if (progress != _lastProgress)
            _parent.Tell(_lastProgress = progress, Self);
    }

    private AdminReply Force()
    {
        if (_failed)
            return new AdminReply(false, "The store has failed. Repair the disk and restart the node.");
        if (_replica.Recovery is not { } recovery)
            return new AdminReply(false, "This node is not recovering. Nothing was changed.");
        _replica.ForceRecovery();
        return new AdminReply(
            true,
            $"Recovery continues with the state of members that hold {_node.Configuration.Votes.Of(recovery.Answering)} votes, although a quorum requires "
                + $"{_node.Configuration.Votes.Quorum}. Data that only the missing members stored may be lost, including later "
                + $"membership changes. The members are now {MemberChange.Members(_node.Configuration)}."
        );
    }

    private void OnFlush()
    {
        _flushing = false;
        var output = _replica.Flush();
        foreach (var each in output.AtOnce)
        {
            // Switch the context first, because the following messages must be encoded with the new epoch.
            if (each.Message is ConfigurationAdopted adopted)
                _node = _node.Next(adopted.Record);
            Send(Addressed(each));
        }
        if (output.MustSync)
            SyncThenSend(output.AfterSync);
    }

    private void SyncThenSend(List<ReplicaMessage> waiting)
    {
        var messages = new List<(IActorRef To, object Message)>(waiting.Count);
        foreach (var each in waiting)
            messages.Add(Addressed(each));
        _node.Counters.Keys = _store.Count;
        var sync = _store.SyncAsync();
        if (sync.IsCompletedSuccessfully)
        {
            messages.ForEach(Send);
            _replica.OnSynced();
            if (_replica.HasOutput)
                // Flush synchronously, so that the notification of a new epoch is sent before any other message is processed.
                OnFlush();
            return;
        }
        var (store, self, begin) = (_store, Self, Stopwatch.GetTimestamp());
        // Send the waiting responses directly from the sync thread, which saves one thread switch on every write.
        _ = sync.AsTask()
            .ContinueWith(
                done =>
                {
                    var took = Stopwatch.GetElapsedTime(begin);
                    if (done.IsCompletedSuccessfully)
                        messages.ForEach(Send);
                    NodeTelemetry.RecordSync(took);
                    self.Tell(
                        new Synced(store, (long)took.TotalMilliseconds, done.Exception?.GetBaseException()),
                        ActorRefs.NoSender
                    );
                },
                CancellationToken.None,
                TaskContinuationOptions.ExecuteSynchronously,
                TaskScheduler.Default
            );
    }

    private void OnSynced(Synced synced)
    {
        if (synced.Store != _store)
            return; // The store was abandoned after the sync started.
        if (synced.Failure is not null)
            ExceptionDispatchInfo.Throw(synced.Failure);
        if (_slowSyncs.Note(synced.TookMs, NowMs) is { } words)
            _log.Warning("F214 {Warning}", words);
        _replica.OnSynced();
        OnFlush();
    }

    // Resolves the recipient of an outgoing message. Only messages for other members are encoded.
    private (IActorRef To, object Message) Addressed(in ReplicaMessage said) =>
        said.To switch
        {
            ReplicaReceiver.Driver => News(said.Message),
            ReplicaReceiver.Coordinator when said.Member == _node.Self => (_node.Peers[said.Member].Coordinator, said.Message),
            ReplicaReceiver.Coordinator => (_node.Peers[said.Member].Coordinator, _node.Encode(said.Message)),
            ReplicaReceiver.Watcher when said.Member == _node.Self => (_node.Peers[said.Member].Watch, said.Message),
            ReplicaReceiver.Watcher => (_node.Peers[said.Member].Watch, _node.Encode(said.Message)),
            _ => (_node.Peers[said.Member].Replica, _node.Encode(said.Message)),
        };

    private (IActorRef To, object Message) News(object news)
    {
        switch (news)
        {
            case MemoryRecovered recovered:
                _log.Info("F215 Recovery is complete: {RecordCount} records recovered, incarnation {Incarnation}.", recovered.Records, recovered.Life);
                return (_parent, new Recovered(null));
            case ConfigurationAdopted adopted:
                object told = _replica.IsMember
                    ? new RecordAdopted(adopted.Record, StoreOpened.Of(_store))
                    : new Removed(adopted.Record);
                return (_parent, told);
            case ScanRead scan:
                object answer = scan.Page is { } page
                    ? page
                    : new AdminReply(false, $"{_node.Name(_node.Self)} cannot serve the scan because it is not voting. {_whyNotVoting}");
                return ((IActorRef)scan.Asker, answer);
            default:
                return (_parent, news);
        }
    }

    private static void Send((IActorRef To, object Message) each) => each.To.Tell(each.Message, ActorRefs.NoSender);

    private sealed record Scrubbed(IOpenStore Store, Exception Found);

    private sealed record Synced(IOpenStore Store, long TookMs, Exception? Failure);
}
