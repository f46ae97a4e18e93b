namespace Firecloud.Protocol;

/// <summary>
/// Buffers the recent changes of the keys with one prefix, keeping only the newest state of each key in order. A slow watcher
/// skips intermediate states. A watcher that falls behind the buffer must restart from its resume token.
/// </summary>
/// <param name="prefix">The prefix of the keys that the channel covers.</param>
/// <param name="number">A random non-zero channel ID.</param>
internal sealed class WatchChannel(byte[] prefix, ulong number)
{
    private const int MostInAnswer = 48 * 1024; // The approximate maximum size of the states in one response.

    private const int MostPlaces = 100_000;
    // The estimated overhead per buffer entry, including cleared entries. It allows for the ring buffer being half empty on
    // average.
    private const int PlaceBytes = 200;

    // An entry is null if a newer state of the same key has replaced it.
    private readonly Ring<WatchedState?> _states = new();
    private readonly Dictionary<Key, long> _places = [];
    public byte[] Prefix => prefix;

    /// <summary>
    /// Gets a value indicating whether the channel covers exactly one key instead of a prefix. See
    /// <see cref="WatchQuestion.IsOneKey"/>.
    /// </summary>
    public bool IsOneKey { get; init; }

    /// <summary>Gets the client that first requested the channel. The channel counts against the quota of that client.</summary>
    public Requester OpenedBy { get; init; }

    public ulong Number { get; private set; } = number;

    /// <summary>Gets the position that the next published state will have.</summary>
    public long Next => _states.Next;

    public long Bytes { get; private set; }

    /// <summary>Gets the watch requests that are waiting for the next state.</summary>
    public List<(Watcher Asker, WatchQuestion Question, long SinceMs)> Waiting { get; } = [];

    /// <summary>Gets the watchers that are starting or resuming on this channel.</summary>
    public List<WatchOpening> Openings { get; } = [];

    /// <summary>
    /// Gets or sets a value indicating whether a watcher has started on this channel and relies on no change being missed.
    /// </summary>
    public bool IsOpen { get; set; }

    /// <summary>Gets a value indicating whether the channel has no pending requests.</summary>
    public bool IsUnused => Waiting.Count + Openings.Count == 0;

    /// <summary>Gets or sets the time of the last watch request, in milliseconds.</summary>
    public long AskedMs { get; set; }

    /// <summary>
    /// Gets or sets the earliest time for the next responses, in milliseconds. The delay batches more changes per response when
    /// there are many watchers.
    /// </summary>
    public long AnswerAtMs { get; set; }

    /// <summary>Returns true if changes of the key are published on this channel.</summary>
    public bool Covers(Key key) => key.Span.StartsWith(prefix) && (!IsOneKey || key.Length == prefix.Length);

    /// <summary>Returns true if a watcher can continue from the given channel ID and position.</summary>
    public bool Has(ulong channel, long place) => channel == Number && place >= _states.First && place <= Next;

    /// <summary>Discards all buffered states, because changes may have been missed.</summary>
    /// <param name="next">The new channel ID.</param>
    public void BeginAnew(ulong next)
    {
        Number = next;
        _states.BeginAt(_states.Next);
        _places.Clear();
        (Bytes, IsOpen) = (0, false);
    }

    /// <summary>Publishes the new state of a key, replacing any earlier buffered state of that key.</summary>
    /// <param name="state">The key's newest state.</param>
    /// <param name="mostBytes">The channel's size limit in bytes. The oldest states are discarded to stay within it.</param>
    public void Tell(in WatchedState state, long mostBytes)
    {
        if (_places.TryGetValue(state.Key, out var old))
        {
            Bytes -= _states[old]!.Value.BytesHeld;
            _states.Clear(old);
        }
        _places[state.Key] = _states.Next;
        _states.Add(state);
        Bytes += state.BytesHeld;
        Trim(mostBytes);
    }

    /// <summary>Discards the oldest states until the channel uses at most <paramref name="mostBytes"/> bytes.</summary>
    public void Trim(long mostBytes)
    {
        while (Bytes + _states.Count * PlaceBytes > mostBytes || _states.Count > MostPlaces)
        {
            if (_states[_states.First] is { } oldest)
            {
                Bytes -= oldest.BytesHeld;
                _places.Remove(oldest.Key);
            }
            _states.RemoveFirst();
        }
        _states.TrimExcess();
        if (_places.Capacity > 16 + 4 * _places.Count)
            _places.TrimExcess();
    }

    /// <summary>Returns the keys that were published at or after the given position.</summary>
    public HashSet<Key> KeysFrom(long place)
    {
        var keys = new HashSet<Key>();
        for (; place < Next; place++)
        {
            if (_states[place] is { } state)
                keys.Add(state.Key);
        }
        return keys;
    }

    /// <summary>Creates a response with as many states from the given position onwards as fit into one message.</summary>
    /// <param name="place">The position of the first state to return.</param>
    /// <param name="token">
    /// The current resume token, which is included only if the response reaches the end of the buffer.
    /// </param>
    public WatchAnswer Answer(long place, WatchToken token)
    {
        Invariant.That(Has(Number, place));
        var (states, bytes) = (new List<WatchedState>(), 0L);
        for (; place < Next && bytes <= MostInAnswer; place++)
        {
            if (_states[place] is not { } state)
                continue;
            states.Add(state);
            bytes += state.BytesHeld;
        }
        return new WatchAnswer(Number, place, place == Next ? token : null, Begins: false, null, states);
    }
}

/// <summary>A pending request from a watcher that is starting, or is resuming after a move from another node.</summary>
/// <param name="Asker">The watcher that sent the request.</param>
/// <param name="Token">The watcher's resume token, or null if it has none.</param>
/// <param name="After">The channel's position when the request arrived.</param>
/// <param name="Nonce">
/// The first poll nonce issued after the request arrived. A response with this nonce or a later one covers everything that the
/// member had logged by then.
/// </param>
/// <param name="SinceMs">The time at which the request arrived, in milliseconds.</param>
internal sealed record WatchOpening(Watcher Asker, WatchToken? Token, long After, ulong Nonce, long SinceMs)
{
    /// <summary>Gets or sets the keys that were unsettled when the members had responded, or null before that time.</summary>
    public List<PendingKey>? UnderWay { get; set; }
}

/// <summary>The sender of a pending watch request.</summary>
/// <param name="ReplyTo">The destination of the response, which only the hosting actor interprets.</param>
/// <param name="From">The client whose quota the request counts against.</param>
internal readonly record struct Watcher(object ReplyTo, Requester From);
