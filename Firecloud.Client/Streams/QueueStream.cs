using Firecloud.Protocol.Collections;

namespace Firecloud.Client.Streams;

/// <summary>The kinds of jobs that a queue holds.</summary>
/// <param name="HasNew">True if a job has never been delivered.</param>
/// <param name="HasPending">True if a job has been delivered, but not acknowledged.</param>
/// <param name="HasReleased">True if a worker has returned one of the oldest pending jobs.</param>
internal readonly record struct QueueBacklog(bool HasNew, bool HasPending, bool HasReleased);

/// <summary>Reads and edits a stream as a queue with one consumer group. See docs/internals/coordination.md.</summary>
internal static class QueueStream
{
    /// <summary>The delivery time of a job that its worker has released, which makes it overdue.</summary>
    public const long ReleasedMs = 0;

    private const int FirstScanStep = 64;
    private const int MaxBatchBytes = 4 << 20;

    private static readonly byte[] GroupName = [.. "workers"u8];

    // All workers share one name, because the stream would keep the consumer of every process that has ever run.
    private static readonly byte[] ConsumerName = [.. "firecloud"u8];

    public static ConsumerGroup GetOrAddGroup(StreamTree stream)
    {
        if (stream.FindGroup(GroupName) is { } existing)
            return existing;
        var group = new StreamGroup(GroupName, LastId: default, StreamGroup.UnknownCount);
        stream.AddGroup(group);
        return new ConsumerGroup(stream, group);
    }

    public static QueueBacklog GetBacklog(StreamTree? stream)
    {
        var group = stream?.FindGroup(GroupName);
        var pending = group?.GetPending(null, default, StreamId.Max, FirstScanStep) ?? [];
        return new QueueBacklog(
            HasNew: stream?.CountAfter(group?.State.LastId ?? default) > 0,
            HasPending: pending.Length > 0,
            HasReleased: Array.Exists(pending, entry => entry.DeliveredAtMs == ReleasedMs)
        );
    }

    public static IEnumerable<Delivery> TakeNew(ConsumerGroup group, int count, long nowMs) =>
        group
            .DeliverNew(ConsumerName, count, needsAck: true, nowMs, MaxBatchBytes)
            .Select(entry => new Delivery(entry.Id, StreamCodec.GetValue(entry), Count: 1));

    /// <summary>Delivers the oldest job whose visibility timeout has ended. This reads all pending entries before it.</summary>
    public static Delivery? TakeOverdue(ConsumerGroup group, long visibilityMs, long nowMs)
    {
        var claim = new StreamClaim(ConsumerName, visibilityMs);
        foreach (var pending in group.ScanPending(null, default, StreamId.Max, FirstScanStep))
        {
            if (pending.GetIdleMs(nowMs) < visibilityMs || claim.Claim(group, [pending.Id], nowMs) is not [var entry])
                continue;
            var count = StreamPendingEntry.AddDeliveries(pending.DeliveryCount, 1);
            return new Delivery(entry.Id, StreamCodec.GetValue(entry), count);
        }
        return null;
    }

    /// <summary>Sets the time of a delivery, and returns false if the job has been acknowledged or delivered again.</summary>
    public static bool TrySetTime(StreamTree stream, Delivery delivery, long deliveredAtMs, long nowMs, bool isUndone = false)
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

    /// <summary>Removes jobs, and returns for each whether it still existed.</summary>
    public static bool[] Acknowledge(StreamTree stream, StreamId[] ids)
    {
        if (ids is [] || stream.FindGroup(GroupName) is not { } group)
            return new bool[ids.Length];
        var results = new StreamRemoval(stream, ReferencePolicy.RequireAcknowledged).AcknowledgeAndRemove(group, ids);
        return Array.ConvertAll(results, result => result != RemovalResult.NotFound);
    }
}
