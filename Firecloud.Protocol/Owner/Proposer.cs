// The proposer routes each request to a shard owner or to a quorum read, and processes replica responses (see "Reads and writes"
// in docs/protocol.md). ShardOwner contains the per-shard logic, QuorumCallTable tracks the in-flight calls, and ProposerContext
// holds their shared state.
//
// Responses may arrive late, twice or never, and the decoder has already checked their ranges. Outgoing messages accumulate in
// the outbox until the hosting actor flushes them after a batch of inputs.
//
// The proposer uses no sockets, clocks, randomness or Akka, so CoordinatorActor, the tests and the simulator all run the same
// code.
namespace Firecloud.Protocol;

/// <summary>
/// Executes requests on a coordinator. The proposer acts as the owner of the shards for which it holds a ballot, and serves gets
/// for other shards with quorum reads.
/// </summary>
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
    /// Updates the sets of reachable and suspected members. If no quorum remains, the proposer gives up all shards and
    /// immediately refuses the requests that have not written anything.
    /// </summary>
    /// <param name="members">The reachable members, as a bit mask in which bit i represents member i.</param>
    /// <param name="suspected">
    /// The bit mask of the reachable members that have recently stopped responding. See <see cref="Coordinator.SetReachable"/>.
    /// </param>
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
        // Announce all owned shards, because a reconnected member has outdated floors, which make its retries more likely to end
        // as unknown.
        foreach (var owner in _shards)
            if (owner is { Holds: true })
                Outbox.Announce(owner);
    }

    /// <summary>Starts executing a request from a gateway, or rejects it if the node is overloaded or has no quorum.</summary>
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

    /// <summary>Rejects a request with the status <see cref="ReplyStatus.NotReady"/>.</summary>
    public void Refuse(Request request, object origin) =>
        Outbox.Reply(origin, NotRun(request, request.Key.Shard(Configuration.Shards), ReplyStatus.NotReady));

    /// <summary>Gives up the ownership of every shard. The next request for a shard then requires a higher ballot.</summary>
    public void GiveUpAll()
    {
        foreach (var owner in _shards)
            owner?.GiveUp();
    }

    /// <summary>
    /// Ends the current epoch and creates the proposer for the next one. Ballots, in-flight calls and cached keys are discarded.
    /// </summary>
    /// <param name="configuration">The configuration of the new epoch.</param>
    /// <returns>The new proposer, which inherits the unsent replies of this proposer.</returns>
    public Proposer Next(Configuration configuration)
    {
        GiveUpAll();
        foreach (var read in Rounds.Reads)
            End(read, ReplyStatus.OtherBallot); // This status makes the gateway resend the same attempt immediately.
        var next = new Proposer(new ProposerContext(configuration, Context.Self, Context.Boot, Context.Limits, Rules, Context));
        next.Outbox.Replies.AddRange(Outbox.Replies);
        for (var shard = 0; shard < _shards.Length; shard++)
        {
            // Carry over the last ballot so that blind writes are delayed. The previous owner may have left requests undecided,
            // and their deduplication entries must survive until the retries arrive.
            if (_shards[shard] is { HighestSeen.IsNone: false } owner)
                next.Saw(shard, owner.HighestSeen);
        }
        return next;
    }

    /// <summary>Handles a replica's response to a batch of operations.</summary>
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

    /// <summary>Completes a batch of inputs. Afterwards, the outbox contains all messages that need to be sent.</summary>
    public void Flush()
    {
        Rounds.Flush();
        Rounds.Questions.OnTime(Context.NowMs);
        Context.Cache.Evict();
    }

    /// <summary>
    /// Advances the clock, retransmits requests whose responses are overdue, and redirects inconclusive quorum reads to the shard
    /// owner.
    /// </summary>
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
    /// Handles a replica's request to rewrite a key's latest record under a new version, so that the replica can store or purge
    /// it.
    /// </summary>
    /// <param name="key">The key to rewrite.</param>
    /// <param name="isTombstone">
    /// True if the record is a tombstone. The request is then ignored unless all members are reachable, because a purge requires
    /// every member.
    /// </param>
    public void Refresh(Key key, bool isTombstone)
    {
        var pointless = isTombstone && !Reach.IsEverybody;
        if (!pointless && IsMine(key, out var owner))
            owner.Refresh(key);
    }

    /// <summary>Handles a replica's report that a value has expired according to the replica's clock.</summary>
    public void Expire(Key key)
    {
        if (IsMine(key, out var owner))
            owner.Expire(key);
    }

    /// <summary>Records a ballot that another owner has announced or that the local replica has promised.</summary>
    public void Saw(int shard, Ballot ballot) => Owner(shard).Saw(ballot);

    /// <summary>
    /// Returns true if the request is a get that this node can serve with a quorum read, without owning the shard.
    /// </summary>
    public static bool MayRead(Request request, ShardOwner owner) =>
        request.Operation.IsGet && !owner.AnswersGets && (request.Mode & (RequestMode.AsOwner | RequestMode.MustOwn)) == 0;

    /// <summary>
    /// Returns this node's state for a shard, creating it if necessary. The node does not necessarily own the shard.
    /// </summary>
    public ShardOwner Owner(int shard) => _shards[shard] ??= new ShardOwner(Context, shard);

    /// <summary>Returns true if this node currently holds a ballot for the shard.</summary>
    public bool Owns(int shard) => _shards[shard] is { Holds: true };

    // Returns true if this node should handle a replica's maintenance request for the key. The node must be the current or
    // preferred owner, and must have a quorum and spare capacity.
    private bool IsMine(Key key, out ShardOwner owner)
    {
        owner = Owner(key.Shard(Configuration.Shards));
        return Reach.IsMine(owner) && Reach.HasQuorum && !Rounds.IsHalfFull;
    }

    private void OnAnswer(int from, Lives lives, in ReplicaAnswerItem item)
    {
        // A rejection, or a response to an abandoned call, also acknowledges the batch, so that the batch window does not wait
        // for further responses.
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
                return; // Ignore a response whose status does not match the kind of call.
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

    // Takes one latency sample per response message, because all of its items were requested together.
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

    // Evaluates a quorum read. The latest version is known to be chosen only if the members that have accepted it form a quorum.
    private void OnRead(RecordRound round)
    {
        var stored = round.Newest(Configuration.Votes, Rules);
        var (newest, isKnown) = (stored.Record, Rules.KnowsValue(stored));
        var owner = Owner(round.Shard);
        if (owner.Holds && Rules.HasLost(newest.Version, owner.Ballot))
            owner.Saw(newest.Version.Ballot);
        if (isKnown && Rules.ReadDecides(round, Configuration.Votes, newest.Version))
        {
            // Redirect the get if the value may have expired, because only the shard owner decides expirations.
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
            // Only the local replica returns large values, so no other response can supply an omitted value.
            var telling = isKnown ? ~0u : 1u << Context.Self;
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

    // Returns the reason to reject a request, or null to admit it. Retries are admitted even when disks are full, because an
    // earlier attempt may have been applied and the client needs that result.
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
