namespace Firecloud.Protocol;

/// <summary>
/// What was told lately of the keys with one prefix: the newest state of each, in order. Whoever reads slowly misses states
/// between, and whoever reads too slowly finds that something he needs is gone.
/// </summary>
/// <param name="prefix">With which its keys begin.</param>
/// <param name="number">Random, not 0.</param>
internal sealed class WatchChannel(byte[] prefix, ulong number)
{
    private const int MostInAnswer = 48 * 1024; // bytes

    private const int MostPlaces = 100_000;
    private const int PlaceBytes = 200; // also of one whose state is gone; the ring is half empty on average

    private readonly Ring<WatchedState?> _states = new(); // null where a newer state of the key has followed
    private readonly Dictionary<Key, long> _places = [];
    public byte[] Prefix => prefix;

    /// <summary>See <see cref="WatchQuestion.IsOneKey"/>.</summary>
    public bool IsOneKey { get; init; }

    /// <summary>Who asked for it first: it takes a place of his share.</summary>
    public Requester OpenedBy { get; init; }

    public ulong Number { get; private set; } = number;

    /// <summary>The place of the next state.</summary>
    public long Next => _states.Next;

    public long Bytes { get; private set; }

    /// <summary>Who waits for the next state.</summary>
    public List<(Watcher Asker, WatchQuestion Question, long SinceMs)> Waiting { get; } = [];

    /// <summary>Who begins here.</summary>
    public List<WatchOpening> Openings { get; } = [];

    /// <summary>Somebody has begun here, and rests on nothing being missed.</summary>
    public bool IsOpen { get; set; }

    /// <summary>No question waits here.</summary>
    public bool IsUnused => Waiting.Count + Openings.Count == 0;

    /// <summary>When somebody asked last.</summary>
    public long AskedMs { get; set; }

    /// <summary>Answers wait until then, so that those who are many get more at a time.</summary>
    public long AnswerAtMs { get; set; }

    /// <summary>Whether a key is told here.</summary>
    public bool Covers(Key key) => key.Span.StartsWith(prefix) && (!IsOneKey || key.Length == prefix.Length);

    /// <summary>Somebody who has read up to a place can go on.</summary>
    public bool Has(ulong channel, long place) => channel == Number && place >= _states.First && place <= Next;

    /// <summary>Forgets everything: something was missed.</summary>
    /// <param name="next">Its number from now on.</param>
    public void BeginAnew(ulong next)
    {
        Number = next;
        _states.BeginAt(_states.Next);
        _places.Clear();
        (Bytes, IsOpen) = (0, false);
    }

    /// <summary>A key has changed.</summary>
    /// <param name="state">Its newest state.</param>
    /// <param name="mostBytes">More is forgotten.</param>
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

    /// <summary>Forgets the oldest states until it takes no more than so many bytes.</summary>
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

    /// <summary>The keys that were told from a place on.</summary>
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

    /// <summary>What there is from a place on, as much as fits in one answer.</summary>
    /// <param name="place">The place.</param>
    /// <param name="token">How far everything is told now.</param>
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

/// <summary>Somebody who begins, or comes from another node.</summary>
/// <param name="Asker">Who.</param>
/// <param name="Token">What he knows; null for nothing.</param>
/// <param name="After">The place in the channel when he came.</param>
/// <param name="Nonce">What members had accepted when he came is known once they have answered questions from this one on.</param>
/// <param name="SinceMs">When he came.</param>
internal sealed record WatchOpening(Watcher Asker, WatchToken? Token, long After, ulong Nonce, long SinceMs)
{
    /// <summary>Keys that were under way when the members had answered; null before that.</summary>
    public List<PendingKey>? UnderWay { get; set; }
}

/// <summary>Somebody whose question waits.</summary>
/// <param name="ReplyTo">Where the answer goes; the driver's affair.</param>
/// <param name="From">Whose share it takes.</param>
internal readonly record struct Watcher(object ReplyTo, Requester From);
