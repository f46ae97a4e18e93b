using System.Runtime.CompilerServices;
using Firecloud.Client.Calls;
using Firecloud.Client.Keys;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Streams;

/// <summary>Implements <see cref="FirecloudQueue{T}"/> on a stream with one consumer group. See docs/internals/coordination.md.</summary>
#pragma warning disable CA1001 // The semaphore has no wait handle, and so nothing to dispose.
internal sealed class WorkQueue
#pragma warning restore CA1001
{
    private const int MaxScanIntervalMs = 1000;
    private const int FirstScanStep = 64;
    private const int MaxBatchBytes = 4 << 20;

    // The delivery time of a job that its worker has released, which makes it overdue.
    private const long ReleasedMs = 0;

    private static readonly byte[] GroupName = [.. "workers"u8];

    // All workers share one name, because the stream would keep the consumer of every process that has ever run.
    private static readonly byte[] ConsumerName = [.. "firecloud"u8];

    private readonly StoreOperations _store;
    private readonly Key _key;
    private readonly long _visibilityMs;
    private readonly KeyChanges _changes;

    // One edit for many workers rewrites the pages of the stream only once.
    private readonly Batcher<Exchange, (bool IsAcknowledged, Delivery? Job)> _exchanges;

    // Only one idle worker waits for a change, so that a new job does not wake all of them.
    private readonly SemaphoreSlim _idleTurn = new(1);
    private long _nextScanMs = long.MinValue;
    private volatile bool _tookOnlyOverdue;

    public WorkQueue(StoreOperations store, Key key, QueueOptions options)
    {
        _store = store;
        _key = key;
        _visibilityMs = (long)options.VisibilityTimeout.TotalMilliseconds;
        _changes = new(store, key);
        _exchanges = new(exchanges => ExchangeAsync(exchanges, CancellationToken.None));
    }

    public StoreOperations Store => _store;

    private long ScanIntervalMs => Math.Min(MaxScanIntervalMs, _visibilityMs / 4);

    // A search for overdue jobs reads all pending entries, which is too expensive for every delivery.
    private bool IsScanDue => _store.Time.MonotonicMs() >= Volatile.Read(ref _nextScanMs);

    public StreamAppend CreateAppend(byte[] value) => new(_key, value, (stream, _) => GetOrAddGroup(stream));

    public Task<long> CountAsync(CancellationToken token) => ReadAsync(stream => stream?.Length ?? 0, token);

    public async Task<Delivery?> TryReceiveAsync(CancellationToken token)
    {
        Volatile.Write(ref _nextScanMs, long.MinValue);
        return (await ExchangeAsync([Exchange.TakeOnly], token).ConfigureAwait(false))[0].Job;
    }

    public async IAsyncEnumerable<(Delivery Job, NextJob Next)> ConsumeAsync([EnumeratorCancellation] CancellationToken token)
    {
        var next = new NextJob(GiveBackAsync);
        _changes.AddReader();
        try
        {
            for (var isFirst = true; ; isFirst = false)
            {
                token.ThrowIfCancellationRequested();
                var job = await next.ClaimAsync().ConfigureAwait(false)
                    ?? await _changes.RetryAsync(() => TryTakeAsync(token), token).ConfigureAwait(false)
                    ?? await WaitForJobAsync(token).ConfigureAwait(false);
                // A caller that wants only one job should not take a second.
                if (!isFirst)
                    next.OnDelivered(job);
                yield return (job, next);
            }
        }
        finally
        {
            _changes.RemoveReader();
            if (await next.ClaimAsync().ConfigureAwait(false) is { } unused)
                await GiveBackAsync(unused).ConfigureAwait(false);
        }
    }

    public async Task<bool> AcknowledgeAsync(Delivery delivery, NextJob? next, CancellationToken token)
    {
        var taken = new TaskCompletionSource<Delivery?>(TaskCreationOptions.RunContinuationsAsynchronously);
        var exchange = new Exchange(delivery.Id, WantsJob: next?.TryReserve(delivery, taken.Task) == true);
        (bool IsAcknowledged, Delivery? Job) result = default;
        try
        {
            result = await _exchanges.RunAsync(exchange, token).ConfigureAwait(false);
            return result.IsAcknowledged;
        }
        finally
        {
            taken.SetResult(result.Job);
        }
    }

    public Task<bool> ExtendAsync(Delivery delivery, CancellationToken token) =>
        EditAsync((stream, nowMs) => TrySetTime(stream, delivery, deliveredAtMs: nowMs, nowMs), token);

    public async Task<bool> ReleaseAsync(Delivery delivery, TimeSpan delay, CancellationToken token)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(delay, TimeSpan.Zero);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(delay, TimeSpan.FromMilliseconds(_visibilityMs));
        var isReleased = await EditAsync(Release, token).ConfigureAwait(false);
        if (delay == TimeSpan.Zero)
            Volatile.Write(ref _nextScanMs, long.MinValue);
        return isReleased;

        bool Release(StreamTree stream, long nowMs)
        {
            var deliveredAtMs = delay == TimeSpan.Zero ? ReleasedMs : nowMs - _visibilityMs + (long)delay.TotalMilliseconds;
            return TrySetTime(stream, delivery, deliveredAtMs, nowMs);
        }
    }

    private static ConsumerGroup GetOrAddGroup(StreamTree stream)
    {
        if (stream.FindGroup(GroupName) is { } existing)
            return existing;
        var group = new StreamGroup(GroupName, LastId: default, StreamGroup.UnknownCount);
        stream.AddGroup(group);
        return new ConsumerGroup(stream, group);
    }

    private static bool TrySetTime(StreamTree stream, Delivery delivery, long deliveredAtMs, long nowMs, bool isUndone = false)
    {
        var group = stream.FindGroup(GroupName);
        if (group?.FindPending([delivery.Id]) is not [var pending] || pending.DeliveryCount != delivery.Count)
            return false;
        group.Assign(
            ConsumerName,
            nowMs,
            [pending with { DeliveredAtMs = deliveredAtMs, DeliveryCount = delivery.Count - (isUndone ? 1 : 0) }]
        );
        return true;
    }

    private static Backlog GetBacklog(StreamTree? stream)
    {
        var group = stream?.FindGroup(GroupName);
        var pending = group?.GetPending(null, default, StreamId.Max, FirstScanStep) ?? [];
        return new Backlog(
            HasNew: stream?.CountAfter(group?.State.LastId ?? default) > 0,
            HasPending: pending.Length > 0,
            HasReleased: Array.Exists(pending, entry => entry.DeliveredAtMs == ReleasedMs)
        );
    }

    // A waiting worker only reads until there is work, so that it does not compete for the lock of the stream.
    private async Task<Delivery> WaitForJobAsync(CancellationToken token)
    {
        await _idleTurn.WaitAsync(token).ConfigureAwait(false);
        try
        {
            while (true)
            {
                var changed = _changes.Next;
                var backlog = await _changes.RetryAsync(() => ReadAsync(GetBacklog, token), token).ConfigureAwait(false);
                if (backlog.HasReleased)
                    Volatile.Write(ref _nextScanMs, long.MinValue);
                var mayHaveJob = backlog.HasNew || (backlog.HasPending && IsScanDue);
                if (mayHaveJob && await _changes.RetryAsync(() => TryTakeAsync(token), token).ConfigureAwait(false) is { } job)
                    return job;
                var timeout = backlog.HasPending ? TimeSpan.FromMilliseconds(ScanIntervalMs) : Timeout.InfiniteTimeSpan;
                await _changes.WaitAsync(changed, timeout, token).ConfigureAwait(false);
            }
        }
        finally
        {
            _idleTurn.Release();
        }
    }

    private static bool[] Acknowledge(StreamTree stream, StreamId[] ids)
    {
        if (ids is [] || stream.FindGroup(GroupName) is not { } group)
            return new bool[ids.Length];
        var results = new StreamRemoval(stream, ReferencePolicy.RequireAcknowledged).AcknowledgeAndRemove(group, ids);
        return Array.ConvertAll(results, result => result != RemovalResult.NotFound);
    }

    private async Task<Delivery?> TryTakeAsync(CancellationToken token) =>
        (await _exchanges.RunAsync(Exchange.TakeOnly, token).ConfigureAwait(false)).Job;

    private async Task<(bool IsAcknowledged, Delivery? Job)[]> ExchangeAsync(Exchange[] exchanges, CancellationToken token)
    {
        StreamId[] ids = [.. exchanges.Select(exchange => exchange.Acknowledged).OfType<StreamId>()];
        var workers = exchanges.Count(exchange => exchange.WantsJob);
        var (acknowledged, jobs) = await EditAsync(
                (stream, nowMs) => (Acknowledge(stream, ids), Take(stream, nowMs, workers)),
                token
            )
            .ConfigureAwait(false);
        if (workers > 0)
            _tookOnlyOverdue = jobs is [{ Count: > 1 }];
        var nextId = 0;
        var nextJob = 0;
        return Array.ConvertAll(exchanges, exchange =>
            (exchange.Acknowledged is not null && acknowledged[nextId++], exchange.WantsJob ? jobs[nextJob++] : null)
        );
    }

    // After a failure, the job returns with its visibility timeout.
    private async Task GiveBackAsync(Delivery delivery)
    {
        Task edit = EditAsync(
            (stream, nowMs) => TrySetTime(stream, delivery, ReleasedMs, nowMs, isUndone: true),
            CancellationToken.None
        );
        await edit.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Volatile.Write(ref _nextScanMs, long.MinValue);
    }

    // Returns a job or null for each worker. Only a null for the first one shows that there is no job.
    private Delivery?[] Take(StreamTree stream, long nowMs, int workers)
    {
        var jobs = new Delivery?[workers];
        if (workers == 0 || !stream.Exists)
            return jobs;
        var group = GetOrAddGroup(stream);
        var taken = 0;
        // Overdue and new jobs take turns, so that a job that keeps failing does not hold up the others.
        var prefersNew = _tookOnlyOverdue && stream.CountAfter(group.State.LastId) > 0;
        if (!prefersNew && IsScanDue && TakeOverdue(group, nowMs) is { } overdue)
            jobs[taken++] = overdue;
        foreach (
            var entry in taken == workers
                ? []
                : group.DeliverNew(ConsumerName, workers - taken, needsAck: true, nowMs, MaxBatchBytes)
        )
            jobs[taken++] = new Delivery(entry.Id, StreamCodec.GetValue(entry), Count: 1);
        return jobs;
    }

    private Delivery? TakeOverdue(ConsumerGroup group, long nowMs)
    {
        var claim = new StreamClaim(ConsumerName, _visibilityMs);
        foreach (var pending in group.ScanPending(null, default, StreamId.Max, FirstScanStep))
        {
            if (pending.GetIdleMs(nowMs) >= _visibilityMs && claim.Claim(group, [pending.Id], nowMs) is [var entry])
                return new Delivery(
                    entry.Id,
                    StreamCodec.GetValue(entry),
                    StreamPendingEntry.AddDeliveries(pending.DeliveryCount, 1)
                );
        }
        Volatile.Write(ref _nextScanMs, _store.Time.MonotonicMs() + ScanIntervalMs);
        return null;
    }

    private Task<T> EditAsync<T>(Func<StreamTree, long, T> edit, CancellationToken token)
    {
        T? result = default;
        var write = GroupWrite.For(_key, (stream, nowMs) => result = edit(stream, nowMs), bytes: 0);
        return _store.CallInGroupAsync(write, _ => result!, token);
    }

    private async Task<T> ReadAsync<T>(Func<StreamTree?, T> read, CancellationToken token)
    {
        var reader = await CollectionReader.OpenAsync(_store, _key.Bytes, token).ConfigureAwait(false);
        return await reader.ReadStreamAsync(count: 1, (stream, _) => read(stream)).ConfigureAwait(false);
    }

    private readonly record struct Exchange(StreamId? Acknowledged, bool WantsJob)
    {
        public static Exchange TakeOnly => new(Acknowledged: null, WantsJob: true);
    }

    private readonly record struct Backlog(bool HasNew, bool HasPending, bool HasReleased);
}
