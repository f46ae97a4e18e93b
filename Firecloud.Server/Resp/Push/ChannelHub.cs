// The publisher's thread only looks up a message's subscriptions, which takes a bounded time per subscribing user. Matching
// patterns and queuing the message for each connection take longer, so they run in the subscribing user's ChannelFeed and are
// charged to that user. A publisher waits only for its own user's feed. It is therefore throttled by that user's subscribers, but
// cannot be delayed by those of other users.
using System.Collections.Concurrent;
using System.Numerics;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.PubSub;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Push;

/// <summary>Passes published messages to the subscribers of one Redis protocol server. This class is thread-safe.</summary>
/// <param name="work">The queue that divides the time for the delivery among the users.</param>
/// <param name="counters">The counters of the node.</param>
internal sealed class ChannelHub(FairWorkQueue work, NodeCounters counters)
{
    // Patterns are indexed by their literal prefix, truncated to this length. A message needs one lookup per prefix length in
    // use, and is then queued only for users whose patterns may match.
    private const int MaxIndexedPrefixBytes = 32;
    private const int SubscriptionsPerTurn = 1024;

    // The maximum number of pattern bytes to examine when counting a channel's receivers, which bypasses fair scheduling.
    private const int MaxQueryPatternBytes = 256 * 1024;

    private readonly Lock _lock = new(); // Serializes the changes of subscriptions.
    private readonly SubscriptionIndex _patternsByPrefix = new();
    private readonly SortedNames _channelNames = new();
    private readonly PatternUses _patternUses = new();
    private readonly ConcurrentDictionary<string, PatternUses> _patternUsesByUser = [];
    private readonly int[] _prefixLengthUses = new int[MaxIndexedPrefixBytes + 1];
    private readonly ConcurrentDictionary<string, ChannelFeed> _feeds = [];
    private ulong _prefixLengths; // Bit N is set if an indexed prefix has N bytes.

    /// <summary>Gets the channels on which the server's own messages also reach pattern subscriptions.</summary>
    public byte[][] AnnouncedChannels { get; init; } = [];

    /// <summary>Gets the subscriptions to channels.</summary>
    public SubscriptionIndex Channels { get; } = new();

    /// <summary>Returns the number of distinct patterns that have subscribers.</summary>
    /// <remarks>
    /// For a user restricted to key prefixes, only that user's patterns count, so that others' are not revealed.
    /// </remarks>
    public int CountPatterns(Principal user) =>
        user.Prefixes.Count == 0 ? _patternUses.Names.Count : _patternUsesByUser.GetValueOrDefault(user.Name)?.Names.Count ?? 0;

    /// <summary>Returns the number of clients that subscribe to a channel by its name.</summary>
    public int CountSubscribers(byte[] channel) => Channels.Find(channel).Sum(group => group.Subscriptions.Count);

    /// <summary>
    /// Evaluates a cluster-wide subscription query against this node's subscriptions, without checking permissions.
    /// </summary>
    /// <param name="query">The query.</param>
    /// <param name="maxBytes">The approximate maximum size of a page of names, in bytes.</param>
    public SubscriptionResult Report(SubscriptionQuery query, int maxBytes) =>
        query.Kind switch
        {
            SubscriptionQueryKind.Subscribers when query is { User.Length: > 0, Channels: [var channel] } => CountReceivers(
                query.User,
                channel
            ),
            SubscriptionQueryKind.Subscribers => new([.. query.Channels.Select(CountSubscribers)], [], HasMore: false),
            SubscriptionQueryKind.Channels => _channelNames.GetPage(query.Interval, maxBytes),
            SubscriptionQueryKind.Patterns => _patternUses.Names.GetPage(query.Interval, maxBytes),
            _ => _patternUsesByUser.GetValueOrDefault(query.User)?.Names.GetPage(query.Interval, maxBytes)
                ?? SubscriptionResult.Empty,
        };

    /// <summary>Adds a subscription, which receives all messages that reach this node afterwards.</summary>
    public void Add(Subscription subscription) => Update(subscription, 1);

    public void Remove(Subscription subscription) => Update(subscription, -1);

    /// <summary>
    /// Removes subscriptions that have ended. Large sets are removed in batches on the work queue, charged to their user.
    /// </summary>
    public Task RemoveAsync(Subscription[] subscriptions) => ForEachAsync(subscriptions, subscriptions[0].User.Name, Remove);

    /// <summary>
    /// Disconnects the subscribers that may have missed messages published by a user. A disconnect is the only way to signal lost
    /// messages to a Redis client.
    /// </summary>
    /// <param name="user">The name of the user, to whom the work is charged.</param>
    /// <param name="rights">The user's rights, which limit the affected channels, or null if they are not known.</param>
    public Task DisconnectAfterLossAsync(string user, Principal? rights) =>
        ForEachAsync(Channels.Subscriptions.Concat(_patternsByPrefix.Subscriptions), user, subscription =>
        {
            var start = subscription.IsPattern
                ? Glob.GetLiteralPrefix(subscription.Name)
                : ChannelNames.FromInternal(subscription.Name);
            var isInScope = subscription.IsPattern ? rights?.CanSeeAnyKeyWithPrefix(start) : rights?.CanSeeKey(start);
            if (isInScope != false && !ChannelNames.IsReserved(start))
                subscription.Client.OnMessagesLost(subscription, "Another node has discarded messages that the client may need.");
        });

    /// <summary>Delivers the messages that a user has published, and returns the number of receivers of each message.</summary>
    public Task<int[]> DeliverAsync(string user, IReadOnlyList<ChannelMessage> messages)
    {
        var receivers = new int[messages.Count];
        var targetsByUser = new Dictionary<string, List<DeliveryTarget>>();
        for (var i = 0; i < messages.Count; i++)
        {
            var channel = messages[i].Channel;
            foreach (var group in Channels.Find(channel))
            {
                receivers[i] += group.Subscriptions.Count;
                AddTarget(i, group);
            }
            if (ChannelNames.IsSharded(channel))
                continue;
            for (var lengths = Volatile.Read(ref _prefixLengths); lengths != 0; lengths &= lengths - 1)
            {
                var length = BitOperations.TrailingZeroCount(lengths);
                foreach (var group in length <= channel.Length ? _patternsByPrefix.Find(channel.AsSpan(0, length)) : [])
                {
                    if (group.User.CanSeeKey(channel))
                        AddTarget(i, group);
                }
            }
        }
        Task<int[]>? ownDelivery = null;
        foreach (var (subscriber, targets) in targetsByUser)
        {
            var feed = _feeds.GetOrAdd(subscriber, name => new ChannelFeed(work, name, counters));
            if (subscriber == user)
                ownDelivery = feed.PostAndCountAsync(targets, receivers);
            else
                feed.Post(targets);
        }
        return ownDelivery ?? Task.FromResult(receivers);

        void AddTarget(int index, UserSubscriptions group)
        {
            if (!targetsByUser.TryGetValue(group.User.Name, out var targets))
            {
                targets = [];
                targetsByUser[group.User.Name] = targets;
            }
            targets.Add(new DeliveryTarget(index, messages[index], group));
        }
    }

    // Counts a channel's subscribers plus the user's own matching patterns. Sets HasMore if there are too many to examine.
    private SubscriptionResult CountReceivers(string user, byte[] channel)
    {
        var count = CountSubscribers(channel);
        if (ChannelNames.IsSharded(channel))
            return new([count], [], HasMore: false);
        var budget = (long)MaxQueryPatternBytes;
        var patterns = Enumerable
            .Range(0, Math.Min(channel.Length, MaxIndexedPrefixBytes) + 1)
            .SelectMany(length => _patternsByPrefix.Find(channel.AsSpan(0, length)))
            .Where(group => group.User.Name == user && group.User.CanSeeKey(channel))
            .SelectMany(group => group.Subscriptions);
        foreach (var pattern in patterns.TakeWhile(_ => --budget >= 0))
            count += !pattern.HasEnded && Glob.Matches(pattern.Name, channel, ref budget) ? 1 : 0;
        return new([count], [], HasMore: budget < 0);
    }

    private async Task ForEachAsync(IEnumerable<Subscription> subscriptions, string chargedUser, Action<Subscription> action)
    {
        foreach (var (index, subscription) in subscriptions.Index())
        {
            if (index > 0 && index % SubscriptionsPerTurn == 0)
                await work.TakeTurn(new Flow(chargedUser), TimeSpan.FromMilliseconds(1));
            action(subscription);
        }
    }

    private void Update(Subscription subscription, int change)
    {
        lock (_lock)
        {
            counters.Subscriptions += change;
            if (!subscription.IsPattern)
            {
                Channels.Update(subscription.Name, subscription, change > 0);
                _channelNames.Update(subscription.Name, Channels.Find(subscription.Name).Length > 0);
                return;
            }
            var prefix = Glob.GetLiteralPrefix(subscription.Name);
            var length = Math.Min(prefix.Length, MaxIndexedPrefixBytes);
            _patternsByPrefix.Update(prefix[..length], subscription, change > 0);
            var bit = 1UL << length;
            _prefixLengthUses[length] += change;
            var isUsed = _prefixLengthUses[length] > 0;
            Volatile.Write(ref _prefixLengths, isUsed ? _prefixLengths | bit : _prefixLengths & ~bit);
            _patternUses.Add(subscription.Name, change);
            _patternUsesByUser.GetOrAdd(subscription.User.Name, _ => new()).Add(subscription.Name, change);
        }
    }

    private sealed class PatternUses
    {
        private readonly Dictionary<byte[], int> _uses = new(BytesComparer.Instance);

        public SortedNames Names { get; } = new();

        public void Add(byte[] pattern, int change)
        {
            var uses = _uses.GetValueOrDefault(pattern) + change;
            _uses[pattern] = uses;
            var isUsed = uses > 0;
            if (!isUsed)
                _uses.Remove(pattern);
            Names.Update(pattern, isUsed);
        }
    }
}
