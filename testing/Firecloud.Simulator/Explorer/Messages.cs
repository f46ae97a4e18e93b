// Maintains the in-flight Accept requests of a model state, sorted by version. A sent request can reach any replica at any later
// time, any number of times.
namespace Firecloud.Simulator.Explorer;

internal sealed class Messages(Step step, IReadOnlyList<Quorums> quorums)
{
    private readonly State _after = step.After;
    private readonly int _members = step.Scope.Members;
    private readonly bool _losesMemory = step.Scope.LosesMemory;

    /// <summary>Returns the bit mask of the replicas that had acknowledged an Accept request before the current step.</summary>
    public int Oks(int message)
    {
        var oks = 0;
        for (var i = 0; i < _members; i++)
            oks |= (int)(step.Before.Replica(i, ReplicaAt.Oks) >> message & 1) << i;
        return oks;
    }

    public bool AreQuorum(int message, int oks) =>
        QuorumsOf(message).HasAny(step.Before, oks, ReplicaAt.OkLives + message / 8, message % 8 * 8);

    public int Counted(int message, int oks) =>
        QuorumsOf(message).Counted(step.Before, oks, ReplicaAt.OkLives + message / 8, message % 8 * 8);

    /// <summary>Returns the quorums of the epoch to which the message's ballot belongs.</summary>
    public Quorums QuorumsOf(int message) => quorums[step.Scope.EpochOf(PackedRecord.Ballot(step.Before.Message(message)))];

    public void KeepLives(int replica, int message) => step.KeepLives(replica, ReplicaAt.OkLives + message / 8, message % 8 * 8);

    public void ForgetOks(int message)
    {
        for (var i = 0; i < _members; i++)
            step.Forget(i, ReplicaAt.Oks, 1L << message, ReplicaAt.OkLives + message / 8, message % 8 * 8);
    }

    public void Add(long record, long marks)
    {
        var (count, at) = (_after.Messages, 0);
        if (count == Layout.MaxMessages)
        {
            step.IsBeyond = step.HadNoRoom = true;
            return;
        }
        for (var m = 0; m < count; m++)
            Compare(record, _after.Message(m));
        for (var i = 0; i < _members; i++)
            Compare(record, _after.Replica(i, ReplicaAt.Record));
        while (at < count && PackedRecord.Version(_after.Message(at)) <= PackedRecord.Version(record))
            at++;
        for (var m = count; m > at; m--)
            (_after.Message(m), _after.Marks(m)) = (_after.Message(m - 1), _after.Marks(m - 1));
        (_after.Message(at), _after.Marks(at)) = (record, marks);
        _after.Global(GlobalAt.Messages)++;
        ShiftAnswers(at, added: true);
    }

    public void Remove(int at)
    {
        var count = _after.Messages;
        for (var m = at; m < count - 1; m++)
            (_after.Message(m), _after.Marks(m)) = (_after.Message(m + 1), _after.Marks(m + 1));
        _after.Global(GlobalAt.Messages)--;
        ShiftAnswers(at, added: false);
    }

    private void Compare(long record, long other)
    {
        if (PackedRecord.Version(other) != PackedRecord.Version(record))
            return;
        if (((other ^ record) & PackedRecord.Content) == 0)
            return;
        var scope = step.Scope;
        step.Fails(
            $"version {scope.Version(PackedRecord.Version(record))} is assigned to both {scope.Record(other)} and {scope.Record(record)}"
        );
    }

    // Keeps each replica's acknowledgements aligned with the message list after an insertion or removal. Each message uses one
    // acknowledgement bit and 8 bits for the crash vector of the response.
    private void ShiftAnswers(int at, bool added)
    {
        var below = (1L << at) - 1;
        for (var i = 0; i < _members; i++)
        {
            ref var oks = ref _after.Replica(i, ReplicaAt.Oks);
            oks = added ? oks & below | (oks & ~below) << 1 : oks & below | oks >> 1 & ~below;
            if (!_losesMemory)
                continue;
            ref var low = ref _after.Replica(i, ReplicaAt.OkLives);
            ref var high = ref _after.Replica(i, ReplicaAt.OkLives + 1);
            var (both, belowLives) = (new UInt128((ulong)high, (ulong)low), (UInt128.One << 8 * at) - 1);
            both = added ? both & belowLives | (both & ~belowLives) << 8 : both & belowLives | both >> 8 & ~belowLives;
            (low, high) = ((long)(ulong)both, (long)(ulong)(both >> 64));
        }
    }
}
