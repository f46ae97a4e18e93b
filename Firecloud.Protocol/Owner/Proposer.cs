// Proposer.cs - one coordinator's side of protocol.md sections 4 and 5: who runs a request, what answers decide, reads of others.
// ShardOwner has the rules of one shard, RoundTable the questions under way; ProposerContext is what they share.
//
// INPUTS   Submit, OnAnswer, OnTick, SetReachable. Answers may come late, twice or never; the codec has checked ranges.
// OUTPUTS  Outbox: items for all replicas, items for one, replies. The driver sends them after a batch of inputs (Flush), so that
//          whatever arrived together goes out together. NOT HERE sockets, clocks, randomness, Akka. Coordinator/CoordinatorActor
//          drives it; tests and the simulator do too.
namespace Firecloud.Protocol;

/// <summary>Runs requests as a coordinator: as owner of the shards it holds, and as reader of the others.</summary>
internal sealed class Proposer
{
    private readonly ShardOwner?[] _shards;
    private readonly InternedLives _lives;
    private readonly Drops _drops;

    public Proposer(Configuration configuration, int self, ulong boot, ProposerLimits limits, Rules? rules = null)
        : this(new ProposerContext(configuration, self, boot, limits, rules ?? Rules.Protocol, before: null)) { }

    private Proposer(ProposerContext context)
    {
        Context = context;
        _shards = new ShardOwner?[Configuration.Shards];
        _drops = new Drops(Context);
        _lives = new InternedLives(Configuration.Members.Count);
    }

    public ProposerContext Context { get; }

    public ProposerOutbox Outbox => Context.Outbox;

    public int DropsWaiting => _drops.Waiting;

    public int ShardsHeld => _shards.Count(s => s is { Holds: true });

    public int KeysCached => _shards.Sum(s => s?.CachedKeys ?? 0);

    private Configuration Configuration => Context.Configuration;

    private Rules Rules => Context.Rules;

    private RoundTable Rounds => Context.Rounds;

    private Reach Reach => Context.Reach;

    /// <summary>
    /// The transport's view changed. Without a quorum no shard is held, and whatever has written nothing is refused at once.
    /// </summary>
    /// <param name="members">Bit i is member i.</param>
    /// <param name="suspected">See <see cref="Coordinator.SetReachable"/>.</param>
    public void SetReachable(uint members, uint suspected = 0)
    {
        var back = Reach.Set(members, suspected);
        Outbox.Window.Clear();
        Rounds.Questions.Window.Clear();
        if (!Reach.HasQuorum)
            OnQuorumLost();
        Rounds.Questions.AskOthers();
        if (back == 0)
            return;
        Rounds.Resend(back, sentUntilMs: long.MaxValue);
        // Floors of who was away are old: the sooner they hear, the less they must call unknown (section 6, rule 5).
        foreach (var owner in _shards)
            if (owner is { Holds: true })
                Outbox.Announce(owner);
    }

    /// <summary>Takes a request from a gateway.</summary>
    public void Submit(Request request, object origin)
    {
        var shard = request.Key.Shard(Configuration.Shards);
        if (WhyNot(request) is { } status)
        {
            Outbox.Reply(origin, NotRun(request, shard, status));
            return;
        }
        var owner = Owner(shard);
        if (MayRead(request, owner))
            Rounds.Read(shard, new Job(request, origin, Fresh: false));
        else
            owner.Submit(request, origin);
    }

    /// <summary>Answers a request that this node does not take at present.</summary>
    public void Refuse(Request request, object origin) =>
        Outbox.Reply(origin, NotRun(request, request.Key.Shard(Configuration.Shards), ReplyStatus.NotReady));

    /// <summary>Ends the ownership of every shard; the next request of each takes a higher ballot.</summary>
    public void GiveUpAll()
    {
        foreach (var owner in _shards)
            owner?.GiveUp();
    }

    /// <summary>
    /// Ends everything of this epoch, and begins the next: ballots, rounds and what is known of keys do not outlive it
    /// (section 9).
    /// </summary>
    /// <param name="configuration">Of the next epoch.</param>
    /// <returns>What takes this one's place. It has what this one had still to answer.</returns>
    public Proposer Next(Configuration configuration)
    {
        GiveUpAll();
        foreach (var read in Rounds.Reads)
            End(read, ReplyStatus.OtherBallot); // the same attempt comes again at once
        var next = new Proposer(new ProposerContext(configuration, Context.Self, Context.Boot, Context.Limits, Rules, Context));
        next.Outbox.Replies.AddRange(Outbox.Replies);
        for (var shard = 0; shard < _shards.Length; shard++)
        {
            // Who owned it left requests undecided: their traces must not be wiped (section 6, rule 3).
            if (_shards[shard] is { HighestSeen.IsNone: false } owner)
                next.Saw(shard, owner.HighestSeen);
        }
        return next;
    }

    /// <summary>Handles a replica's answer.</summary>
    public void OnAnswer(ReplicaAnswer answer)
    {
        if (answer.Boot != Context.Boot || !Rules.SameEpoch(answer.Epoch, Configuration.Epoch))
            return;
        var from = Rules.Origin(answer);
        var lives = _lives.Interned(from, answer.Lives);
        NoteTime(from, answer);
        foreach (var item in answer.Items)
            OnAnswer(from, lives, item);
    }

    /// <summary>Closes the batch: after this, the outbox holds all that is to be sent.</summary>
    public void Flush()
    {
        Rounds.Flush();
        Rounds.Questions.OnTime(Context.NowMs);
        Context.Cache.Evict();
    }

    /// <summary>Time passes, in milliseconds: asks again where an answer is overdue.</summary>
    public void OnTick(long nowMs)
    {
        Rounds.NowMs = nowMs;
        Context.Leases.Note(Context.LastSequence, nowMs);
        Outbox.Window.OnTick(nowMs);
        Rounds.Questions.Window.OnTick(nowMs);
        Rounds.Questions.OnTime(nowMs);
        _drops.OnTick();
        Rounds.Resend(Reach.Members, sentUntilMs: nowMs - Context.Limits.ResendAfterMs);
        foreach (var read in Rounds.Reads)
        {
            var isOverdue = read.SentMs <= nowMs - Context.Limits.ReadPatienceMs;
            if (isOverdue && read.Tally.IsQuorum(Configuration.Votes, Rules))
                HandToOwner(read);
        }
    }

    /// <summary>
    /// A replica asks that the newest record of a key be written again: it may not take it otherwise (section 8).
    /// </summary>
    /// <param name="key">The key.</param>
    /// <param name="isTombstone">It is held as deleted: pointless unless every member can accept and drop it.</param>
    public void Refresh(Key key, bool isTombstone)
    {
        var pointless = isTombstone && !Reach.IsEverybody;
        if (!pointless && IsMine(key, out var owner))
            owner.Refresh(key);
    }

    /// <summary>A replica holds a value that has expired by its own clock, and nobody has asked for it since.</summary>
    public void Expire(Key key)
    {
        if (IsMine(key, out var owner))
            owner.Expire(key);
    }

    /// <summary>Word of a ballot: another owner's announcement, or what the own replica has promised.</summary>
    public void Saw(int shard, Ballot ballot) => Owner(shard).Saw(ballot);

    /// <summary>A get that this node answers without a ballot.</summary>
    public static bool MayRead(Request request, ShardOwner owner) =>
        request.Operation.IsGet && !owner.AnswersGets && (request.Mode & (RequestMode.AsOwner | RequestMode.MustOwn)) == 0;

    /// <summary>This node's owner of a shard, whether it holds it or not.</summary>
    public ShardOwner Owner(int shard) => _shards[shard] ??= new ShardOwner(Context, shard);

    /// <summary>Returns true if this node currently holds a ballot for the shard.</summary>
    public bool Owns(int shard) => _shards[shard] is { Holds: true };

    // What a replica asks for is done where the shard is, if there is room for it.
    private bool IsMine(Key key, out ShardOwner owner)
    {
        owner = Owner(key.Shard(Configuration.Shards));
        return Reach.IsMine(owner) && Reach.HasQuorum && !Rounds.IsHalfFull;
    }

    private void OnAnswer(int from, Lives lives, in ReplicaAnswerItem item)
    {
        // What was refused, or given up meanwhile, has arrived all the same: nothing waits for more answers.
        var isKnown = Rounds.TryGetValue(item.Round, out var round);
        if (!isKnown || item.Verdict is ReplicaVerdict.Refused or ReplicaVerdict.TooOld)
            Rounds.HasArrived(item.Round);
        if (round is null)
            return;
        switch (item.Verdict)
        {
            case ReplicaVerdict.Refused:
                round.Owner?.Saw(item.Promised);
                return;
            case ReplicaVerdict.TooOld when round is AcceptRound tooOld:
                tooOld.Owner!.OnTooOld(tooOld);
                return;
            case ReplicaVerdict.Held when round is RecordRound asked && (asked.Owner is null || !item.Stored.Withheld):
                asked.Add(from, lives, item);
                Rounds.Answered(asked, item.Stored.Record);
                break;
            case ReplicaVerdict.Ok when round is not RecordRound:
                round.Tally.Add(from, lives);
                break;
            default:
                return; // an answer of the wrong kind counts for nothing
        }
        if (!round.Done && round.Tally.IsQuorum(Configuration.Votes, Rules))
        {
            Rounds.HasArrived(item.Round);
            AtQuorum(round);
        }
        if (!round.Done)
            return;
        if (round is AcceptRound { Record.IsTombstone: true } tombstone)
            _drops.OnAnswer(tombstone);
        Rounds.Retire(round);
    }

    // What came together was asked together: one of them tells how long it took.
    private void NoteTime(int from, ReplicaAnswer answer)
    {
        foreach (var item in answer.Items)
        {
            if (!RoundTable.IsQuestion(item.Round))
                continue;
            if (Rounds.TryGetValue(item.Round, out var round))
                Rounds.Questions.Answered(round!, from, Context.NowMs);
            return;
        }
    }

    private void AtQuorum(Round round)
    {
        switch (round)
        {
            case AcceptRound accept:
                accept.Owner!.OnAccepted(accept);
                break;
            case ConfirmRound confirm:
                confirm.Owner!.OnConfirmed(confirm);
                break;
            case RecordRound { Owner: { } owner } lookup:
                owner.OnLookedUp(lookup);
                break;
            case RecordRound read:
                OnRead(read);
                break;
        }
    }

    // The answers that hold the newest version must amount to a quorum themselves: then it is chosen (section 5).
    private void OnRead(RecordRound round)
    {
        var stored = round.Newest(Configuration.Votes, Rules);
        var (newest, isKnown) = (stored.Record, Rules.KnowsValue(stored));
        var owner = Owner(round.Shard);
        if (owner.Holds && Rules.HasLost(newest.Version, owner.Ballot))
            owner.Saw(newest.Version.Ballot);
        if (isKnown && Rules.ReadDecides(round, Configuration.Votes, newest.Version))
        {
            // What may have expired is for the owner to judge (section 11).
            if (Rules.ReadTells(newest, Context.WallMs) is not { } told)
            {
                HandToOwner(round);
                return;
            }
            round.Done = true;
            Outbox.Reply(round.Reader.Origin, round.Told(told));
            foreach (var member in round.Behind(newest.Version))
            {
                Outbox.ToMember[member].Add(new ReplicaItem(ReplicaAsk.Repair, 0, round.Shard, default, round.Key, newest));
            }
            owner.OnRead(newest.Version, round.HasWithheld);
        }
        else
        {
            var telling = isKnown ? ~0u : 1u << Context.Self; // only the own replica tells large values
            if (isKnown)
                Rounds.Questions.AskOthers(round);
            if ((Reach.Responsive & ~round.Tally.Answered & telling) == 0)
                HandToOwner(round);
        }
    }

    private void HandToOwner(RecordRound round) => End(round, ReplyStatus.AskHolder);

    private void End(RecordRound read, ReplyStatus status)
    {
        read.Done = true;
        Rounds.Remove(read);
        Outbox.Reply(read.Reader.Origin, NotRun(read.Reader.Request, read.Shard, status));
    }

    // A later attempt may have run already: it is let through where there is no room, to know.
    private ReplyStatus? WhyNot(Request request) =>
        !Reach.HasQuorum ? ReplyStatus.NoQuorum
        : Rounds.IsFull ? ReplyStatus.Busy
        : request is { Attempt: 1, Operation.NeedsRoom: true } && !Reach.HasRoom ? ReplyStatus.NoRoom
        : null;

    private void OnQuorumLost()
    {
        foreach (var owner in _shards)
            owner?.OnQuorumLost();
        foreach (var read in Rounds.Reads)
            End(read, ReplyStatus.NoQuorum);
    }

    private Reply NotRun(Request request, int shard, ReplyStatus status) =>
        new()
        {
            Id = request.Id,
            Attempt = request.Attempt,
            Status = status,
            Shard = shard,
            Ballot = _shards[shard]?.HighestSeen ?? Ballot.None,
            Chosen = _shards[shard]?.NewestChosen ?? EntryVersion.None,
            VotesReachable = status == ReplyStatus.NoRoom ? Reach.VotesWithRoom : Reach.Votes,
        };
}
