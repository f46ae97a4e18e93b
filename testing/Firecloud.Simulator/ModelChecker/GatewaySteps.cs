// Models the gateways, which start client calls, send and retry their attempts, and perform quorum reads.
namespace Firecloud.Simulator.ModelChecker;

internal sealed class GatewaySteps(
    Step step,
    IReadOnlyList<Quorums> quorums,
    RequestExecutor requests,
    History history,
    ReconfigurationSteps reconfiguration
)
{
    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _before = step.Before;
    private readonly State _after = step.After;

    /// <summary>Returns true if the call has not started yet or one of its attempts can still return a result.</summary>
    public bool CanStillRespond(State state, int call)
    {
        var at = state.Call(call, CallField.State);
        if (at != CallState.InFlight)
            return at == CallState.NotStarted;
        if (!_scope.Calls[call].IsTriedOnce && state.Call(call, CallField.Attempt) < _scope.Attempts)
            return true;
        for (var a = 0; a < _scope.Attempts; a++)
        {
            if (state.Attempt(call * _scope.Attempts + a, AttemptField.State) != AttemptState.Finished)
                return true;
        }
        return false;
    }

    /// <summary>Generates all steps that the client and the gateway of one call can take.</summary>
    public void Expand(int call)
    {
        var (client, first) = (_scope.Calls[call], call * _scope.Attempts);
        var (state, attempt) = (_before.Call(call, CallField.State), (int)_before.Call(call, CallField.Attempt));
        var isSent = attempt > 0 && _before.Attempt(first + attempt - 1, AttemptField.State) != AttemptState.NotSent;
        if (state == CallState.NotStarted && !CanStart(call))
            return;
        if (state == CallState.NotStarted && client.Kind == CallKind.QuorumRead)
            StartRead(call, first);
        else if (state == CallState.NotStarted || (state == CallState.InFlight && !isSent))
        {
            for (var c = 0; c < _scope.Coordinators; c++)
            {
                if (client.Coordinator < 0 || client.Coordinator == c || attempt > 1)
                    Send(call, c, Math.Max(1, attempt));
            }
        }
        if (state == CallState.InFlight && isSent && !client.IsTriedOnce && attempt < _scope.Attempts)
        {
            for (var c = 0; c < _scope.Coordinators; c++)
                Retry(call, c, attempt + 1);
        }
        for (var attemptIndex = first; attemptIndex < first + _scope.Attempts; attemptIndex++)
        {
            if (_before.Attempt(attemptIndex, AttemptField.State) == AttemptState.InTransit)
                DeliverAttempt(attemptIndex, call, attemptIndex - first + 1);
            if (_before.Attempt(attemptIndex, AttemptField.State) == AttemptState.Reading)
                CompleteRead(attemptIndex, call);
        }
    }

    // Calls with identical definitions must start in index order. This symmetry reduction is safe because such calls differ only
    // in the values that they write.
    private bool CanStart(int call)
    {
        var (calls, client) = (_scope.Calls, _scope.Calls[call]);
        if (client.PrecedingCall >= 0 && _before.Call(client.PrecedingCall, CallField.State) < CallState.Done)
            return false;
        for (var earlier = 0; earlier < call; earlier++)
        {
            if (calls[earlier] != client || _before.Call(earlier, CallField.State) != CallState.NotStarted)
                continue;
            if (calls.All(c => c.Kind != CallKind.CompareAndSet && c.PrecedingCall != earlier && c.PrecedingCall != call))
                return false;
        }
        return true;
    }

    private void StartCall(int call)
    {
        if (_after.Call(call, CallField.State) != CallState.NotStarted)
            return;
        _after.Call(call, CallField.State) = CallState.InFlight;
        _after.Call(call, CallField.Attempt) = 1;
        _after.Call(call, CallField.HighestReturnedAtStart) = _after.Global(GlobalField.HighestReturned);
    }

    private void Send(int call, int coordinator, int attempt)
    {
        if (attempt > 1)
        {
            Retry(call, coordinator, attempt);
            return;
        }
        // A call that is never retried is sent and executed in a single state transition. Its request needs no in-transit state,
        // because that state is equivalent to the call not having started.
        var runsImmediately = _scope.Attempts == 1 || _scope.Calls[call].IsTriedOnce;
        for (var ballot = 1; ballot < _scope.Ballots.Count; ballot++)
        {
            if (!MayRunUnder(coordinator, ballot, 0))
                continue;
            if (runsImmediately)
                SendAndRun(call, coordinator, ballot);
            else
                SendWithBallot(call, coordinator, ballot);
        }
    }

    private void SendAndRun(int call, int coordinator, int ballot)
    {
        var ownsBallot = ballot == _before.Owner(coordinator, OwnerField.Ballot);
        step.Begin(
            $"call {call + 1} ({_scope.Calls[call].Describe(call + 1)}) is sent to coordinator {coordinator}, "
                + $"which {(ownsBallot ? "owns" : "acquires")} ballot {_scope.FormatBallot(ballot)}"
        );
        StartCall(call);
        if (!ownsBallot)
            requests.BecomeOwner(coordinator, ballot);
        requests.Run(coordinator, call * _scope.Attempts, isFirstAttempt: true);
        step.End();
    }

    // Sends a request's first attempt, which carries the coordinator's ballot and a floor (a version that the write must exceed).
    // Generates one successor state for each possible floor: none, or the latest chosen version known to any one coordinator.
    private void SendWithBallot(int call, int coordinator, int ballot)
    {
        for (var c = -1; c < _scope.Coordinators; c++)
        {
            var floor = c < 0 ? 0 : _before.Owner(c, OwnerField.LatestChosen);
            var isDuplicateFloor = c >= 0 && floor == 0;
            for (var earlier = 0; earlier < c; earlier++)
                isDuplicateFloor |= _before.Owner(earlier, OwnerField.LatestChosen) == floor;
            if (isDuplicateFloor)
                continue;
            step.Begin(
                $"call {call + 1} ({_scope.Calls[call].Describe(call + 1)}), attempt 1, is sent to coordinator {coordinator} "
                    + $"with ballot {_scope.FormatBallot(ballot)} and must write above version {_scope.FormatVersion(floor)}"
            );
            StartCall(call);
            if (ballot != _before.Owner(coordinator, OwnerField.Ballot))
                requests.BecomeOwner(coordinator, ballot);
            _after.Call(call, CallField.FirstAttemptBallot) = ballot;
            _after.Call(call, CallField.Floor) = floor;
            SendAttempt(call * _scope.Attempts, coordinator);
            step.End();
        }
    }

    // Models the retry of a write. The retry carries a lower bound for the version of the write. If the gateway has learned which
    // version the first attempt was assigned, it raises the bound to just below that version. The model explores the retry both
    // with and without this knowledge.
    private void Retry(int call, int coordinator, int attempt)
    {
        var (first, floor) = (call * _scope.Attempts, _before.Call(call, CallField.Floor));
        var canLearnVersion = attempt == 2 && _before.Attempt(first, AttemptField.State) == AttemptState.Finished;
        var raisedFloor = canLearnVersion ? Math.Max(0, _before.Attempt(first, AttemptField.Version) - 1) : 0;
        for (var raisesFloor = 0; raisesFloor <= (raisedFloor > floor ? 1 : 0); raisesFloor++)
        {
            step.Begin(
                $"call {call + 1}, attempt {attempt}, is sent to coordinator {coordinator} and must write above version {_scope.FormatVersion(raisesFloor > 0 ? raisedFloor : floor)}"
            );
            if (raisesFloor > 0)
                _after.Call(call, CallField.Floor) = raisedFloor;
            _after.Call(call, CallField.Attempt) = attempt;
            SendAttempt(first + attempt - 1, coordinator);
            step.End();
        }
    }

    private void SendAttempt(int attemptIndex, int coordinator)
    {
        _after.Attempt(attemptIndex, AttemptField.State) = AttemptState.InTransit;
        _after.Attempt(attemptIndex, AttemptField.Coordinator) = coordinator;
    }

    // Returns true if the coordinator may execute a request under the given ballot. Besides keeping its current ballot, a
    // coordinator may acquire a higher one at any time, because any message could have informed it of a competing ballot.
    private bool MayRunUnder(int coordinator, int ballot, long minBallot)
    {
        if (
            ballot < minBallot
            || _scope.Ballots[ballot].Node != coordinator
            || _scope.EpochOf(ballot) > _before.Global(GlobalField.Epoch)
        )
            return false;
        var (currentBallot, highest) = (
            _before.Owner(coordinator, OwnerField.Ballot),
            _before.Owner(coordinator, OwnerField.HighestBallot)
        );
        if (ballot == currentBallot)
            return currentBallot >= highest;
        var boot = _rules.BallotIncludesBootId ? _before.Owner(coordinator, OwnerField.Boot) : 0;
        return ballot > currentBallot && ballot > highest && _scope.Ballots[ballot].Boot == boot;
    }

    private void DeliverAttempt(int attemptIndex, int call, int attempt)
    {
        var coordinator = (int)_before.Attempt(attemptIndex, AttemptField.Coordinator);
        var (floor, firstAttemptBallot) = (_before.Call(call, CallField.Floor), _before.Call(call, CallField.FirstAttemptBallot));
        var currentBallot = _before.Owner(coordinator, OwnerField.Ballot);
        var seen = _before.Call(call, CallField.HighestAttemptSeen) >> 4 * coordinator & 15;
        // The coordinator discards an attempt if it has already received a later attempt of the same call. The model needs no
        // transition for this, because a discarded request is equivalent to one that stays in transit.
        if (seen > attempt && _rules.DiscardsReorderedRequests && !_scope.ReordersAttempts)
            return;
        if (attempt == 1)
        {
            var runs =
                currentBallot != 0
                && (currentBallot == firstAttemptBallot || !_rules.ChecksFirstAttemptBallot)
                && currentBallot >= floor >> 3;
            var isOvertaken = _scope.ReordersAttempts && seen > 1 && _rules.DetectsOvertakenAttempts;
            var action = isOvertaken ? "executed as a retry" : "executed";
            step.Begin(
                $"attempt 1 of call {call + 1} arrives at coordinator {coordinator} and is {(runs ? action : "rejected (ballot mismatch)")}"
            );
            if (seen == 0)
                _after.Call(call, CallField.HighestAttemptSeen) |= 1L << 4 * coordinator;
            if (runs)
                requests.Run(coordinator, attemptIndex, isFirstAttempt: !isOvertaken);
            else
                requests.MarkNotExecuted(attemptIndex);
            step.End();
            return;
        }
        // Compute the lowest ballot under which the retry may run. If attempts can be reordered, the retry needs a higher ballot
        // than the first attempt, unless this coordinator still owns the first attempt's ballot.
        var minBallot = !_rules.EnforcesRetryBallot
            ? floor >> 3
            : Math.Max(
                floor >> 3,
                _scope.ReordersAttempts && currentBallot != firstAttemptBallot ? firstAttemptBallot + 1 : firstAttemptBallot
            );
        for (var ballot = 1; ballot < _scope.Ballots.Count; ballot++)
        {
            if (!MayRunUnder(coordinator, ballot, minBallot))
                continue;
            step.Begin(
                $"attempt {attempt} of call {call + 1} arrives at coordinator {coordinator} and is executed under ballot {_scope.FormatBallot(ballot)}"
            );
            ref var seenAfter = ref _after.Call(call, CallField.HighestAttemptSeen);
            seenAfter = seenAfter & ~(15L << 4 * coordinator) | Math.Max(attempt, seen) << 4 * coordinator;
            if (ballot != currentBallot)
                requests.BecomeOwner(coordinator, ballot);
            requests.Run(coordinator, attemptIndex, isFirstAttempt: false);
            step.End();
        }
    }

    private void StartRead(int call, int attemptIndex)
    {
        for (var epoch = 0; epoch <= _before.Global(GlobalField.Epoch); epoch++)
        {
            step.Begin($"call {call + 1} (quorum read) starts in epoch {epoch + 1}");
            StartCall(call);
            (_after.Attempt(attemptIndex, AttemptField.State), _after.Attempt(attemptIndex, AttemptField.Result)) = (
                AttemptState.Reading,
                epoch
            );
            step.End();
        }
    }

    // A quorum read returns a value only if a quorum of replicas has accepted the highest version among the responses.
    private void CompleteRead(int attemptIndex, int call)
    {
        var responded = 0;
        for (var i = 0; i < _scope.Members; i++)
            responded |= (ReadResponse.Of(_before, i, call).Exists ? 1 : 0) << i;
        if (responded == 0)
            return;
        var (returnedVersion, epoch) = (-1, (int)_before.Attempt(attemptIndex, AttemptField.Result));
        var votes = quorums[epoch];
        for (var set = 1; set <= votes.AllReplicas; set++)
        {
            if ((set & ~responded) != 0 || !votes.IsJustReached(_before, set, ReplicaField.ReadCrashVectors, 8 * call))
                continue;
            var counted = votes.GetCountedResponses(_before, set, ReplicaField.ReadCrashVectors, 8 * call);
            var (newest, acceptedBy) = (default(ReadResponse), 0);
            for (var i = 0; i < _scope.Members; i++)
            {
                var response = ReadResponse.Of(_before, i, call);
                if (((_rules.UsesOnlyCountedResponses ? counted : set) >> i & 1) == 0)
                    continue;
                if (!newest.Exists || response.Version > newest.Version)
                    (newest, acceptedBy) = (response, 0);
                if (response.Version == newest.Version && (!response.IsUnaccepted || !_rules.CountsOnlyAcceptedRecords))
                    acceptedBy |= 1 << i;
            }
            if (newest.Version == returnedVersion || (_rules.ReadRequiresAgreement && !votes[acceptedBy & counted]))
                continue;
            returnedVersion = newest.Version;
            step.Begin($"the quorum read of call {call + 1} returns {newest.Value}@{_scope.FormatVersion(newest.Version)}");
            history.CompleteAttempt(attemptIndex, newest.Value, newest.Version, isRecorded: false);
            reconfiguration.MarkReReplicated(epoch);
            step.End();
        }
        // The gateway can always fall back to the shard owner, which models both an inconclusive read and a timeout.
        step.Begin($"the quorum read of call {call + 1} falls back to the shard owner");
        requests.MarkNotExecuted(attemptIndex);
        step.End();
    }
}

/// <summary>A replica's response to a quorum read, packed into 13 bits.</summary>
internal readonly record struct ReadResponse(int Bits)
{
    public const long Mask = 0x1fff;

    public int Version => Bits & 255;

    public int Value => Bits >> 8 & 7;

    public bool IsUnaccepted => (Bits & 0x800) != 0;

    public bool Exists => (Bits & 0x1000) != 0;

    public static ReadResponse Of(State state, int replica, int call) =>
        new((int)(state.Replica(replica, ReplicaField.Reads) >> 13 * call & Mask));

    public static ReadResponse Of(long record) => new((int)(record & 0xfff) | 0x1000);
}
