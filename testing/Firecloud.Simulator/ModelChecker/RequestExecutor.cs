// Models how a coordinator executes an attempt under its ballot, and what happens to pending attempts when it loses the ballot.
namespace Firecloud.Simulator.ModelChecker;

internal sealed class RequestExecutor(Step step, Messages messages)
{
    private const int MaxSequence = 7;

    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _after = step.After;
    private readonly int _prepareResponsesOffset = step.Layout.PrepareResponses;

    public void BecomeOwner(int coordinator, int ballot)
    {
        ReleaseBallot(coordinator);
        _after.Owner(coordinator, OwnerField.Ballot) = _after.Owner(coordinator, OwnerField.HighestBallot) = ballot;
    }

    /// <summary>
    /// Makes the coordinator give up its ballot. The gateway can resend attempts that have not started writing. Attempts that
    /// have already sent an Accept end without a result.
    /// </summary>
    public void ReleaseBallot(int coordinator)
    {
        for (var i = 0; i < _scope.Members; i++)
            step.ClearResponse(i, _prepareResponsesOffset + coordinator, -1, ReplicaField.PrepareCrashVectors, 8 * coordinator);
        for (var attemptIndex = 0; attemptIndex < _scope.TotalAttempts; attemptIndex++)
        {
            if (_after.Attempt(attemptIndex, AttemptField.Coordinator) != coordinator)
                continue;
            ref var state = ref _after.Attempt(attemptIndex, AttemptField.State);
            if (state is AttemptState.Preparing or AttemptState.Confirming)
                MarkNotExecuted(attemptIndex);
            else if (state == AttemptState.Writing)
                state = AttemptState.Finished;
        }
        var (highest, boot) = (_after.Owner(coordinator, OwnerField.HighestBallot), _after.Owner(coordinator, OwnerField.Boot));
        var newest = _after.Owner(coordinator, OwnerField.LatestChosen);
        _after.ClearOwner(coordinator);
        (_after.Owner(coordinator, OwnerField.HighestBallot), _after.Owner(coordinator, OwnerField.Boot)) = (highest, boot);
        _after.Owner(coordinator, OwnerField.LatestChosen) = newest;
    }

    /// <summary>
    /// Marks a request attempt as not executed, so that the gateway can resend it. If the response to the gateway is lost, or the
    /// gateway has already sent a retry, the attempt is marked as finished instead.
    /// </summary>
    public void MarkNotExecuted(int attemptIndex)
    {
        for (var i = 0; i < _scope.Members; i++)
            step.ClearResponse(i, ReplicaField.Confirms, 1L << attemptIndex, ReplicaField.ConfirmCrashVectors, 8 * attemptIndex);
        _after.ClearAttempt(attemptIndex);
        var isNewest = _after.Call(attemptIndex / _scope.Attempts, CallField.Attempt) == attemptIndex % _scope.Attempts + 1;
        if (!isNewest || step.LosesReplies)
            _after.Attempt(attemptIndex, AttemptField.State) = AttemptState.Finished;
    }

    public void Run(int coordinator, int attemptIndex, bool isFirstAttempt)
    {
        _after.Attempt(attemptIndex, AttemptField.Coordinator) = coordinator;
        _after.Attempt(attemptIndex, AttemptField.IsFirstAttempt) = isFirstAttempt ? 1 : 0;
        var call = attemptIndex / _scope.Attempts;
        ref var prepareInitiator = ref _after.Owner(coordinator, OwnerField.PrepareInitiator);
        if (prepareInitiator == 0 && _after.Owner(coordinator, OwnerField.IsCached) == 1)
        {
            RunOnCachedRecord(coordinator, attemptIndex, confirmed: false);
        }
        else if (prepareInitiator == 0 && isFirstAttempt && _scope.Calls[call].IsBlind)
        {
            var version = NextVersion(coordinator);
            var value = _scope.Calls[call].Apply(call, 0).Value;
            Accept(
                coordinator,
                PackedRecord.CreateBlind(version, value, call, _scope.DedupCapacity, _rules.BlindWriteSetsDedupWatermark),
                attemptIndex,
                0
            );
        }
        else
        {
            _after.Attempt(attemptIndex, AttemptField.State) = AttemptState.Preparing;
            ref var waiting = ref _after.Owner(coordinator, OwnerField.Waiting);
            var at = 0;
            while ((waiting >> at & 15) != 0)
                at += 4;
            waiting |= (long)(attemptIndex + 1) << at;
            if (prepareInitiator == 0)
                prepareInitiator = attemptIndex + 1;
        }
    }

    /// <summary>Executes one attempt of a client request against the key's latest record in the coordinator's cache.</summary>
    public void RunOnCachedRecord(int coordinator, int attemptIndex, bool confirmed)
    {
        var call = attemptIndex / _scope.Attempts;
        var latest = _after.Owner(coordinator, OwnerField.Latest);
        var isFirstAttempt = _after.Attempt(attemptIndex, AttemptField.IsFirstAttempt) == 1;
        if (_scope.Attempts > 1 && !_scope.Calls[call].IsGet)
        {
            if (!isFirstAttempt && TryJoinInFlightWrite(coordinator, attemptIndex, call))
                return;
            for (var number = 1; number >= 0; number--)
            {
                var dedupEntry = PackedRecord.DedupEntry(latest, number);
                if (PackedRecord.CallOf(dedupEntry) != call)
                    continue;
                Confirm(coordinator, attemptIndex, PackedRecord.ResultOf(dedupEntry), confirmed, isRecorded: true);
                return;
            }
            if (
                !isFirstAttempt
                && _rules.ChecksDedupWatermark
                && PackedRecord.DedupWatermark(latest) > _after.Call(call, CallField.Floor)
                && PackedRecord.DedupWatermark(latest) >> 3 >= _after.Call(call, CallField.FirstAttemptBallot)
            )
            {
                ReturnUnknown(attemptIndex, call);
                return;
            }
        }
        var (writes, value, result) = _scope.Calls[call].Apply(call, PackedRecord.Value(latest));
        if (_scope.Calls[call].IsGet || (!writes && (isFirstAttempt || !_rules.RecordsFailedRetries)))
        {
            Confirm(coordinator, attemptIndex, result, confirmed, isRecorded: false);
        }
        else
        {
            Accept(
                coordinator,
                PackedRecord.CreateSuccessor(latest, NextVersion(coordinator), value, call, result, _scope.DedupCapacity),
                attemptIndex,
                result
            );
        }
    }

    // Returns true if this coordinator already has a write in flight for the same call. In that case, the retry waits for that
    // write and returns its result instead of writing again.
    private bool TryJoinInFlightWrite(int coordinator, int attemptIndex, int call)
    {
        for (var other = call * _scope.Attempts; other < (call + 1) * _scope.Attempts; other++)
        {
            if (
                _after.Attempt(other, AttemptField.State) != AttemptState.Writing
                || _after.Attempt(other, AttemptField.Coordinator) != coordinator
            )
                continue;
            Confirm(
                coordinator,
                attemptIndex,
                (int)_after.Attempt(other, AttemptField.Result),
                confirmed: true,
                isRecorded: true
            );
            _after.Attempt(attemptIndex, AttemptField.Version) = _after.Attempt(other, AttemptField.Version);
            return true;
        }
        return false;
    }

    /// <summary>
    /// Sends a record to all replicas and caches it as the key's latest record. The attempt at <c>attemptIndex</c> completes when
    /// the record is chosen. An index of -1 means that no attempt waits for the record.
    /// </summary>
    public void Accept(int coordinator, long record, int attemptIndex, int result)
    {
        _after.Owner(coordinator, OwnerField.Latest) = record;
        _after.Owner(coordinator, OwnerField.IsCached) = 1;
        messages.Add(record, 0);
        if (attemptIndex < 0)
            return;
        _after.Attempt(attemptIndex, AttemptField.State) = AttemptState.Writing;
        _after.Attempt(attemptIndex, AttemptField.Version) = PackedRecord.Version(record);
        _after.Attempt(attemptIndex, AttemptField.Result) = result;
    }

    /// <summary>Writes an existing record again under the coordinator's next version.</summary>
    public void Rewrite(int coordinator, long record) =>
        Accept(coordinator, PackedRecord.WithVersion(record, NextVersion(coordinator)), -1, 0);

    public int NextVersion(int coordinator)
    {
        ref var sequence = ref _after.Owner(coordinator, OwnerField.Sequence);
        if (++sequence > MaxSequence)
            step.IsOutOfScope = true;
        return (int)(_after.Owner(coordinator, OwnerField.Ballot) << 3 | sequence & MaxSequence);
    }

    private void Confirm(int coordinator, int attemptIndex, int result, bool confirmed, bool isRecorded)
    {
        _after.Attempt(attemptIndex, AttemptField.State) = AttemptState.Confirming;
        _after.Attempt(attemptIndex, AttemptField.Version) = PackedRecord.Version(_after.Owner(coordinator, OwnerField.Latest));
        _after.Attempt(attemptIndex, AttemptField.Result) = result;
        _after.Attempt(attemptIndex, AttemptField.Confirmed) =
            (confirmed || !_rules.GetRequiresConfirm ? 1 : 0) | (isRecorded ? 2 : 0);
    }

    private void ReturnUnknown(int attemptIndex, int call)
    {
        _after.ClearAttempt(attemptIndex);
        _after.Attempt(attemptIndex, AttemptField.State) = AttemptState.Finished;
        ref var state = ref _after.Call(call, CallField.State);
        var isNewest = _after.Call(call, CallField.Attempt) == attemptIndex % _scope.Attempts + 1;
        if (!step.LosesReplies && state == CallState.InFlight && isNewest)
            state = CallState.Unknown;
    }
}
