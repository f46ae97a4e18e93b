// Models how a coordinator executes an attempt under its ballot, and what happens to pending attempts when it loses the ballot.
namespace Firecloud.Simulator.Explorer;

internal sealed class Requests(Step step, Messages messages)
{
    private const int MostVersions = 7;

    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _after = step.After;
    private readonly int _lookups = step.Layout.Lookups;

    public void TakeBallot(int coordinator, int ballot)
    {
        Abandon(coordinator);
        _after.Owner(coordinator, OwnerAt.Ballot) = _after.Owner(coordinator, OwnerAt.Highest) = ballot;
    }

    /// <summary>
    /// Releases the coordinator's ballot. Attempts that have not sent an Accept can be resent, and in-flight writes remain
    /// undecided.
    /// </summary>
    public void Abandon(int coordinator)
    {
        for (var i = 0; i < _scope.Members; i++)
            step.Forget(i, _lookups + coordinator, -1, ReplicaAt.LookupLives, 8 * coordinator);
        for (var job = 0; job < _scope.Jobs; job++)
        {
            if (_after.Job(job, JobAt.Where) != coordinator)
                continue;
            ref var state = ref _after.Job(job, JobAt.State);
            if (state is JobState.LooksUp or JobState.Confirms)
                NotRun(job);
            else if (state == JobState.Writes)
                state = JobState.Over;
        }
        var (highest, boot) = (_after.Owner(coordinator, OwnerAt.Highest), _after.Owner(coordinator, OwnerAt.Boot));
        var newest = _after.Owner(coordinator, OwnerAt.Newest);
        _after.ClearOwner(coordinator);
        (_after.Owner(coordinator, OwnerAt.Highest), _after.Owner(coordinator, OwnerAt.Boot)) = (highest, boot);
        _after.Owner(coordinator, OwnerAt.Newest) = newest;
    }

    /// <summary>
    /// Marks an attempt as not executed. The gateway can resend the attempt, unless the response is lost or a later attempt
    /// exists.
    /// </summary>
    public void NotRun(int job)
    {
        for (var i = 0; i < _scope.Members; i++)
            step.Forget(i, ReplicaAt.Confirms, 1L << job, ReplicaAt.ConfirmLives, 8 * job);
        _after.ClearJob(job);
        var isNewest = _after.Call(job / _scope.Attempts, CallAt.Attempt) == job % _scope.Attempts + 1;
        if (!isNewest || step.LosesReplies)
            _after.Job(job, JobAt.State) = JobState.Over;
    }

    public void Run(int coordinator, int job, bool fresh)
    {
        _after.Job(job, JobAt.Where) = coordinator;
        _after.Job(job, JobAt.Fresh) = fresh ? 1 : 0;
        var call = job / _scope.Attempts;
        ref var looksFor = ref _after.Owner(coordinator, OwnerAt.LooksFor);
        if (looksFor == 0 && _after.Owner(coordinator, OwnerAt.Knows) == 1)
        {
            RunKnown(coordinator, job, confirmed: false);
        }
        else if (looksFor == 0 && fresh && _scope.Calls[call].IsBlind)
        {
            var version = NextVersion(coordinator);
            var value = _scope.Calls[call].Apply(call, 0).Value;
            Accept(coordinator, PackedRecord.Blind(version, value, call, _scope.IdsKept, _rules.Blind), job, 0);
        }
        else
        {
            _after.Job(job, JobAt.State) = JobState.LooksUp;
            ref var waiting = ref _after.Owner(coordinator, OwnerAt.Waiting);
            var at = 0;
            while ((waiting >> at & 15) != 0)
                at += 4;
            waiting |= (long)(job + 1) << at;
            if (looksFor == 0)
                looksFor = job + 1;
        }
    }

    /// <summary>Executes an attempt against the key's latest record, which is in the coordinator's cache.</summary>
    public void RunKnown(int coordinator, int job, bool confirmed)
    {
        var call = job / _scope.Attempts;
        var latest = _after.Owner(coordinator, OwnerAt.Latest);
        var fresh = _after.Job(job, JobAt.Fresh) == 1;
        if (_scope.Attempts > 1 && !_scope.Calls[call].IsGet)
        {
            if (!fresh && Joins(coordinator, job, call))
                return;
            for (var number = 1; number >= 0; number--)
            {
                var writer = PackedRecord.Writer(latest, number);
                if (PackedRecord.CallOf(writer) != call)
                    continue;
                Confirm(coordinator, job, PackedRecord.ResultOf(writer), confirmed, kept: true);
                return;
            }
            if (!fresh && _rules.MayBeForgotten && PackedRecord.Forgotten(latest) > _after.Call(call, CallAt.Floor))
            {
                TellUnknown(job, call);
                return;
            }
        }
        var (writes, value, result) = _scope.Calls[call].Apply(call, PackedRecord.Value(latest));
        if (_scope.Calls[call].IsGet || (!writes && (fresh || !_rules.WritesNo)))
        {
            Confirm(coordinator, job, result, confirmed, kept: false);
        }
        else
        {
            Accept(
                coordinator,
                PackedRecord.After(latest, NextVersion(coordinator), value, call, result, _scope.IdsKept),
                job,
                result
            );
        }
    }

    // If another attempt of the same call has a write in flight at this coordinator, the retry waits for that write and returns
    // its result, even if later writes have followed.
    private bool Joins(int coordinator, int job, int call)
    {
        for (var other = call * _scope.Attempts; other < (call + 1) * _scope.Attempts; other++)
        {
            if (_after.Job(other, JobAt.State) != JobState.Writes || _after.Job(other, JobAt.Where) != coordinator)
                continue;
            Confirm(coordinator, job, (int)_after.Job(other, JobAt.Result), confirmed: true, kept: true);
            _after.Job(job, JobAt.Version) = _after.Job(other, JobAt.Version);
            return true;
        }
        return false;
    }

    /// <summary>
    /// Sends a record to all replicas and caches it as the key's latest record. The given attempt, if not -1, completes when the
    /// record is chosen.
    /// </summary>
    public void Accept(int coordinator, long record, int job, int result)
    {
        _after.Owner(coordinator, OwnerAt.Latest) = record;
        _after.Owner(coordinator, OwnerAt.Knows) = 1;
        messages.Add(record, 0);
        if (job < 0)
            return;
        _after.Job(job, JobAt.State) = JobState.Writes;
        _after.Job(job, JobAt.Version) = PackedRecord.Version(record);
        _after.Job(job, JobAt.Result) = result;
    }

    /// <summary>Writes an existing record again under the coordinator's next version.</summary>
    public void Rewrite(int coordinator, long record) =>
        Accept(coordinator, PackedRecord.Rewritten(record, NextVersion(coordinator)), -1, 0);

    public int NextVersion(int coordinator)
    {
        ref var sequence = ref _after.Owner(coordinator, OwnerAt.Sequence);
        if (++sequence > MostVersions)
            step.IsBeyond = true;
        return (int)(_after.Owner(coordinator, OwnerAt.Ballot) << 3 | sequence & MostVersions);
    }

    private void Confirm(int coordinator, int job, int result, bool confirmed, bool kept)
    {
        _after.Job(job, JobAt.State) = JobState.Confirms;
        _after.Job(job, JobAt.Version) = PackedRecord.Version(_after.Owner(coordinator, OwnerAt.Latest));
        _after.Job(job, JobAt.Result) = result;
        _after.Job(job, JobAt.Confirmed) = (confirmed || !_rules.NeedsConfirm ? 1 : 0) | (kept ? 2 : 0);
    }

    private void TellUnknown(int job, int call)
    {
        _after.ClearJob(job);
        _after.Job(job, JobAt.State) = JobState.Over;
        ref var state = ref _after.Call(call, CallAt.State);
        var isNewest = _after.Call(call, CallAt.Attempt) == job % _scope.Attempts + 1;
        if (!step.LosesReplies && state == CallState.UnderWay && isNewest)
            state = CallState.Unknown;
    }
}
