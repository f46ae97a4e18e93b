// The evictor deletes cache entries in rounds. Every member runs one if caches are configured.
//
//   Receives             From                  Sends
//   EvictorSpaceChanged  CoordinatorActor (*)  nothing; the message selects the member that evicts
//   StoreSpaceChanged    ReplicaActor (*)      nothing
//   Tick                 its timer             StoreQuery to the replica, for a batch of candidates
//   StoreQueryCompleted  ReplicaActor          PendingRequest to the coordinator, to delete the batch
//
// NodeActor forwards the messages marked (*). A round awaits its responses, and other messages wait until it has ended.
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Replica;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Space;
using Firecloud.Storage;

namespace Firecloud.Actors.Services;

/// <summary>
/// Evicts the least recently used cache entries until a quorum of members has enough free space. Each eviction is a conditional
/// delete that fails if the entry has changed. See "Eviction" in docs/internals/protocol.md.
/// </summary>
internal sealed class EvictorActor : ReceiveActor, IWithTimers
{
    // The number of scan passes that may evict nothing before the evictor backs off. The first pass only samples access times,
    // and clients may access all candidates again before the second pass.
    private const int MaxEmptyPasses = 3;

    // After too many scan passes without an eviction, the evictor pauses for one millisecond per this many scanned keys.
    private const int KeysPerMsOfRest = 100;

    // Longer than the polling interval of DiskSpaceMonitor, so that each round sees the space that the previous one freed.
    private const int RoundIntervalMs = 300;
    private const int LogIntervalMs = 60_000;

    private readonly Flow _flow = new("(evictor)", isUser: false);
    private readonly ILoggingAdapter _log = Context.GetLogger();
    private readonly NodeContext _node;
    private readonly IActorRef _replica;
    private readonly IActorRef _coordinator;
    private CacheScan _scan;
    private SpaceReport _space = SpaceReport.None;
    private long? _freeBytes; // Null unless this node is responsible for eviction.
    private long _nextLogMs = long.MinValue;

    // The estimated total cache capacity: the size of all cache entries plus the free cache space. Updated after each scan pass.
    private long _availableBytes = long.MaxValue;

    /// <param name="node">The context of the node.</param>
    /// <param name="replica">The node's replica actor.</param>
    /// <param name="coordinator">The node's coordinator actor.</param>
    public EvictorActor(NodeContext node, IActorRef replica, IActorRef coordinator)
    {
        _node = node;
        _replica = replica;
        _coordinator = coordinator;
        _scan = CreateScan();
        Receive<StoreSpaceChanged>(changed => _space = changed.Space);
        Receive<EvictorSpaceChanged>(changed => _freeBytes = changed.FreeBytes);
        ReceiveAsync<Tick>(async _ =>
        {
            var restMs = _freeBytes is { } freeBytes ? await EvictAsync(freeBytes) : 0;
            Timers.StartSingleTimer(Tick.Instance, Tick.Instance, TimeSpan.FromMilliseconds(RoundIntervalMs + restMs));
        });
    }

    public ITimerScheduler Timers { get; set; } = null!;

    protected override void PreStart() => Self.Tell(Tick.Instance, Self);

    private CacheScan CreateScan() => new(_node.Settings.Storage.Caches, _node.Shared.Recency!, _node.Configuration.Shards);

    // Runs one eviction round, and returns the additional delay before the next round, in milliseconds.
    private async Task<long> EvictAsync(long freeBytes)
    {
        _availableBytes = Math.Max(_availableBytes, freeBytes);
        var emptyPasses = 0;
        while (SpacePolicy.GetEvictionBytes(_space, _availableBytes, freeBytes) is > 0 and var wantedBytes)
        {
            var query = new CandidateQuery(_scan, wantedBytes);
            var completed = await _replica.Ask<StoreQueryCompleted>(query, Timeout.InfiniteTimeSpan);
            if (!completed.HasRead || await DeleteAsync(query.Batch) is not { } freedBytes)
            {
                // Restart the scan after a failure. Continuing would skip the failed batch and evict newer entries before older
                // ones.
                _scan = CreateScan();
                return 0;
            }
            freeBytes += freedBytes;
            if (freedBytes > 0)
                emptyPasses = 0;
            if (!_scan.IsAtEnd)
                continue;
            _availableBytes = _scan.RetainedBytes + freeBytes;
            emptyPasses++;
            if (emptyPasses > MaxEmptyPasses)
                return _scan.ReadKeys / KeysPerMsOfRest;
        }
        return 0;
    }

    // Returns the estimated size of the deleted entries, or null if the cell is unavailable.
    private async Task<long?> DeleteAsync(List<EvictionCandidate> batch)
    {
        if (batch.Count == 0)
            return 0;
        var deletes = batch.ConvertAll(entry => new PendingCall(
            entry.Key,
            Operation.Evict(entry.Version),
            _node.Settings.RequestTimeoutMs
        )
        {
            Flow = _flow,
            IsInternal = true,
        });
        _coordinator.Tell(deletes, ActorRefs.NoSender);
        var results = await Task.WhenAll(deletes.Select(delete => delete.Task));
        var deleted = batch.Where((_, i) => results[i] is { Kind: ResultKind.Done, Outcome: Outcome.Applied }).ToList();
        _node.Counters.EvictedKeys += deleted.Count;
        if (deleted.Count > 0 && _node.Time.MonotonicMs() >= _nextLogMs)
        {
            _nextLogMs = _node.Time.MonotonicMs() + LogIntervalMs;
            _log.Info("F223 This node is evicting cache entries to free space (total: {Count}).", _node.Counters.EvictedKeys);
        }
        var isAvailable = results.Any(result => result.Kind == ResultKind.Done || result.Reason == RefusalCode.BadRequest);
        return isAvailable ? deleted.Sum(entry => entry.Bytes) : null;
    }

    private sealed class CandidateQuery(CacheScan scan, long wantedBytes) : StoreQuery
    {
        public List<EvictionCandidate> Batch { get; private set; } = [];

        protected override void Read(IOpenStore store) => Batch = scan.TakeBatch(store, wantedBytes);
    }
}
