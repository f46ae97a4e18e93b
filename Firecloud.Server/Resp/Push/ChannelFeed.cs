using Firecloud.Actors.Runtime;
using Firecloud.Protocol.PubSub;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Push;

/// <summary>A published message with subscriptions that may receive it.</summary>
/// <param name="Index">The position of the message among those that were published together.</param>
/// <param name="Message">The message.</param>
/// <param name="Group">The subscriptions at the time at which the message arrived.</param>
internal readonly record struct DeliveryTarget(int Index, ChannelMessage Message, UserSubscriptions Group);

/// <summary>
/// Delivers published messages to one user's subscribers in order, and charges the processor time to that user. If delivery falls
/// too far behind, the subscribers that would miss messages are disconnected. This class is thread-safe.
/// </summary>
internal sealed class ChannelFeed
{
    private const int TargetBytes = 32;
    private const string TooFarBehind =
        "The delivery to the subscribers of this user fell too far behind. Use fewer or simpler subscriptions.";

    private readonly DeliveryQueue<Delivery> _queue;
    private readonly NodeCounters _counters;

    public ChannelFeed(FairWorkQueue work, string user, NodeCounters counters)
    {
        _queue = new(work, user, Process);
        _counters = counters;
    }

    /// <summary>Queues messages.</summary>
    public void Post(List<DeliveryTarget> targets) => Post(new Delivery(targets));

    /// <summary>
    /// Queues messages for delivery, and waits until they have been passed to the subscribers' connections or discarded.
    /// </summary>
    /// <param name="targets">The messages and their subscriptions.</param>
    /// <param name="receivers">The receiver count of each message, which is incremented per matching pattern.</param>
    public Task<int[]> PostAndCountAsync(List<DeliveryTarget> targets, int[] receivers)
    {
        var completion = new TaskCompletionSource<int[]>(TaskCreationOptions.RunContinuationsAsynchronously);
        Post(new Delivery(targets) { Receivers = receivers, OnDone = () => completion.SetResult(receivers) });
        return completion.Task;
    }

    private void Post(Delivery delivery)
    {
        var bytes = 0L;
        var previous = -1;
        foreach (var target in delivery.Targets)
        {
            bytes = bytes + TargetBytes + (target.Index == previous ? 0 : target.Message.Size);
            previous = target.Index;
        }
        var discarded = _queue.Add(delivery, bytes);
        if (discarded.Count == 0)
            return;
        var affected = discarded.SelectMany(d => d.Targets).Select(target => target.Group).Distinct();
        Post(new Delivery([.. affected.Select(group => new DeliveryTarget(0, new([], []), group))]) { IsLost = true });
        foreach (var lost in discarded)
            lost.OnDone?.Invoke();
    }

    private IEnumerator<bool> Process(Delivery delivery)
    {
        foreach (var (index, message, group) in delivery.Targets)
        {
            foreach (var subscription in group.Subscriptions)
            {
                if (delivery.IsLost)
                    subscription.Client.OnMessagesLost(subscription, TooFarBehind);
                else if (TryDeliver(subscription, message) && subscription.IsPattern && delivery.Receivers is { } receivers)
                    receivers[index]++;
                yield return true;
            }
        }
        delivery.OnDone?.Invoke();
    }

    private bool TryDeliver(Subscription subscription, ChannelMessage message)
    {
        if (subscription.HasEnded || (subscription.IsPattern && !Glob.Matches(subscription.Name, message.Channel)))
            return false;
        if (!subscription.Client.OnMessage(subscription, message))
            return false;
        _counters.MessagesDelivered++;
        return true;
    }

    private sealed record Delivery(List<DeliveryTarget> Targets)
    {
        // True if this entry carries no messages, and only reports that its subscriptions have missed some.
        public bool IsLost { get; init; }

        public int[]? Receivers { get; init; }

        public Action? OnDone { get; init; }
    }
}
