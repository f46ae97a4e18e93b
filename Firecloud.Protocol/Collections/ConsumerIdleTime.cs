namespace Firecloud.Protocol.Collections;

/// <summary>Resets the idle time of a stream consumer whose read or claim has found no entry.</summary>
internal static class ConsumerIdleTime
{
    /// <summary>The idle time below which a reset is skipped, so that a polling consumer causes few writes.</summary>
    public const int ResolutionMs = 500;

    /// <summary>Returns true if the consumer exists, and <see cref="MarkSeen"/> would write its time.</summary>
    public static bool IsSeenTimeOutdated(this ConsumerGroup group, byte[] consumer, long nowMs) =>
        group.Stream.FindRecords([StreamConsumer.GetKey(group.State.Name, consumer)]) is [var record]
        && nowMs - StreamConsumer.Decode(record).SeenAtMs >= ResolutionMs;

    /// <summary>Resets the idle time of a consumer if it exists.</summary>
    public static void MarkSeen(this ConsumerGroup group, byte[] consumer, long nowMs)
    {
        if (group.IsSeenTimeOutdated(consumer, nowMs))
            group.Assign(consumer, nowMs, []);
    }
}
