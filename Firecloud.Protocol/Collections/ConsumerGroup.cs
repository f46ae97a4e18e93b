using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>Reads and edits the consumers and the pending entries of one group in a <see cref="StreamTree"/>.</summary>
internal sealed class ConsumerGroup(StreamTree stream, StreamGroup state)
{
    /// <summary>The maximum number of entries that one operation delivers, which bounds the pages that it writes.</summary>
    public const int MaxDeliveries = 10_000;

    public StreamTree Stream => stream;

    public StreamGroup State { get; private set; } = state;

    private byte[] Name => State.Name;

    public void SetState(StreamGroup changed)
    {
        stream.ReplaceRecords([State.Encode()], [changed.Encode()]);
        State = changed;
    }

    public void Destroy()
    {
        stream.ReplaceRecords([State.Encode()], []);
        foreach (var tag in (StreamTag[])[StreamTag.Consumer, StreamTag.Pending, StreamTag.PendingByConsumer])
            stream.RemoveRecords(StreamRecords.GetPrefix(tag, Name));
    }

    public long CountConsumers() => stream.CountRecords([StreamRecords.GetPrefix(StreamTag.Consumer, Name)])[0];

    public (StreamConsumer Consumer, long PendingCount)[] GetConsumers()
    {
        var consumers = Array.ConvertAll(
            stream.GetRecords(StreamRecords.GetPrefix(StreamTag.Consumer, Name)),
            StreamConsumer.Decode
        );
        return [.. consumers.Zip(stream.CountRecords(consumers.Select(consumer => GetPendingPrefix(consumer.Name))))];
    }

    /// <summary>Adds a consumer, or returns false if it exists.</summary>
    public bool TryAddConsumer(byte[] consumer, long nowMs)
    {
        if (FindConsumer(consumer).Length > 0)
            return false;
        Assign(consumer, nowMs, []);
        return true;
    }

    /// <summary>Removes a consumer with its pending entries, and returns their number.</summary>
    public long RemoveConsumer(byte[] consumer)
    {
        stream.Tree.CheckRemoval(CountPending(consumer));
        var pending = GetPending(consumer, default, StreamId.Max, long.MaxValue);
        stream.ReplaceRecords([.. FindConsumer(consumer), .. Encode(pending)], []);
        return pending.Length;
    }

    public long CountPending(byte[]? consumer = null) => stream.CountRecords([GetPendingPrefix(consumer)])[0];

    /// <summary>Returns the lowest and the highest pending ID, or nothing if no entry is pending.</summary>
    public StreamId[] GetPendingBounds() => stream.GetIdBounds(GetPendingPrefix(null));

    /// <summary>Returns the first pending entries in an inclusive range, of one consumer or of all.</summary>
    public StreamPendingEntry[] GetPending(byte[]? consumer, StreamId first, StreamId last, long count)
    {
        var prefix = GetPendingPrefix(consumer);
        var records = stream.GetRecords(prefix, first.ToKey(prefix), last.ToKey(prefix), count);
        var ids = Array.ConvertAll(records, record => StreamId.FromKey(record.Name));
        StreamTree.CheckOrder(ids);
        return consumer is null ? Array.ConvertAll(records, StreamPendingEntry.Decode) : FindPending(ids);
    }

    /// <summary>Lazily enumerates pending entries. The steps grow, because each missing page restarts the operation.</summary>
    public IEnumerable<StreamPendingEntry> ScanPending(byte[]? consumer, StreamId first, StreamId last, long firstStep)
    {
        for (var step = firstStep; ; step *= 2)
        {
            var entries = GetPending(consumer, first, last, step);
            foreach (var entry in entries)
                yield return entry;
            if (entries.Length < step || entries[^1].Id == last)
                yield break;
            first = new(entries[^1].Id.Value + 1);
        }
    }

    public StreamPendingEntry[] FindPending(IEnumerable<StreamId> ids)
    {
        var prefix = GetPendingPrefix(null);
        return Array.ConvertAll(stream.FindRecords(ids.Distinct().Select(id => id.ToKey(prefix))), StreamPendingEntry.Decode);
    }

    /// <summary>Removes pending entries, and returns the number of those that existed.</summary>
    public long Acknowledge(IEnumerable<StreamId> ids)
    {
        var pending = FindPending(ids);
        stream.ReplaceRecords([.. Encode(pending)], []);
        return pending.Length;
    }

    /// <summary>Delivers entries that the group has not received yet. It changes nothing if there are none.</summary>
    public StreamEntry[] DeliverNew(byte[] consumer, long count, bool needsAck, long nowMs, long maxBytes = long.MaxValue)
    {
        var entries = stream.GetAfter(State.LastId, Math.Min(count, MaxDeliveries), maxBytes);
        if (entries.Length == 0)
            return entries;
        var ids = Array.ConvertAll(entries, entry => entry.Id);
        SetState(new StreamCounter(stream).Advance(State, ids));
        Assign(
            consumer,
            nowMs,
            needsAck ? Array.ConvertAll(ids, id => new StreamPendingEntry(Name, id, consumer, nowMs, 1)) : []
        );
        return entries;
    }

    /// <summary>Delivers a consumer's pending entries again. Those that have been deleted have no fields.</summary>
    public StreamEntry[] DeliverPending(byte[] consumer, StreamId after, long count, long nowMs, long maxBytes = long.MaxValue)
    {
        var pending =
            after == StreamId.Max ? [] : GetPending(consumer, new(after.Value + 1), StreamId.Max, Math.Min(count, MaxDeliveries));
        pending = pending[..stream.Tree.CountFitting(pending.Select(each => StreamEntry.GetKey(each.Id)), maxBytes)];
        var entries = stream.Find(pending.Select(each => each.Id));
        var delivered = pending
            .Where(each => entries.ContainsKey(each.Id))
            .Select(each =>
                each with
                {
                    DeliveredAtMs = nowMs,
                    DeliveryCount = StreamPendingEntry.AddDeliveries(each.DeliveryCount, 1),
                }
            );
        if (entries.Count > 0)
            Assign(consumer, nowMs, [.. delivered]);
        else
            TryAddConsumer(consumer, nowMs);
        return Array.ConvertAll(pending, each => entries.GetValueOrDefault(each.Id) with { Id = each.Id });
    }

    /// <summary>Stores a consumer and pending entries of that consumer, which replace any with the same IDs.</summary>
    public void Assign(byte[] consumer, long nowMs, StreamPendingEntry[] entries) =>
        stream.ReplaceRecords(
            [.. FindConsumer(consumer), .. Encode(FindPending(entries.Select(entry => entry.Id)))],
            [new StreamConsumer(Name, consumer, nowMs).Encode(), .. Encode(entries)]
        );

    private static IEnumerable<CollectionMember> Encode(StreamPendingEntry[] entries) =>
        entries.Select(entry => entry.Encode()).Concat(entries.Select(entry => entry.EncodeIndex()));

    private CollectionMember[] FindConsumer(byte[] consumer) => stream.FindRecords([StreamConsumer.GetKey(Name, consumer)]);

    private byte[] GetPendingPrefix(byte[]? consumer) =>
        consumer is null
            ? StreamRecords.GetPrefix(StreamTag.Pending, Name)
            : StreamRecords.GetPrefix(StreamTag.PendingByConsumer, Name, consumer);
}
