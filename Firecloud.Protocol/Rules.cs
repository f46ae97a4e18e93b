// Rules.cs - the rules of protocol.md whose absence looks harmless, each under its own name.
//
// Production has one instance, Protocol, and nothing public takes another. The simulator derives variants that leave one rule
// out ("planted bugs") and proves that it would notice: docs/testing.md has the table. Names in brackets are those of
// section 10.
// WATCH    a change here is a change of the protocol: shared by every class of this folder, so never by the way.
namespace Firecloud.Protocol;

/// <summary>Decisions that linearizability rests on.</summary>
internal class Rules
{
    /// <summary>The protocol as it is.</summary>
    public static readonly Rules Protocol = new();

    protected Rules() { }

    // ---- Counting (sections 2 to 4) ----

    /// <summary>More than half of all votes, each member once; else two disjoint sets both decide (quorum2).</summary>
    public virtual bool IsQuorum(Votes votes, uint members) => votes.IsQuorum(members);

    /// <summary>Who answered: the node that signed, not the last hop; else one vote counts twice (quorum2).</summary>
    public virtual int Origin(ReplicaAnswer answer) => answer.From;

    /// <summary>
    /// An answer of a life that another counted answer outdates is not counted (nolives): its promise is forgotten.
    /// </summary>
    public virtual bool IsOutdated(long knownLife, long ownLife) => knownLife > ownLife;

    /// <summary>
    /// A record that was not taken by an Accept is not held (countheard): what nobody chose would be read, then lost.
    /// </summary>
    public virtual bool CountsAsHeld(in StoredRecord answer) => !answer.Heard;

    /// <summary>
    /// What an outdated life answered is not told either (newestcounted): its record may be deleted, and dropped by all that
    /// count.
    /// </summary>
    public virtual uint Tells(uint counted, uint answered) => counted;

    /// <summary>
    /// Who takes a record in another way than by an Accept promises its ballot, in the same sync (heardabove): else an older
    /// owner may still write below that record, and be told by this replica that it keeps the write.
    /// </summary>
    public virtual bool HearingPromises => true;

    /// <summary>
    /// An owner that meets a version above its ballot has lost the shard (heardabove), whatever was promised to it.
    /// </summary>
    public virtual bool HasLost(EntryVersion newest, Ballot held) => newest.Ballot > held;

    /// <summary>
    /// A replica refuses an Accept below the ballot of its own record (heardabove): it would not keep what it says ok to.
    /// </summary>
    public virtual bool IsBelow(Ballot ballot, in RecordFacts own) => ballot < own.Version.Ballot;

    /// <summary>
    /// Everything but a Read promises (lookupnopromise): an older owner could still write between Lookup and Accept.
    /// </summary>
    public virtual bool Promises(ReplicaAsk ask) => ask != ReplicaAsk.Read;

    /// <summary>
    /// One count never mixes epochs, and no request outlives its own (keepballot): quorums of both need not meet.
    /// </summary>
    public virtual bool SameEpoch(uint theirs, uint own) => theirs == own;

    /// <summary>Drawn at every start (noboot): else two lives of a node give one version to two values.</summary>
    public virtual ulong BootOfBallot(ulong boot) => boot;

    /// <summary>
    /// Nothing is told before what it rests on is synced (unsynced): a crash would take back a promise, or a record that others
    /// have counted.
    /// </summary>
    public virtual bool SyncsBeforeAnswering => true;

    /// <summary>
    /// What names a record may overtake a sync, but not what is not synced yet of its own key (unsyncedread): a record that was
    /// read and then lost.
    /// </summary>
    public virtual bool IsRecordSynced(IRecordStore store, in ReplicaItem item) => store.IsSynced(item.Shard, item.Key);

    /// <summary>
    /// What promises may overtake a sync where the same ballot is promised already, and that is synced (unsyncedpromise): a crash
    /// would take back what a quorum rests on.
    /// </summary>
    public virtual bool IsPromiseSynced(IRecordStore store, in ReplicaItem item) =>
        item.Ballot == store.GetPromised(item.Shard) && store.IsPromiseSynced(item.Shard);

    // ---- Members that change (section 9) ----

    /// <summary>
    /// A memory is that of one member, in the place to which it came then (readdold): who was removed has missed
    /// what was dropped since.
    /// </summary>
    public virtual bool IsMemoryOf(StoreIdentity memory, Member member) => memory.Since == member.Since;

    /// <summary>
    /// Whether a message of another epoch is taken (oldread, oldchunk, and others): quorums of both epochs need not meet. What a
    /// gateway asks and is told does: a request names the ballot that it rests on, and what was decided stays so.
    /// </summary>
    public virtual bool MayCross(object message) =>
        message is RequestBatch or ReplyBatch or ConfigurationNews or ConfigurationQuestion;

    /// <summary>
    /// Votes follow only where each quorum of them meets every one by which something may be chosen (jump): else nobody would
    /// find it.
    /// </summary>
    public virtual bool MayBecome(ConfigurationRecord record, Votes votes) => record.MayBecome(votes);

    // ---- Reading (section 5) ----

    /// <summary>A get needs a Confirm (joinread): a newer owner's put may have finished before the get began.</summary>
    public virtual bool NeedsConfirm => true;

    /// <summary>
    /// A get waits for a Confirm that was sent after it arrived: one under way proves nothing about later gets (joinread).
    /// </summary>
    public virtual bool SealsConfirms => true;

    /// <summary>A get tells only a record that is decided (nochosen): what is in flight may yet be lost.</summary>
    public virtual bool IsChosen(Record record, KeyState state) => record.Version <= state.ChosenUpTo;

    /// <summary>The newest version looked up is chosen only where a quorum of the answers holds it (nowriteback).</summary>
    public virtual bool LookupDecides(RecordRound round, Votes votes, EntryVersion newest) =>
        round.HeldByQuorum(votes, newest, this);

    /// <summary>The newest version that a Read finds is chosen only where a quorum of the answers holds it (anyread).</summary>
    public virtual bool ReadDecides(RecordRound round, Votes votes, EntryVersion newest) =>
        round.HeldByQuorum(votes, newest, this);

    /// <summary>A value that was withheld is not told as none (withheldvalue).</summary>
    public virtual bool KnowsValue(in StoredRecord newest) => !newest.Withheld;

    /// <summary>
    /// A scan tells only what a quorum holds (anyscan): what one member still holds may be deleted, and dropped by all others.
    /// </summary>
    public virtual bool ScanDecides(Votes votes, uint holders) => IsQuorum(votes, holders);

    /// <summary>A key with a write or a Lookup under way stays in the cache (evictinflight, evictlookup).</summary>
    public virtual bool MayEvict(KeyState state) => state.IsIdle;

    /// <summary>
    /// A blind write does not overtake a Lookup of its key (evictlookup): what waits for it would be computed on less.
    /// </summary>
    public virtual bool MayGoBlind(KeyState state, in Job job) =>
        state.Lookup is null && job.Fresh && job.Request.Operation.IsBlind;

    /// <summary>A Lookup that a write of its key has overtaken tells nothing any more (evictlookup).</summary>
    public virtual bool IsVoid(KeyState state) => state.Latest is not null;

    // ---- At most once (section 6) ----

    /// <summary>Batches of one gateway are run in the order sent, or not at all (reordered).</summary>
    public virtual bool InOrder(GatewayPeer gateway, ulong serial) => serial > gateway.LastSerial;

    /// <summary>
    /// Rules 1 to 3: attempt 1 under the ballot that it named (blindanyballot) and before any later one (samepath); only that may
    /// take the blind path.
    /// </summary>
    public virtual bool IsFresh(Request request, Ballot held, bool isOvertaken) =>
        request.Attempt == 1 && request.Named == held && !isOvertaken;

    /// <summary>
    /// Rule 2: never below the floor's ballot nor, for a later attempt, below the one that attempt 1 was sent to (lowretry).
    /// Where the attempts may overtake each other, strictly above it: no coordinator holds the largest boot.
    /// </summary>
    public virtual Ballot LeastBallot(Request request)
    {
        if (request.Attempt == 1)
            return request.Floor.Ballot;
        var strictly = (request.Mode & RequestMode.Strictly) != 0 && !request.Named.IsNone;
        var named = strictly ? request.Named with { Boot = ulong.MaxValue } : request.Named;
        return named > request.Floor.Ballot ? named : request.Floor.Ballot;
    }

    /// <summary>
    /// Rule 8: nobody but a member lifts a shard's round far above what is known here (farfloor): rounds would be used up.
    /// </summary>
    public virtual bool IsInReach(Ballot named, Ballot seen, bool isTrusted)
    {
        var above = named.Epoch == seen.Epoch ? seen.Round : 0;
        return named <= seen || named.Round <= (isTrusted ? Ballot.LastRound / 2 : above + Ballot.MostLifted);
    }

    /// <summary>
    /// Rule 9: attempt 1 of a gateway whose order may have been forgotten was sent since it is known again (forgottenorder): a
    /// later attempt may have been run before that.
    /// </summary>
    public virtual bool IsSentSince(Request request, ulong knownFrom) =>
        knownFrom == 0 || (request.Floor.Ballot == request.Named && request.Floor.Sequence > knownFrom);

    /// <summary>Rule 4: a blind write starts the list of ids anew and owns up to it.</summary>
    public virtual Record Blind(EntryVersion version, RequestId request, in Decision decision) =>
        Record.Blind(version, request, decision);

    /// <summary>Rule 5: the id of an earlier attempt may have fallen off the list (nofloor).</summary>
    public virtual bool MayBeForgotten(Record latest, Request request) => latest.Forgotten > request.Floor;

    /// <summary>Rule 6: the "no" of a later attempt is written (nofence), to bury what earlier ones left somewhere.</summary>
    public virtual bool WritesNo(bool fresh) => !fresh;

    /// <summary>Rule 6: a "no" that no record keeps counts only while there was no second attempt (loosenno).</summary>
    public virtual bool TakesNo(Reply reply, int attempts) => reply.Kept || (attempts == 1 && reply.Attempt == 1);

    // ---- Lost memory (section 7) ----

    /// <summary>Who hears of a new life keeps it before it sends its state (noregister): else old promises still count.</summary>
    public virtual bool NotesLives => true;

    /// <summary>
    /// A new life is above every one of earlier epochs (lifetwice): who noted those may be no members any more, and a life
    /// that two memories have counts for both.
    /// </summary>
    public virtual long LifeAfter(long known, uint epoch) => Lives.After(known, epoch);

    /// <summary>
    /// A transfer brings what was dropped, read after the records (droppedfirst): else a late packet brings it back.
    /// </summary>
    public virtual EntryVersion DroppedIn(StateChunk chunk) => chunk.Dropped;

    // ---- Dropped tombstones (section 8) ----

    /// <summary>
    /// What is not held is not taken at or below the dropped version (nodropped): a late packet would bring it back.
    /// </summary>
    public virtual bool IsTooOld(in RecordFacts own, EntryVersion version, EntryVersion dropped) =>
        !own.Held && version <= dropped;

    /// <summary>What is too old to be taken is not heard of either (exchangefree): an exchange is no way around that.</summary>
    public virtual bool IsTooOldToHear(in RecordFacts own, EntryVersion version, EntryVersion dropped) =>
        !own.Held && version <= dropped;

    /// <summary>
    /// A tombstone is dropped only when every member has accepted it, counted as in section 4 (dropquorum, dropsurvey): a member
    /// that has not may bring the old value back.
    /// </summary>
    public virtual bool MayDrop(Votes votes, uint accepted) => accepted == votes.AllMembers;

    /// <summary>What a member could not take is written again only if it is the newest (rewriteold).</summary>
    public virtual bool RewritesNewest => true;

    /// <summary>An absent key has forgotten every id up to the dropped version (noforgotten).</summary>
    public virtual Record Absent(EntryVersion dropped) => Record.Absent(dropped);

    // ---- Expiry (section 11) ----

    /// <summary>A value has expired once the own clock says so (earlyexpiry, lateexpiry); nobody else's clock counts.</summary>
    public virtual bool IsOver(Record record, long wallMs) => record.Expires != 0 && record.Expires <= wallMs;

    /// <summary>
    /// By which clock an owner judges a value: a lease by the time for which it has known of it (leasebyclock), so that no wall
    /// clock ends one early.
    /// </summary>
    public virtual long ClockFor(Record record, long wallMs, long knownForMs) =>
        record.LeaseMs == 0 ? wallMs : record.ExpiresAt - record.LeaseMs + knownForMs;

    /// <summary>
    /// When an owner adopts a leased record of an earlier ballot that is not known to be chosen, it measures the lease from the
    /// time of adoption, even if the key is later evicted from its cache. The time of the takeover would be too early, because a
    /// deposed owner may have written the record long afterwards. The mutant "adoptedlease" disables this rule.
    /// </summary>
    public virtual bool TracksAdoptedLeases => true;

    /// <summary>When a replica reports a value as expired, the owner looks at its own clock too (believedreport).</summary>
    public virtual bool IsOverAsReported(Record record, long wallMs) => IsOver(record, wallMs);

    /// <summary>
    /// Who is told that a value has expired waits for a tombstone (toldexpired): the next owner's clock may say otherwise.
    /// </summary>
    public virtual bool WritesExpiry => true;

    /// <summary>A write on a value that has expired finds none (foundexpired).</summary>
    public virtual Record Over(Record record) => record.Over;

    /// <summary>
    /// What a Read tells; null where only the owner can tell: a reader whose clock says that the value has expired does not say
    /// so itself (readerexpires), nor does it tell the value (lateread).
    /// </summary>
    public virtual Record? ReadTells(Record newest, long wallMs) => IsOver(newest, wallMs) ? null : newest;

    /// <summary>What a retry's "no" was told is not known any more once the value has expired since (expiredno).</summary>
    public virtual bool IsAsLeftBy(Record record, in Writer writer) => record.IsAsLeftBy(writer);

    // ---- Watching (section 12) ----

    /// <summary>
    /// A write that some member has accepted is settled when it, or a newer one, was read (nosettle): before that it may yet be
    /// chosen.
    /// </summary>
    public virtual bool IsSettled(EntryVersion chosen, EntryVersion accepted) => chosen >= accepted;

    /// <summary>
    /// Watchers miss nothing while a quorum of members is followed without a hole (silentgap): what is chosen is in one of
    /// their logs.
    /// </summary>
    public virtual bool MayGoOn(Votes votes, uint followed) => IsQuorum(votes, followed);

    /// <summary>
    /// Decides whether a member still counts towards the watch quorum after a hole in its log, that is, after entries were lost
    /// before the hub read them. Unless the hole is harmless, the member does not count until the watchers have received a gap
    /// and read their keys again. The logs of the other members cannot make up for the hole, because each of those members may
    /// accept the same write later, during a hole of its own. The mutant "coveredhole" disables this rule.
    /// </summary>
    /// <param name="isHarmless">True if all lost entries are older than the start of every watcher.</param>
    /// <param name="votes">The votes of the members.</param>
    /// <param name="counting">The members that counted before this hole. Bit i is member i.</param>
    public virtual bool CountsAfterHole(bool isHarmless, Votes votes, uint counting) => isHarmless;

    /// <summary>
    /// Returns the version up to which the hub ignores new log entries of a key. A version that the hub stopped polling for
    /// without seeing it chosen is not ignored, because that write can still be chosen at any later time. The mutant
    /// "latefirstwrite" disables this rule.
    /// </summary>
    public virtual EntryVersion ReportedUpTo(EntryVersion chosen, EntryVersion abandoned) => chosen;

    /// <summary>A place in a log means nothing in the next one (oldlineage), which begins with each start.</summary>
    public virtual bool IsSameLog(ulong theirs, ulong own) => theirs == own;

    /// <summary>A token names what is settled, not what was heard of (earlytoken): the rest was told to nobody.</summary>
    public virtual long Known(ChangeFeed feed) => feed.Settled;

    /// <summary>Who begins to follow hears what was accepted lately, too (lookback): it may be chosen later.</summary>
    public virtual int LookBack => ChangeLog.LookBack;

    /// <summary>Watchers are told what was read, not the version that some member has accepted (toldinflight).</summary>
    public virtual OperationResult WatchTells(in OperationResult read, EntryVersion accepted) => read;

    /// <summary>
    /// Who begins reads all keys after the node's answer, also where he has read them before (listfirst): nobody tells what has
    /// changed in between.
    /// </summary>
    public virtual bool ListsAfterBeginning(bool hasListed) => true;
}
