// Checks linearizability incrementally. Each model state contains the set of all linearizations of the results returned so far. A
// violation is reported as soon as that set becomes empty, so breadth-first search finds a shortest counterexample.
namespace Firecloud.Simulator.Explorer;

/// <summary>
/// Tracks the linearizations of a state. Each linearization is stored as its effect: 3 bits for the register value and 4 bits per
/// call. A call's bits hold 1 plus its result if the call has taken effect but has not returned, and 0 otherwise.
/// </summary>
internal sealed class History(Step step)
{
    private readonly Scope _scope = step.Scope;
    private readonly State _after = step.After;
    private readonly List<long> _found = [];

    /// <summary>
    /// Completes an attempt and returns its result to the client if the gateway accepts the result. <c>isRecorded</c> is true if
    /// the result is stored in the key's deduplication list.
    /// </summary>
    public void Answer(int job, int result, int version, bool kept)
    {
        var (call, attempt) = (job / _scope.Attempts, job % _scope.Attempts + 1);
        _after.ClearJob(job);
        _after.Job(job, JobAt.State) = JobState.Over;
        if (step.LosesReplies || _after.Call(call, CallAt.State) != CallState.UnderWay)
            return;
        // The gateway accepts a failed compare-and-set that no record stores only if it has not sent a retry, because the retry
        // could still succeed.
        var isLooseNo = result == 0 && !kept && _scope.Calls[call].Kind == CallKind.CompareAndSet;
        if (isLooseNo && !TakesNo(attempt, (int)_after.Call(call, CallAt.Attempt)))
            return;
        if (step.Says)
            step.Note += $"; call {call + 1} returns {result}";
        if (_scope.ComparesTold)
            CompareTold(call, version);
        Linearize(call, result);
        _after.Call(call, CallAt.State) = CallState.Done;
    }

    /// <summary>
    /// Clears the results of calls that can no longer return to a client, which reduces the number of distinct states.
    /// </summary>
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

    // In the mutant that does not record a retry's failed condition, the gateway trusts the failure of its latest attempt as if
    // it had been recorded. Mutant: nofence.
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
            step.Fails($"call {call + 1} returns version {_scope.Version(version)}, but the higher version {_scope.Version(told)} was returned before the call started");
        ref var highest = ref _after.Global(GlobalAt.HighestTold);
        highest = Math.Max(highest, version);
    }

    // Extends each existing linearization with pending calls in every order, followed by this call. Only the extensions that
    // produce the observed result are kept.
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
            step.Fails($"not linearizable: call {call + 1} cannot return {result}");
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
            throw new InvalidOperationException("The state has more linearizations than it can store. Use fewer calls in the scope.");
        _found.Sort();
        for (var k = 0; k < _found.Count; k++)
            _after.Linearization(k) = _found[k];
        _after.Global(GlobalAt.Linearizations) = _found.Count;
    }
}
