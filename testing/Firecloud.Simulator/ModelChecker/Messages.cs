// Maintains the in-flight Accept requests of a model state, sorted by version. A sent request can reach any replica at any later
// time, any number of times.
namespace Firecloud.Simulator.ModelChecker;

internal sealed class Messages(Step step, IReadOnlyList<Quorums> quorums)
{
    private readonly State _after = step.After;
    private readonly int _members = step.Scope.Members;
    private readonly bool _canLoseState = step.Scope.CanLoseState;

    /// <summary>
    /// Returns the bit mask of the replicas that had acknowledged an Accept request before the current state transition.
    /// </summary>
    public int GetAcks(int message)
    {
        var acks = 0;
        for (var i = 0; i < _members; i++)
            acks |= (int)(step.Before.Replica(i, ReplicaField.AcceptAcks) >> message & 1) << i;
        return acks;
    }

    public bool AreQuorum(int message, int acks) =>
        QuorumsOf(message).ContainsQuorum(step.Before, acks, ReplicaField.AcceptCrashVectors + message / 8, message % 8 * 8);

    public int GetCountedAcks(int message, int acks) =>
        QuorumsOf(message).GetCountedResponses(step.Before, acks, ReplicaField.AcceptCrashVectors + message / 8, message % 8 * 8);

    /// <summary>Returns the quorums of the epoch to which the message's ballot belongs.</summary>
    public Quorums QuorumsOf(int message) => quorums[step.Scope.EpochOf(PackedRecord.Ballot(step.Before.Message(message)))];

    public void SaveCrashVector(int replica, int message) =>
        step.SaveCrashVector(replica, ReplicaField.AcceptCrashVectors + message / 8, message % 8 * 8);

    public void ClearAcks(int message)
    {
        for (var i = 0; i < _members; i++)
            step.ClearResponse(
                i,
                ReplicaField.AcceptAcks,
                1L << message,
                ReplicaField.AcceptCrashVectors + message / 8,
                message % 8 * 8
            );
    }

    public void Add(long record, long flags)
    {
        var (count, at) = (_after.Messages, 0);
        if (count == Layout.MaxMessages)
        {
            step.IsOutOfScope = step.ExceededMessageLimit = true;
            return;
        }
        for (var m = 0; m < count; m++)
            CheckVersionIsUnique(record, _after.Message(m));
        for (var i = 0; i < _members; i++)
            CheckVersionIsUnique(record, _after.Replica(i, ReplicaField.Record));
        while (at < count && PackedRecord.Version(_after.Message(at)) <= PackedRecord.Version(record))
            at++;
        for (var m = count; m > at; m--)
            (_after.Message(m), _after.Flags(m)) = (_after.Message(m - 1), _after.Flags(m - 1));
        (_after.Message(at), _after.Flags(at)) = (record, flags);
        _after.Global(GlobalField.Messages)++;
        ShiftResponses(at, added: true);
    }

    public void Remove(int at)
    {
        var count = _after.Messages;
        for (var m = at; m < count - 1; m++)
            (_after.Message(m), _after.Flags(m)) = (_after.Message(m + 1), _after.Flags(m + 1));
        _after.Global(GlobalField.Messages)--;
        ShiftResponses(at, added: false);
    }

    private void CheckVersionIsUnique(long record, long other)
    {
        if (PackedRecord.Version(other) != PackedRecord.Version(record))
            return;
        if (((other ^ record) & PackedRecord.ContentMask) == 0)
            return;
        var scope = step.Scope;
        step.ReportViolation(
            $"version {scope.FormatVersion(PackedRecord.Version(record))} is assigned to both {scope.FormatRecord(other)} and {scope.FormatRecord(record)}"
        );
    }

    // Shifts each replica's bit-packed responses after a message is inserted or removed, because they are indexed by message
    // position. A response takes one acknowledgement bit and 8 bits for the members' incarnation numbers.
    private void ShiftResponses(int at, bool added)
    {
        var below = (1L << at) - 1;
        for (var i = 0; i < _members; i++)
        {
            ref var acks = ref _after.Replica(i, ReplicaField.AcceptAcks);
            acks = added ? acks & below | (acks & ~below) << 1 : acks & below | acks >> 1 & ~below;
            if (!_canLoseState)
                continue;
            ref var low = ref _after.Replica(i, ReplicaField.AcceptCrashVectors);
            ref var high = ref _after.Replica(i, ReplicaField.AcceptCrashVectors + 1);
            var (both, lowerVectorsMask) = (new UInt128((ulong)high, (ulong)low), (UInt128.One << 8 * at) - 1);
            both = added
                ? both & lowerVectorsMask | (both & ~lowerVectorsMask) << 8
                : both & lowerVectorsMask | both >> 8 & ~lowerVectorsMask;
            (low, high) = ((long)(ulong)both, (long)(ulong)(both >> 64));
        }
    }
}
