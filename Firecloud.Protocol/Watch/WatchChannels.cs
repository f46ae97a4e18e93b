namespace Firecloud.Protocol;

/// <summary>Holds a node's watch channels, indexed by prefix or key, and enforces the per-client quotas.</summary>
/// <param name="limits">The node's watch limits.</param>
internal sealed class WatchChannels(WatchLimits limits)
{
    /// <summary>
    /// The idle time after which a single-key channel is removed, in milliseconds. It is short, because such channels mostly
    /// serve short-lived locks.
    /// </summary>
    public const int OneKeyKeptMs = 10_000;

    /// <summary>The idle time after which a prefix channel is removed, in milliseconds.</summary>
    public const int KeptMs = 60_000;

    /// <summary>
    /// The idle time after which any channel can be evicted to make space, in milliseconds. An active watcher sends a request
    /// every two seconds.
    /// </summary>
    public const int LeftAfterMs = 3000;

    private readonly List<WatchChannel> _all = [];
    private readonly Dictionary<byte[], WatchChannel> _byPrefix = new(BytesComparer.Instance);
    private readonly Dictionary<byte[], WatchChannel> _byKey = new(BytesComparer.Instance);
    private readonly Shares _opened = new(limits.Channels);
    private readonly Shares _waiting = new(limits.Watchers);
    private int[] _lengths = []; // The distinct lengths of the watched prefixes.

    public IReadOnlyList<WatchChannel> All => _all;

    /// <summary>Gets the responses to send to watchers. See <see cref="WatchHub.Answers"/>.</summary>
    public List<(object Asker, object Answer)> Answers { get; } = [];

    private long BytesOfEach => limits.Bytes / _all.Count;

    public WatchChannel? Find(WatchQuestion question) => TableOf(question.IsOneKey).GetValueOrDefault(question.Prefix);

    /// <summary>
    /// Admits a watch request and returns true, or queues a rejection and returns false. An admitted request holds quota until
    /// <see cref="Reply"/> is called.
    /// </summary>
    public bool Admit(WatchQuestion question, Watcher asker, long nowMs)
    {
        var why =
            question.Prefix.Length > limits.Prefix
                ? $"The prefix has {question.Prefix.Length} bytes, but the maximum key length is {limits.Prefix} bytes."
                : _waiting.WhyNot(asker.From, "watches");
        if (Find(question) is null)
            why ??= MakeRoom(asker.From, nowMs);
        if (why is null)
            _waiting.Take(asker.From);
        else
            Answers.Add((asker.ReplyTo, new Wire.AdminReply(false, why)));
        return why is null;
    }

    /// <summary>Queues the response to an admitted request and releases the request's quota.</summary>
    public void Reply(Watcher asker, object answer)
    {
        _waiting.Give(asker.From);
        Answers.Add((asker.ReplyTo, answer));
    }

    /// <summary>Rejects all pending requests of a channel, so that the watchers move to another node.</summary>
    public void Refuse(WatchChannel channel, string why)
    {
        var refusal = new Wire.AdminReply(false, why);
        foreach (var asker in channel.Waiting.Select(w => w.Asker).Concat(channel.Openings.Select(o => o.Asker)))
            Reply(asker, refusal);
        channel.Waiting.Clear();
        channel.Openings.Clear();
    }

    public void Add(WatchChannel channel)
    {
        TableOf(channel.IsOneKey).Add(channel.Prefix, channel);
        _all.Add(channel);
        _opened.Take(channel.OpenedBy);
        foreach (var each in _all)
            each.Trim(BytesOfEach);
        FindLengths();
    }

    /// <summary>Removes the channels that have not been requested recently.</summary>
    public void ForgetUnused(long nowMs) => Forget(c => nowMs - c.AskedMs >= (c.IsOneKey ? OneKeyKeptMs : KeptMs));

    public bool Has(Key key)
    {
        var byPrefix = _byPrefix.GetAlternateLookup<ReadOnlySpan<byte>>();
        foreach (var length in _lengths)
        {
            if (length <= key.Length && byPrefix.ContainsKey(key.Span[..length]))
                return true;
        }
        return _byKey.ContainsKey(key.Bytes);
    }

    /// <summary>Publishes a key's state on every channel that covers the key.</summary>
    public void Tell(in WatchedState state)
    {
        var byPrefix = _byPrefix.GetAlternateLookup<ReadOnlySpan<byte>>();
        foreach (var length in _lengths)
        {
            if (length <= state.Key.Length && byPrefix.TryGetValue(state.Key.Span[..length], out var channel))
                channel.Tell(state, BytesOfEach);
        }
        _byKey.GetValueOrDefault(state.Key.Bytes)?.Tell(state, BytesOfEach);
    }

    // Returns null if the client may open another channel, otherwise an error message. Idle channels are evicted first, so that
    // they do not block new watches.
    private string? MakeRoom(Requester who, long nowMs)
    {
        const string what = "distinct watched keys and prefixes";
        if (_opened.WhyNot(who, what) is not null)
            Forget(c => c.IsUnused && nowMs - c.AskedMs >= LeftAfterMs);
        return _opened.WhyNot(who, what);
    }

    private void Forget(Predicate<WatchChannel> which)
    {
        foreach (var channel in _all.FindAll(which))
        {
            Refuse(channel, "This node could not respond to the watch request in time. Use another node.");
            TableOf(channel.IsOneKey).Remove(channel.Prefix);
            _opened.Give(channel.OpenedBy);
        }
        if (_all.RemoveAll(which) > 0)
            FindLengths();
    }

    private Dictionary<byte[], WatchChannel> TableOf(bool isOneKey) => isOneKey ? _byKey : _byPrefix;

    private void FindLengths() => _lengths = [.. _byPrefix.Keys.Select(p => p.Length).Distinct()];
}
