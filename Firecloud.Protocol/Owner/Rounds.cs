// The quorum call types. A quorum call is one operation that a coordinator sends to the replicas, together with the responses
// received so far.
namespace Firecloud.Protocol;

/// <summary>A client request that a coordinator is executing.</summary>
/// <param name="Request">The request from the gateway.</param>
/// <param name="Origin">The opaque destination of the reply.</param>
/// <param name="Fresh">
/// True for a first attempt that executes under the ballot that it specified. Only such an attempt may be a blind write, and its
/// failed condition does not need to be stored.
/// </param>
internal readonly record struct Job(Request Request, object Origin, bool Fresh);

/// <summary>One operation that a coordinator sends to the replicas and that completes when a quorum has responded.</summary>
internal abstract class Round(ulong number, int shard, ShardOwner? owner, long startedMs)
{
    public Tally Tally;

    public ulong Number { get; } = number;

    public int Shard { get; } = shard;

    /// <summary>Gets the shard owner under whose ballot the call is made, or null for a quorum read.</summary>
    public ShardOwner? Owner { get; } = owner;

    /// <summary>Gets or sets the monotonic time at which the call was last sent, in milliseconds.</summary>
    public long SentMs { get; set; } = startedMs;

    public bool Done { get; set; }

    /// <summary>Gets or sets the members to which the call was sent, as a bit mask in which bit i represents member i.</summary>
    public uint Asked { get; set; } = ~0u;

    /// <summary>
    /// Gets or sets a value indicating whether the call was sent to the remaining members, because the initial quorum was late or
    /// inconclusive.
    /// </summary>
    public bool IsHedged { get; set; }

    /// <summary>
    /// Gets or sets the approximate memory usage that <see cref="RoundTable"/> attributes to this call, in bytes.
    /// </summary>
    public long BytesHeld { get; set; }

    /// <summary>
    /// Gets or sets the adjacent call in the linked list of the same owner's calls, which <see cref="RoundTable"/> maintains.
    /// </summary>
    public Round? Before { get; set; }

    /// <inheritdoc cref="Before"/>
    public Round? After { get; set; }

    /// <summary>Gets the operation that is sent or retransmitted to the replicas.</summary>
    public abstract ReplicaItem Item { get; }
}

/// <summary>A quorum call that asks the replicas to accept one record (Paxos phase 2).</summary>
internal sealed class AcceptRound(
    ulong number,
    ShardOwner owner,
    KeyState state,
    Record record,
    Job? job,
    Decision decision,
    long startedMs
) : Round(number, owner.Shard, owner, startedMs)
{
    public KeyState State { get; } = state;

    public Record Record { get; } = record;

    /// <summary>Gets the client request that caused the write, or null for an internal write by the owner.</summary>
    public Job? Job { get; } = job;

    public Decision Decision { get; } = decision;

    /// <summary>
    /// Gets or sets a value indicating whether the call is chosen and is kept only for retransmission to members that have not
    /// responded.
    /// </summary>
    public bool Lingers { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether the record is a tombstone that every member has accepted and that is waiting to be
    /// purged.
    /// </summary>
    public bool AwaitsDrop { get; set; }

    public override ReplicaItem Item => new(ReplicaAsk.Accept, Number, Shard, Record.Version.Ballot, State.Key, Record);
}

/// <summary>
/// A quorum call that verifies that the owner's ballot is still current. One call serves all gets that arrived before it was
/// sent.
/// </summary>
internal sealed class ConfirmRound(ulong number, ShardOwner owner, Ballot ballot, long startedMs)
    : Round(number, owner.Shard, owner, startedMs)
{
    public SmallList<PendingAnswer> Answers;

    public override ReplicaItem Item => new(ReplicaAsk.Confirm, Number, Shard, ballot, default, null);
}

/// <summary>
/// A Prepare call or a quorum read for one key, together with the latest response of each member. The call is a quorum read if it
/// has no ballot.
/// </summary>
internal sealed class RecordRound(ulong number, int shard, ShardOwner? owner, Ballot ballot, Key key, int members, long startedMs)
    : Round(number, shard, owner, startedMs)
{
    private readonly (StoredRecord Stored, EntryVersion Dropped)[] _answers = new (StoredRecord, EntryVersion)[members];

    public Key Key { get; } = key;

    /// <summary>Gets or sets the request that caused this Prepare call, or null if there is none.</summary>
    public Request? Starter { get; set; }

    /// <summary>Gets the client request that this quorum read serves.</summary>
    public Job Reader { get; init; }

    /// <summary>
    /// Gets a value indicating whether a member omitted the value from its response because the value is large.
    /// </summary>
    public bool HasWithheld { get; private set; }

    public override ReplicaItem Item =>
        new(ballot.IsNone ? ReplicaAsk.Read : ReplicaAsk.Lookup, Number, Shard, ballot, Key, null);

    public void Add(int member, Lives lives, in ReplicaAnswerItem answer)
    {
        Tally.Add(member, lives);
        _answers[member] = (answer.Stored, answer.Dropped);
        HasWithheld |= answer.Stored.Withheld;
    }

    /// <summary>
    /// Returns the latest record among the counted responses, even if that record is unaccepted. Among equal versions, a response
    /// that includes the value is preferred.
    /// </summary>
    public StoredRecord Newest(Votes votes, Rules rules)
    {
        var newest = StoredRecord.None;
        var telling = rules.Tells(Tally.Counted(votes, rules), Tally.Answered);
        for (var i = 0; i < _answers.Length; i++)
        {
            if ((telling >> i & 1) == 0)
                continue;
            var order = _answers[i].Stored.Record.Version.CompareTo(newest.Record.Version);
            if (order > 0 || (order == 0 && newest.Withheld))
                newest = _answers[i].Stored;
        }
        return newest;
    }

    /// <summary>Returns the highest purge watermark among the counted responses.</summary>
    public EntryVersion Dropped(Votes votes, Rules rules)
    {
        var dropped = EntryVersion.None;
        var telling = rules.Tells(Tally.Counted(votes, rules), Tally.Answered);
        for (var i = 0; i < _answers.Length; i++)
        {
            if ((telling >> i & 1) != 0)
                dropped = EntryVersion.Max(dropped, _answers[i].Dropped);
        }
        return dropped;
    }

    /// <summary>Creates the reply to the get that this quorum read serves.</summary>
    /// <param name="newest">The record to return to the client.</param>
    public Reply Told(Record newest) =>
        new()
        {
            Id = Reader.Request.Id,
            Attempt = Reader.Request.Attempt,
            Status = ReplyStatus.Done,
            Shard = Shard,
            Chosen = newest.Version,
            Outcome = Outcome.Applied,
            Visible = newest.Visible,
            Value = newest.Value,
            ValueKnown = true,
            ExpiresAt = Reader.Request.Operation.ReturnsExpiry ? newest.Expires : 0,
            LeaseMs = Reader.Request.Operation.ReturnsExpiry ? newest.LeaseMs : 0,
        };

    /// <summary>Returns the members that responded with a version older than <paramref name="newest"/>.</summary>
    public IEnumerable<int> Behind(EntryVersion newest)
    {
        for (var i = 0; i < _answers.Length; i++)
        {
            if ((Tally.Answered >> i & 1) != 0 && _answers[i].Stored.Record.Version < newest)
                yield return i;
        }
    }

    /// <summary>
    /// Returns true if the counted members that have accepted this version form a quorum, which proves that the version is
    /// chosen. Unaccepted copies do not count.
    /// </summary>
    public bool HeldByQuorum(Votes votes, EntryVersion version, Rules rules)
    {
        var holders = 0u;
        for (var i = 0; i < _answers.Length; i++)
        {
            var answered = (Tally.Answered >> i & 1) != 0;
            var stored = _answers[i].Stored;
            if (answered && rules.CountsAsHeld(stored) && stored.Record.Version == version)
                holders |= 1u << i;
        }
        return Tally.IsQuorum(votes, holders, rules);
    }
}
