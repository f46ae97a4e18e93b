using System.Runtime.CompilerServices;
using Firecloud.Client.Calls;
using Firecloud.Client.Keys;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Streams;

/// <summary>One delivery of a job. The count tells it from the other deliveries of the same job.</summary>
internal sealed record Delivery(StreamId Id, byte[] Value, long Count);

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
    private readonly Batcher<ValueTuple, Delivery?> _takes;
    private readonly Batcher<StreamId, bool> _acknowledgments;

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
        _takes = new(workers => TakeAsync(workers.Length, CancellationToken.None));
        _acknowledgments = new(ids => EditAsync((stream, _) => Acknowledge(stream, ids), CancellationToken.None));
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
        return (await TakeAsync(workers: 1, token).ConfigureAwait(false))[0];
    }

    public async IAsyncEnumerable<Delivery> ConsumeAsync([EnumeratorCancellation] CancellationToken token)
    {
        _changes.AddReader();
        try
        {
            while (true)
            {
                yield return await _changes.RetryAsync(() => TryTakeAsync(token), token).ConfigureAwait(false)
                    ?? await WaitForJobAsync(token).ConfigureAwait(false);
            }
        }
        finally
        {
            _changes.RemoveReader();
        }
    }

    public Task<bool> AcknowledgeAsync(Delivery delivery, CancellationToken token) =>
        _acknowledgments.RunAsync(delivery.Id, token);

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

    private static bool TrySetTime(StreamTree stream, Delivery delivery, long deliveredAtMs, long nowMs)
    {
        var group = stream.FindGroup(GroupName);
        if (group?.FindPending([delivery.Id]) is not [var pending] || pending.DeliveryCount != delivery.Count)
            return false;
        group.Assign(ConsumerName, nowMs, [pending with { DeliveredAtMs = deliveredAtMs }]);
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
        if (stream.FindGroup(GroupName) is not { } group)
            return new bool[ids.Length];
        var results = new StreamRemoval(stream, ReferencePolicy.RequireAcknowledged).AcknowledgeAndRemove(group, ids);
        return Array.ConvertAll(results, result => result != RemovalResult.NotFound);
    }

    private Task<Delivery?> TryTakeAsync(CancellationToken token) => _takes.RunAsync(default, token);

    private async Task<Delivery?[]> TakeAsync(int workers, CancellationToken token)
    {
        var jobs = await EditAsync((stream, nowMs) => Take(stream, nowMs, workers), token).ConfigureAwait(false);
        _tookOnlyOverdue = jobs is [{ Count: > 1 }];
        return jobs;
    }

    // Returns a job or null for each worker. Only a null for the first one shows that there is no job.
    private Delivery?[] Take(StreamTree stream, long nowMs, int workers)
    {
        var jobs = new Delivery?[workers];
        if (!stream.Exists)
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

    private readonly record struct Backlog(bool HasNew, bool HasPending, bool HasReleased);
}
