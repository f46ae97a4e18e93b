// Notifies the watchers on one node of changed keys (see watches in docs/protocol.md).
//
// The hub polls the change logs of all members. A log entry is only a hint, so the hub reads the key with a normal get and
// publishes the result. Watchers therefore see only chosen values, in order for each key, regardless of which node owns the
// shard.
//
// A watcher starts by reading its keys from a quorum. A write that this read did not return is logged later by each member of
// that quorum. Quorums intersect, so the hub receives the write from any quorum of members whose logs it has polled without
// missing entries since the read (the watch quorum). If no such quorum remains, all watchers receive a gap event and read their
// keys again.
//
// Watch requests and log pages may be delayed, duplicated or lost, but each get has exactly one result. The hosting actor drains
// the output lists after each input.
namespace Firecloud.Protocol;

/// <summary>The limits for the watches on one node.</summary>
/// <param name="Bytes">The maximum total size of the key states that are buffered for watchers, in bytes.</param>
internal sealed record WatchLimits(long Bytes)
{
    /// <summary>Gets the maximum length of a prefix in bytes, which equals the maximum key length.</summary>
    public int Prefix { get; init; } = 1024;

    /// <summary>Gets the maximum number of concurrently pending watch requests.</summary>
    public int Watchers { get; init; } = 16 * 1024;

    /// <summary>Gets the maximum number of distinct keys and prefixes that can be watched concurrently.</summary>
    public int Channels { get; init; } = 1024;

    /// <summary>
    /// Gets the maximum number of changed keys that are waiting to be read. If the limit is exceeded, watchers receive a gap
    /// event.
    /// </summary>
    public int Pending { get; init; } = 128 * 1024;

    /// <summary>Gets the maximum number of concurrent reads of changed keys.</summary>
    public int Gets { get; init; } = 512;
}

/// <summary>Polls the members' change logs and notifies watchers, for as long as the node has any watchers.</summary>
/// <param name="configuration">The cluster configuration.</param>
/// <param name="self">The member index of the local node.</param>
/// <param name="limits">The node's watch limits.</param>
/// <param name="random">The random source for channel IDs.</param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
internal sealed class WatchHub(Configuration configuration, int self, WatchLimits limits, Random random, Rules? rules = null)
{
    private const long SilentMs = 3000; // A healthy member responds to a poll within half of this time.
    private const long AnswerAfterMs = 2000;
    // The delay before the next poll of a member whose last response contained only unwatched keys.
    private const long RestMs = 20;
    // The number of reads of one key that use a short exponential backoff. Later retries run on the regular tick.
    private const int QuickTries = 8;
    private const long PauseMs = 5; // The minimum interval between two responses to one watcher.
    // The interval between responses grows by 1 ms for this many waiting watchers.
    private const int WatchersPerMs = 20;
    // The time that a starting watcher waits for all reachable members before it continues with only a quorum.
    private const long AnswerMs = 200;
    private const long SettleMs = 1000;

    // The time for which the hub keeps polling a key that has no record, measured from the key's latest log entry.
    private const long PollAbsentMs = 5000;
    private const int MostTold = 64 * 1024;
    private const int MostMissed = 1 << 20; // The maximum total size of the missed keys in one response.

    private readonly Rules _rules = rules ?? Rules.Protocol;
    private readonly ChangeFeed[] _feeds = [.. Enumerable.Range(0, Votes.MaxMembers).Select(_ => new ChangeFeed())];
    private readonly WatchChannels _channels = new(limits);
    private readonly Dictionary<Key, PendingKey> _pending = [];
    private readonly Queue<PendingKey> _toGet = new();
    private readonly Dictionary<Key, Told> _told = [];
    private readonly Ring<Key> _toldOrder = new();
    private Configuration _configuration = configuration;
    // The first watcher's resume token, which gives the start position for each log that has not been polled yet.
    private WatchToken? _firstToken;
    private uint _reachable;
    private ulong _nonce;
    private int _getting;
    private long _beganMs = -1;
    private long? _refusedMs; // The time since which every read has failed, or null if the last read succeeded.

    /// <summary>Gets the change log poll requests to send to members.</summary>
    public List<(int Member, ChangesQuestion Question)> Questions { get; } = [];

    /// <summary>Gets the keys that the hosting actor must read. Each result must be passed to <see cref="OnGot"/>.</summary>
    public List<Key> Gets { get; } = [];

    /// <summary>
    /// Gets the responses to send to watchers. Each is a <see cref="WatchAnswer"/> or a rejection. Watchers at the same position
    /// share one response object.
    /// </summary>
    public List<(object Asker, object Answer)> Answers => _channels.Answers;

    /// <summary>Gets a value indicating whether the node has no watchers.</summary>
    public bool IsIdle => _beganMs < 0;

    /// <summary>
    /// Gets a value indicating whether work is due within milliseconds, so that the hosting actor should tick more often.
    /// </summary>
    public bool IsBusy =>
        _pending.Values.Any(p => p.Tries <= QuickTries)
        || Members(f => f.RestsUntilMs is not null) != 0
        || _channels.All.Any(c => c.Openings.Count > 0 || c.Waiting.Exists(w => w.Question.After < c.Next));

    private Votes Votes => _configuration.Votes;

    private uint Counting => Members(f => f.Counts);

    private bool HasWatchers => _channels.All.Any(c => c.IsOpen);

    /// <summary>Switches to a new cluster configuration and resets the feeds of the member slots that have changed.</summary>
    public void Adopt(Configuration next, long nowMs)
    {
        for (var i = 0; i < _feeds.Length; i++)
        {
            var stays =
                i < next.Members.Count && i < _configuration.Members.Count && next.Members[i] == _configuration.Members[i];
            if (!stays)
                _feeds[i] = new ChangeFeed();
            _feeds[i].AskedMs = null;
        }
        _configuration = next;
        if (!IsIdle)
            Check(nowMs);
    }

    /// <summary>Sets the bit mask of the reachable members. Bit i represents member i.</summary>
    public void SetReachable(uint members)
    {
        for (var i = 0; i < _feeds.Length; i++)
        {
            if (((members & ~_reachable) >> i & 1) != 0)
                // A request that was sent before the member became reachable may have been lost.
                _feeds[i].AskedMs = null;
        }
        _reachable = members;
    }

    /// <summary>Handles a request that starts or continues a watch.</summary>
    public void OnQuestion(WatchQuestion question, object replyTo, long nowMs, Requester from = default)
    {
        var asker = new Watcher(replyTo, from);
        if (!_channels.Admit(question, asker, nowMs))
            return;
        var channel = _channels.Find(question);
        if (IsIdle)
            (_beganMs, _firstToken) = (nowMs, question.Token);
        if (channel is null)
        {
            channel = new WatchChannel(question.Prefix, DrawNumber()) { IsOneKey = question.IsOneKey, OpenedBy = from };
            _channels.Add(channel);
            LookBack(channel);
        }
        channel.AskedMs = nowMs;
        if (channel.Has(question.Channel, question.After))
            channel.Waiting.Add((asker, question, nowMs));
        else
            Open(channel, asker, question.Token, nowMs);
    }

    /// <summary>Handles a page of a member's change log.</summary>
    public void OnChanges(ChangesAnswer answer, long nowMs)
    {
        if (IsIdle || answer.From >= _configuration.Members.Count)
            return;
        var feed = _feeds[answer.From];
        (feed.AskedMs, feed.HeardMs) = (null, nowMs);
        var known = feed.Next - answer.After;
        if (feed.Log != answer.Log || known < 0)
        {
            feed.Counts = _rules.CountsAfterHole(!HasWatchers || CoversWatch(answer, nowMs), Votes, Counting);
            feed.Begin(answer.Log, answer.After);
            known = 0;
            Check(nowMs);
        }
        foreach (var change in answer.Changes.Skip((int)Math.Min(known, int.MaxValue)))
            Consider(feed, feed.Add(change), change);
        // The next poll is delayed, because an idle watcher would otherwise add eight messages to every batch of unrelated
        // writes.
        if (answer is { IsAll: true, Changes.Count: > 0 } && !answer.Changes.Any(c => _channels.Has(c.Key)))
            feed.RestsUntilMs = nowMs + RestMs;
        if (answer.IsAll)
            feed.AnsweredNonce = Math.Max(feed.AnsweredNonce, answer.Nonce);
        if (_pending.Count <= limits.Pending)
            return;
        foreach (var pending in _pending.Values)
            pending.IsSettled = true;
        _pending.Clear();
        _toGet.Clear();
        BeginAnew(nowMs);
    }

    // Returns true if a member's first log page reaches back to the time at which the watchers started. The first page can arrive
    // after that time, and the member counts towards the watch quorum only if no entry in between is missing.
    private bool CoversWatch(ChangesAnswer page, long nowMs) =>
        (page.After == 0 && nowMs - page.AgeMs <= _beganMs)
        || _firstToken?.Places.Contains(new LogPlace(page.From, page.Log, page.After)) == true;

    /// <summary>Handles the result of a read of a changed key, whether the read succeeded or failed.</summary>
    public void OnGot(Key key, in OperationResult result, long nowMs)
    {
        _getting--;
        if (!_pending.TryGetValue(key, out var pending))
            return;
        pending.IsAsked = false;
        _refusedMs = result.Kind == ResultKind.Done ? null : _refusedMs ?? nowMs;
        if (result.Kind == ResultKind.Done)
        {
            // If a logged key has no record, either its tombstone was purged or its first write is not chosen yet. The hub cannot
            // distinguish these cases, so it stops polling the key after PollAbsentMs. No change is lost: if the write is chosen
            // later, another member logs it, and that entry makes the hub read the key again.
            var isGone = result.Chosen.IsNone && pending.ReadStartedMs - pending.LastEntryMs >= PollAbsentMs;
            var isSettled = isGone || _rules.IsSettled(result.Chosen, pending.Newest);
            Tell(key, _rules.WatchTells(result, pending.Newest), isGone);
            if (isSettled)
            {
                pending.IsSettled = true;
                _pending.Remove(key);
                var told = _told[key];
                _told[key] = isGone ? told with { Abandoned = pending.Newest } : told with { Chosen = result.Chosen };
                return;
            }
        }
        if (pending.IsRaised)
        {
            pending.IsRaised = false;
            Get(pending);
        }
        else
            pending.RetryAtMs = nowMs + Math.Min(500, 2L << Math.Min(pending.Tries++, QuickTries));
    }

    /// <summary>Removes idle channels and retries the reads that are due.</summary>
    public void OnTick(long nowMs)
    {
        if (IsIdle)
            return;
        _channels.ForgetUnused(nowMs);
        if (_channels.All.Count == 0)
        {
            End();
            return;
        }
        foreach (var feed in _feeds)
            feed.Tidy();
        foreach (var pending in _pending.Values)
        {
            if (!pending.IsAsked && pending.RetryAtMs <= nowMs)
                Get(pending);
        }
    }

    /// <summary>Fills the output lists with the reads, poll requests and responses that are due.</summary>
    public void Flush(long nowMs)
    {
        if (IsIdle)
            return;
        while (_getting < limits.Gets && _toGet.TryDequeue(out var pending))
        {
            _getting++;
            pending.ReadStartedMs = nowMs;
            Gets.Add(pending.Key);
        }
        Ask(nowMs);
        var heard = Members(f => nowMs - f.HeardMs < SilentMs);
        // Watchers must restart if the responding members without missing entries are no longer a quorum. A restarted member
        // counts only for watchers that started after it, and an unresponsive member does not count at all.
        if (Votes.IsQuorum(heard) && !_rules.MayGoOn(Votes, Counting & heard))
            BeginAnew(nowMs);
        var isCutOff = (nowMs - _beganMs >= SilentMs && !Votes.IsQuorum(heard)) || nowMs - _refusedMs >= SilentMs;
        foreach (var channel in _channels.All)
        {
            if (isCutOff)
                Refuse(channel, heard);
            else
                Answer(channel, nowMs);
        }
    }

    private void Ask(long nowMs)
    {
        for (var i = 0; i < _configuration.Members.Count; i++)
        {
            var feed = _feeds[i];
            if (nowMs < feed.RestsUntilMs)
                continue;
            feed.RestsUntilMs = null;
            if ((_reachable >> i & 1) == 0 || nowMs - feed.AskedMs < SilentMs)
                continue;
            feed.AskedMs = nowMs;
            var begin = _firstToken?.Places.FirstOrDefault(p => p.Member == i) ?? default;
            var (log, next) = feed.Log == 0 ? (begin.Log, begin.Next) : (feed.Log, feed.Next);
            var isWaitedFor = _channels.All.Any(c => c.Openings.Exists(o => o.Nonce > feed.AnsweredNonce));
            Questions.Add((i, new ChangesQuestion(self, _configuration.Epoch, log, next, ++_nonce, isWaitedFor)));
        }
    }

    // A new channel replays the recent log entries, because a write that is in flight may be chosen after the watcher has
    // started.
    private void LookBack(WatchChannel channel)
    {
        foreach (var feed in _feeds)
        {
            foreach (var (place, change) in feed.From(feed.Next - _rules.LookBack))
            {
                if (channel.Covers(change.Key) && change.Version > _told.GetValueOrDefault(change.Key).Abandoned)
                    Consider(feed, place, change);
            }
        }
    }

    private void Open(WatchChannel channel, Watcher asker, WatchToken? token, long nowMs)
    {
        channel.Openings.Add(new WatchOpening(asker, token, channel.Next, _nonce + 1, nowMs));
        foreach (var feed in _feeds)
            feed.AskedMs = null; // Force a new poll, which requests an immediate response.
    }

    private void Consider(ChangeFeed feed, long place, in Change change)
    {
        // Entries from members outside the watch quorum are ignored. The members in the quorum together log every change, and the
        // log of a restarted member would only add old changes copied by anti-entropy.
        if (!feed.Counts || ReservedKeys.Contains(change.Key) || !_channels.Has(change.Key))
            return;
        if (_told.TryGetValue(change.Key, out var told) && _rules.ReportedUpTo(told.Chosen, told.Abandoned) >= change.Version)
            return;
        if (!_pending.TryGetValue(change.Key, out var pending))
            _pending[change.Key] = pending = new PendingKey(change.Key);
        if (change.Version > pending.Newest)
            (pending.Newest, pending.IsRaised, pending.Tries) = (change.Version, pending.IsAsked, 0);
        pending.LastEntryMs = Math.Max(pending.LastEntryMs, feed.HeardMs);
        feed.Open(place, pending);
        if (!pending.IsAsked)
            Get(pending);
    }

    private void Get(PendingKey pending)
    {
        pending.IsAsked = true;
        _toGet.Enqueue(pending);
    }

    private void Tell(Key key, in OperationResult result, bool isGone)
    {
        var isThere = result.Value is not null;
        var version = isThere ? result.Version : result.Chosen;
        var isKnown = _told.TryGetValue(key, out var told);
        if (isKnown && told.IsThere == isThere && told.Version == version && !isGone)
            return;
        if (!version.IsNone && version < told.Version)
            return;
        if (!isKnown)
        {
            _toldOrder.Add(key);
            if (_toldOrder.Count > MostTold)
            {
                _told.Remove(_toldOrder[_toldOrder.First]);
                _toldOrder.RemoveFirst();
            }
        }
        _told[key] = told with { Version = version, IsThere = isThere };
        var value = result.Value?.Length <= WatchedState.MostValue ? result.Value : null;
        var state = new WatchedState(key, version, isThere, value, result.ExpiresAt);
        _channels.Tell(state);
    }

    // Restarts all watchers if the members without missing log entries no longer form a quorum.
    private void Check(long nowMs)
    {
        if (HasWatchers && !_rules.MayGoOn(Votes, Counting))
            BeginAnew(nowMs);
    }

    // Restarts all watchers, because changes may have been missed. Every member whose log is being polled counts towards the
    // watch quorum again.
    private void BeginAnew(long nowMs)
    {
        _beganMs = nowMs;
        foreach (var feed in _feeds)
            feed.Counts = feed.Log != 0;
        foreach (var channel in _channels.All)
        {
            channel.BeginAnew(DrawNumber());
            foreach (var (asker, question, _) in channel.Waiting)
                Open(channel, asker, question.Token, nowMs);
            channel.Waiting.Clear();
        }
    }

    private void Answer(WatchChannel channel, long nowMs)
    {
        Begin(channel, nowMs);
        if (nowMs < channel.AnswerAtMs)
            return;
        Dictionary<long, WatchAnswer>? answers = null;
        var (waiting, kept) = (channel.Waiting, 0);
        for (var i = 0; i < waiting.Count; i++)
        {
            var (asker, question, since) = waiting[i];
            if (question.After == channel.Next && nowMs - since < AnswerAfterMs)
                waiting[kept++] = waiting[i];
            else if (!channel.Has(question.Channel, question.After))
                // The watcher's position is no longer buffered, so the watcher must restart from its token.
                Open(channel, asker, question.Token, nowMs);
            else
            {
                if (!(answers ??= []).TryGetValue(question.After, out var answer))
                    answers[question.After] = answer = channel.Answer(question.After, Token());
                _channels.Reply(asker, answer);
            }
        }
        if (answers is not null)
            channel.AnswerAtMs = nowMs + PauseMs + waiting.Count / WatchersPerMs;
        waiting.RemoveRange(kept, waiting.Count - kept);
    }

    private void Begin(WatchChannel channel, long nowMs)
    {
        foreach (var opening in channel.Openings.ToArray())
        {
            var answered = Members(f => f.AnsweredNonce >= opening.Nonce && nowMs - f.HeardMs < SilentMs);
            if (!_rules.MayGoOn(Votes, answered & Counting))
                continue;
            // The hub waits briefly for all reachable members, because a token that covers more members survives more failures.
            var waitedMs = nowMs - opening.SinceMs;
            if ((_reachable & ~answered) != 0 && waitedMs < AnswerMs)
                continue;
            // Earlier writes are published before the watcher starts, so that the watcher does not mistake them for new changes.
            opening.UnderWay ??= [.. _pending.Values.Where(p => channel.Covers(p.Key))];
            if (opening.UnderWay.Exists(p => !p.IsSettled) && waitedMs < SettleMs)
                continue;
            channel.IsOpen = true;
            channel.Openings.Remove(opening);
            var missed = opening.Token is null ? null : Missed(channel, opening, answered & Counting);
            _channels.Reply(opening.Asker, new WatchAnswer(channel.Number, channel.Next, Token(), Begins: true, missed, []));
        }
    }

    // Returns the keys that may have changed since the watcher's resume token, or null if they cannot be determined. The result
    // combines the logs of a quorum with the keys published since the request arrived, which may have come from other members.
    private List<Key>? Missed(WatchChannel channel, WatchOpening opening, uint answered)
    {
        var (covered, keys) = (0u, channel.Has(channel.Number, opening.After) ? channel.KeysFrom(opening.After) : null);
        if (keys is null)
            return null;
        // Unsettled keys are included, because a read that started before the watcher arrived may publish an older state than the
        // watcher has seen. The watcher can detect that only if it reads the key itself.
        keys.UnionWith(opening.UnderWay!.Where(p => !p.IsSettled).Select(p => p.Key));
        foreach (var place in opening.Token!.Places.Where(p => (answered >> p.Member & 1) != 0))
        {
            var feed = _feeds[place.Member];
            if (!_rules.IsSameLog(place.Log, feed.Log) || !feed.HasFrom(place.Next))
                continue;
            covered |= 1u << place.Member;
            foreach (var (_, change) in feed.From(place.Next))
            {
                if (channel.Covers(change.Key) && !ReservedKeys.Contains(change.Key))
                    keys.Add(change.Key);
            }
        }
        return Votes.IsQuorum(covered) && keys.Sum(k => k.Length + 20L) <= MostMissed ? [.. keys] : null;
    }

    private void Refuse(WatchChannel channel, uint heard) =>
        _channels.Refuse(
            channel,
            $"This node cannot track changes. It receives change logs from members with {Votes.Of(heard)} votes ({Votes.Quorum} are required), or its reads are failing. Use another node."
        );

    private WatchToken Token()
    {
        var places = new List<LogPlace>();
        for (var i = 0; i < _configuration.Members.Count; i++)
        {
            if (_feeds[i] is { Counts: true } feed)
                places.Add(new LogPlace(i, feed.Log, _rules.Known(feed)));
        }
        return new WatchToken(places);
    }

    private void End()
    {
        for (var i = 0; i < _feeds.Length; i++)
            _feeds[i] = new ChangeFeed();
        _pending.Clear();
        _toGet.Clear();
        _told.Clear();
        _toldOrder.BeginAt(0);
        (_beganMs, _firstToken, _refusedMs) = (-1, null, null);
    }

    private uint Members(Predicate<ChangeFeed> which)
    {
        var members = 0u;
        for (var i = 0; i < _configuration.Members.Count; i++)
            members |= which(_feeds[i]) ? 1u << i : 0;
        return members;
    }

    private ulong DrawNumber() => (ulong)random.NextInt64(1, long.MaxValue);

    /// <summary>The state of a key that was last published to watchers.</summary>
    /// <param name="Chosen">The version of the last record read. Log entries up to this version are settled.</param>
    /// <param name="Abandoned">
    /// The newest logged version for which the hub stopped polling. That version may still be chosen.
    /// </param>
    /// <param name="Version">The version of the value, or of the write that deleted the value.</param>
    /// <param name="IsThere">True if the key had a value.</param>
    private readonly record struct Told(EntryVersion Chosen, EntryVersion Abandoned, EntryVersion Version, bool IsThere);
}
