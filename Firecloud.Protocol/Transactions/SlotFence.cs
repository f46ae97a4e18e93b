using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// Makes the outcome of a transaction attempt final. Unless the attempt has committed, its commit slot is overwritten so that it
/// never can. A prepared part of a cross-cell transaction adopts the outcome of the deciding part, its leader.
/// </summary>
/// <param name="id">The attempt.</param>
/// <param name="version">The version that the slot must have for the attempt to commit.</param>
/// <param name="rules">The protocol's safety rules.</param>
/// <param name="getTimeoutMs">Returns the timeout of the next phase, in milliseconds.</param>
internal sealed class SlotFence(TransactionId id, RecordVersion version, TransactionRules rules, Func<long> getTimeoutMs)
{
    /// <summary>
    /// The lock age after which a shard owner aborts a prepared attempt if the deciding commit slot is unreachable.
    /// </summary>
    public const int LeaderGraceMs = 2500;

    private const int LeaderTimeoutMs = 500;

    private readonly Key _key = TransactionKeys.ForSlot(id.Slot);
    private OperationResult _result;
    private CommitRecord? _record;

    /// <summary>
    /// Gets a value indicating whether to abort a prepared part of a cross-cell transaction if the deciding part (leader) is
    /// unavailable.
    /// </summary>
    public bool MayAbandonLeader { get; init; }

    /// <summary>Gets a value indicating whether the attempt's outcome is final and <see cref="Value"/> is valid.</summary>
    public bool IsDone => _result.Kind == ResultKind.Done && !IsPrepared;

    /// <summary>Gets the commit slot's value after the attempt was fenced, or null if the slot has been deleted.</summary>
    public byte[]? Value => _result.Value;

    /// <summary>Gets the transaction attempt's commit record, or null if the commit slot does not hold it.</summary>
    public CommitRecord? Commit => _record is { Leader: null } && rules.IsCommitOf(_record.Attempt, id) ? _record : null;

    private bool IsPrepared => _record is { Leader: not null } && _record.Attempt == id.Attempt;

    public IEnumerable<Phase> Run() => Replace(version, CommitRecord.Empty).Concat(FollowLeader());

    private IEnumerable<Phase> FollowLeader()
    {
        if (!IsPrepared)
            yield break;
        var prepared = _record!;
        var preparedVersion = _result.Version;
        var (leaderId, leaderVersion) = prepared.Leader!.Value;
        var leader = new SlotFence(leaderId, leaderVersion, rules, () => Math.Min(getTimeoutMs(), LeaderTimeoutMs));
        foreach (var phase in leader.Replace(leaderVersion, CommitRecord.Empty))
            yield return phase;
        if (leader._result.Kind != ResultKind.Done && !MayAbandonLeader)
            yield break;
        if (leader.Commit is not null)
        {
            foreach (var phase in Replace(preparedVersion, (prepared with { Leader = null }).Encode()))
                yield return phase;
            // If the commit cannot be stored, abort the attempt below, so that its keys do not stay locked.
            if (_result.Reason is not (RefusalCode.DiskFull or RefusalCode.BadRequest))
                yield break;
        }
        foreach (var phase in Replace(preparedVersion, CommitRecord.Empty))
            yield return phase;
    }

    // Stores a value if the slot has the expected version, and determines what the slot holds afterwards.
    private IEnumerable<Phase> Replace(RecordVersion expected, byte[] value)
    {
        var write = new Phase([(_key, Operation.CompareAndSet(expected, value))], getTimeoutMs()) { IsUrgent = true };
        yield return write;
        _result = write.Results[0];
        if (_result is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
            _result = _result with { Value = value, ValueKnown = true };
        if (_result is { Kind: ResultKind.Done, ValueKnown: false })
        {
            var read = new Phase([(_key, Operation.Get)], getTimeoutMs()) { IsUrgent = true };
            yield return read;
            _result = read.Results[0];
        }
        _record = CommitRecord.Decode(Value);
    }
}
