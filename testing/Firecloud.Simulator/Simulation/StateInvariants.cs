// Checks cluster-wide invariants continuously, independently of the results that clients receive.
//
// A response cannot be revoked once it is sent, so the checker inspects every message at send time. It inspects the members'
// stores only when data may have been lost. The checker does not depend on the simulator, so any host of the protocol can use it.
//
// A version counts as chosen as soon as any subset of the sent responses could form a quorum, because the invariants must hold
// whichever responses arrive.
//
// The cost is a few comparisons per message item. The run continues after a violation, so that the report can also show a
// non-linearizable history.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

/// <param name="configurationOf">A function that returns the configuration of any epoch in which a message was sent.</param>
internal sealed class StateInvariants(Func<uint, Configuration> configurationOf)
{
    /// <summary>
    /// The maximum number of consecutive ballot rounds that coordinators may acquire and lose without sending any message.
    /// </summary>
    private const ulong MostUnseen = 100;

    private readonly InternedLives _lives = new(Votes.MaxMembers);
    // Indexed by the coordinator's boot ID and then by the quorum call number.
    private readonly Dictionary<ulong, List<Question?>> _questions = [];
    private readonly ShardSeen?[] _shards = new ShardSeen?[configurationOf(Configuration.FirstEpoch).Shards];
    private readonly Dictionary<RequestId, EntryVersion> _decided = [];
    private readonly HashSet<RequestId> _written = [];
    private ReplicaRequest? _last;
    private int _broken;
    private long _output;

    /// <summary>Returns true if a request is for a lease that, measured from when the client sent it, has not ended.</summary>
    public Predicate<RequestId> IsLeaseRunning { get; init; } = _ => false;

    /// <summary>Gets the first invariant that was violated, or null if all invariants hold.</summary>
    public StateInvariant? Broken { get; private set; }

    /// <summary>Returns true if the given invariant has not been violated so far.</summary>
    public bool Holds(StateInvariant which) => (_broken >> (int)which & 1) == 0;

    /// <summary>
    /// Returns true if a record written by the request was ever sent to a replica. Otherwise the request cannot have taken
    /// effect.
    /// </summary>
    public bool HasWritten(RequestId request) => _written.Contains(request);

    /// <summary>Gets the details of the first violation, or null if all invariants hold.</summary>
    public string? What { get; private set; }

    /// <summary>Allows ballot rounds up to the given value in every shard, because restoring a backup skips rounds.</summary>
    public void RaiseRounds(ulong round)
    {
        for (var shard = 0; shard < _shards.Length; shard++)
            Shard(shard).HighestRound = Math.Max(Shard(shard).HighestRound, round);
    }

    /// <summary>
    /// Marks the start of one output batch of a replica. Within a batch, responses are grouped by coordinator, so they are in
    /// processing order only per coordinator.
    /// </summary>
    public void BeginOutput() => _output++;

    /// <summary>Checks a message at the time it is sent.</summary>
    public void Sent(object message)
    {
        switch (message)
        {
            case ReplicaRequest m:
                if (m != _last)
                    OnRequest(_last = m);
                break; // The same request object is sent to every member, so it is checked only once.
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

    /// <summary>
    /// Checks that every quorum still stores each key's latest chosen version. Call this method after a member may have lost
    /// data.
    /// </summary>
    /// <param name="voters">
    /// The bit mask of the members that have complete state, including members that are currently down.
    /// </param>
    /// <param name="votes">The votes of the latest configuration.</param>
    /// <param name="held">A function that returns the stored version for a member, a shard and a key.</param>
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
                    Break(StateInvariant.NothingChosenIsLost, $"chosen version {newest.Version} of key {key.Key} is missing on the quorum with member mask {lacking:b}");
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
                continue; // The item is a retransmission.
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
                $"node {request.From} used ballot {ballot}; the highest earlier round was {shard.HighestRound}"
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
                Break(StateInvariant.LeasesLastTheirDuration, $"version {record.Version} expires the lease on key {key.Key} before its duration has elapsed");
        }
        if (!shard.Written.TryGetValue(record.Version, out var written))
        {
            if (shard.Nobodys.Contains(record.Version))
                Break(StateInvariant.ChosenIsChosen, $"version {record.Version} was returned as a floor before it was written");
            shard.Written.Add(record.Version, written = new Written(key, record));
        }
        else if (written.Record != record)
        {
            Break(
                StateInvariant.OneRecordPerVersion,
                $"key {key.Key} has two records with the same version: {PacketText.Text(written.Record)} and {PacketText.Text(record)}"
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
            Break(StateInvariant.DroppedIsAcceptedByAll, $"tombstone {version} of key {item.Key} is purged before every member has accepted it");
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
                $"member {member} acknowledged {question.Ask} for ballot {question.Ballot} after the higher ballot {answered}"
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
                    $"member {member} stores version {version} of key {question.Key!.Key}, which no owner wrote"
                );
                return;
            }
            if (!stored.Withheld && !written.IsSameAs(stored.Record))
            {
                Break(
                    StateInvariant.OneRecordPerVersion,
                    $"member {member} stores {PacketText.Text(stored.Record)}, but the owner wrote {PacketText.Text(written.Record)}"
                );
            }
            if (!stored.Heard)
                OnAccepted(written, question.Epoch, new MemberAnswer(member, lives, default));
            // Ignore responses from epochs before the purge, because they can no longer count towards a quorum.
            if (version < question.Key!.Dropped && question.Epoch >= question.Key.DroppedIn)
            {
                Break(
                    StateInvariant.NothingDroppedComesBack,
                    $"member {member} stores version {version} of key {question.Key.Key}, although the newer tombstone {question.Key.Dropped} was purged"
                );
            }
        }
        if (question.Ask != ReplicaAsk.Lookup)
            return;
        if (version.Ballot > question.Ballot)
        {
            Break(
                StateInvariant.RecordsAreBelowPromises,
                $"member {member} promised ballot {question.Ballot} but stores the higher version {version} of key {question.Key!.Key}"
            );
        }
        question.Answers.Add(new MemberAnswer(member, lives, version));
        if (question.Key!.NewestChosenBelow(question.Ballot) is { } chosen)
            CheckLookup(question, chosen);
    }

    // Acknowledgements are counted per epoch. A record that a quorum of a later epoch stores is also chosen.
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
                $"request {writer.Id} on key {written.Key.Key} was applied at both version {_decided[writer.Id]} and version {writer.Version}"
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
            $"a quorum of responses to the Prepare of key {lookup.Key.Key} with ballot {lookup.Ballot} misses the chosen version {chosen.Version}"
        );
    }

    // A coordinator may give an unknown gateway a floor version that no record has. That version must never be assigned to a
    // record later (see the evicted gateway rule in docs/protocol.md).
    private void OnReply(Reply reply)
    {
        var shard = Shard(reply.Shard);
        if (reply.Status == ReplyStatus.OtherBallot && !shard.Written.ContainsKey(reply.Chosen))
            shard.Nobodys.Add(reply.Chosen);
        else
            OnChosen(reply.Shard, reply.Chosen);
    }

    // Compare the client-visible version, because a value keeps its original version when a later owner rewrites it to get it
    // chosen.
    private void OnWatched(WatchedState state)
    {
        var records = Shard(state.Key.Shard(_shards.Length)).Written.Values.Where(w => w.Key.Key == state.Key && w.IsDecided);
        if (!state.Version.IsNone && !records.Any(w => IsTold(w.Record)))
            Break(StateInvariant.ChosenIsChosen, $"a watcher received version {state.Version} of key {state.Key}, which is not chosen");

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
            Break(StateInvariant.ChosenIsChosen, $"version {version} in shard {shard} was reported as chosen but is not chosen");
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

        /// <summary>
        /// Gets the versions that were returned as a floor without having been written. No record may use these versions.
        /// </summary>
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
    /// The ballots that a member has acknowledged in one shard. Output batches are tracked because responses to different
    /// coordinators within one batch are not in processing order.
    /// </summary>
    /// <param name="Life">The incarnation of the member that sent the acknowledgements.</param>
    /// <param name="Output">The number of the latest output batch that contained an acknowledgement.</param>
    /// <param name="Highest">The highest ballot that the member has acknowledged.</param>
    /// <param name="Before">The highest ballot that the member acknowledged in earlier output batches.</param>
    /// <param name="Last">The ballot of the most recent acknowledgement.</param>
    private readonly record struct Promise(long Life, long Output, Ballot Highest, Ballot Before, Ballot Last);

    private sealed class KeySeen(Key key)
    {
        public Key Key { get; } = key;

        /// <summary>Gets the latest chosen record of each ballot, in ascending ballot order.</summary>
        public List<Record> Chosen { get; } = [];

        public List<Question> Lookups { get; } = [];

        /// <summary>
        /// Gets or sets the version of the key's latest purged tombstone. Replicas need not retain this version or any older one.
        /// </summary>
        public EntryVersion Dropped { get; set; }

        /// <summary>Gets or sets the epoch in which the key's latest tombstone was purged.</summary>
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

    /// <summary>A record that a shard owner sent in an Accept request, together with its acknowledgements.</summary>
    private sealed class Written(KeySeen key, Record record)
    {
        public KeySeen Key { get; } = key;

        public Record Record { get; } = record;

        private readonly List<(uint Epoch, List<MemberAnswer> Answers)> _answers = [];

        public bool IsChosen { get; set; }

        /// <summary>
        /// Gets a value indicating whether this record or a later record of the same key and ballot is chosen. A superseded
        /// record is decided even if no replica stores it any more.
        /// </summary>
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
