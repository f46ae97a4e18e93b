// Models how a replica responds to requests, accepts records and receives repairs.
//
// A response is stored in the model state when the replica handles the request, and a coordinator can act on any subset of the
// stored responses at any later time. This covers message loss, delay, reordering and duplication.
namespace Firecloud.Simulator.Explorer;

internal sealed class Replicas(Step step, Messages messages, Requests requests)
{
    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _before = step.Before;
    private readonly State _after = step.After;
    private readonly int _lookups = step.Layout.Lookups;

    /// <summary>Generates all steps of one voting replica, except those for tombstones of other keys.</summary>
    public void Expand(int replica)
    {
        for (var c = 0; c < _scope.Coordinators; c++)
            AnswerLookup(replica, c);
        for (var job = 0; job < _scope.Jobs; job++)
        {
            var state = _before.Job(job, JobAt.State);
            if (state == JobState.Confirms)
                AnswerConfirm(replica, job);
            if (state == JobState.Reads && _before.Job(job, JobAt.Result) == _before.Replica(replica, ReplicaAt.Epoch))
                AnswerRead(replica, job / _scope.Attempts);
        }
        for (var m = 0; m < _before.Messages; m++)
        {
            if ((_before.Marks(m) & Mark.OtherKey) != 0)
                continue;
            TakeAccept(replica, m);
            if (_scope.Hears && (_before.Marks(m) & Mark.Stored) != 0)
                Hear(replica, m);
        }
    }

    // A replica rejects a ballot that is lower than its promised ballot or that belongs to a different epoch.
    private bool IsRefused(int replica, long ballot) =>
        ballot < _before.Replica(replica, ReplicaAt.Promised)
        || (_rules.SameEpoch && _scope.EpochOf((int)ballot) != _before.Replica(replica, ReplicaAt.Epoch));

    private void AnswerLookup(int replica, int coordinator)
    {
        var (ballot, record) = (_before.Owner(coordinator, OwnerAt.Ballot), _before.Replica(replica, ReplicaAt.Record));
        if (_before.Owner(coordinator, OwnerAt.LooksFor) == 0 || _before.Replica(replica, _lookups + coordinator) != 0)
            return;
        if (IsRefused(replica, ballot))
            return;
        step.Begin($"replica {step.Names[replica]} responds to the Prepare for ballot {_scope.Ballot((int)ballot)}: {_scope.Record(record)}");
        if (_rules.Promises)
            _after.Replica(replica, ReplicaAt.Promised) = ballot;
        _after.Replica(replica, _lookups + coordinator) =
            PackedRecord.WithDropped(record, _before.Replica(replica, ReplicaAt.Dropped)) | PackedRecord.Answered;
        step.KeepLives(replica, ReplicaAt.LookupLives, 8 * coordinator);
        step.End();
    }

    private void AnswerConfirm(int replica, int job)
    {
        var ballot = _before.Owner((int)_before.Job(job, JobAt.Where), OwnerAt.Ballot);
        if ((_before.Job(job, JobAt.Confirmed) & 1) != 0 || (_before.Replica(replica, ReplicaAt.Confirms) >> job & 1) != 0)
            return;
        if (IsRefused(replica, ballot))
            return;
        step.Begin($"replica {step.Names[replica]} acknowledges the Confirm of call {job / _scope.Attempts + 1}");
        _after.Replica(replica, ReplicaAt.Promised) = ballot;
        _after.Replica(replica, ReplicaAt.Confirms) |= 1L << job;
        step.KeepLives(replica, ReplicaAt.ConfirmLives, 8 * job);
        step.End();
    }

    private void AnswerRead(int replica, int call)
    {
        if (ReadAnswer.Of(_before, replica, call).IsThere)
            return;
        var record = _before.Replica(replica, ReplicaAt.Record);
        step.Begin($"replica {step.Names[replica]} responds to the quorum read of call {call + 1}: {_scope.Record(record)}");
        _after.Replica(replica, ReplicaAt.Reads) |= (long)ReadAnswer.Of(record).Bits << 13 * call;
        step.KeepLives(replica, ReplicaAt.ReadLives, 8 * call);
        step.End();
    }

    private void TakeAccept(int replica, int message)
    {
        var (record, own) = (_before.Message(message), _before.Replica(replica, ReplicaAt.Record));
        var (version, held) = (PackedRecord.Version(record), PackedRecord.Version(own));
        var ballot = version >> 3;
        if (IsRefused(replica, ballot) || (_rules.IsBelow && held >> 3 > ballot))
            return;
        if (held == 0 && _rules.IsTooOld && version <= _before.Replica(replica, ReplicaAt.Dropped))
        {
            ReportTooOld(replica, message);
            return;
        }
        var keeps = version > held || (version == held && PackedRecord.IsHeard(own));
        var (awaited, answered) = (IsAwaited(record), (_before.Replica(replica, ReplicaAt.Oks) >> message & 1) != 0);
        if (!keeps && (answered || !awaited))
            return;
        // A repeated acknowledgement can carry a newer crash vector. One step is generated in which it is lost and one in which
        // it arrives.
        for (var again = 0; again <= (_scope.LosesMemory && answered ? 1 : 0); again++)
        {
            step.Begin(
                $"replica {step.Names[replica]} acknowledges the Accept of {_scope.Record(record)}{(keeps ? "" : $" and keeps {_scope.Record(own)}")}"
            );
            _after.Replica(replica, ReplicaAt.Promised) = ballot;
            if (keeps)
            {
                _after.Replica(replica, ReplicaAt.Record) = record;
                _after.Marks(message) |= Mark.Stored;
            }
            if (awaited && (!answered || again == 1))
                Ok(replica, message, version);
            step.End();
        }
    }

    private void Ok(int replica, int message, int version)
    {
        _after.Replica(replica, ReplicaAt.Oks) |= 1L << message;
        messages.KeepLives(replica, message);
        if (!_scope.ComparesTold || _scope.LosesMemory)
            return;
        var (oks, votes) = (messages.Oks(message), messages.QuorumsOf(message));
        ref var highest = ref _after.Global(GlobalAt.HighestChosen);
        if (!votes[oks] && votes[oks | 1 << replica])
            highest = Math.Max(highest, version);
    }

    // Returns true if the shard owner still waits for acknowledgements of the record, either to choose the write or to purge the
    // tombstone.
    private bool IsAwaited(long record)
    {
        var version = PackedRecord.Version(record);
        var owner = _scope.Ballots[version >> 3].Node;
        if (_before.Owner(owner, OwnerAt.Ballot) != version >> 3)
            return false;
        if (version > _before.Owner(owner, OwnerAt.Chosen))
            return true;
        return _scope.Drops
            && PackedRecord.IsTombstone(record)
            && _before.Owner(owner, OwnerAt.Knows) == 1
            && PackedRecord.Version(_before.Owner(owner, OwnerAt.Latest)) == version;
    }

    // When a replica rejects a version because of its purge watermark, the owner rewrites the key's latest record, whether or not
    // that record is chosen. A tombstone that is being purged is skipped, because every member has already acknowledged it.
    private void ReportTooOld(int replica, int message)
    {
        if ((_before.Marks(message) & Mark.DropSent) != 0)
            return;
        var record = _before.Message(message);
        var version = PackedRecord.Version(record);
        var owner = _scope.Ballots[version >> 3].Node;
        var latest = _before.Owner(owner, OwnerAt.Latest);
        if (_before.Owner(owner, OwnerAt.Ballot) != version >> 3 || _before.Owner(owner, OwnerAt.Knows) == 0)
            return;
        if (_rules.RewritesNewest && PackedRecord.Version(latest) != version)
            return;
        step.Begin($"replica {step.Names[replica]} rejects {_scope.Record(record)} because of its purge watermark; coordinator {owner} rewrites the record");
        _after.Replica(replica, ReplicaAt.Promised) = version >> 3;
        requests.Rewrite(owner, _rules.RewritesNewest ? latest : record);
        step.End();
    }

    // Models anti-entropy and read repair. Any record that a replica has ever stored can be copied to another replica at any
    // time.
    private void Hear(int replica, int message)
    {
        var record = _before.Message(message);
        var (version, own) = (PackedRecord.Version(record), PackedRecord.Version(_before.Replica(replica, ReplicaAt.Record)));
        if (version <= own || (own == 0 && _rules.IsTooOldToHear && version <= _before.Replica(replica, ReplicaAt.Dropped)))
            return;
        step.Begin($"replica {step.Names[replica]} stores an unaccepted copy of {_scope.Record(record)}");
        _after.Replica(replica, ReplicaAt.Record) = record | PackedRecord.Heard;
        ref var promised = ref _after.Replica(replica, ReplicaAt.Promised);
        if (_rules.HearingPromises)
            promised = Math.Max(promised, version >> 3);
        step.End();
    }
}
