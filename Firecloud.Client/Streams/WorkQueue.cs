using System.Runtime.CompilerServices;
using Firecloud.Client.Calls;
using Firecloud.Client.Keys;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Streams;

/// <summary>Implements <see cref="FirecloudQueue{T}"/>: decides when its workers read and edit the stream.</summary>
#pragma warning disable CA1001 // The semaphore has no wait handle, and so nothing to dispose.
internal sealed class WorkQueue
#pragma warning restore CA1001
{
    private const int MaxScanIntervalMs = 1000;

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

    public StreamAppend CreateAppend(byte[] value) => new(_key, value, (stream, _) => QueueStream.GetOrAddGroup(stream));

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
        EditAsync((stream, nowMs) => QueueStream.TrySetTime(stream, delivery, deliveredAtMs: nowMs, nowMs), token);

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
            var deliveredAtMs =
                delay == TimeSpan.Zero ? QueueStream.ReleasedMs : nowMs - _visibilityMs + (long)delay.TotalMilliseconds;
            return QueueStream.TrySetTime(stream, delivery, deliveredAtMs, nowMs);
        }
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
                var backlog = await _changes
                    .RetryAsync(() => ReadAsync(QueueStream.GetBacklog, token), token)
                    .ConfigureAwait(false);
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

    private async Task<Delivery?> TryTakeAsync(CancellationToken token) =>
        (await _exchanges.RunAsync(Exchange.TakeOnly, token).ConfigureAwait(false)).Job;

    private async Task<(bool IsAcknowledged, Delivery? Job)[]> ExchangeAsync(Exchange[] exchanges, CancellationToken token)
    {
        StreamId[] ids = [.. exchanges.Select(exchange => exchange.Acknowledged).OfType<StreamId>()];
        var workers = exchanges.Count(exchange => exchange.WantsJob);
        var (acknowledged, jobs) = await EditAsync(
                (stream, nowMs) => (QueueStream.Acknowledge(stream, ids), Take(stream, nowMs, workers)),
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
            (stream, nowMs) => QueueStream.TrySetTime(stream, delivery, QueueStream.ReleasedMs, nowMs, isUndone: true),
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
        var group = QueueStream.GetOrAddGroup(stream);
        var taken = 0;
        // Overdue and new jobs take turns, so that a job that keeps failing does not hold up the others.
        var prefersNew = _tookOnlyOverdue && stream.CountAfter(group.State.LastId) > 0;
        if (!prefersNew && IsScanDue && TakeOverdue(group, nowMs) is { } overdue)
            jobs[taken++] = overdue;
        foreach (var job in taken == workers ? [] : QueueStream.TakeNew(group, workers - taken, nowMs))
            jobs[taken++] = job;
        return jobs;
    }

    private Delivery? TakeOverdue(ConsumerGroup group, long nowMs)
    {
        var job = QueueStream.TakeOverdue(group, _visibilityMs, nowMs);
        if (job is null)
            Volatile.Write(ref _nextScanMs, _store.Time.MonotonicMs() + ScanIntervalMs);
        return job;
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
}
