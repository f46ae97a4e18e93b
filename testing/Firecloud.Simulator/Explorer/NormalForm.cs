// Converts a state to a canonical form, so that states with the same future behavior are visited only once. Data that no later
// step reads is cleared, and replicas with equal votes are sorted. Neither reduction hides a violation.
namespace Firecloud.Simulator.Explorer;

internal sealed class NormalForm(Step step, Messages messages, Gateways gateways, History history)
{
    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _after = step.After;
    private readonly int _lookups = step.Layout.Lookups;
    private readonly int _replicaSize = step.Layout.ReplicaSize;

    // Replicas cannot be sorted if they can lose their state, because their crash vectors refer to each other by index.
    private readonly bool _sorts = !step.Scope.LosesMemory;

    /// <summary>Gets the original number of each replica, indexed by its position after sorting.</summary>
    public int[] Names { get; } = [.. step.Names];

    public void Make()
    {
        for (var c = 0; c < _scope.Coordinators; c++)
            TidyOwner(c);
        for (var job = 0; job < _scope.Jobs; job++)
            TidyJob(job, job / _scope.Attempts, job % _scope.Attempts + 1);
        for (var call = 0; call < _scope.Calls.Count; call++)
            TidyCall(call);
        history.ForgetResults(gateways.MayAnswer);
        var forgetful = _after.Global(GlobalAt.Forgot) < _scope.Forgets;
        for (var i = 0; i < _scope.Members && _scope.LosesMemory; i++)
            forgetful |= _after.Replica(i, ReplicaAt.Phase) != 0 || MayReturn(i);
        for (var m = _after.Messages - 1; m >= 0; m--)
            if (IsOver(m, forgetful))
                messages.Remove(m);
        if (_sorts)
            Sort();
    }

    private bool MayReturn(int replica) =>
        _scope.WasAway(replica, (int)_after.Replica(replica, ReplicaAt.Epoch), _scope.Configurations.Count - 1);

    private void TidyOwner(int coordinator)
    {
        ref var latest = ref _after.Owner(coordinator, OwnerAt.Latest);
        var stays = _scope.Caches || (_scope.Drops && PackedRecord.IsTombstone(latest));
        if (!stays && _after.Owner(coordinator, OwnerAt.Knows) == 1 && Owners.IsIdle(_after, coordinator, _scope.Jobs))
            _after.Owner(coordinator, OwnerAt.Knows) = latest = 0;
        if (_after.Owner(coordinator, OwnerAt.LooksFor) != 0)
            return;
        for (var i = 0; i < _scope.Members; i++)
            step.Forget(i, _lookups + coordinator, -1, ReplicaAt.LookupLives, 8 * coordinator);
    }

    private void TidyJob(int job, int call, int attempt)
    {
        ref var state = ref _after.Job(job, JobAt.State);
        var newestSeen = _after.Call(call, CallAt.Seen) >> 4 * (int)_after.Job(job, JobAt.Where) & 15;
        var overtaken = state == JobState.OnItsWay && _rules.InOrder && !_scope.Overtakes && newestSeen > attempt;
        if (overtaken || (state == JobState.Over && _scope.Attempts == 1))
        {
            _after.ClearJob(job);
            state = JobState.Over;
        }
        if (state == JobState.Over)
        {
            // The version assigned to the first attempt is kept until the gateway retries, because the gateway can still receive
            // it.
            if (_after.Call(call, CallAt.Attempt) > 1)
                _after.Job(job, JobAt.Version) = 0;
            _after.Job(job, JobAt.Where) =
                _after.Job(job, JobAt.Result) =
                _after.Job(job, JobAt.Confirmed) =
                _after.Job(job, JobAt.Fresh) =
                    0;
        }
        for (var i = 0; i < _scope.Members; i++)
        {
            if (state != JobState.Confirms)
                step.Forget(i, ReplicaAt.Confirms, 1L << job, ReplicaAt.ConfirmLives, 8 * job);
            if (state == JobState.Reads || attempt > 1 || !ReadAnswer.Of(_after, i, call).IsThere)
                continue;
            step.Forget(i, ReplicaAt.Reads, ReadAnswer.Mask << 13 * call, ReplicaAt.ReadLives, 8 * call);
        }
    }

    private void TidyCall(int call)
    {
        if (_after.Call(call, CallAt.State) < CallState.Done)
            return;
        _after.Call(call, CallAt.Told) = 0;
        for (var a = 0; a < _scope.Attempts; a++)
        {
            if (_after.Job(call * _scope.Attempts + a, JobAt.State) is not (JobState.NotSent or JobState.Over))
                return;
        }
        _after.ClearAttempts(call);
    }

    // Promised ballots and versions only increase, unless a replica loses its state. A message can therefore be discarded when no
    // replica can accept it any more and no coordinator waits for its responses.
    private bool IsOver(int message, bool forgetful)
    {
        var (record, marks) = (_after.Message(message), _after.Marks(message));
        var version = PackedRecord.Version(record);
        var owner = _scope.Ballots[version >> 3].Node;
        var (holds, dropSent) = (_after.Owner(owner, OwnerAt.Ballot) == version >> 3, (marks & Mark.DropSent) != 0);
        if ((marks & Mark.OtherKey) != 0)
        {
            if (!holds && !dropSent)
                return true;
            for (var i = 0; i < _scope.Members; i++)
                if (_after.Replica(i, ReplicaAt.Dropped) < version)
                    return false;
            return true;
        }
        var mayBeDropped =
            _scope.Drops
            && !dropSent
            && PackedRecord.IsTombstone(record)
            && PackedRecord.Version(_after.Owner(owner, OwnerAt.Latest)) == version;
        var awaited = holds && (version > _after.Owner(owner, OwnerAt.Chosen) || mayBeDropped);
        if (!awaited)
            messages.ForgetOks(message);
        if (awaited || forgetful || ((_scope.Drops || _scope.DropsOthers) && !(_rules.IsTooOld && _rules.IsTooOldToHear)))
            return false;
        var isKnown = holds && !dropSent && _after.Owner(owner, OwnerAt.Knows) == 1;
        var isRewritten =
            isKnown && (!_rules.RewritesNewest || PackedRecord.Version(_after.Owner(owner, OwnerAt.Latest)) == version);
        for (var i = 0; i < _scope.Members; i++)
            if (Changes(i, version, marks) || (isRewritten && IsTooOld(i, version)))
                return false;
        return true;
    }

    // Returns true if the replica would reject the version because of its purge watermark and report that to the shard owner.
    private bool IsTooOld(int replica, int version) =>
        PackedRecord.Version(_after.Replica(replica, ReplicaAt.Record)) == 0
        && version <= _after.Replica(replica, ReplicaAt.Dropped)
        && version >> 3 >= _after.Replica(replica, ReplicaAt.Promised);

    // Returns true if delivering the message could still change the replica's state.
    private bool Changes(int replica, int version, long marks)
    {
        var own = _after.Replica(replica, ReplicaAt.Record);
        var (held, dropped) = (PackedRecord.Version(own), _after.Replica(replica, ReplicaAt.Dropped));
        var newer = version > held && (held != 0 || version > dropped);
        if (newer && _scope.Hears && (marks & Mark.Stored) != 0)
            return true;
        var accepts =
            version >> 3 >= _after.Replica(replica, ReplicaAt.Promised)
            && !(_rules.IsBelow && held >> 3 > version >> 3)
            && !(_rules.SameEpoch && _after.Replica(replica, ReplicaAt.Epoch) > _scope.EpochOf(version >> 3));
        if (accepts && (newer || (version == held && PackedRecord.IsHeard(own))))
            return true;
        return (marks & Mark.DropSent) != 0 && version >= held;
    }

    // Sorts the blocks of replicas with equal votes by insertion sort.
    private void Sort()
    {
        if (step.Says)
            step.Names.CopyTo(Names, 0);
        for (var i = 1; i < _scope.Members; i++)
        {
            for (var k = i; k > 0 && _scope.AreAlike(k, k - 1); k--)
            {
                var first = _after.Words.AsSpan((k - 1) * _replicaSize, _replicaSize);
                var second = _after.Words.AsSpan(k * _replicaSize, _replicaSize);
                if (first.SequenceCompareTo(second) <= 0)
                    break;
                for (var f = 0; f < _replicaSize; f++)
                    (first[f], second[f]) = (second[f], first[f]);
                if (step.Says)
                    (Names[k - 1], Names[k]) = (Names[k], Names[k - 1]);
            }
        }
    }
}
