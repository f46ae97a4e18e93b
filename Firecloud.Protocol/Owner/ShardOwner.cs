// ShardOwner holds one coordinator's ballot, cached keys and in-flight requests for one shard (see "Reads and writes" and
// "At-most-once execution" in docs/protocol.md). Requests and replica responses may arrive late, twice or never.
//
// The cached keys and in-flight requests are discarded when the ballot is lost. The gateways then resolve those requests by
// retrying them.
namespace Firecloud.Protocol;

/// <summary>Executes the requests for one shard on one coordinator, taking ownership of the shard when necessary.</summary>
internal sealed class ShardOwner(ProposerContext context, int shard)
{
    private readonly ShardKeys _keys = new(context.Cache, context.Rules);
    private readonly Overtaken _overtaken = new();
    private readonly ShardBallot _ballot = new(context);
    // The time at which a quorum had promised the current ballot. No write of an earlier ballot can be chosen afterwards.
    private long? _confirmedMs;

    // The last time at which this owner adopted a leased record that was written under an earlier ballot and was not known to be
    // chosen.
    private long _adoptedMs;
    private int _reads; // The number of consecutive quorum reads that count towards reclaiming the shard.
    // The Confirm call for the current ballot, if that ballot was taken to reclaim the shard for reads.
    private ConfirmRound? _reclaim;

    public int Shard { get; } = shard;

    /// <summary>Gets the highest ballot that this coordinator has seen for the shard.</summary>
    public Ballot HighestSeen => _ballot.HighestSeen;

    /// <summary>Gets the coordinator's current ballot, or none if it does not own the shard.</summary>
    public Ballot Ballot => _ballot.Held;

    public bool Holds => _ballot.Holds;

    /// <summary>
    /// Gets a value indicating whether gets are served by this owner. While a reclaimed ballot is unconfirmed, gets remain quorum
    /// reads, which do not wait for a disk sync.
    /// </summary>
    public bool AnswersGets => Holds && _reclaim is not { Done: false };

    /// <summary>Gets the latest version of the shard that is known to be chosen.</summary>
    public EntryVersion NewestChosen { get; private set; }

    public int CachedKeys => _keys.Count;

    /// <summary>
    /// Gets or sets the tail of the linked list of this owner's calls, which <see cref="RoundTable"/> maintains.
    /// </summary>
    public Round? LastRound { get; set; }

    private OwnerReplies Replies => field ??= new OwnerReplies(context, this);

    private PendingAnswers Answers => field ??= new PendingAnswers(context, this);

    /// <summary>
    /// Executes a request if it satisfies the first-attempt and retry ballot rules. Otherwise, rejects the request, redirects it,
    /// or replies with the current ballot.
    /// </summary>
    public void Submit(Request request, object origin)
    {
        var least = context.Rules.LeastBallot(_overtaken.Note(request, Ballot));
        if (least.Epoch > context.Configuration.Epoch)
        {
            context.Outbox.Reply(origin, Replies.NotRun(request, ReplyStatus.NotReady));
            return;
        }
        Saw(least);
        if (!Holds && context.Reach.ShouldAskHolder(this, request))
        {
            context.Outbox.Reply(origin, Replies.NotRun(request, ReplyStatus.AskHolder));
            return;
        }
        TakeBallot();
        var isOvertaken = _overtaken.Contains(request.Id);
        var fresh = context.Rules.IsFresh(request, Ballot, isOvertaken);
        if (request.Attempt == 1 && !fresh && !isOvertaken && !request.Operation.IsGet)
        {
            context.Outbox.Reply(origin, Replies.NotRun(request, ReplyStatus.OtherBallot));
            return;
        }
        Run(new Job(request, origin, fresh));
    }

    /// <summary>
    /// Records a ballot that was seen for the shard, and steps down if that ballot is higher than the current one.
    /// </summary>
    public void Saw(Ballot ballot)
    {
        if (_ballot.Note(ballot))
            GiveUp();
    }

    /// <summary>
    /// Gives up the ownership of the shard. Requests that have written nothing are redirected, and in-flight writes are reported
    /// as undecided.
    /// </summary>
    public void GiveUp() => GiveUp(ReplyStatus.AskHolder);

    private void GiveUp(ReplyStatus ofUnsent)
    {
        if (!_ballot.GiveUp())
            return;
        Answers.Clear();
        context.Rounds.RemoveAll(this);
        foreach (var state in _keys.States)
            Abandon(state, ofUnsent);
        _keys.Clear();
        _overtaken.Clear();
    }

    /// <summary>
    /// Steps down because no quorum is responsive. Requests that have written nothing are refused, and in-flight writes are
    /// reported as undecided so that their gateways retry without waiting for a timeout.   Another node may own the shard when
    /// the quorum returns. A write under the old ballot could then be partially accepted, whereas a rejected Prepare under a new
    /// ballot writes nothing.
    /// </summary>
    public void OnQuorumLost() => GiveUp(ReplyStatus.NoQuorum);

    public void OnLookedUp(RecordRound round)
    {
        round.Done = true;
        _confirmedMs ??= context.NowMs;
        if (_keys.Find(round.Key) is not { } state || state.Lookup != round)
            return;
        state.Lookup = null;
        var newest = round.Newest(context.Configuration.Votes, context.Rules).Record;
        if (context.Rules.HasLost(newest.Version, Ballot))
        {
            // A later owner wrote this record, so the waiting requests must restart under a higher ballot or on another node.
            Saw(newest.Version.Ballot);
            GiveUp();
            return;
        }
        if (!context.Rules.IsVoid(state))
            Learn(state, round, newest);
        if (state.Refresh)
            RefreshKnown(state);
        if (state.IsReported)
            ExpireKnown(state);
        // The Prepare call also serves as the Confirm for the request that caused it, because a quorum promised the ballot after
        // that request arrived.
        foreach (var job in state.TakeWaiting())
            RunKnown(state, job, confirmed: ReferenceEquals(job.Request, round.Starter));
    }

    public void OnConfirmed(ConfirmRound round) => Answers.OnConfirmed(round);

    /// <summary>
    /// Handles an Accept call that has reached a quorum. All earlier in-flight versions of the same key are decided with it.
    /// </summary>
    public void OnAccepted(AcceptRound round)
    {
        var state = round.State;
        var version = round.Record.Version;
        NoteChosen(version);
        state.ChosenUpTo = EntryVersion.Max(state.ChosenUpTo, version);
        var decided = 0;
        while (decided < state.InFlight.Count && state.InFlight[decided].Record.Version <= version)
        {
            var each = state.InFlight[decided++];
            each.Done = true;
            if (each.Job is { } job)
                context.Outbox.Reply(job.Origin, Replies.Written(job.Request, each));
        }
        state.InFlight.RemoveFirst(decided);
        Answers.Tell(state);
    }

    /// <summary>
    /// Handles a replica's rejection of a version that is not above its purge watermark. The record is rewritten under a new
    /// version if it is still the latest.
    /// </summary>
    public void OnTooOld(AcceptRound round)
    {
        // Stop retransmitting a chosen call, because the replica would reject it again. If the key is no longer cached, the
        // replica requests a rewrite during its next anti-entropy comparison.
        if (round.Done)
            context.Rounds.Remove(round);
        var isNewest = _keys.Contains(round.State) && round.State.Latest!.Version == round.Record.Version;
        if (isNewest || !context.Rules.RewritesNewest)
            Rewrite(round.State, round.Record);
    }

    /// <summary>Rewrites the latest record of a key under the current ballot, so that every member can store it.</summary>
    public void Refresh(Key key)
    {
        TakeBallot();
        var state = _keys.GetOrAdd(key);
        if (!state.IsIdle)
            return;
        state.Refresh = true;
        if (state.Latest is null)
            StartLookup(state);
        else
            RefreshKnown(state);
    }

    /// <summary>
    /// Handles a replica's report that a value has expired. The owner checks the expiration against its own clock and writes a
    /// tombstone if it agrees.
    /// </summary>
    public void Expire(Key key)
    {
        TakeBallot();
        var state = _keys.GetOrAdd(key);
        if (state.Lookup is not null || state.InFlight.Count > 0)
            return; // The replica will report the key again.
        state.IsReported = true;
        if (state.Latest is null)
            StartLookup(state);
        else
            ExpireKnown(state);
    }

    /// <summary>
    /// Checks whether a tombstone that every member has accepted is still the key's latest record. If so, the key is removed from
    /// the cache unless it is in use.
    /// </summary>
    /// <returns>True if the tombstone can be purged.</returns>
    public bool ForgetTombstone(AcceptRound round)
    {
        var isOurs = Holds && round.Record.Version.Ballot == Ballot;
        var isNewest = isOurs && _keys.Contains(round.State) && round.State.Latest == round.Record;
        if (isNewest && round.State.IsIdle)
            _keys.Remove(round.State);
        return isNewest;
    }

    /// <summary>
    /// Takes ownership of the shard under a ballot higher than any seen so far. Does nothing if this coordinator is already the
    /// owner.
    /// </summary>
    public void TakeBallot()
    {
        if (!_ballot.Take())
            return;
        Invariant.That(_keys.Count == 0);
        (_confirmedMs, _reads, _reclaim) = (null, 0, null);
    }

    /// <summary>
    /// Counts a get that a quorum read served, and reclaims the shard after enough such gets. Otherwise, a read-only shard would
    /// stay unowned after a restart or a pause, and every get would read two stores.
    /// </summary>
    /// <param name="version">The version that the quorum read returned.</param>
    /// <param name="isLarge">
    /// True if the value is large. Such reads reset the count, because a Prepare call would transfer the value from every queried
    /// member.
    /// </param>
    public void OnRead(EntryVersion version, bool isLarge)
    {
        if (Holds || context.Limits.ReclaimAfterGets == 0)
            return;
        Saw(version.Ballot); // The announcement from the ballot's owner may not have arrived.
        _reads = isLarge || !context.Reach.MayReclaim(this) ? 0 : _reads + 1;
        if (_reads < context.Limits.ReclaimAfterGets)
            return;
        TakeBallot();
        _reclaim = context.Rounds.Confirm(this);
    }

    private void Run(Job job)
    {
        var state = _keys.GetOrAdd(job.Request.Key);
        state.Uses = Math.Min(state.Uses + 1, 2);
        // A request must not overtake requests that are waiting for a Prepare call, because writes to one key execute in arrival
        // order.
        if (state.Latest is not null && state.Lookup is null)
            RunKnown(state, job);
        else if (_ballot.MayWriteBlindly && context.Rules.MayGoBlind(state, job))
            AcceptBlind(state, job);
        else
            LookUp(state, job);
    }

    private void LookUp(KeyState state, Job job)
    {
        state.Waiting.Add(job);
        if (state.Lookup is null)
            StartLookup(state, job.Request);
        context.Rounds.Hold(state.Lookup!, job.Request);
    }

    private void RefreshKnown(KeyState state)
    {
        state.Refresh = false;
        // No rewrite is needed if the latest record is already in flight or is still being retransmitted.
        var underWay = state.LastAccept?.Record == state.Latest;
        // If the quorum has no record, some member still stores a record that the others have purged. Writing and purging a newer
        // tombstone removes that record.
        if (!underWay)
            Rewrite(state, state.Latest!);
    }

    private void StartLookup(KeyState state, Request? starter = null) =>
        state.Lookup = context.Rounds.LookUp(this, state.Key, starter);

    private void Learn(KeyState state, RecordRound round, Record newest)
    {
        var (votes, rules) = (context.Configuration.Votes, context.Rules);
        state.Latest = newest.Held ? newest : rules.Absent(round.Dropped(votes, rules));
        var isDecided = rules.LookupDecides(round, votes, newest.Version);
        if (!isDecided && newest.LeaseMs > 0 && newest.Version.Ballot != Ballot && rules.TracksAdoptedLeases)
            _adoptedMs = context.NowMs;
        state.KnownSinceMs = WrittenByMs(newest, isDecided);
        if (isDecided)
        {
            state.ChosenUpTo = newest.Version;
            NoteChosen(newest.Version);
        }
        else
        {
            // An earlier owner may have left this write incomplete. No client may see the record until a quorum has accepted it
            // under the current ballot.
            Rewrite(state, newest);
        }
    }

    // Returns an upper bound on the time at which the value was written. The value's lease is measured from this bound, so that
    // it never expires early.
    private long WrittenByMs(Record record, bool isDecided)
    {
        if (record.Modified.Ballot == Ballot)
            return context.Leases.After(record.Modified.Sequence, context.NowMs);
        // The record was written under an earlier ballot. If it is known to be chosen, a member of the promising quorum accepted
        // it before promising this ballot, so it existed when the promises were complete. Otherwise a deposed owner may have
        // written it just now, and the current time is the only safe bound.
        if (record.Version.Ballot != Ballot)
            return isDecided ? _confirmedMs!.Value : context.NowMs;
        // This owner rewrote an inherited value under its own ballot and then evicted the key. There are two upper bounds on the
        // original write time: the time of the rewrite, and the last time at which this owner inherited any lease. Use the
        // smaller one, because the first alone would restart the lease at every rewrite.
        var inheritedMs = Math.Max(_confirmedMs!.Value, _adoptedMs);
        return Math.Min(inheritedMs, context.Leases.After(record.Version.Sequence, context.NowMs));
    }

    private void RunKnown(KeyState state, Job job, bool confirmed = false)
    {
        var request = job.Request;
        var latest = state.Latest!;
        if (request.Operation.IsGet)
        {
            Answers.Add(state, job, Replies.Read(request, WithoutExpired(state)), confirmed);
            return;
        }
        if (!job.Fresh && state.InFlightOf(request.Id) is { } underWay)
        {
            // An earlier attempt of this request is still in flight. Its result also applies to this attempt once it is chosen,
            // regardless of later writes.
            var written = Replies.Written(request, underWay);
            state.Answers.Add(new PendingAnswer(job, state, underWay.Record, written) { Confirmed = true });
            return;
        }
        if (latest.TryFindWriter(request.Id, out var writer))
        {
            Answers.Add(state, job, Replies.Remembered(request, latest, writer), confirmed);
            return;
        }
        if (!job.Fresh && context.Rules.MayBeForgotten(latest, request))
        {
            // The outcome is unknown, because an earlier attempt may have been applied and then evicted from the deduplication
            // list.
            context.Outbox.Reply(job.Origin, Replies.NotRun(request, ReplyStatus.Unknown));
            return;
        }
        // A write to an expired key also commits the expiration. A failed condition that is not stored needs a separate tombstone
        // instead.
        var found = context.Rules.IsOver(latest, ClockFor(state)) ? context.Rules.Over(latest) : latest;
        var decision = Decide(request.Operation, found);
        // The failed condition of a retry is stored, so that it supersedes any partial write from an earlier attempt.
        if (!decision.Writes && !context.Rules.WritesNo(job.Fresh))
        {
            Answers.Add(state, job, Replies.Refusal(request, WithoutExpired(state), decision), confirmed);
        }
        else
        {
            Accept(state, found.After(NextVersion(), request.Id, decision), job, decision);
        }
    }

    // Returns the key's latest record, first replacing an expired value with a tombstone. Replies wait until that tombstone is
    // chosen, so a value that was reported as expired can never reappear.
    private Record WithoutExpired(KeyState state)
    {
        var latest = state.Latest!;
        if (!context.Rules.IsOver(latest, ClockFor(state)))
            return latest;
        if (!context.Rules.WritesExpiry)
            return latest.Over;
        Accept(state, latest.Expired(NextVersion()), null, default);
        return state.Latest!;
    }

    // Checks a value that a replica reported as expired. Only the owner's clock determines whether the value has expired.
    private void ExpireKnown(KeyState state)
    {
        state.IsReported = false;
        var (rules, latest) = (context.Rules, state.Latest!);
        if (rules.IsOverAsReported(latest, ClockFor(state)))
            Accept(state, latest.Expired(NextVersion()), null, default);
        else if (latest.LeaseMs > 0 && latest.Expires <= context.WallMs)
        {
            // The lease is still running on this owner's clock, so move the stored expiration time forward. Otherwise, replicas
            // would keep reporting this key instead of others.
            var left = latest.LeaseMs - (context.NowMs - state.KnownSinceMs);
            Accept(state, latest.Rewritten(NextVersion(), context.WallMs + left), null, default);
        }
    }

    private Decision Decide(Operation operation, Record found) =>
        operation.Decide(found, context.Limits.MaxValue, context.WallMs);

    private long ClockFor(KeyState state) =>
        context.Rules.ClockFor(state.Latest!, context.WallMs, context.NowMs - state.KnownSinceMs);

    private void AcceptBlind(KeyState state, Job job)
    {
        var decision = Decide(job.Request.Operation, Record.None);
        Accept(state, context.Rules.Blind(NextVersion(), job.Request.Id, decision), job, decision);
    }

    private void Rewrite(KeyState state, Record record) => Accept(state, record.Rewritten(NextVersion()), null, default);

    private void Accept(KeyState state, Record record, Job? job, Decision decision)
    {
        state.Latest = record;
        if (record.Modified == record.Version)
            state.KnownSinceMs = context.NowMs;
        var round = context.Rounds.Accept(this, state, record, job, decision);
        state.InFlight.Add(round);
        state.LastAccept = round;
    }

    private void Abandon(KeyState state, ReplyStatus ofUnsent)
    {
        state.Latest = null;
        if (state.IsIdle)
            return; // Return early for idle keys, which are most of up to 100,000 cached keys.
        foreach (var job in state.Waiting.Concat(state.Answers.ToArray().Select(a => a.Job)))
        {
            context.Outbox.Reply(job.Origin, Replies.NotRun(job.Request, ofUnsent));
        }
        foreach (var round in state.InFlight.ToArray())
        {
            if (round.Job is not { } job)
                continue;
            var undecided = Replies.NotRun(job.Request, ReplyStatus.Deposed) with { Given = round.Record.Version };
            context.Outbox.Reply(job.Origin, undecided);
        }
    }

    /// <inheritdoc cref="ProposerContext.NextVersion"/>
    public EntryVersion NextVersion() => context.NextVersion(Ballot);

    private void NoteChosen(EntryVersion version)
    {
        if (NewestChosen >= version)
            return;
        NewestChosen = version;
        context.Outbox.Announce(this);
    }
}
