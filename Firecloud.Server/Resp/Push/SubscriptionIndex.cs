using System.Collections.Concurrent;
using System.Collections.Immutable;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;

namespace Firecloud.Server.Resp.Push;

/// <summary>The subscription of one client to one channel or pattern.</summary>
/// <param name="client">The client that receives the messages.</param>
/// <param name="user">The user who subscribed. The delivery is limited to this user's rights and charged to this user.</param>
/// <param name="name">The channel name or pattern.</param>
/// <param name="isPattern">True if the name is a pattern.</param>
internal sealed class Subscription(ClientNotifications client, Principal user, byte[] name, bool isPattern)
{
    public ClientNotifications Client => client;

    public Principal User => user;

    public byte[] Name => name;

    public bool IsPattern => isPattern;

    /// <summary>Gets or sets a value indicating whether the subscription has ended. The client's lock guards the value.</summary>
    public bool HasEnded { get; set; }
}

/// <summary>
/// An immutable set of one user's subscriptions that are indexed under the same channel name or pattern prefix.
/// </summary>
internal sealed record UserSubscriptions(Principal User, ImmutableHashSet<Subscription> Subscriptions);

/// <summary>
/// Maps names to subscriptions. Any thread may read without a lock and keep the results, but only one thread at a time may write.
/// </summary>
internal sealed class SubscriptionIndex
{
    private readonly ConcurrentDictionary<byte[], UserSubscriptions[]> _byName = new(BytesComparer.Instance);

    /// <summary>Gets the number of names that have subscriptions.</summary>
    public int Count { get; private set; }

    /// <summary>Gets all subscriptions. The enumeration may reflect concurrent changes.</summary>
    public IEnumerable<Subscription> Subscriptions =>
        _byName.SelectMany(entry => entry.Value).SelectMany(group => group.Subscriptions);

    public UserSubscriptions[] Find(ReadOnlySpan<byte> name) =>
        _byName.GetAlternateLookup<ReadOnlySpan<byte>>().TryGetValue(name, out var found) ? found : [];

    /// <summary>Adds or removes a subscription.</summary>
    public void Update(byte[] name, Subscription subscription, bool isAdded)
    {
        var before = Find(name);
        var user = subscription.User;
        var own = Array.Find(before, group => group.User == user)?.Subscriptions ?? [];
        own = isAdded ? own.Add(subscription) : own.Remove(subscription);
        var after = Array.FindAll(before, group => group.User != user);
        if (!own.IsEmpty)
            after = [.. after, new UserSubscriptions(user, own)];
        if (after.Length > 0)
            _byName[name] = after;
        else
            _byName.TryRemove(name, out _);
        Count += Math.Sign(after.Length) - Math.Sign(before.Length);
    }
}
