// The quorum call types. A quorum call is one operation that a coordinator sends to the replicas, together with the responses
// received so far.
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>A client request that a coordinator is executing.</summary>
/// <param name="Request">The request from the gateway.</param>
/// <param name="Origin">The source of the request, which receives the reply.</param>
/// <param name="IsFirstAttempt">
/// True if this is the request's first attempt and it executes under the ballot that the gateway expected. Only such an attempt
/// may skip reading the current record, or report that a conditional write failed without storing that result.
/// </param>
internal readonly record struct PendingOperation(Request Request, IRequestOrigin Origin, bool IsFirstAttempt)
{
    /// <inheritdoc cref="RemoteRequest.PrincipalTag"/>
    public ushort PrincipalTag => Origin is RemoteRequest remote ? remote.PrincipalTag : Request.PrincipalTag;
}

/// <summary>One operation that a coordinator sends to the replicas and that completes when a quorum has responded.</summary>
internal abstract class QuorumCall(ulong id, int shard, ShardOwner? owner, long startedMs)
{
    public Tally Tally;

    public ulong Id { get; } = id;

    public int Shard { get; } = shard;

    /// <summary>Gets the shard owner under whose ballot the call is made, or null for a quorum read.</summary>
    public ShardOwner? Owner { get; } = owner;

    /// <summary>Gets or sets the monotonic time at which the call was last sent, in milliseconds.</summary>
    public long SentMs { get; set; } = startedMs;

    /// <summary>Gets the monotonic time at which the call was created, in milliseconds.</summary>
    public long StartedMs { get; } = startedMs;

    /// <summary>
    /// Gets or sets the monotonic time at which the backoff ends. The retransmission timeout does not start before this time.
    /// </summary>
    public long BackoffEndMs { get; set; } = startedMs;

    public bool IsDone { get; set; }

    /// <summary>Gets or sets the members to which the call was sent.</summary>
    public MemberSet Recipients { get; set; } = MemberSet.All;

    /// <summary>
    /// Gets or sets a value indicating whether the call was also sent to the members outside its initial quorum. This happens
    /// when the first responses are late or disagree.
    /// </summary>
    public bool IsHedged { get; set; }

    /// <summary>
    /// Gets or sets the approximate memory usage that <see cref="QuorumCallTable"/> attributes to this call, in bytes.
    /// </summary>
    public long SizeInBytes { get; set; }

    /// <summary>
    /// Gets or sets the adjacent call in the shard owner's linked list of calls. <see cref="QuorumCallTable"/> maintains the
    /// list.
    /// </summary>
    public QuorumCall? Previous { get; set; }

    /// <inheritdoc cref="Previous"/>
    public QuorumCall? Next { get; set; }

    /// <summary>Gets the operation that is sent or retransmitted to the replicas.</summary>
    public abstract ReplicaItem Item { get; }
}

/// <summary>A quorum call that asks the replicas to accept one record (Paxos phase 2).</summary>
internal sealed class AcceptCall(
    ulong id,
    ShardOwner owner,
    KeyState state,
    Record record,
    PendingOperation? pendingOperation,
    Decision decision,
    long startedMs
) : QuorumCall(id, owner.Shard, owner, startedMs)
{
    public KeyState State { get; } = state;

    public Record Record { get; } = record;

    /// <summary>Gets or sets the client request that awaits the reply, or null if it has one or the write is internal.</summary>
    public PendingOperation? PendingOperation { get; set; } = pendingOperation;

    public (bool Writes, bool KeepsPrevious, Outcome Outcome, long Number) Decision { get; } =
        (decision.Writes, decision.KeepsPrevious, decision.Outcome, decision.Number);

    /// <summary>
    /// Gets or sets a value indicating whether the call has reached a quorum and is kept only for retransmission to the remaining
    /// members.
    /// </summary>
    public bool IsInBacklog { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether the record is a tombstone that is waiting to be purged. The wait starts when every
    /// member has accepted the tombstone.
    /// </summary>
    public bool AwaitsPurge { get; set; }

    /// <inheritdoc cref="Reply.DelayMs"/>
    public int DelayMs { get; set; }

    public override ReplicaItem Item => new(ReplicaOperation.Accept, Id, Shard, Record.Version.Ballot, State.Key, Record);
}

/// <summary>
/// A quorum call that verifies that the owner's ballot is still current. One call serves all gets that arrived before it was
/// sent. The first call under a new ballot also makes the replicas promise it.
/// </summary>
internal sealed class ConfirmCall(ulong id, ShardOwner owner, Ballot ballot, long startedMs)
    : QuorumCall(id, owner.Shard, owner, startedMs)
{
    public DeferredReply[] DeferredReplies { get; set; } = [];

    /// <summary>Gets or sets a value indicating whether the call is complete only when every member has responded.</summary>
    public bool NeedsAllMembers { get; set; }

    public override ReplicaItem Item => new(ReplicaOperation.Confirm, Id, Shard, ballot, default, null);
}

/// <summary>
/// A Prepare for the members that have not reported on a cached key. Every recipient must respond.
/// </summary>
internal sealed class ExaminationCall(ulong id, ShardOwner owner, Ballot ballot, KeyState state, long startedMs)
    : QuorumCall(id, owner.Shard, owner, startedMs)
{
    public KeyState State { get; } = state;

    /// <summary>Gets the version of the cached record at the start of the call.</summary>
    public RecordVersion Version { get; } = state.Latest!.Version;

    public override ReplicaItem Item => new(ReplicaOperation.Prepare, Id, Shard, ballot, State.Key, null);
}

/// <summary>
/// A Prepare call or a quorum read for one key, together with the latest response of each member. The call is a quorum read if it
/// has no ballot.
/// </summary>
internal sealed class RecordCall(ulong id, int shard, ShardOwner? owner, Ballot ballot, Key key, int memberCount, long startedMs)
    : QuorumCall(id, shard, owner, startedMs)
{
    private readonly (StoredRecord Stored, RecordVersion PurgeWatermark)[] _responses = new (StoredRecord, RecordVersion)[
        memberCount
    ];

    public Key Key { get; } = key;

    /// <summary>Gets or sets the request that caused this Prepare call, or null if there is none.</summary>
    public Request? Initiator { get; set; }

    /// <summary>Gets the client request that this quorum read serves.</summary>
    public PendingOperation ReadOperation { get; init; }

    /// <summary>
    /// Gets a value indicating whether a member omitted the value from its response because the value is large.
    /// </summary>
    public bool HasOmittedValue { get; private set; }

    public override ReplicaItem Item =>
        new(ballot.IsNone ? ReplicaOperation.Read : ReplicaOperation.Prepare, Id, Shard, ballot, Key, null);

    public void Add(int member, CrashVector crashVector, in ReplicaResponseItem response)
    {
        Tally.Add(member, crashVector);
        _responses[member] = (response.Stored, response.PurgeWatermark);
        HasOmittedValue |= response.Stored.IsValueOmitted;
    }

    /// <summary>
    /// Returns the record with the highest version among the responses, including records that were copied by recovery or repair.
    /// A response is ignored if its sender has since lost its state. If versions are equal, a response that includes the value is
    /// preferred.
    /// </summary>
    public StoredRecord GetNewest(Votes votes, Rules rules) => GetNewest(Tally.GetCountedMembers(votes, rules));

    /// <summary>
    /// Returns the oldest record that is the newest one in some quorum of the responses. Using it is equivalent to losing the
    /// responses with newer records, none of which is chosen.
    /// </summary>
    public Record SelectRecord(Votes votes, Rules rules)
    {
        var selected = GetNewest(votes, rules).Record;
        while (true)
        {
            var older = GetCountedMembersBelow(selected.Version, votes, rules);
            if (!rules.Settlement.MayIgnoreRecord(votes, older))
                return selected;
            selected = GetNewest(older).Record;
        }
    }

    /// <summary>Returns the members that responded with an older version, and have not lost their state since.</summary>
    public MemberSet GetCountedMembersBelow(RecordVersion version, Votes votes, Rules rules)
    {
        var older = MemberSet.Empty;
        foreach (var i in Tally.GetCountedMembers(votes, rules))
        {
            if (_responses[i].Stored.Record.Version < version)
                older = older.With(i);
        }
        return older;
    }

    /// <summary>
    /// Returns the highest version at which any responding member has purged a tombstone. A response is ignored if its sender has
    /// since lost its state.
    /// </summary>
    public RecordVersion PurgeWatermark(Votes votes, Rules rules)
    {
        var watermark = RecordVersion.None;
        foreach (var i in Tally.GetCountedMembers(votes, rules))
            watermark = RecordVersion.Max(watermark, _responses[i].PurgeWatermark);
        return watermark;
    }

    /// <summary>Creates the reply to the get that this quorum read serves.</summary>
    /// <param name="newest">The record to return to the client.</param>
    public Reply CreateReply(Record newest) =>
        new()
        {
            Id = ReadOperation.Request.Id,
            Attempt = ReadOperation.Request.Attempt,
            Status = ReplyStatus.Done,
            Shard = Shard,
            Chosen = newest.Version,
            Outcome = Outcome.Applied,
            VisibleVersion = newest.VisibleVersion,
            Value = newest.Value,
            ValueKind = newest.ValueKind,
            ValueKnown = true,
            Number = newest.EvictionNumber,
            ExpiresAt = ReadOperation.Request.Operation.ReturnsExpiry ? newest.EffectiveExpiresAt : 0,
            LeaseMs = ReadOperation.Request.Operation.ReturnsExpiry ? newest.LeaseMs : 0,
            HasExpired = ReadOperation.Request.Operation.ReturnsExpiry && newest.IsExpiryTombstone,
        };

    /// <summary>Returns the members that responded with a version older than <paramref name="newest"/>.</summary>
    public IEnumerable<int> GetStaleMembers(RecordVersion newest)
    {
        foreach (var i in Tally.Responded)
        {
            if (_responses[i].Stored.Record.Version < newest)
                yield return i;
        }
    }

    /// <summary>
    /// Returns true if a quorum has accepted the given version, which proves that the version is chosen. A member does not count
    /// if it only copied the record through recovery or repair, or if it has lost its state since it responded.
    /// </summary>
    public bool IsAcceptedByQuorum(Votes votes, RecordVersion version, Rules rules)
    {
        var acceptors = MemberSet.Empty;
        foreach (var i in Tally.Responded)
        {
            var stored = _responses[i].Stored;
            if (rules.Quorums.CountsAsAccepted(stored) && stored.Record.Version == version)
                acceptors = acceptors.With(i);
        }
        return Tally.IsQuorum(votes, acceptors, rules);
    }

    private StoredRecord GetNewest(MemberSet members)
    {
        var newest = StoredRecord.None;
        foreach (var i in members)
        {
            var order = _responses[i].Stored.Record.Version.CompareTo(newest.Record.Version);
            var maySupplyValue = order == 0 && newest.IsValueOmitted;
            if (order > 0 || maySupplyValue)
                newest = _responses[i].Stored;
        }
        return newest;
    }
}
