// Rounds.cs - what a coordinator waits for: one object per question that is under way.
namespace Firecloud.Protocol;

/// <summary>A client's request at a coordinator.</summary>
/// <param name="Request">The request.</param>
/// <param name="Origin">Whom the driver answers; opaque here.</param>
/// <param name="Fresh">Attempt 1, under the ballot it named: it may take the blind path, and its "no" need not be
/// written.</param>
internal readonly record struct Job(Request Request, object Origin, bool Fresh);

/// <summary>One question to the replicas.</summary>
internal abstract class Round(ulong number, int shard, ShardOwner? owner, long startedMs)
{
    public Tally Tally;

    public ulong Number { get; } = number;

    public int Shard { get; } = shard;

    /// <summary>The shard's owner under whose ballot it is asked; null for a Read.</summary>
    public ShardOwner? Owner { get; } = owner;

    /// <summary>When it was last sent, by the driver's clock.</summary>
    public long SentMs { get; set; } = startedMs;

    public bool Done { get; set; }

    /// <summary>The members that it was sent to. Bit i is member i.</summary>
    public uint Asked { get; set; } = ~0u;

    /// <summary>The first to be asked did not suffice, so everybody was.</summary>
    public bool IsHedged { get; set; }

    /// <summary>About how many bytes it holds: see <see cref="RoundTable"/>.</summary>
    public long BytesHeld { get; set; }

    /// <summary>Its neighbours among the rounds of the same owner: see <see cref="RoundTable"/>.</summary>
    public Round? Before { get; set; }

    /// <inheritdoc cref="Before"/>
    public Round? After { get; set; }

    /// <summary>What is sent, also again.</summary>
    public abstract ReplicaItem Item { get; }
}

/// <summary>An Accept of one record.</summary>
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

    /// <summary>The request behind it; null when the owner wrote for itself.</summary>
    public Job? Job { get; } = job;

    public Decision Decision { get; } = decision;

    /// <summary>Decided, and kept for members that have not answered.</summary>
    public bool Lingers { get; set; }

    /// <summary>A tombstone that every member has accepted and that is about to be dropped.</summary>
    public bool AwaitsDrop { get; set; }

    public override ReplicaItem Item => new(ReplicaAsk.Accept, Number, Shard, Record.Version.Ballot, State.Key, Record);
}

/// <summary>A Confirm: is a quorum still ours? It serves every get that arrived before it was sent.</summary>
internal sealed class ConfirmRound(ulong number, ShardOwner owner, Ballot ballot, long startedMs)
    : Round(number, owner.Shard, owner, startedMs)
{
    public SmallList<PendingAnswer> Answers;

    public override ReplicaItem Item => new(ReplicaAsk.Confirm, Number, Shard, ballot, default, null);
}

/// <summary>A Lookup, or a Read where there is no ballot, of one key, with every member's latest answer.</summary>
internal sealed class RecordRound(ulong number, int shard, ShardOwner? owner, Ballot ballot, Key key, int members, long startedMs)
    : Round(number, shard, owner, startedMs)
{
    private readonly (StoredRecord Stored, EntryVersion Dropped)[] _answers = new (StoredRecord, EntryVersion)[members];

    public Key Key { get; } = key;

    /// <summary>The request that a Lookup was begun for.</summary>
    public Request? Starter { get; set; }

    /// <summary>A Read's request.</summary>
    public Job Reader { get; init; }

    /// <summary>A member told the version only, as the value is large.</summary>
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
    /// The newest record among the answers that count, be it only heard; of several alike one whose value is told.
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

    /// <summary>The highest dropped version that an answer which counts named.</summary>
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

    /// <summary>The answer to a Read.</summary>
    /// <param name="newest">What is told.</param>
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

    /// <summary>Members that answered with an older version.</summary>
    public IEnumerable<int> Behind(EntryVersion newest)
    {
        for (var i = 0; i < _answers.Length; i++)
        {
            if ((Tally.Answered >> i & 1) != 0 && _answers[i].Stored.Record.Version < newest)
                yield return i;
        }
    }

    /// <summary>
    /// True when members that count, hold this version, and did not merely hear of it, are a quorum: it is chosen.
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
