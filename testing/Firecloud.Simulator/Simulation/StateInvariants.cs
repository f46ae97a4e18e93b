// StateInvariants.cs - what has to hold of the whole cluster at every moment, whatever callers are told in the end.
//
// The state of a distributed store is what its members have said: an answer can't be taken back. So this looks at every message
// as it is sent, and at members' memories when these may have become less. It knows no simulator: whatever drives the protocol
// can feed it.
//
// COUNTING  a version is chosen once some coordinator could count a quorum of answers for it (protocol.md section 4), whichever
//           answers come, so the rules must hold for every such choice. AnswerCount finds out whether there is one.
// COSTS     a few comparisons per item of a message: nothing here goes through all keys or all members' records but after a loss.
// RESULT    Broken: the first invariant that did not hold. The run goes on, so that a wrong history can be shown beside it.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

/// <param name="configurationOf">The configuration of an epoch in which somebody has sent something.</param>
internal sealed class StateInvariants(Func<uint, Configuration> configurationOf)
{
    /// <summary>Ballots that coordinators may take one after the other, and lose before they have sent anything.</summary>
    private const ulong MostUnseen = 100;

    private readonly InternedLives _lives = new(Votes.MaxMembers);
    private readonly Dictionary<ulong, List<Question?>> _questions = []; // by coordinator's boot, then by round
    private readonly ShardSeen?[] _shards = new ShardSeen?[configurationOf(Configuration.FirstEpoch).Shards];
    private readonly Dictionary<RequestId, EntryVersion> _decided = [];
    private readonly HashSet<RequestId> _written = [];
    private ReplicaRequest? _last;
    private int _broken;
    private long _output;

    /// <summary>Returns true if a request is for a lease that, measured from when the client sent it, has not ended.</summary>
    public Predicate<RequestId> IsLeaseRunning { get; init; } = _ => false;

    /// <summary>The first that did not hold, or null.</summary>
    public StateInvariant? Broken { get; private set; }

    /// <summary>Whether one of them held so far.</summary>
    public bool Holds(StateInvariant which) => (_broken >> (int)which & 1) == 0;

    /// <summary>
    /// Whether any record with this request's writing was ever sent to a replica: without, it has had no effect.
    /// </summary>
    public bool HasWritten(RequestId request) => _written.Contains(request);

    /// <summary>What was seen then.</summary>
    public string? What { get; private set; }

    /// <summary>Requests may name versions of rounds up to this one: after a restore (section 8).</summary>
    public void RaiseRounds(ulong round)
    {
        for (var shard = 0; shard < _shards.Length; shard++)
            Shard(shard).HighestRound = Math.Max(Shard(shard).HighestRound, round);
    }

    /// <summary>
    /// A replica begins to send what waited for one sync: to one coordinator after the other, for each in the order in which it
    /// was answered.
    /// </summary>
    public void BeginOutput() => _output++;

    /// <summary>A message leaves its sender.</summary>
    public void Sent(object message)
    {
        switch (message)
        {
            case ReplicaRequest m:
                if (m != _last)
                    OnRequest(_last = m);
                break; // the same goes to every member
            case ReplicaAnswer m:
                OnAnswer(m);
                break;
            case ReplyBatch m:
                foreach (var reply in m.Replies)
                    OnReply(reply);
                break;
            case WatchAnswer m:
                foreach (var state in m.States)
                    OnWatched(state);
                break;
            case AnnouncementBatch m:
                foreach (var each in m.Announcements)
                    OnChosen(each.Shard, each.Chosen);
                break;
        }
    }

    /// <summary>Members' memories may know less than before: every quorum of them must still know what was chosen.</summary>
    /// <param name="voters">Who votes, also if it is down now. Bit i is member i.</param>
    /// <param name="votes">Of the newest configuration.</param>
    /// <param name="held">The version that a member holds of a key.</param>
    public void CheckMemories(uint voters, Votes votes, Func<int, int, Key, EntryVersion> held)
    {
        for (var shard = 0; shard < _shards.Length; shard++)
        {
            if (_shards[shard] is not { } seen)
                continue;
            foreach (var key in seen.Keys.Values)
            {
                if (key.Chosen is not [.., var newest] || newest.Version <= key.Dropped)
                    continue;
                var lacking = 0u;
                for (var member = 0; member < votes.Members; member++)
                {
                    if ((voters >> member & 1) != 0 && held(member, shard, key.Key) < newest.Version)
                        lacking |= 1u << member;
                }
                if (votes.IsQuorum(lacking))
                    Break(StateInvariant.NothingChosenIsLost, $"{key.Key} at {newest.Version}: lacking at {lacking:b}");
            }
        }
    }

    private void OnRequest(ReplicaRequest request)
    {
        if (!_questions.TryGetValue(request.Boot, out var rounds))
            _questions.Add(request.Boot, rounds = []);
        foreach (var item in request.Items)
        {
            if (item.Ask == ReplicaAsk.Drop)
                OnDrop(item, request.Epoch);
            if (item.Round == 0)
                continue;
            var place = (int)item.Round;
            while (rounds.Count <= place)
                rounds.Add(null);
            if (rounds[place] is not null)
                continue; // sent again
            var shard = Shard(item.Shard);
            var key = item.Key.Length == 0 ? null : shard.Of(item.Key);
            rounds[place] = new Question(
                request.Epoch,
                item.Ask,
                item.Ballot,
                shard,
                key,
                item.Ask == ReplicaAsk.Accept ? Write(shard, key!, item.Record!) : null
            );
            if (item.Ask == ReplicaAsk.Lookup)
                key!.Lookups.Add(rounds[place]!);
            if (item.Ask != ReplicaAsk.Read)
                CheckBallot(request, item.Ballot, shard);
        }
    }

    private void CheckBallot(ReplicaRequest request, Ballot ballot, ShardSeen shard)
    {
        var fits = ballot.Epoch == request.Epoch && ballot.Node == request.From;
        if (!fits || ballot.Round > shard.HighestRound + MostUnseen)
        {
            Break(
                StateInvariant.BallotsAreInBounds,
                $"{ballot} of node {request.From}; the highest round was {shard.HighestRound}"
            );
        }
        shard.HighestRound = Math.Max(shard.HighestRound, ballot.Round);
    }

    private Written Write(ShardSeen shard, KeySeen key, Record record)
    {
        if (record.Writers is [.., var last])
        {
            _written.Add(last.Id);
            var isExpiry = record.IsTombstone && !record.IsAsLeftBy(last);
            if (isExpiry && IsLeaseRunning(record.Writers.LastOrDefault(w => w.Outcome == Outcome.Applied).Id))
                Break(StateInvariant.LeasesLastTheirDuration, $"{key.Key} expires at {record.Version}");
        }
        if (!shard.Written.TryGetValue(record.Version, out var written))
        {
            if (shard.Nobodys.Contains(record.Version))
                Break(StateInvariant.ChosenIsChosen, $"{record.Version} was told for a floor before it was written");
            shard.Written.Add(record.Version, written = new Written(key, record));
        }
        else if (written.Record != record)
        {
            Break(
                StateInvariant.OneRecordPerVersion,
                $"{key.Key}: {PacketText.Text(written.Record)} and {PacketText.Text(record)}"
            );
        }
        return written;
    }

    private void OnDrop(in ReplicaItem item, uint epoch)
    {
        var (shard, version) = (Shard(item.Shard), item.Record!.Version);
        if (
            !shard.Written.TryGetValue(version, out var written)
            || !AnswerCount.CanCount(written.AnswersIn(epoch), VotesOf(epoch), ofAll: true)
        )
        {
            Break(StateInvariant.DroppedIsAcceptedByAll, $"{item.Key} at {version}");
        }
        var key = shard.Of(item.Key);
        (key.Dropped, key.DroppedIn) = (EntryVersion.Max(key.Dropped, version), Math.Max(key.DroppedIn, epoch));
    }

    private void OnAnswer(ReplicaAnswer answer)
    {
        if (!_questions.TryGetValue(answer.Boot, out var rounds))
            return;
        var lives = _lives.Interned(answer.From, answer.Lives);
        foreach (var item in answer.Items)
        {
            if (item.Verdict is not (ReplicaVerdict.Ok or ReplicaVerdict.Held) || rounds[(int)item.Round] is not { } question)
                continue;
            if (question.Ask != ReplicaAsk.Read)
                CheckPromise(answer.From, lives[answer.From], question);
            if (question.Written is { } written)
                OnAccepted(written, question.Epoch, new MemberAnswer(answer.From, lives, default));
            if (item.Verdict == ReplicaVerdict.Held)
                OnHeld(answer.From, lives, question, item.Stored);
        }
    }

    private void CheckPromise(int member, long life, Question question)
    {
        ref var promised = ref question.Shard.Promised[member];
        if (life > promised.Life)
            promised = new Promise(life, _output, Ballot.None, Ballot.None, Ballot.None);
        if (life < promised.Life)
            return;
        if (promised.Output != _output)
            promised = promised with { Output = _output, Before = promised.Highest };
        var isSameCoordinator = promised.Last.Node == question.Ballot.Node;
        var answered = isSameCoordinator && promised.Last > promised.Before ? promised.Last : promised.Before;
        if (question.Ballot < answered)
        {
            Break(
                StateInvariant.PromisesAreKept,
                $"member {member} answered {question.Ask} of {question.Ballot} after {answered}"
            );
            return;
        }
        promised = promised with { Last = question.Ballot };
        if (question.Ballot > promised.Highest)
            promised = promised with { Highest = question.Ballot };
    }

    private void OnHeld(int member, Lives lives, Question question, in StoredRecord stored)
    {
        var version = stored.Record.Version;
        if (!version.IsNone)
        {
            if (!question.Shard.Written.TryGetValue(version, out var written))
            {
                Break(
                    StateInvariant.OneRecordPerVersion,
                    $"member {member} holds {question.Key!.Key} at {version}, which nobody wrote"
                );
                return;
            }
            if (!stored.Withheld && !written.IsSameAs(stored.Record))
            {
                Break(
                    StateInvariant.OneRecordPerVersion,
                    $"member {member} holds {PacketText.Text(stored.Record)}; written was {PacketText.Text(written.Record)}"
                );
            }
            if (!stored.Heard)
                OnAccepted(written, question.Epoch, new MemberAnswer(member, lives, default));
            // What a member of an earlier epoch still holds counts for nobody any more.
            if (version < question.Key!.Dropped && question.Epoch >= question.Key.DroppedIn)
            {
                Break(
                    StateInvariant.NothingDroppedComesBack,
                    $"member {member} holds {question.Key.Key} at {version}; dropped was {question.Key.Dropped}"
                );
            }
        }
        if (question.Ask != ReplicaAsk.Lookup)
            return;
        if (version.Ballot > question.Ballot)
        {
            Break(
                StateInvariant.RecordsAreBelowPromises,
                $"member {member} promised {question.Ballot} and holds {question.Key!.Key} at {version}"
            );
        }
        question.Answers.Add(new MemberAnswer(member, lives, version));
        if (question.Key!.NewestChosenBelow(question.Ballot) is { } chosen)
            CheckLookup(question, chosen);
    }

    // What is found at a quorum of a later epoch is chosen there, too.
    private void OnAccepted(Written written, uint epoch, in MemberAnswer answer)
    {
        var answers = written.AnswersIn(epoch);
        if (!answers.Contains(answer))
            answers.Add(answer);
        if (written.IsChosen || !AnswerCount.CanCount(answers, VotesOf(epoch), ofAll: false))
            return;
        written.IsChosen = true;
        written.Key.Choose(written.Record);
        foreach (var writer in written.Record.Writers)
        {
            if (_decided.TryAdd(writer.Id, writer.Version) || _decided[writer.Id] == writer.Version)
                continue;
            Break(
                StateInvariant.RequestsAreDecidedOnce,
                $"{writer.Id} of {written.Key.Key} at {_decided[writer.Id]} and {writer.Version}"
            );
        }
        foreach (var lookup in written.Key.Lookups)
        {
            if (lookup.Ballot > written.Record.Version.Ballot)
                CheckLookup(lookup, written.Record);
        }
    }

    private void CheckLookup(Question lookup, Record chosen)
    {
        if (
            chosen.Version <= lookup.Key!.Dropped
            || !AnswerCount.CanCount(lookup.Answers, VotesOf(lookup.Epoch), ofAll: false, below: chosen.Version)
        )
            return;
        Break(
            StateInvariant.LookupsMissNothing,
            $"{lookup.Key.Key} under {lookup.Ballot}: a quorum does not know {chosen.Version}, which is chosen"
        );
    }

    // A gateway that is new to a coordinator may be given a floor that nothing has, and nothing may get (section 6, rule 9).
    private void OnReply(Reply reply)
    {
        var shard = Shard(reply.Shard);
        if (reply.Status == ReplyStatus.OtherBallot && !shard.Written.ContainsKey(reply.Chosen))
            shard.Nobodys.Add(reply.Chosen);
        else
            OnChosen(reply.Shard, reply.Chosen);
    }

    // A value keeps the version of its first write where a later owner had to write it again to have it chosen.
    private void OnWatched(WatchedState state)
    {
        var records = Shard(state.Key.Shard(_shards.Length)).Written.Values.Where(w => w.Key.Key == state.Key && w.IsDecided);
        if (!state.Version.IsNone && !records.Any(w => IsTold(w.Record)))
            Break(StateInvariant.ChosenIsChosen, $"a watcher was told {state.Key} at {state.Version}");

        bool IsTold(Record record) =>
            state.IsThere
                ? record.Visible == state.Version && (state.Value is null || state.Value.SequenceEqual(record.Value))
                : record.IsTombstone && record.Version == state.Version;
    }

    private void OnChosen(int shard, EntryVersion version)
    {
        if (version.IsNone || version.Sequence == 0)
            return;
        if (!Shard(shard).Written.TryGetValue(version, out var written) || !written.IsDecided)
            Break(StateInvariant.ChosenIsChosen, $"{version} in shard {shard}");
    }

    private void Break(StateInvariant which, string what)
    {
        _broken |= 1 << (int)which;
        if (Broken is null)
            (Broken, What) = (which, what);
    }

    private static ShardSeen NewShard() => new(Votes.MaxMembers);

    private ShardSeen Shard(int shard) => _shards[shard] ??= NewShard();

    private Votes VotesOf(uint epoch) => configurationOf(epoch).Votes;

    private sealed class ShardSeen(int members)
    {
        public ulong HighestRound;

        public Promise[] Promised { get; } = new Promise[members];

        public Dictionary<EntryVersion, Written> Written { get; } = [];

        /// <summary>Told as chosen though nobody had written them.</summary>
        public HashSet<EntryVersion> Nobodys { get; } = [];

        public Dictionary<Key, KeySeen> Keys { get; } = [];

        public KeySeen Of(Key key)
        {
            if (!Keys.TryGetValue(key, out var seen))
                Keys.Add(key, seen = new KeySeen(key));
            return seen;
        }
    }

    /// <summary>
    /// What a member has answered in a shard. What goes out together to several coordinators is not in the order of the answers.
    /// </summary>
    /// <param name="Life">In which life.</param>
    /// <param name="Output">The last one with an answer.</param>
    /// <param name="Highest">The highest ballot of all.</param>
    /// <param name="Before">The highest of earlier outputs.</param>
    /// <param name="Last">The last answer's.</param>
    private readonly record struct Promise(long Life, long Output, Ballot Highest, Ballot Before, Ballot Last);

    private sealed class KeySeen(Key key)
    {
        public Key Key { get; } = key;

        /// <summary>The newest chosen record of each ballot, in their order.</summary>
        public List<Record> Chosen { get; } = [];

        public List<Question> Lookups { get; } = [];

        /// <summary>Up to here all may be forgotten: its tombstone was dropped.</summary>
        public EntryVersion Dropped { get; set; }

        /// <summary>In which epoch it was.</summary>
        public uint DroppedIn { get; set; }

        public void Choose(Record record)
        {
            var i = Chosen.Count;
            while (i > 0 && Chosen[i - 1].Version.Ballot > record.Version.Ballot)
                i--;
            if (i == 0 || Chosen[i - 1].Version.Ballot != record.Version.Ballot)
                Chosen.Insert(i, record);
            else if (Chosen[i - 1].Version < record.Version)
                Chosen[i - 1] = record;
        }

        public Record? NewestChosenBelow(Ballot ballot)
        {
            for (var i = Chosen.Count - 1; i >= 0; i--)
            {
                if (Chosen[i].Version.Ballot < ballot)
                    return Chosen[i];
            }
            return null;
        }
    }

    /// <summary>A record that an owner sent in an Accept.</summary>
    private sealed class Written(KeySeen key, Record record)
    {
        public KeySeen Key { get; } = key;

        public Record Record { get; } = record;

        private readonly List<(uint Epoch, List<MemberAnswer> Answers)> _answers = [];

        public bool IsChosen { get; set; }

        /// <summary>With a version every earlier one of its key and ballot is, though perhaps held by nobody any more.</summary>
        public bool IsDecided =>
            IsChosen || Key.Chosen.Exists(r => r.Version > Record.Version && r.Version.Ballot == Record.Version.Ballot);

        public List<MemberAnswer> AnswersIn(uint epoch)
        {
            foreach (var each in _answers)
            {
                if (each.Epoch == epoch)
                    return each.Answers;
            }
            _answers.Add((epoch, []));
            return _answers[^1].Answers;
        }

        public bool IsSameAs(Record other) =>
            ReferenceEquals(Record, other)
            || (Record.Modified == other.Modified && Record.Value.AsSpan().SequenceEqual(other.Value));
    }

    private sealed record Question(uint Epoch, ReplicaAsk Ask, Ballot Ballot, ShardSeen Shard, KeySeen? Key, Written? Written)
    {
        public List<MemberAnswer> Answers { get; } = [];
    }
}
