using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Watch;

/// <summary>Holds a node's watch channels, and divides the memory for watches among the clients and the channels.</summary>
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

    // The minimum interval between two searches for idle channels, each of which visits all channels.
    private const int SweepIntervalMs = 500;

    // Up to this number of new channels, comparing a key with each of them is faster than a lookup in the index.
    private const int MaxComparedChannels = 8;

    private readonly List<WatchChannel> _all = [];
    private readonly List<WatchChannel> _new = []; // The channels for which the change logs have not been searched yet.
    private readonly ChannelIndex _index = new();

    // The channels and the requests have separate quotas, so that new channels cannot displace the next request of a watch.
    private readonly FairQuota _channelBytes = new(limits.MaxWatches * WatchLimits.BytesPerChannel);
    private readonly FairQuota _requestQuota = new(limits.MaxWatches);
    private readonly FairQuota _filterQuota = new(limits.MaxFilteredChannels);
    private long _bufferedBytes;
    private long _nextSweepMs = long.MinValue;
    private long _nextEvictionMs = long.MinValue;

    public IReadOnlyList<WatchChannel> All => _all;

    public ActiveChannels Active { get; } = new();

    /// <inheritdoc cref="WatchResponse.ExtraWaitMs"/>
    public int ExtraWaitMs => LongPolls.OfferExtraWaitMs(_requestQuota.Used);

    /// <summary>Gets a value indicating whether a channel has been added since the last <see cref="EndReplay"/>.</summary>
    public bool NeedsReplay => _new.Count > 0;

    /// <summary>Gets the responses to send to watchers. See <see cref="WatchHub.Responses"/>.</summary>
    public List<(ReplyTarget ReplyTo, object Response)> Responses { get; } = [];

    public WatchChannel? Find(WatchRequest request) => _index.Find(request);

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
                : null;
        if (!_requestQuota.Allows(watcher.From))
            reason ??= DescribeMemoryLimit(watcher.From);
        if (Find(request) is null)
            reason ??= EnsureChannelQuota(request, watcher.From, nowMs);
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
        if (channel.IsUnused)
            return;
        var rejection = new AdminReply(false, reason);
        foreach (var watcher in channel.Waiting.Select(w => w.Watcher).Concat(channel.PendingStarts.Select(o => o.Watcher)))
            Reply(watcher, rejection);
        channel.Waiting.Clear();
        channel.PendingStarts.Clear();
    }

    public void Add(WatchChannel channel)
    {
        _index.Add(channel);
        _all.Add(channel);
        _new.Add(channel);
        _channelBytes.Acquire(channel.OpenedBy, GetBytes(channel));
        if (channel.Filter.Length > 0)
            _filterQuota.Acquire(channel.OpenedBy);
    }

    /// <inheritdoc cref="WatchChannel.Reset"/>
    public void Reset(WatchChannel channel, ulong newId)
    {
        _bufferedBytes -= channel.BufferedBytes;
        channel.Reset(newId);
    }

    /// <summary>Removes the channels for which no watcher has sent a request recently.</summary>
    public void RemoveIdle(long nowMs)
    {
        if (nowMs < _nextSweepMs)
            return;
        _nextSweepMs = nowMs + SweepIntervalMs;
        RemoveWhere(c => nowMs - c.LastRequestMs >= (c.IsExactKey ? SingleKeyIdleTimeoutMs : PrefixIdleTimeoutMs));
    }

    public bool IsWatched(Key key) => _index.FindCovering(key).Count > 0;

    /// <summary>Returns true if a channel that was added since the last <see cref="EndReplay"/> covers a key.</summary>
    public bool IsNewlyWatched(Key key)
    {
        foreach (var channel in _new.Count <= MaxComparedChannels ? _new : _index.FindCovering(key))
        {
            if (!channel.HasReplayed && channel.Covers(key))
                return true;
        }
        return false;
    }

    /// <summary>Records that the change logs have been searched for the keys of all channels.</summary>
    public void EndReplay()
    {
        _new.ForEach(channel => channel.HasReplayed = true);
        _new.Clear();
    }

    /// <summary>Publishes a key's state on every channel that covers the key.</summary>
    public void Publish(in WatchedState state)
    {
        foreach (var channel in _index.FindCovering(state.Key))
        {
            _bufferedBytes -= channel.BufferedBytes;
            channel.Publish(state, limits.MaxBufferedBytes);
            _bufferedBytes += channel.BufferedBytes;
            Active.Add(channel);
        }
        if (_bufferedBytes > limits.MaxBufferedBytes)
            TrimLargestBuffers();
    }

    private static int GetBytes(WatchChannel channel) =>
        WatchLimits.BytesPerChannel + channel.Prefix.Length + channel.Filter.Sum(prefix => prefix.Length);

    // Frees a quarter of the buffer memory, so that this visit of all channels is rare. A busy channel can use the share that the
    // quiet channels leave unused.
    private void TrimLargestBuffers()
    {
        var sizes = _all.ConvertAll(channel => channel.BufferedBytes);
        sizes.Sort();
        var remaining = limits.MaxBufferedBytes / 4 * 3;
        var fitting = 0;
        while (sizes[fitting] <= remaining / (sizes.Count - fitting))
            remaining -= sizes[fitting++];
        var share = remaining / (sizes.Count - fitting);
        _bufferedBytes = 0;
        foreach (var channel in _all)
        {
            channel.Trim(share);
            _bufferedBytes += channel.BufferedBytes;
        }
    }

    // Returns null if the client may open another channel, or an error message if the client has reached a limit. Idle channels
    // are evicted first, so that they do not block new watches.
    private string? EnsureChannelQuota(WatchRequest request, Requester client, long nowMs)
    {
        var reason = GetChannelRejectionReason(request, client);
        if (reason is null || nowMs < _nextEvictionMs)
            return reason;
        _nextEvictionMs = nowMs + SweepIntervalMs;
        RemoveWhere(c => c.IsUnused && nowMs - c.LastRequestMs >= EvictableAfterMs);
        return GetChannelRejectionReason(request, client);
    }

    private string? GetChannelRejectionReason(WatchRequest request, Requester client)
    {
        if (!_channelBytes.Allows(client))
            return DescribeMemoryLimit(client);
        return request.Filter.Length > 0 ? _filterQuota.GetRejectionReason(client, "watches that its rights restrict") : null;
    }

    private string DescribeMemoryLimit(Requester client) =>
        $"This client has used its share of the memory for watches on this node, with {_requestQuota.HeldBy(client)} waiting watches. "
        + $"The node holds about {limits.MaxWatches} watches, of which one client may use half. "
        + "Watch a common prefix, or raise firecloud.advanced.watch.memory.";

    private void RemoveWhere(Predicate<WatchChannel> predicate)
    {
        var kept = 0;
        for (var i = 0; i < _all.Count; i++)
        {
            var channel = _all[i];
            if (predicate(channel))
            {
                Release(channel);
                continue;
            }
            channel.TrimRequestLists();
            _all[kept++] = channel;
        }
        _all.RemoveRange(kept, _all.Count - kept);
    }

    private void Release(WatchChannel channel)
    {
        RejectAll(channel, "This node could not respond to the watch request in time. Use another node.");
        _index.Remove(channel);
        _bufferedBytes -= channel.BufferedBytes;
        channel.Trim(maxBytes: 0);
        _channelBytes.Release(channel.OpenedBy, GetBytes(channel));
        if (channel.Filter.Length > 0)
            _filterQuota.Release(channel.OpenedBy);
    }
}
