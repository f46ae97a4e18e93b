using Firecloud.Protocol.Collections;

namespace Firecloud.Server.Resp.Commands.Streams;

/// <summary>
/// Delivers all entries that an XREADGROUP requests from one stream, in steps of <see cref="ConsumerGroup.MaxDeliveries"/>.
/// </summary>
/// <remarks>
/// A missing page restarts the operation at its first step. The pages of several steps are therefore requested in advance, which
/// keeps the work linear.
/// </remarks>
/// <param name="group">The consumer group.</param>
/// <param name="options">The arguments of the command.</param>
/// <param name="nowMs">The time of the delivery, in Unix milliseconds.</param>
internal sealed class StreamDelivery(ConsumerGroup group, StreamReadOptions options, long nowMs)
{
    private const int StepCount = ConsumerGroup.MaxDeliveries;

    /// <summary>Delivers the entries that the group has not received yet.</summary>
    public StreamEntry[] DeliverNew()
    {
        var stream = group.Stream;
        var lastId = group.State.LastId;
        if (MayTakeSeveralSteps(stream.Length) && stream.CountAfter(lastId) > StepCount)
            stream.Tree.Prefetch(() => stream.GetAfter(lastId, options.Count, maxBytes: long.MaxValue));
        return DeliverInSteps(lastId, (_, count) => group.DeliverNew(options.Consumer, count, options.NeedsAck, nowMs));
    }

    /// <summary>Delivers the consumer's pending entries after an ID again.</summary>
    public StreamEntry[] DeliverPending(StreamId after)
    {
        var stream = group.Stream;
        if (MayTakeSeveralSteps(stream.Tree.Count) && group.CountPending(options.Consumer) > StepCount)
        {
            stream.Tree.Prefetch(() =>
                stream.Find(group.GetPending(options.Consumer, after, StreamId.Max, options.Count).Select(each => each.Id))
            );
        }
        return DeliverInSteps(after, (lastId, count) => group.DeliverPending(options.Consumer, lastId, count, nowMs));
    }

    private bool MayTakeSeveralSteps(long recordCount) => Math.Min(options.Count, recordCount) > StepCount;

    private StreamEntry[] DeliverInSteps(StreamId after, Func<StreamId, long, StreamEntry[]> deliver)
    {
        var step = deliver(after, options.Count);
        if (step.Length < StepCount)
            return step;
        List<StreamEntry> entries = [.. step];
        while (step.Length == StepCount && entries.Count < options.Count)
        {
            step = deliver(step[^1].Id, options.Count - entries.Count);
            entries.AddRange(step);
        }
        return [.. entries];
    }
}
