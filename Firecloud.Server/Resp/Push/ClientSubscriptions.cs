using Firecloud.Protocol.Model;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Push;

/// <summary>
/// The channels and patterns of one client, which it keeps registered with the hub. The class is not thread-safe.
/// </summary>
/// <param name="hub">The hub of the server.</param>
internal sealed class ClientSubscriptions(ChannelHub hub)
{
    private const int OverheadBytes = 500; // The estimated size of a subscription and its entries in the hub, in bytes.

    // Patterns are matched against the announced channels when they are added, and within these limits, so that no client can
    // delay an announcement.
    private const int MaxAnnouncedPatterns = 8;
    private const int MaxAnnouncedPatternBytes = 64;

    private readonly List<(byte[] Channel, Subscription Pattern)> _announced = [];
    private readonly Dictionary<byte[], Subscription> _channels = new(BytesComparer.Instance);
    private readonly Dictionary<byte[], Subscription> _patterns = new(BytesComparer.Instance);

    public int Count => _channels.Count + _patterns.Count;

    public int PatternCount => _patterns.Count;

    public int ShardChannelCount { get; private set; }

    /// <summary>Gets the estimated memory of the subscriptions, in bytes.</summary>
    public long Bytes { get; private set; }

    public byte[][] GetNames(bool isPattern) => [.. GetMap(isPattern).Keys];

    /// <summary>Returns the subscriptions that receive the server's own messages on a channel.</summary>
    public IEnumerable<Subscription> FindAnnounced(byte[] channel)
    {
        var patterns = _announced.Where(match => match.Channel.AsSpan().SequenceEqual(channel)).Select(match => match.Pattern);
        return _channels.TryGetValue(channel, out var subscription) ? patterns.Prepend(subscription) : patterns;
    }

    /// <summary>Adds a subscription. An existing one with the same name is replaced only if another user made it.</summary>
    public void Add(Subscription subscription)
    {
        var map = GetMap(subscription.IsPattern);
        if (map.GetValueOrDefault(subscription.Name)?.User == subscription.User)
            return;
        Remove(subscription.Name, subscription.IsPattern);
        map.Add(subscription.Name, subscription);
        Bytes += subscription.Name.Length + OverheadBytes;
        ShardChannelCount += ChannelNames.IsSharded(subscription.Name) ? 1 : 0;
        hub.Add(subscription);
        if (
            subscription is not { IsPattern: true, Name.Length: <= MaxAnnouncedPatternBytes }
            || _announced.Count >= MaxAnnouncedPatterns
        )
            return;
        foreach (var channel in hub.AnnouncedChannels.Where(channel => Glob.Matches(subscription.Name, channel)))
            _announced.Add((channel, subscription));
    }

    public void Remove(byte[] name, bool isPattern)
    {
        if (!GetMap(isPattern).Remove(name, out var subscription))
            return;
        subscription.HasEnded = true;
        _announced.RemoveAll(match => match.Pattern.HasEnded);
        Bytes -= name.Length + OverheadBytes;
        ShardChannelCount -= ChannelNames.IsSharded(name) ? 1 : 0;
        hub.Remove(subscription);
        ClientOverhead.Trim(GetMap(isPattern));
    }

    public void Clear()
    {
        if (Count == 0)
            return;
        Subscription[] all = [.. _patterns.Values, .. _channels.Values];
        Array.ForEach(all, subscription => subscription.HasEnded = true);
        foreach (var map in new[] { _channels, _patterns })
        {
            map.Clear();
            ClientOverhead.Trim(map);
        }
        _announced.Clear();
        Bytes = 0;
        ShardChannelCount = 0;
        _ = hub.RemoveAsync(all);
    }

    private Dictionary<byte[], Subscription> GetMap(bool isPattern) => isPattern ? _patterns : _channels;
}
