using Firecloud.Client;
using Firecloud.Server.Limits;

namespace Firecloud.Server.Resp.Push;

/// <summary>One user's subscribers that watch the same key prefix.</summary>
/// <param name="prefix">The watched key prefix.</param>
/// <param name="feed">The queue that delivers watch events to this user's subscribers.</param>
internal sealed class SubscriberGroup(string prefix, UserFeed feed)
{
    private volatile IKeySubscriber[] _subscribers = [];

    public string Prefix => prefix;

    public UserFeed Feed => feed;

    /// <summary>Gets or sets the subscribers. The array is replaced and never modified, so any thread may read it.</summary>
    public IKeySubscriber[] Subscribers
    {
        get => _subscribers;
        set => _subscribers = value;
    }
}

/// <summary>
/// Passes watch events to the subscribers of one user, and charges the time to that user. A shared watch therefore does the same
/// work for a user with one connection as for a user with thousands. If the feed falls behind, the user's subscribers receive a
/// gap event. This class is thread-safe.
/// </summary>
internal sealed class UserFeed
{
    /// <summary>The event that reports that changes may have been missed.</summary>
    public static readonly WatchEvent Gap = new(WatchEventKind.Gap, default, null);

    private readonly DeliveryQueue<(SubscriberGroup Group, WatchEvent Event)> _queue;

    public UserFeed(FairWorkQueue work, string user) => _queue = new(work, user, static next => Deliver(next.Group, next.Event));

    /// <summary>Queues an event for a group of this user's subscribers.</summary>
    public void Post(SubscriberGroup group, in WatchEvent watchEvent)
    {
        var bytes = (watchEvent.Key.Bytes?.Length ?? 0) + (watchEvent.Entry?.StoredBytes.Length ?? 0);
        var discarded = _queue.Add((group, watchEvent), bytes);
        if (discarded.Count == 0)
            return;
        foreach (var affected in discarded.Select(d => d.Group).Distinct())
            Post(affected, Gap);
    }

#pragma warning disable CA1031 // Catch all exceptions, so that one subscriber cannot stop the delivery to the others.
    private static IEnumerator<bool> Deliver(SubscriberGroup group, WatchEvent watchEvent)
    {
        foreach (var subscriber in group.Subscribers)
        {
            try
            {
                subscriber.OnWatchEvent(group.Prefix, watchEvent);
            }
            catch (Exception e)
            {
                subscriber.Disconnect($"A notification could not be delivered: {e.Message}");
            }
            yield return true;
        }
    }
#pragma warning restore CA1031
}
