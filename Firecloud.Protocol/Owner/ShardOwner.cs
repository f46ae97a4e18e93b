// ShardOwner.cs - one shard at one coordinator: its ballot, its keys and the requests under way (protocol.md sections 5, 6).
//
// INPUTS   requests; answers that the Proposer hands on. Each may come late, twice or never.
// OUTPUTS  rounds and replies, by way of what all owners of the coordinator share.
// WATCH    nothing here is remembered across a lost ballot: what was in flight is left to the gateways' further attempts.
namespace Firecloud.Protocol;

/// <summary>Runs the requests of one shard.</summary>
internal sealed class ShardOwner(ProposerContext context, int shard)
{
    private readonly ShardKeys _keys = new(context.Cache, context.Rules);
    private readonly Overtaken _overtaken = new();
    private readonly ShardBallot _ballot = new(context);
    private long? _confirmedMs; // when a quorum had promised the ballot held: nothing older is chosen any more

    // The last time at which this owner adopted a leased record that was written under an earlier ballot and was not known to be
    // chosen.
    private long _adoptedMs;
    private int _reads; // in a row that speak for taking the shard back
    private ConfirmRound? _reclaim; // of the ballot held, where gets made it be taken

    public int Shard { get; } = shard;

    /// <summary>The highest ballot ever seen in this shard.</summary>
    public Ballot HighestSeen => _ballot.HighestSeen;

    /// <summary>The ballot held, or none.</summary>
    public Ballot Ballot => _ballot.Held;

    public bool Holds => _ballot.Holds;

    /// <summary>Gets run here. Until a ballot that gets have caused is promised they are Reads, which wait for no sync.</summary>
    public bool AnswersGets => Holds && _reclaim is not { Done: false };

    /// <summary>The newest version known to be chosen.</summary>
    public EntryVersion NewestChosen { get; private set; }

    public int CachedKeys => _keys.Count;

    /// <summary>The newest of its rounds that are under way or linger; kept by <see cref="RoundTable"/>.</summary>
    public Round? LastRound { get; set; }

    private OwnerReplies Replies => field ??= new OwnerReplies(context, this);

    private PendingAnswers Answers => field ??= new PendingAnswers(context, this);

    /// <summary>Takes a request: refuses it, names another ballot or holder, or runs it (rules 1 and 2).</summary>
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

    /// <summary>Notes a ballot; a higher one than ours ends our ownership.</summary>
    public void Saw(Ballot ballot)
    {
        if (_ballot.Note(ballot))
            GiveUp();
    }

    /// <summary>
    /// Ends the ownership: requests that were not sent start over elsewhere, those in flight are left undecided.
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
    /// No quorum answers: the ownership ends. What has written nothing is refused, and the gateways of what may have try
    /// elsewhere, rather than wait for their patience to end. Others may own the shard by the time that a quorum is back: a
    /// write under the old ballot would be refused then when parts of it are written, a Lookup under the next one when nothing
    /// is.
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
            // A later owner wrote that: what waits here starts over, under a higher ballot or elsewhere.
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
        // The Lookup was sent after its starter arrived, and a quorum promised: for that one request it is a Confirm as well.
        foreach (var job in state.TakeWaiting())
            RunKnown(state, job, confirmed: ReferenceEquals(job.Request, round.Starter));
    }

    public void OnConfirmed(ConfirmRound round) => Answers.OnConfirmed(round);

    /// <summary>A version is chosen: with it every earlier one of the same key and ballot is decided.</summary>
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
    /// A replica could not take a version below its dropped one: the newest record is written again (section 8).
    /// </summary>
    public void OnTooOld(AcceptRound round)
    {
        // Decided, it would only be refused again. What has left the cache since is asked for when that member next compares
        // its records.
        if (round.Done)
            context.Rounds.Remove(round);
        var isNewest = _keys.Contains(round.State) && round.State.Latest!.Version == round.Record.Version;
        if (isNewest || !context.Rules.RewritesNewest)
            Rewrite(round.State, round.Record);
    }

    /// <summary>Writes the newest record of a key again under this ballot, so that every member can take it.</summary>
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
    /// A replica finds that a key's value has expired and nobody has noticed: looks at it, with this node's clock (section 11).
    /// </summary>
    public void Expire(Key key)
    {
        TakeBallot();
        var state = _keys.GetOrAdd(key);
        if (state.Lookup is not null || state.InFlight.Count > 0)
            return; // a report comes again
        state.IsReported = true;
        if (state.Latest is null)
            StartLookup(state);
        else
            ExpireKnown(state);
    }

    /// <summary>A tombstone that every member has accepted leaves the cache, if it is the key's newest record.</summary>
    /// <returns>True when it may be dropped.</returns>
    public bool ForgetTombstone(AcceptRound round)
    {
        var isOurs = Holds && round.Record.Version.Ballot == Ballot;
        var isNewest = isOurs && _keys.Contains(round.State) && round.State.Latest == round.Record;
        if (isNewest && round.State.IsIdle)
            _keys.Remove(round.State);
        return isNewest;
    }

    /// <summary>Begins the ownership, under a ballot above all that were seen.</summary>
    public void TakeBallot()
    {
        if (!_ballot.Take())
            return;
        Invariant.That(_keys.Count == 0);
        (_confirmedMs, _reads, _reclaim) = (null, 0, null);
    }

    /// <summary>
    /// A get was answered by a Read. A shard that nobody writes would stay without an owner after a restart or a pause, and
    /// every get of it would read two stores (section 5).
    /// </summary>
    /// <param name="version">What was read.</param>
    /// <param name="isLarge">Its value was read at home; a Lookup would bring it from every member that is asked.</param>
    public void OnRead(EntryVersion version, bool isLarge)
    {
        if (Holds || context.Limits.ReclaimAfterGets == 0)
            return;
        Saw(version.Ballot); // its owner's announcement may not have come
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
        // Who waits for a Lookup of the key is not overtaken: writes on one key go out in arrival order.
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
        // One in flight does it already; so does one that is decided and on its way to the last members.
        var underWay = state.LastAccept?.Record == state.Latest;
        // Where a quorum holds nothing, a member still holds what the others have dropped: a tombstone above it, and the drop of
        // that, ends it.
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
            // Unfinished business of an earlier owner: nobody may see it before a quorum holds it under this ballot.
            Rewrite(state, newest);
        }
    }

    // Returns an upper bound on the time at which the value was written. The value's lease is measured from this bound, so that
    // it never expires early (protocol.md section 11).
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
            // Another attempt's write only takes long: once it is chosen that is the answer to each, whatever has followed it
            // since.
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
            // Rule 5: an earlier attempt may have been applied and fallen off the list since.
            context.Outbox.Reply(job.Origin, Replies.NotRun(request, ReplyStatus.Unknown));
            return;
        }
        // What is written makes an expiry before it true as well (section 11); a "no" that is not written needs the tombstone.
        var found = context.Rules.IsOver(latest, ClockFor(state)) ? context.Rules.Over(latest) : latest;
        var decision = Decide(request.Operation, found);
        // Rule 6: the "no" of a later attempt is written, to bury what earlier attempts may have left.
        if (!decision.Writes && !context.Rules.WritesNo(job.Fresh))
        {
            Answers.Add(state, job, Replies.Refusal(request, WithoutExpired(state), decision), confirmed);
        }
        else
        {
            Accept(state, found.After(NextVersion(), request.Id, decision), job, decision);
        }
    }

    // Nobody is told that a value has expired before a tombstone says so to everybody, and for ever: whoever is told waits
    // until it is chosen.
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

    // A replica's word begins it; this node's own clock decides.
    private void ExpireKnown(KeyState state)
    {
        state.IsReported = false;
        var (rules, latest) = (context.Rules, state.Latest!);
        if (rules.IsOverAsReported(latest, ClockFor(state)))
            Accept(state, latest.Expired(NextVersion()), null, default);
        else if (latest.LeaseMs > 0 && latest.Expires <= context.WallMs)
        {
            // Counted anew since. Else it would be reported again and again, and others not.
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
            return; // most are, and there may be a hundred thousand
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
