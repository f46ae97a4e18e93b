// Restores the state of a replica that has lost its store, so that the replica can vote again (see recovery in docs/protocol.md).
//
// 1. The replica requests its last known incarnation number from the other members. When a quorum has responded, it uses the
// highest number plus one.
//
// 2. The replica registers the new incarnation. A member that has synced the registration no longer counts votes of earlier
// incarnations, and starts to send its state.
//
// 3. The replica merges the state of a quorum of other members, a few shards at a time, keeping the newest version of everything.
// It votes once all shards are complete.
//
// Steps 1 and 2 must be separate round trips, because two incarnations could otherwise get the same number. Responses may be
// delayed, duplicated or lost, so OnTick retries requests. If a source member loses its own state during the recovery, its data
// becomes invalid and the transfer restarts.
//
// The data that is requested or buffered is limited in bytes. The hosting actor sends the outbox only after the next sync, which
// limits the unsynced data to one round of requests.
namespace Firecloud.Protocol;

/// <summary>The state machine for one recovery attempt of a replica that has lost its state.</summary>
internal sealed class Recovery
{
    /// <summary>
    /// The maximum size in bytes of the records that are requested or buffered. An oversized Merkle tree leaf can raise the usage
    /// to twice this limit.
    /// </summary>
    public const long MostHeld = 8 << 20;

    private const long AskAgainAfterMs = 400;
    // After this time without a response, other members are used instead, and a forced recovery stops waiting for the member.
    private const long SilentAfterMs = 2000;
    // The maximum number of times that the retry interval for state transfer requests is doubled.
    private const int MostDoublings = 3;
    private const int ShardsAtOnce = 16;

    private readonly Configuration _configuration;
    private readonly int _self;
    private readonly ulong _nonce;
    private readonly IRecordStore _store;
    private readonly Rules _rules;
    private readonly long _mostHeld;
    private readonly Lives?[] _answered; // The crash vector that each member returned for the incarnation request.
    // For each member that serves as a source of state, the incarnation to which that state belongs.
    private readonly long?[] _sources;
    private readonly bool[] _hasSent; // For each member, true if any of its state has been merged.
    // For each member, the last time at which it responded or had no request pending.
    private readonly long[] _newsMs;
    private readonly long[] _askedMs; // For each member, the time of the last retry.
    private readonly int[] _repeats; // For each member, the number of retried state transfer requests.
    private readonly List<ShardMerge> _open = []; // The shards that are being transferred, in ascending order.
    private Lives _known; // The highest incarnation of each member that any response has reported.
    private int _begun; // The number of shards whose transfer has started, which is also the index of the next shard.
    private ulong _questions;
    private long _chunkBytes; // The estimated chunk size, computed as a decaying maximum over recent chunks.
    private long _written;
    private long _nowMs;

    /// <param name="configuration">The cluster configuration.</param>
    /// <param name="self">The member index of the recovering replica.</param>
    /// <param name="random">
    /// The random source for the nonce that distinguishes responses to this recovery from responses to earlier ones.
    /// </param>
    /// <param name="store">The store that receives the recovered state.</param>
    /// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
    /// <param name="mostHeld">
    /// The buffer limit in bytes. Tests use a smaller value than the default, <see cref="MostHeld"/>.
    /// </param>
    public Recovery(
        Configuration configuration,
        int self,
        Random random,
        IRecordStore store,
        Rules? rules = null,
        long mostHeld = MostHeld
    )
    {
        (_configuration, _self, _store, _mostHeld) = (configuration, self, store, mostHeld);
        _nonce = unchecked((ulong)random.NextInt64(long.MinValue, long.MaxValue));
        _rules = rules ?? Rules.Protocol;
        var members = configuration.Members.Count;
        (_answered, _sources, _hasSent) = (new Lives?[members], new long?[members], new bool[members]);
        (_newsMs, _askedMs, _repeats) = (new long[members], new long[members], new int[members]);
        _known = new Lives(members);
        _chunkBytes = mostHeld / 8;
    }

    /// <summary>Gets the messages to send to the other members' replicas after the next sync.</summary>
    public List<(int Member, object Message)> Outbox { get; } = [];

    /// <summary>Gets the replica's new incarnation number, or 0 if it has not been determined yet.</summary>
    public long Life { get; private set; }

    public bool IsDone { get; private set; }

    /// <summary>Gets a value indicating whether <see cref="Force"/> was called, in which case data may be lost.</summary>
    public bool Forced { get; private set; }

    /// <summary>Gets the number of records written to the store so far.</summary>
    public long RecordsTaken => _written + _open.Sum(s => s.Written);

    /// <summary>
    /// Gets the approximate size in bytes of the records that are buffered until other members have sent the same tree leaves.
    /// </summary>
    public long BytesHeld => _open.Sum(s => s.BytesHeld);

    /// <summary>Starts the recovery by sending an incarnation request to every other member.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void Start(long nowMs)
    {
        _nowMs = nowMs;
        Array.Fill(_newsMs, nowMs);
        AskAgain(_ => true);
    }

    /// <summary>Retries the requests that have timed out and advances the state transfer.</summary>
    public void OnTick(long nowMs)
    {
        _nowMs = nowMs;
        if (IsDone)
            return;
        for (var member = 0; member < _sources.Length; member++)
        {
            // A member that has not responded to a retry remains silent, even if other members have taken over its shards.
            var isSilent = _newsMs[member] < _askedMs[member];
            if (_sources[member] is not null && !isSilent && !_open.Exists(s => s.Parts[member].IsAsked))
                _newsMs[member] = nowMs;
        }
        AskAgain(member => nowMs - Math.Max(_newsMs[member], _askedMs[member]) >= AskAgainAfterMs << _repeats[member]);
        if (Life > 0)
            GoOn();
    }

    public void OnAnswer(LifeAnswer answer)
    {
        if (answer.Nonce != _nonce || Life > 0 || answer.From == _self)
            return;
        Hear(answer.From, answer.Lives);
        _answered[answer.From] = answer.Lives;
        var tally = new Tally();
        for (var i = 0; i < _answered.Length; i++)
        {
            if (_answered[i] is { } lives)
                tally.Add(i, lives);
        }
        if (tally.IsQuorum(_configuration.Votes, _rules))
            BeginLife();
    }

    public void OnNoted(LifeNoted noted)
    {
        if (noted.Nonce != _nonce || IsDone || Life == 0 || noted.From == _self || noted.Promised.Count != _configuration.Shards)
            return;
        if (Hear(noted.From, noted.Lives))
            GoOn();
        if (noted.Lives[_self] < Life || _sources[noted.From] is not null || IsOutdated(noted.From, noted.Lives[noted.From]))
            return;
        _sources[noted.From] = noted.Lives[noted.From];
        for (var shard = 0; shard < noted.Promised.Count; shard++)
            _store.RaisePromised(shard, noted.Promised[shard]);
        GoOn();
    }

    public void OnChunk(StateChunk chunk)
    {
        // The crash vector of a response to an earlier request is still valid, because incarnation numbers only increase.
        if (IsDone || Life == 0 || chunk.From == _self)
            return;
        if (Hear(chunk.From, chunk.Lives))
            GoOn();
        if (_sources[chunk.From] != chunk.Lives[chunk.From] || _open.Find(s => s.Shard == chunk.Shard) is not { } shard)
            return;
        ref var part = ref shard.Parts[chunk.From];
        if (!part.IsAsked || chunk.Nonce != part.Nonce)
            return;
        if (chunk.Position == 0 && part.Position != 0)
        {
            // The sender has restarted and lost its key list, so the old position is meaningless and the shard is requested from
            // the start.
            part = default;
        }
        else if (chunk.Position == part.Position && shard.Fits(chunk))
        {
            part.IsAsked = false;
            _hasSent[chunk.From] = true;
            _chunkBytes = Math.Max(chunk.Records.Sum(r => r.Stored.Record.BytesHeld), _chunkBytes * 7 / 8);
            shard.Take(chunk, mayHold: BytesHeld < 2 * _mostHeld);
        }
        GoOn();
    }

    /// <summary>
    /// Continues the recovery with only the responding members, at the operator's request. Data that only the unresponsive
    /// members hold is lost.
    /// </summary>
    public void Force()
    {
        if (IsDone)
            return;
        Forced = true;
        if (Life == 0)
            BeginLife();
        GoOn();
    }

    /// <summary>Gets a bit mask of the other members that have responded recently. Bit i represents member i.</summary>
    public uint Answering => Mask(i => _nowMs - _newsMs[i] < SilentAfterMs);

    /// <summary>
    /// Returns a human-readable description of the progress and of the members that the recovery is waiting for.
    /// </summary>
    /// <param name="name">A function that returns the display name of a member index.</param>
    public string Progress(Func<int, string> name)
    {
        var ready = Mask(i => Life == 0 ? _answered[i] is not null : _sources[i] is not null);
        var votes = _configuration.Votes;
        var silent = string.Join(
            ", ",
            Enumerable.Range(0, votes.Members).Where(i => i != _self && (ready >> i & 1) == 0).Select(name)
        );
        var state = $"Recovering: {RecordsTaken} records copied, {_begun - _open.Count} of {_configuration.Shards} shards complete.";
        return Forced || votes.IsQuorum(ready)
            ? state
            : $"{state} Recovery needs the state of other members with {votes.Quorum} votes. Unresponsive or without state: {silent}. "
                + "Restart those members, or discard the data that only they hold with 'firecloud recover --force'.";
    }

    private void BeginLife()
    {
        Life = _rules.LifeAfter(_known[_self], _configuration.Epoch);
        AskAgain(_ => true);
    }

    // Merges a received crash vector and returns true if the state transfer must restart.
    //
    // The state that a member has sent becomes invalid once a later incarnation of that member is known, because it may contain a
    // value that all other members have since deleted and purged.
    //
    // All received state becomes invalid if an abandoned recovery registered a higher incarnation than this one. A quorum must
    // register the incarnation that votes, because the next recovery could otherwise reuse its number and make the two
    // indistinguishable.
    private bool Hear(int from, Lives lives)
    {
        _newsMs[from] = _nowMs;
        _known = _known.Merged(lives);
        var (isVoid, isPassed) = (false, Life > 0 && _known[_self] > Life);
        for (var i = 0; i < _sources.Length; i++)
        {
            if (_sources[i] is not { } life || !(isPassed || IsOutdated(i, life)))
                continue;
            _sources[i] = null;
            foreach (var shard in _open)
                shard.Parts[i] = default;
            isVoid |= _hasSent[i];
        }
        if (isPassed)
            BeginLife();
        if (!isVoid)
            return false;
        _open.Clear();
        (_begun, _written) = (0, 0);
        Array.Clear(_hasSent);
        return true;
    }

    private bool IsOutdated(int member, long life) => _rules.IsOutdated(_known[member], life);

    private void AskAgain(Func<int, bool> whom)
    {
        for (var member = 0; member < _sources.Length; member++)
        {
            if (member == _self || !whom(member))
                continue;
            _askedMs[member] = _nowMs;
            if (Life == 0)
                Outbox.Add((member, new LifeQuestion(_self, _nonce)));
            else if (_sources[member] is null)
                Outbox.Add((member, new LifeAnnouncement(_self, _nonce, Life)));
            else
                AskForRecordsAgain(member);
        }
    }

    // The retry interval grows exponentially. If every interval were shorter than the response time, each response would be
    // superseded by a retry before it arrived.
    private void AskForRecordsAgain(int member)
    {
        _repeats[member] = Math.Min(_repeats[member] + 1, MostDoublings);
        foreach (var shard in _open.Where(s => s.Parts[member].IsAsked))
            Ask(member, shard);
    }

    // Writes the completed tree leaves and requests more data. Several shards are transferred concurrently, because each request
    // waits for a round trip and a sync.
    private void GoOn()
    {
        do
        {
            while (_open.Count < ShardsAtOnce && _begun < _configuration.Shards)
                _open.Add(new ShardMerge(_begun++, _configuration, _store, _rules));
            foreach (var shard in _open)
                shard.Decide(IsEnough);
            _written += _open.Where(s => s.IsWhole).Sum(s => s.Written);
        } while (_open.RemoveAll(s => s.IsWhole) > 0);
        if (_open.Count == 0)
            Finish();
        else
            AskForMore();
    }

    // When the buffer is full, no more data is requested from members that are ahead. The next leaf of the first shard is always
    // requested, so that the recovery cannot stall.
    private void AskForMore()
    {
        var bytes = BytesHeld + _open.Sum(s => s.Parts.Count(p => p.IsAsked)) * _chunkBytes;
        foreach (var shard in _open)
        {
            var senders = Senders(shard.Shard);
            for (var member = 0; member < _sources.Length; member++)
            {
                ref var part = ref shard.Parts[member];
                if ((senders >> member & 1) == 0 || part.IsAsked || part.Leaf == HashTree.Leaves)
                    continue;
                if (bytes + _chunkBytes > _mostHeld && !(shard == _open[0] && shard.Needs(member)))
                    continue;
                part.IsAsked = true;
                bytes += _chunkBytes;
                Ask(member, shard);
            }
        }
    }

    // Selects a minimal quorum of senders, which rotates by shard to spread the load. A member that ignores retries is replaced
    // only after a delay, because its replacement must send the shard from the start.
    private uint Senders(int shard)
    {
        var all = Mask(i => _sources[i] is not null);
        var chosen = all & Mask(i => _newsMs[i] >= _askedMs[i] || _nowMs - _newsMs[i] < SilentAfterMs);
        if (!_rules.IsQuorum(_configuration.Votes, chosen))
            return all;
        for (var i = 0; i < _sources.Length; i++)
        {
            var without = chosen & ~(1u << (shard + i) % _sources.Length);
            if (_rules.IsQuorum(_configuration.Votes, without))
                chosen = without;
        }
        return chosen;
    }

    // A request for position 0 makes the sender create a new key list, to which later positions refer. Each such request
    // therefore gets a new nonce.
    private void Ask(int member, ShardMerge shard)
    {
        ref var part = ref shard.Parts[member];
        if (part.Position == 0)
            part.Nonce = _nonce + ++_questions;
        Outbox.Add((member, new StateQuestion(_self, part.Nonce, shard.Shard, part.Position)));
    }

    private bool IsEnough(uint members) =>
        _rules.IsQuorum(_configuration.Votes, members) || (Forced && (Answering & ~members) == 0);

    private void Finish()
    {
        _store.Lives = _store.Lives.Merged(_known).Raised(_self, Life);
        IsDone = true;
    }

    private uint Mask(Func<int, bool> which)
    {
        var mask = 0u;
        for (var i = 0; i < _sources.Length; i++)
        {
            if (i != _self && which(i))
                mask |= 1u << i;
        }
        return mask;
    }
}
