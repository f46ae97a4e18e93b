namespace Firecloud.Protocol.Collections;

/// <summary>Transfers pending entries to a consumer, and drops the pending entries that have been deleted.</summary>
/// <param name="Consumer">The new owner of the entries.</param>
/// <param name="MinIdleMs">The minimum time since an entry's last delivery.</param>
internal sealed record StreamClaim(byte[] Consumer, long MinIdleMs)
{
    private const int ScannedPerResult = 10;

    /// <summary>True if the consumer receives only the IDs, which does not count as a delivery.</summary>
    public bool ReturnsOnlyIds { get; init; }

    /// <summary>True if entries that are not pending are claimed too.</summary>
    public bool IsForced { get; init; }

    /// <summary>Gets the new delivery count, which is ignored if it is negative.</summary>
    public long DeliveryCount { get; init; } = -1;

    /// <summary>Gets the new delivery time, or null if <see cref="IdleMs"/> determines it.</summary>
    public long? DeliveredAtMs { get; init; }

    public long IdleMs { get; init; }

    /// <summary>Claims the given entries, and returns those that the consumer has received.</summary>
    public List<StreamEntry> Claim(ConsumerGroup group, IReadOnlyList<StreamId> ids, long nowMs)
    {
        var entries = group.Stream.Find(ids);
        var pending = group.FindPending(ids).ToDictionary(entry => entry.Id);
        var requestedMs = DeliveredAtMs ?? nowMs - IdleMs;
        var deliveredAtMs = requestedMs < 0 ? nowMs : Math.Min(requestedMs, nowMs);
        List<StreamEntry> claimed = [];
        foreach (var id in ids.Where(entries.ContainsKey))
        {
            var isPending = pending.TryGetValue(id, out var previous);
            if (isPending ? previous.GetIdleMs(nowMs) < MinIdleMs : !IsForced)
                continue;
            var count = StreamPendingEntry.AddDeliveries(isPending ? previous.DeliveryCount : 1, ReturnsOnlyIds ? 0 : 1);
            pending[id] = new(group.State.Name, id, Consumer, deliveredAtMs, DeliveryCount < 0 ? count : DeliveryCount);
            claimed.Add(entries[id]);
        }
        group.Acknowledge(ids.Except(entries.Keys));
        if (claimed.Count > 0)
            group.Assign(Consumer, nowMs, [.. claimed.Select(entry => pending[entry.Id]).DistinctBy(entry => entry.Id)]);
        return claimed;
    }

    /// <summary>Claims or drops the next pending entries. The returned cursor is 0-0 at the end.</summary>
    public (StreamId Cursor, List<StreamEntry> Claimed, StreamId[] Deleted) ClaimNext(
        ConsumerGroup group,
        StreamId first,
        long count,
        long nowMs
    )
    {
        var maxCount = (int)Math.Min(count, ConsumerGroup.MaxDeliveries);
        var pending = group.GetPending(null, first, StreamId.Max, (maxCount * ScannedPerResult) + 1);
        List<StreamId> ids = [];
        var scannedCount = 0;
        foreach (var batch in pending.Chunk(maxCount).Take(ScannedPerResult).TakeWhile(_ => ids.Count < maxCount))
        {
            var recent = group.Stream.Find(batch.Where(entry => entry.GetIdleMs(nowMs) < MinIdleMs).Select(entry => entry.Id));
            foreach (var entry in batch.TakeWhile(_ => ids.Count < maxCount))
            {
                scannedCount++;
                if (!recent.ContainsKey(entry.Id))
                    ids.Add(entry.Id);
            }
        }
        var claimed = Claim(group, ids, nowMs);
        return (pending.ElementAtOrDefault(scannedCount).Id, claimed, [.. ids.Except(claimed.Select(entry => entry.Id))]);
    }
}
