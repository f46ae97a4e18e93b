// Models a shard owner, which is a coordinator that holds a ballot. The owner completes Prepare phases, detects chosen writes,
// responds to requests and steps down.
namespace Firecloud.Simulator.Explorer;

internal sealed class Owners(
    Step step,
    IReadOnlyList<Quorums> quorums,
    Messages messages,
    Requests requests,
    History history,
    Changes changes
)
{
    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _before = step.Before;
    private readonly State _after = step.After;
    private readonly int _lookups = step.Layout.Lookups;

    /// <summary>Returns true if the coordinator has no write or Prepare in flight and no attempt is waiting at it.</summary>
    public static bool IsIdle(State state, int coordinator, int jobs)
    {
        if (state.Owner(coordinator, OwnerAt.LooksFor) != 0)
            return false;
        var latest = PackedRecord.Version(state.Owner(coordinator, OwnerAt.Latest));
        if (state.Owner(coordinator, OwnerAt.Knows) == 1 && latest > state.Owner(coordinator, OwnerAt.Chosen))
            return false;
        for (var job = 0; job < jobs; job++)
        {
            var waits = state.Job(job, JobAt.State) is JobState.LooksUp or JobState.Writes or JobState.Confirms;
            if (waits && state.Job(job, JobAt.Where) == coordinator)
                return false;
        }
        return true;
    }

    /// <summary>Generates all steps of one coordinator, except those that purge tombstones.</summary>
    public void Expand(int coordinator)
    {
        if (_scope.Restarts > 0)
            Restart(coordinator);
        var ballot = _before.Owner(coordinator, OwnerAt.Ballot);
        if (ballot == 0)
            return;
        if (_before.Owner(coordinator, OwnerAt.LooksFor) != 0)
            EndLookup(coordinator);
        var chosen = _before.Owner(coordinator, OwnerAt.Chosen);
        for (var m = 0; m < _before.Messages; m++)
        {
            var version = PackedRecord.Version(_before.Message(m));
            if (version >> 3 != ballot || version <= chosen || (_before.Marks(m) & Mark.OtherKey) != 0)
                continue;
            if (messages.AreQuorum(m, messages.Oks(m)))
                FindChosen(coordinator, m, version);
        }
        var waits = false;
        for (var job = 0; job < _scope.Jobs; job++)
        {
            if (_before.Job(job, JobAt.Where) != coordinator)
                continue;
            var state = _before.Job(job, JobAt.State);
            waits |= state is JobState.LooksUp or JobState.Confirms;
            if (state == JobState.Confirms && (!_rules.IsChosen || _before.Job(job, JobAt.Version) <= chosen))
                EndConfirm(coordinator, job);
        }
        if (waits)
            GiveUp(coordinator);
        if (_scope.Evicts)
            Evict(coordinator);
    }

    // Returns the quorums of the epoch to which the coordinator's current ballot belongs.
    private Quorums QuorumsOf(int coordinator) => quorums[_scope.EpochOf((int)_before.Owner(coordinator, OwnerAt.Ballot))];

    private void GiveUp(int coordinator)
    {
        step.Begin($"coordinator {coordinator} steps down from ballot {_scope.Ballot((int)_before.Owner(coordinator, OwnerAt.Ballot))}");
        requests.Abandon(coordinator);
        step.End();
    }

    private void Evict(int coordinator)
    {
        if (_before.Owner(coordinator, OwnerAt.Knows) == 0 || (_rules.MayEvict && !IsIdle(_before, coordinator, _scope.Jobs)))
            return;
        step.Begin($"coordinator {coordinator} evicts the key from its cache");
        _after.Owner(coordinator, OwnerAt.Knows) = _after.Owner(coordinator, OwnerAt.Latest) = 0;
        if (!_rules.MayEvict)
            _after.Owner(coordinator, OwnerAt.Chosen) = 0;
        step.End();
    }

    private bool CanLoseReply(int job) => _scope.Attempts > 1 && !_scope.Calls[job / _scope.Attempts].IsTriedOnce;

    private void EndConfirm(int coordinator, int job)
    {
        var confirms = 0;
        for (var i = 0; i < _scope.Members; i++)
            confirms |= (int)(_before.Replica(i, ReplicaAt.Confirms) >> job & 1) << i;
        var how = _before.Job(job, JobAt.Confirmed);
        if ((how & 1) == 0 && !QuorumsOf(coordinator).HasAny(_before, confirms, ReplicaAt.ConfirmLives, 8 * job))
            return;
        var (result, version) = ((int)_before.Job(job, JobAt.Result), (int)_before.Job(job, JobAt.Version));
        for (var lost = 0; lost <= (CanLoseReply(job) ? 1 : 0); lost++)
        {
            step.Begin(
                $"coordinator {coordinator} responds to call {job / _scope.Attempts + 1}: {result}@{_scope.Version(version)}",
                lost == 1
            );
            history.Answer(job, result, version, kept: (how & 2) != 0);
            if (_scope.Calls[job / _scope.Attempts].IsGet)
                changes.Settle(_scope.EpochOf((int)_before.Owner(coordinator, OwnerAt.Ballot)));
            step.End();
        }
    }

    private void FindChosen(int coordinator, int message, int version)
    {
        var canLose = false;
        for (var job = 0; job < _scope.Jobs; job++)
            canLose |= IsDecided(job) && CanLoseReply(job);
        for (var lost = 0; lost <= (canLose ? 1 : 0); lost++)
        {
            step.Begin($"coordinator {coordinator} learns that {_scope.Record(_before.Message(message))} is chosen", lost == 1);
            NoteChosen(coordinator, version);
            for (var job = 0; job < _scope.Jobs; job++)
            {
                if (IsDecided(job))
                    history.Answer(job, (int)_before.Job(job, JobAt.Result), (int)_before.Job(job, JobAt.Version), kept: true);
            }
            step.End();
        }

        bool IsDecided(int job) =>
            _before.Job(job, JobAt.State) == JobState.Writes
            && _before.Job(job, JobAt.Where) == coordinator
            && _before.Job(job, JobAt.Version) <= version;
    }

    private void NoteChosen(int coordinator, int version)
    {
        ref var chosen = ref _after.Owner(coordinator, OwnerAt.Chosen);
        chosen = Math.Max(chosen, version);
        if (_scope.Attempts == 1)
            return;
        ref var newest = ref _after.Owner(coordinator, OwnerAt.Newest);
        newest = Math.Max(newest, version);
    }

    private void EndLookup(int coordinator)
    {
        var answered = 0;
        for (var i = 0; i < _scope.Members; i++)
            answered |= (_before.Replica(i, _lookups + coordinator) != 0 ? 1 : 0) << i;
        var votes = QuorumsOf(coordinator);
        for (var set = 1; set <= votes.All; set++)
        {
            if ((set & ~answered) != 0 || !votes.IsJustReached(_before, set, ReplicaAt.LookupLives, 8 * coordinator))
                continue;
            var counted = votes.Counted(_before, set, ReplicaAt.LookupLives, 8 * coordinator);
            var (newest, holders, dropped) = (0L, 0, 0);
            for (var i = 0; i < _scope.Members; i++)
            {
                if (((_rules.Tells ? counted : set) >> i & 1) == 0)
                    continue;
                var answer = _before.Replica(i, _lookups + coordinator);
                if (PackedRecord.Version(answer) > PackedRecord.Version(newest))
                    holders = 0;
                if (PackedRecord.Version(answer) >= PackedRecord.Version(newest))
                    newest = answer;
                var isHeld = !PackedRecord.IsHeard(answer) || !_rules.CountsAsHeld;
                if (isHeld && PackedRecord.Version(answer) == PackedRecord.Version(newest))
                    holders |= 1 << i;
                dropped = Math.Max(dropped, PackedRecord.Dropped(answer));
            }
            LookedUp(coordinator, set, newest & PackedRecord.Content, !_rules.LookupDecides || votes[holders & counted], dropped);
        }
    }

    private void LookedUp(int coordinator, int set, long newest, bool decided, int dropped)
    {
        var version = PackedRecord.Version(newest);
        step.Begin(
            $"coordinator {coordinator} completes Prepare with replicas {Named(set)}: {_scope.Record(newest)}{(decided ? "" : ", not known to be chosen")}"
        );
        if (_rules.HasLost && version >> 3 > _before.Owner(coordinator, OwnerAt.Ballot))
        {
            if (step.Says)
                step.Note += "; the version is higher than its ballot, so it steps down";
            requests.Abandon(coordinator);
            ref var highest = ref _after.Owner(coordinator, OwnerAt.Highest);
            highest = Math.Max(highest, version >> 3);
            step.End();
            return;
        }
        if (_scope.ComparesTold)
            CompareChosen(coordinator, version);
        var (starter, waiting) = (_after.Owner(coordinator, OwnerAt.LooksFor) - 1, _after.Owner(coordinator, OwnerAt.Waiting));
        _after.Owner(coordinator, OwnerAt.LooksFor) = _after.Owner(coordinator, OwnerAt.Waiting) = 0;
        ref var latest = ref _after.Owner(coordinator, OwnerAt.Latest);
        if (_after.Owner(coordinator, OwnerAt.Knows) == 0)
        {
            _after.Owner(coordinator, OwnerAt.Knows) = 1;
            latest = version != 0 ? newest : PackedRecord.Make(0, 0, 0, 0, _rules.Absent && _scope.IdsKept > 0 ? dropped : 0);
            if (decided)
                NoteChosen(coordinator, version);
            else
                requests.Rewrite(coordinator, newest);
        }
        if (_after.Owner(coordinator, OwnerAt.Refreshes) == 1)
        {
            _after.Owner(coordinator, OwnerAt.Refreshes) = 0;
            if (PackedRecord.Version(latest) == version)
                requests.Rewrite(coordinator, latest);
        }
        for (; waiting != 0; waiting >>= 4)
        {
            var job = (int)(waiting & 15) - 1;
            requests.RunKnown(coordinator, job, confirmed: job == starter);
        }
        step.End();
    }

    // Checks that a Prepare finds the highest chosen version of a lower ballot, or a newer version. A ghost variable tracks the
    // highest version that a quorum has accepted.
    private void CompareChosen(int coordinator, int version)
    {
        var highest = _after.Global(GlobalAt.HighestChosen);
        if (version != 0 && version < highest && highest >> 3 < _before.Owner(coordinator, OwnerAt.Ballot))
            step.Fails($"a Prepare missed the chosen version {_scope.Version(highest)}");
    }

    private void Restart(int coordinator)
    {
        var boot = _before.Owner(coordinator, OwnerAt.Boot);
        if (_before.Global(GlobalAt.Restarted) >= _scope.Restarts || _before.Owner(coordinator, OwnerAt.Highest) == 0)
            return;
        if (_rules.BootOfBallot && boot + 1 >= _scope.Boots)
            return;
        step.Begin($"coordinator {coordinator} restarts");
        requests.Abandon(coordinator);
        for (var job = 0; job < _scope.Jobs; job++)
        {
            if (
                _before.Job(job, JobAt.Where) != coordinator
                || _before.Job(job, JobAt.State) is < JobState.OnItsWay or > JobState.Confirms
            )
                continue;
            (_after.Job(job, JobAt.State), _after.Job(job, JobAt.Version)) = (JobState.Over, 0);
        }
        _after.ClearOwner(coordinator);
        _after.Owner(coordinator, OwnerAt.Boot) = boot + (_rules.BootOfBallot ? 1 : 0);
        _after.Global(GlobalAt.Restarted)++;
        for (var call = 0; call < _scope.Calls.Count; call++)
            _after.Call(call, CallAt.Seen) &= ~(15L << 4 * coordinator);
        step.End();
    }

    private string Named(int set) =>
        string.Join("+", Enumerable.Range(0, _scope.Members).Where(i => (set >> i & 1) != 0).Select(i => step.Names[i]).Order());
}
