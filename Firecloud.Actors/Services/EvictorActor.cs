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
/// Deletes the least recently used cache entries while the members with enough space form no quorum. Each delete is an ordinary
/// request on the condition that the entry has not changed. See "Eviction" in docs/internals/protocol.md.
/// </summary>
internal sealed class EvictorActor : ReceiveActor, IWithTimers
{
    // The first pass only measures, and all entries that the second one should evict may have been used in between.
    private const int MaxEmptyPasses = 3;

    // The pause after that many passes without an eviction grows with the number of keys that a pass reads.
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

    // The estimated size of the cache entries plus the space that is free for them. Each pass measures it again.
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

    // Returns the additional pause before the next round, in milliseconds.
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
                _scan = CreateScan(); // The next cutoff would select recent entries while older ones remain.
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
