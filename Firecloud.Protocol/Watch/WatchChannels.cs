namespace Firecloud.Protocol;

/// <summary>The channels of a node, by prefix or key, and who may have how many of them.</summary>
/// <param name="limits">Bounds.</param>
internal sealed class WatchChannels(WatchLimits limits)
{
    /// <summary>The channel of one key is forgotten when nobody has asked for so long: locks come and go.</summary>
    public const int OneKeyKeptMs = 10_000;

    /// <summary>And that of a prefix.</summary>
    public const int KeptMs = 60_000;

    /// <summary>And either, where its place is needed: who still watches asks every two seconds.</summary>
    public const int LeftAfterMs = 3000;

    private readonly List<WatchChannel> _all = [];
    private readonly Dictionary<byte[], WatchChannel> _byPrefix = new(BytesComparer.Instance);
    private readonly Dictionary<byte[], WatchChannel> _byKey = new(BytesComparer.Instance);
    private readonly Shares _opened = new(limits.Channels);
    private readonly Shares _waiting = new(limits.Watchers);
    private int[] _lengths = []; // of the prefixes, each once

    public IReadOnlyList<WatchChannel> All => _all;

    /// <summary>See <see cref="WatchHub.Answers"/>.</summary>
    public List<(object Asker, object Answer)> Answers { get; } = [];

    private long BytesOfEach => limits.Bytes / _all.Count;

    public WatchChannel? Find(WatchQuestion question) => TableOf(question.IsOneKey).GetValueOrDefault(question.Prefix);

    /// <summary>Lets a question wait until its <see cref="Reply"/>, or refuses it at once.</summary>
    public bool Admit(WatchQuestion question, Watcher asker, long nowMs)
    {
        var why =
            question.Prefix.Length > limits.Prefix
                ? $"The prefix has {question.Prefix.Length} bytes; keys have at most {limits.Prefix}."
                : _waiting.WhyNot(asker.From, "watches");
        if (Find(question) is null)
            why ??= MakeRoom(asker.From, nowMs);
        if (why is null)
            _waiting.Take(asker.From);
        else
            Answers.Add((asker.ReplyTo, new Wire.AdminReply(false, why)));
        return why is null;
    }

    /// <summary>Answers a question that was admitted.</summary>
    public void Reply(Watcher asker, object answer)
    {
        _waiting.Give(asker.From);
        Answers.Add((asker.ReplyTo, answer));
    }

    /// <summary>Sends everybody who waits at a channel to another node.</summary>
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

    /// <summary>Forgets those that nobody has asked for lately.</summary>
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

    /// <summary>Tells all of them that the key belongs to.</summary>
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

    // Null, or why there is no room. What nobody watches any more keeps nobody out.
    private string? MakeRoom(Requester who, long nowMs)
    {
        const string what = "different keys and prefixes";
        if (_opened.WhyNot(who, what) is not null)
            Forget(c => c.IsUnused && nowMs - c.AskedMs >= LeftAfterMs);
        return _opened.WhyNot(who, what);
    }

    private void Forget(Predicate<WatchChannel> which)
    {
        foreach (var channel in _all.FindAll(which))
        {
            Refuse(channel, "This node could not answer in time. Ask another one.");
            TableOf(channel.IsOneKey).Remove(channel.Prefix);
            _opened.Give(channel.OpenedBy);
        }
        if (_all.RemoveAll(which) > 0)
            FindLengths();
    }

    private Dictionary<byte[], WatchChannel> TableOf(bool isOneKey) => isOneKey ? _byKey : _byPrefix;

    private void FindLengths() => _lengths = [.. _byPrefix.Keys.Select(p => p.Length).Distinct()];
}
