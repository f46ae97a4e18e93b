using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Watch;

/// <summary>Holds a node's watch channels, indexed by prefix or key, and enforces the per-client quotas.</summary>
/// <param name="limits">The node's watch limits.</param>
internal sealed class WatchChannels(WatchLimits limits)
{
    /// <summary>
    /// The idle time after which a single-key channel is removed, in milliseconds. It is short, because such channels mostly
    /// serve short-lived locks.
    /// </summary>
    public const int SingleKeyIdleTimeoutMs = 10_000;

    /// <summary>The idle time after which the channel for a watched key prefix is removed, in milliseconds.</summary>
    public const int PrefixIdleTimeoutMs = 60_000;

    /// <summary>
    /// The idle time after which a watcher's state can be evicted to make space, in milliseconds. An active watcher sends a
    /// request every two seconds.
    /// </summary>
    public const int EvictableAfterMs = 3000;

    private readonly List<WatchChannel> _all = [];
    private readonly Dictionary<byte[], WatchChannel> _byPrefix = new(BytesComparer.Instance);
    private readonly Dictionary<byte[], WatchChannel> _byPrefixInAllDatabases = new(BytesComparer.Instance);
    private readonly Dictionary<byte[], WatchChannel> _byKey = new(BytesComparer.Instance);
    private readonly List<WatchChannel> _filtered = []; // Filtered channels, which are in none of the tables.
    private readonly FairQuota _channelQuota = new(limits.MaxChannels);
    private readonly FairQuota _requestQuota = new(limits.MaxPendingRequests);

    // The distinct lengths of the watched prefixes in each table.
    private (Dictionary<byte[], WatchChannel>.AlternateLookup<ReadOnlySpan<byte>> Table, int Length)[] _prefixLengths = [];

    public IReadOnlyList<WatchChannel> All => _all;

    /// <summary>Gets the responses to send to watchers. See <see cref="WatchHub.Responses"/>.</summary>
    public List<(ReplyTarget ReplyTo, object Response)> Responses { get; } = [];

    private long BytesPerChannel => limits.MaxBufferedBytes / _all.Count;

    public WatchChannel? Find(WatchRequest request) =>
        request.Filter.Length == 0
            ? GetTable(request.IsExactKey, request.InAllDatabases).GetValueOrDefault(request.Prefix)
            : FindFiltered(request);

    /// <summary>
    /// Checks a watch request against the limits. Returns true if the request is admitted, in which case it holds quota until
    /// <see cref="Reply"/> is called. Otherwise, queues a rejection and returns false.
    /// </summary>
    public bool TryAdmit(WatchRequest request, Watcher watcher, long nowMs)
    {
        var longest = request.Prefix;
        foreach (var prefix in request.Filter)
        {
            if (KeyNames.Get(prefix).Length > KeyNames.Get(longest).Length)
                longest = prefix;
        }
        var reason =
            KeyNames.Get(longest).Length > limits.MaxPrefixBytes
                ? $"The prefix has {longest.Length} bytes, but the maximum key length is {limits.MaxPrefixBytes} bytes."
                : _requestQuota.GetRejectionReason(watcher.From, "watches");
        if (Find(request) is null)
            reason ??= EnsureChannelQuota(watcher.From, nowMs);
        if (reason is null)
            _requestQuota.Acquire(watcher.From);
        else
            Responses.Add((watcher.ReplyTo, new AdminReply(false, reason)));
        return reason is null;
    }

    /// <summary>Queues the response to a watch request, which then no longer counts against the client's quota.</summary>
    public void Reply(Watcher watcher, object response)
    {
        _requestQuota.Release(watcher.From);
        Responses.Add((watcher.ReplyTo, response));
    }

    /// <summary>Rejects all pending requests of a channel, so that the watchers move to another node.</summary>
    public void RejectAll(WatchChannel channel, string reason)
    {
        var rejection = new AdminReply(false, reason);
        foreach (var watcher in channel.Waiting.Select(w => w.Watcher).Concat(channel.PendingStarts.Select(o => o.Watcher)))
            Reply(watcher, rejection);
        channel.Waiting.Clear();
        channel.PendingStarts.Clear();
    }

    public void Add(WatchChannel channel)
    {
        if (channel.Filter.Length > 0)
            _filtered.Add(channel);
        else
            GetTable(channel.IsExactKey, channel.InAllDatabases).Add(channel.Prefix, channel);
        _all.Add(channel);
        _channelQuota.Acquire(channel.OpenedBy);
        foreach (var existing in _all)
            existing.Trim(BytesPerChannel);
        UpdatePrefixLengths();
    }

    /// <summary>Removes the channels for which no watcher has sent a request recently.</summary>
    public void RemoveIdle(long nowMs) =>
        RemoveWhere(c => nowMs - c.LastRequestMs >= (c.IsExactKey ? SingleKeyIdleTimeoutMs : PrefixIdleTimeoutMs));

    public bool IsWatched(Key key)
    {
        var name = DatabaseKeys.TrimPrefix(key.Span);
        foreach (var (table, length) in _prefixLengths)
        {
            if (length <= name.Length && table.TryGetValue(name[..length], out var channel) && channel.Covers(key))
                return true;
        }
        foreach (var channel in _filtered)
        {
            if (channel.Covers(key))
                return true;
        }
        return _byKey.GetValueOrDefault(key.Bytes)?.Covers(key) == true;
    }

    /// <summary>Publishes a key's state on every channel that covers the key.</summary>
    public void Publish(in WatchedState state)
    {
        var key = state.Key;
        var name = DatabaseKeys.TrimPrefix(key.Span);
        foreach (var (table, length) in _prefixLengths)
        {
            if (length <= name.Length && table.TryGetValue(name[..length], out var channel) && channel.Covers(key))
                channel.Publish(state, BytesPerChannel);
        }
        foreach (var channel in _filtered)
        {
            if (channel.Covers(key))
                channel.Publish(state, BytesPerChannel);
        }
        _byKey.GetValueOrDefault(key.Bytes)?.Publish(state, BytesPerChannel);
    }

    // Returns null if the client may open another channel, or an error message if the client has reached a limit. Idle channels
    // are evicted first, so that they do not block new watches.
    private string? EnsureChannelQuota(Requester client, long nowMs)
    {
        const string resourceName = "distinct watched keys and prefixes";
        if (_channelQuota.GetRejectionReason(client, resourceName) is not null)
            RemoveWhere(c => c.IsUnused && nowMs - c.LastRequestMs >= EvictableAfterMs);
        return _channelQuota.GetRejectionReason(client, resourceName);
    }

    private void RemoveWhere(Predicate<WatchChannel> predicate)
    {
        foreach (var channel in _all.FindAll(predicate))
        {
            RejectAll(channel, "This node could not respond to the watch request in time. Use another node.");
            if (!_filtered.Remove(channel))
                GetTable(channel.IsExactKey, channel.InAllDatabases).Remove(channel.Prefix);
            _channelQuota.Release(channel.OpenedBy);
        }
        if (_all.RemoveAll(predicate) > 0)
            UpdatePrefixLengths();
    }

    private WatchChannel? FindFiltered(WatchRequest request) => _filtered.Find(channel => channel.Matches(request));

    private Dictionary<byte[], WatchChannel> GetTable(bool isExactKey, bool inAllDatabases) =>
        isExactKey ? _byKey
        : inAllDatabases ? _byPrefixInAllDatabases
        : _byPrefix;

    private void UpdatePrefixLengths() =>
        _prefixLengths = [
            .. from table in new[] { _byPrefix, _byPrefixInAllDatabases }
            from length in table.Keys.Select(p => p.Length).Distinct()
            select (table.GetAlternateLookup<ReadOnlySpan<byte>>(), length),
        ];
}
