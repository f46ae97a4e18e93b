// Checks linearizability incrementally. Each model state contains the set of all linearizations of the results returned so far. A
// violation is reported as soon as that set becomes empty, so breadth-first search finds a shortest counterexample.
namespace Firecloud.Simulator.ModelChecker;

/// <summary>
/// Tracks the possible linearizations of a model state. Each linearization is encoded as the key's resulting value (3 bits) and 4
/// bits per call. These 4 bits hold the call's result plus 1 if the call has taken effect but has not returned, and 0 otherwise.
/// </summary>
internal sealed class History(Step step)
{
    private readonly Scope _scope = step.Scope;
    private readonly State _after = step.After;
    private readonly List<long> _candidates = [];

    /// <summary>
    /// Completes an attempt and returns its result to the client, unless the gateway must discard the result. <c>isRecorded</c>
    /// is true if the result is stored in the key's deduplication list.
    /// </summary>
    public void CompleteAttempt(int attemptIndex, int result, int version, bool isRecorded)
    {
        var (call, attempt) = (attemptIndex / _scope.Attempts, attemptIndex % _scope.Attempts + 1);
        _after.ClearAttempt(attemptIndex);
        _after.Attempt(attemptIndex, AttemptField.State) = AttemptState.Finished;
        if (step.LosesReplies || _after.Call(call, CallField.State) != CallState.InFlight)
            return;
        // A compare-and-set can fail without the failure being stored in the key's deduplication list. The gateway returns such a
        // failure only if it has sent no retry, because a retry could still succeed.
        var isUnrecordedFailure = result == 0 && !isRecorded && _scope.Calls[call].Kind == CallKind.CompareAndSet;
        if (isUnrecordedFailure && !AcceptsFailedCondition(attempt, (int)_after.Call(call, CallField.Attempt)))
            return;
        if (step.IsTracing)
            step.Description += $"; call {call + 1} returns {result}";
        if (_scope.ChecksVersionOrder)
            CheckMonotonicVersion(call, version);
        Linearize(call, result);
        _after.Call(call, CallField.State) = CallState.Done;
    }

    /// <summary>
    /// Clears the results of calls that can no longer return to a client, which reduces the number of distinct states.
    /// </summary>
    public void ClearUnobservableResults(Func<State, int, bool> canStillRespond)
    {
        var (changed, count) = (false, _after.Linearizations);
        for (var call = 0; call < _scope.Calls.Count; call++)
        {
            var state = _after.Call(call, CallField.State);
            if (state is CallState.NotStarted or CallState.Done || (state == CallState.InFlight && canStillRespond(_after, call)))
                continue;
            for (var k = 0; k < count; k++)
            {
                ref var linearization = ref _after.Linearization(k);
                if (GetPendingResult(linearization, call) <= 1)
                    continue;
                linearization = ClearPendingResult(linearization, call) | 1L << 4 + 4 * call;
                changed = true;
            }
        }
        if (!changed)
            return;
        _candidates.Clear();
        for (var k = 0; k < count; k++)
            Add(_after.Linearization(k));
        Write();
    }

    private static int GetPendingResult(long linearization, int call) => (int)(linearization >> 4 + 4 * call & 15);

    private static long ClearPendingResult(long linearization, int call) => linearization & ~(15L << 4 + 4 * call);

    // Returns true if the gateway may report a compare-and-set as failed although no replica recorded the failure. This is safe
    // only if the call was never retried, because another attempt of the same call could otherwise still succeed.
    private bool AcceptsFailedCondition(int attempt, int attempts)
    {
        if (!step.Rules.ValidatesFailedConditions)
            return true;
        return step.Rules.RecordsFailedRetries ? attempt == 1 && attempts == 1 : attempt == attempts;
    }

    private void CheckMonotonicVersion(int call, int version)
    {
        var returned = _after.Call(call, CallField.HighestReturnedAtStart);
        if (version < returned)
            step.ReportViolation(
                $"call {call + 1} returns version {_scope.FormatVersion(version)}, but the higher version {_scope.FormatVersion(returned)} was returned before the call started"
            );
        ref var highest = ref _after.Global(GlobalField.HighestReturned);
        highest = Math.Max(highest, version);
    }

    // Extends each existing linearization with pending calls in every order, followed by this call. Only the extensions that
    // produce the observed result are kept.
    private void Linearize(int call, int result)
    {
        _candidates.Clear();
        for (var k = 0; k < _after.Linearizations; k++)
        {
            var (linearization, pendingResult) = (_after.Linearization(k), GetPendingResult(_after.Linearization(k), call));
            if (pendingResult == 0)
                Extend(linearization, call, result);
            else if (pendingResult == result + 1)
                Add(ClearPendingResult(linearization, call));
        }
        if (_candidates.Count == 0)
            step.ReportViolation($"not linearizable: call {call + 1} cannot return {result}");
        Write();
    }

    private void Extend(long linearization, int last, int result)
    {
        for (var call = 0; call < _scope.Calls.Count; call++)
        {
            if (
                _after.Call(call, CallField.State) is not (CallState.InFlight or CallState.Unknown)
                || GetPendingResult(linearization, call) != 0
            )
                continue;
            var (_, value, returned) = _scope.Calls[call].Apply(call, (int)(linearization & 7));
            var next = linearization & ~7L | (uint)value;
            if (call != last)
                Extend(next | (long)(returned + 1) << 4 + 4 * call, last, result);
            else if (returned == result)
                Add(next);
        }
    }

    private void Add(long linearization)
    {
        if (!_candidates.Contains(linearization))
            _candidates.Add(linearization);
    }

    private void Write()
    {
        if (_candidates.Count > Layout.MaxLinearizations)
            throw new InvalidOperationException(
                "The state has more linearizations than it can store. Use fewer calls in the scope."
            );
        _candidates.Sort();
        for (var k = 0; k < _candidates.Count; k++)
            _after.Linearization(k) = _candidates[k];
        _after.Global(GlobalField.Linearizations) = _candidates.Count;
    }
}
