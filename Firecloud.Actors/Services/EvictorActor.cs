using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Replica;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Space;
using Firecloud.Transport.Timing;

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
        ReceiveAsync<Tick>(async _ =>
        {
            var restMs = _node.CellSpace.EvictorFreeBytes is { } freeBytes ? await EvictAsync(freeBytes) : 0;
            Timers.StartSingleTimer(Tick.Instance, Tick.Instance, TimeSpan.FromMilliseconds(RoundIntervalMs + restMs));
        });
    }

    public ITimerScheduler Timers { get; set; } = null!;

    protected override void PreStart() => Self.Tell(Tick.Instance, Self);

    private CacheScan CreateScan() => new(_node.Settings.Storage.Caches, _node.Recency!, _node.Configuration.Shards);

    // Runs one eviction round, and returns the additional delay before the next round, in milliseconds.
    private async Task<long> EvictAsync(long freeBytes)
    {
        _availableBytes = Math.Max(_availableBytes, freeBytes);
        var emptyPasses = 0;
        while (SpacePolicy.GetEvictionBytes(_node.Space, _availableBytes, freeBytes) is > 0 and var wantedBytes)
        {
            List<EvictionCandidate> batch = [];
            var hasRead = await TryQueryAsync(store => batch = _scan.TakeBatch(store, wantedBytes));
            if (!hasRead || await DeleteAsync(batch) is not { } freedBytes)
            {
                // Restart the scan after a failure. Continuing would skip the failed batch and evict newer entries before older
                // ones.
                _scan = CreateScan();
                return 0;
            }
            freeBytes += freedBytes;
            emptyPasses = freedBytes > 0 ? 0 : emptyPasses;
            if (!_scan.IsAtEnd)
                continue;
            _availableBytes = _scan.RetainedBytes + freeBytes;
            if (++emptyPasses > MaxEmptyPasses)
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

    // Returns false if the store has failed.
    private Task<bool> TryQueryAsync(Action<IRecordStore> read)
    {
        var completion = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);
        _replica.Tell(new StoreQuery(read, IsBulk: false, pause => completion.SetResult(pause is not null)), ActorRefs.NoSender);
        return completion.Task;
    }
}
