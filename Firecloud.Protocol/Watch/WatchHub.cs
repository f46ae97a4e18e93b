// WatchHub.cs - tells who watches keys at one node what has changed (protocol.md section 12).
//
// HOW       It follows the logs of all members. An entry is only a hint: the key is got, as any client gets it, and what that
//           returns is told. So only chosen values are told, in their order for each key, whoever owns the shard.
// COMPLETE  A watcher starts by reading its keys from a quorum. A write that this read did not return is logged later by each
//           member of that quorum. Quorums intersect, so the hub receives the write from any quorum of members whose logs it
//           has followed without losing entries since the read (the watch quorum). If no such quorum remains, all watchers
//           receive a gap and read their keys again.
// INPUTS    questions of watchers, pieces of logs, results of gets, ticks. Each may come late, twice or never, but for results.
// OUTPUTS   Questions to members, Gets, Answers: the driver takes them after each input.
namespace Firecloud.Protocol;

/// <summary>Bounds of one node's watchers.</summary>
/// <param name="Bytes">Of states that are kept for them.</param>
internal sealed record WatchLimits(long Bytes)
{
    /// <summary>Bytes of a prefix: as long as a key may be.</summary>
    public int Prefix { get; init; } = 1024;

    /// <summary>Questions that wait at one time.</summary>
    public int Watchers { get; init; } = 16 * 1024;

    /// <summary>Different keys and prefixes at one time.</summary>
    public int Channels { get; init; } = 1024;

    /// <summary>Keys under way; more are a gap.</summary>
    public int Pending { get; init; } = 128 * 1024;

    /// <summary>Gets at one time.</summary>
    public int Gets { get; init; } = 512;
}

/// <summary>Follows the members' logs for as long as somebody watches.</summary>
/// <param name="configuration">The cluster.</param>
/// <param name="self">This node's member index.</param>
/// <param name="limits">Bounds.</param>
/// <param name="random">For the numbers of channels.</param>
/// <param name="rules">For tests; the protocol's where null.</param>
internal sealed class WatchHub(Configuration configuration, int self, WatchLimits limits, Random random, Rules? rules = null)
{
    private const long SilentMs = 3000; // a member answers within half of it
    private const long AnswerAfterMs = 2000;
    private const long RestMs = 20; // before a member is asked again that has told only of keys that nobody watches
    private const int QuickTries = 8; // gets of one key, each after twice the time; further ones go with the ticks
    private const long PauseMs = 5; // between two answers to one watcher
    private const int WatchersPerMs = 20; // more of them wait longer
    private const long AnswerMs = 200; // that members in reach have, before somebody begins without them
    private const long SettleMs = 1000;

    // How long the hub keeps polling a key that has no record, measured from the key's latest log entry.
    private const long PollAbsentMs = 5000;
    private const int MostTold = 64 * 1024;
    private const int MostMissed = 1 << 20; // bytes of keys in one answer

    private readonly Rules _rules = rules ?? Rules.Protocol;
    private readonly ChangeFeed[] _feeds = [.. Enumerable.Range(0, Votes.MaxMembers).Select(_ => new ChangeFeed())];
    private readonly WatchChannels _channels = new(limits);
    private readonly Dictionary<Key, PendingKey> _pending = [];
    private readonly Queue<PendingKey> _toGet = new();
    private readonly Dictionary<Key, Told> _told = [];
    private readonly Ring<Key> _toldOrder = new();
    private Configuration _configuration = configuration;
    private WatchToken? _firstToken; // from where members are followed that are not yet
    private uint _reachable;
    private ulong _nonce;
    private int _getting;
    private long _beganMs = -1;
    private long? _refusedMs; // since when no key could be read

    /// <summary>Questions to members.</summary>
    public List<(int Member, ChangesQuestion Question)> Questions { get; } = [];

    /// <summary>Keys to be got; each result comes to <see cref="OnGot"/>.</summary>
    public List<Key> Gets { get; } = [];

    /// <summary>Answers to watchers: a <see cref="WatchAnswer"/>, the same object for those who are told the same, or a refusal.</summary>
    public List<(object Asker, object Answer)> Answers => _channels.Answers;

    /// <summary>Nobody watches.</summary>
    public bool IsIdle => _beganMs < 0;

    /// <summary>Something waits for a time that is milliseconds away.</summary>
    public bool IsBusy =>
        _pending.Values.Any(p => p.Tries <= QuickTries)
        || Members(f => f.RestsUntilMs is not null) != 0
        || _channels.All.Any(c => c.Openings.Count > 0 || c.Waiting.Exists(w => w.Question.After < c.Next));

    private Votes Votes => _configuration.Votes;

    private uint Counting => Members(f => f.Counts);

    private bool HasWatchers => _channels.All.Any(c => c.IsOpen);

    /// <summary>The cluster has decided anew of its members.</summary>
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

    /// <summary>Members that can be asked. Bit i is member i.</summary>
    public void SetReachable(uint members)
    {
        for (var i = 0; i < _feeds.Length; i++)
        {
            if (((members & ~_reachable) >> i & 1) != 0)
                _feeds[i].AskedMs = null; // what was under way may be lost
        }
        _reachable = members;
    }

    /// <summary>Somebody watches, or goes on.</summary>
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

    /// <summary>A member has answered.</summary>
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
        // Else one idle watcher would cost each batch of others' writes eight more messages.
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

    /// <summary>A key was read, or could not be.</summary>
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

    /// <summary>Time passes.</summary>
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

    /// <summary>Fills the outputs with what the inputs since the last call have led to.</summary>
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
        // Members that have started since count only for who begins after them, and those that are silent cover nobody's hole.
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

    // What is under way may be decided only after somebody has begun here.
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
            feed.AskedMs = null; // ask again, for an answer at once
    }

    private void Consider(ChangeFeed feed, long place, in Change change)
    {
        // Ignore entries from members that do not count towards the watch quorum. The members that count log every change between
        // them, and the log of a restarted member would only add old changes that it copies by anti-entropy.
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

    // Some member is not followed any more as it was.
    private void Check(long nowMs)
    {
        if (HasWatchers && !_rules.MayGoOn(Votes, Counting))
            BeginAnew(nowMs);
    }

    // Something may have been missed: everybody begins again, and so do the members that are followed.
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
                Open(channel, asker, question.Token, nowMs); // more has changed while he waited than is kept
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
            // The more members a token names, the more may die before it is of no use.
            var waitedMs = nowMs - opening.SinceMs;
            if ((_reachable & ~answered) != 0 && waitedMs < AnswerMs)
                continue;
            // What was written before is told before he begins, or he would take it for a change.
            opening.UnderWay ??= [.. _pending.Values.Where(p => channel.Covers(p.Key))];
            if (opening.UnderWay.Exists(p => !p.IsSettled) && waitedMs < SettleMs)
                continue;
            channel.IsOpen = true;
            channel.Openings.Remove(opening);
            var missed = opening.Token is null ? null : Missed(channel, opening, answered & Counting);
            _channels.Reply(opening.Asker, new WatchAnswer(channel.Number, channel.Next, Token(), Begins: true, missed, []));
        }
    }

    // Keys that may have changed since a token; null where that can't be said. A quorum has told what it had accepted when he
    // came, and what was told here since then may have come from others.
    private List<Key>? Missed(WatchChannel channel, WatchOpening opening, uint answered)
    {
        var (covered, keys) = (0u, channel.Has(channel.Number, opening.After) ? channel.KeysFrom(opening.After) : null);
        if (keys is null)
            return null;
        // A get that began here before he came may yet tell what is older than he knows, unless he has read the key himself.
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
            $"This node hears of changes from members with {Votes.Of(heard)} of {Votes.Quorum} votes needed, and can't read what has changed. Ask another one."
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

    /// <summary>What was told last of a key.</summary>
    /// <param name="Chosen">Its record's version: older ones are settled.</param>
    /// <param name="Abandoned">The newest logged version for which the hub stopped polling. It may still be chosen.</param>
    /// <param name="Version">Of the value, or of what removed it.</param>
    /// <param name="IsThere">It had a value.</param>
    private readonly record struct Told(EntryVersion Chosen, EntryVersion Abandoned, EntryVersion Version, bool IsThere);
}
