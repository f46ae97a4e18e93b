// History.cs - what callers were told. A state carries the set of all linearizations of the answers so far: it is a violation
// when that set is empty, so the way to a violation is a shortest one.
namespace Firecloud.Simulator.Explorer;

/// <summary>
/// A linearization is what it leaves: the value in 3 bits, and 4 per call, which are 0, or 1 + the result where the call has
/// happened and was not answered yet.
/// </summary>
internal sealed class History(Step step)
{
    private readonly Scope _scope = step.Scope;
    private readonly State _after = step.After;
    private readonly List<long> _found = [];

    /// <summary>An attempt is answered; what its call makes of that. <c>kept</c>: a record keeps the answer.</summary>
    public void Answer(int job, int result, int version, bool kept)
    {
        var (call, attempt) = (job / _scope.Attempts, job % _scope.Attempts + 1);
        _after.ClearJob(job);
        _after.Job(job, JobAt.State) = JobState.Over;
        if (step.LosesReplies || _after.Call(call, CallAt.State) != CallState.UnderWay)
            return;
        // Section 6, rule 6: a "no" that no record keeps counts only while there was no second attempt.
        var isLooseNo = result == 0 && !kept && _scope.Calls[call].Kind == CallKind.CompareAndSet;
        if (isLooseNo && !TakesNo(attempt, (int)_after.Call(call, CallAt.Attempt)))
            return;
        if (step.Says)
            step.Note += $"; call {call + 1} is answered {result}";
        if (_scope.ComparesTold)
            CompareTold(call, version);
        Linearize(call, result);
        _after.Call(call, CallAt.State) = CallState.Done;
    }

    /// <summary>The results of calls that nobody will be told are of no interest: fewer states.</summary>
    public void ForgetResults(Func<State, int, bool> mayAnswer)
    {
        var (changes, count) = (false, _after.Linearizations);
        for (var call = 0; call < _scope.Calls.Count; call++)
        {
            var state = _after.Call(call, CallAt.State);
            if (state is CallState.NotBegun or CallState.Done || (state == CallState.UnderWay && mayAnswer(_after, call)))
                continue;
            for (var k = 0; k < count; k++)
            {
                ref var linearization = ref _after.Linearization(k);
                if (Happened(linearization, call) <= 1)
                    continue;
                linearization = Without(linearization, call) | 1L << 4 + 4 * call;
                changes = true;
            }
        }
        if (!changes)
            return;
        _found.Clear();
        for (var k = 0; k < count; k++)
            Add(_after.Linearization(k));
        Write();
    }

    private static int Happened(long linearization, int call) => (int)(linearization >> 4 + 4 * call & 15);

    private static long Without(long linearization, int call) => linearization & ~(15L << 4 + 4 * call);

    // Without nofence's rule the gateway believes the "no" of its newest attempt, as it would if that were written.
    private bool TakesNo(int attempt, int attempts)
    {
        if (!step.Rules.TakesNo)
            return true;
        return step.Rules.WritesNo ? attempt == 1 && attempts == 1 : attempt == attempts;
    }

    private void CompareTold(int call, int version)
    {
        var told = _after.Call(call, CallAt.Told);
        if (version < told)
            step.Fails($"call {call + 1} is told {_scope.Version(version)}, and {_scope.Version(told)} was told before it began");
        ref var highest = ref _after.Global(GlobalAt.HighestTold);
        highest = Math.Max(highest, version);
    }

    // Each linearization so far goes on with pending calls, in every order, and ends with this one and its answer.
    private void Linearize(int call, int result)
    {
        _found.Clear();
        for (var k = 0; k < _after.Linearizations; k++)
        {
            var (linearization, happened) = (_after.Linearization(k), Happened(_after.Linearization(k), call));
            if (happened == 0)
                GoOn(linearization, call, result);
            else if (happened == result + 1)
                Add(Without(linearization, call));
        }
        if (_found.Count == 0)
            step.Fails($"not linearizable: call {call + 1} can't be answered {result}");
        Write();
    }

    private void GoOn(long linearization, int last, int result)
    {
        for (var call = 0; call < _scope.Calls.Count; call++)
        {
            if (
                _after.Call(call, CallAt.State) is not (CallState.UnderWay or CallState.Unknown)
                || Happened(linearization, call) != 0
            )
                continue;
            var (_, value, told) = _scope.Calls[call].Apply(call, (int)(linearization & 7));
            var next = linearization & ~7L | (uint)value;
            if (call != last)
                GoOn(next | (long)(told + 1) << 4 + 4 * call, last, result);
            else if (told == result)
                Add(next);
        }
    }

    private void Add(long linearization)
    {
        if (!_found.Contains(linearization))
            _found.Add(linearization);
    }

    private void Write()
    {
        if (_found.Count > Layout.MaxLinearizations)
            throw new InvalidOperationException("Too many linearizations: fewer calls, please.");
        _found.Sort();
        for (var k = 0; k < _found.Count; k++)
            _after.Linearization(k) = _found[k];
        _after.Global(GlobalAt.Linearizations) = _found.Count;
    }
}
