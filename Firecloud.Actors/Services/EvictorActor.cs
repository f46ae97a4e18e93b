using Akka.Actor;
using Firecloud.Actors.Replica;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Services;

/// <summary>
/// Deletes the cache entries that expire soonest while the caches leave too little space in the local store. Each delete is an
/// ordinary request on the condition that the entry has not changed. See "Eviction" in docs/internals/protocol.md.
/// </summary>
internal sealed class EvictorActor : ReceiveActor, IWithTimers
{
    // The census, which estimates the total size of the caches, reads at most this many pages between two evictions.
    private const int MaxCensusPages = 32;

    // The minimum pause after a census. The pause grows with the number of keys that the census read.
    private const int MinCensusRestMs = 1000;
    private const int KeysPerMsOfRest = 10;

    // Longer than the polling interval of DiskSpaceMonitor, so that each round sees the space that the previous one freed.
    private static readonly TimeSpan RoundInterval = TimeSpan.FromMilliseconds(300);

    private readonly Flow _flow = new("(evictor)", isUser: false);
    private readonly NodeContext _node;
    private readonly IActorRef _replica;
    private readonly IActorRef _coordinator;
    private CacheScan _candidates;
    private CacheScan? _census;
    private long _nextCensusMs = long.MinValue;

    // The estimated size of the cache entries plus the space that is free for them.
    private long _availableBytes;

    /// <param name="node">The context of the node.</param>
    /// <param name="replica">The node's replica actor.</param>
    /// <param name="coordinator">The node's coordinator actor.</param>
    public EvictorActor(NodeContext node, IActorRef replica, IActorRef coordinator)
    {
        _node = node;
        _replica = replica;
        _coordinator = coordinator;
        _candidates = CreateScan();
        ReceiveAsync<Tick>(_ => RunRoundAsync());
    }

    public ITimerScheduler Timers { get; set; } = null!;

    // Deleted data counts as free space even before the store has reclaimed it.
    private long FreeBytes => _node.Counters.CacheSpace.FreeBytes + (_node.Counters.GarbagePages * CacheScan.PageBytes);

    protected override void PreStart() => Self.Tell(Tick.Instance, Self);

    private CacheScan CreateScan() => new(_node.Settings.Storage.Caches, _node.Configuration.Shards);

    private async Task RunRoundAsync()
    {
        var capacityBytes = _node.Counters.CacheSpace.CapacityBytes;
        if (GetShortfallBytes(capacityBytes) > 0)
        {
            await ContinueCensusAsync();
            await EvictAsync(GetShortfallBytes(Math.Min(_availableBytes, capacityBytes)));
        }
        Timers.StartSingleTimer(Tick.Instance, Tick.Instance, RoundInterval);
    }

    // A disk needs a third of the space for deleted data and compactions. Members that own no shards keep less space free, so
    // that they evict only if their store is smaller than the owner's.
    private long GetShortfallBytes(long availableBytes)
    {
        var targetBytes = availableBytes / (_node.Settings.Storage.IsOnDisk ? 3 : 5);
        return (_node.Counters.ShardsOwned > 0 ? targetBytes : targetBytes * 2 / 3) - FreeBytes;
    }

    private async Task ContinueCensusAsync()
    {
        if (_node.Time.MonotonicMs() < _nextCensusMs)
            return;
        var census = _census ??= CreateScan();
        for (var page = 0; page < MaxCensusPages && !census.IsAtEnd; page++)
            await TryQueryAsync(census.MeasurePage);
        _availableBytes = Math.Max(census.IsAtEnd ? 0 : _availableBytes, census.EstimatedBytes + FreeBytes);
        if (!census.IsAtEnd)
            return;
        _census = null;
        _nextCensusMs = _node.Time.MonotonicMs() + MinCensusRestMs + (census.ReadKeys / KeysPerMsOfRest);
        _candidates = CreateScan(); // New entries can expire before those that the scan has reached.
    }

    private async Task EvictAsync(long bytes)
    {
        while (bytes > 0)
        {
            List<EvictionCandidate> batch = [];
            if (!await TryQueryAsync(store => batch = _candidates.TakeBatch(store, bytes)))
                return;
            bytes -= batch.Sum(entry => entry.Bytes);
            var deleted = await DeleteAsync(batch);
            _node.Counters.EvictedKeys += deleted;
            // Most deletes fail if the quorum is lost or the local store is stale. In both cases, a local shortage of space does
            // not justify evicting further entries.
            if (2 * deleted < batch.Count)
            {
                _candidates = CreateScan();
                return;
            }
            if (_candidates.IsAtEnd)
                return;
        }
    }

    private async Task<int> DeleteAsync(List<EvictionCandidate> batch)
    {
        var deletes = batch.ConvertAll(entry => new PendingCall(
            entry.Key,
            Operation.CompareAndSet(entry.Version, null),
            _node.Settings.RequestTimeoutMs
        )
        {
            Flow = _flow,
            IsInternal = true,
        });
        _coordinator.Tell(deletes, ActorRefs.NoSender);
        var results = await Task.WhenAll(deletes.Select(delete => delete.Task));
        return results.Count(result => result is { Kind: ResultKind.Done, Outcome: Outcome.Applied });
    }

    // Returns false if the store has failed.
    private Task<bool> TryQueryAsync(Action<IRecordStore> read)
    {
        var completion = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);
        _replica.Tell(new StoreQuery(read, IsBulk: false, pause => completion.SetResult(pause is not null)), ActorRefs.NoSender);
        return completion.Task;
    }
}
