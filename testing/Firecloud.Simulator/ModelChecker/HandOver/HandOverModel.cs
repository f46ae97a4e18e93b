// A model of the move of a shard (docs/internals/cells.md) for one key and two cells of three replicas. Each replica installs the
// epochs of its cell at any time, and may skip them. Each Accept and each Purge reaches each replica at any time or never.
//
// The quorum protocol has its own model, so this one simplifies it. Every attempt runs at a new owner without a cache. A Prepare,
// a quorum read, a pull and a scan each read two replicas in one step, and a configuration record is committed in one step.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using static Firecloud.Simulator.ModelChecker.HandOver.HandOverState;

namespace Firecloud.Simulator.ModelChecker.HandOver;

internal sealed class HandOverModel(HandOverScope scope, MoveRules moveRules, Action<HandOverModel> onSuccessor) : IExplorer
{
    private readonly HandOverRules _rules = new(moveRules);
    private readonly HandOverCall[] _calls = scope.Calls;
    private readonly int _retriedCall = Array.FindIndex(scope.Calls, call => call.IsRetried);
    private HandOverState _before;
    private HandOverState _after = CreateInitialState(scope);
    private (int Cell, int Attempt, string Action) _step;

    public HandOverState After => _after;

    public int StepIndex { get; private set; }

    public string? Violation { get; private set; }

    public bool ExceededMessageLimit => false;

    public string Description =>
        _step.Attempt switch
        {
            < 0 => $"In cell {_step.Cell}, {_step.Action}.",
            Retry => $"In cell {_step.Cell}, the retry of call {_retriedCall + 1} {_step.Action}.",
            CopyGet => $"In cell {_step.Cell}, the get of the copy {_step.Action}.",
            _ => $"In cell {_step.Cell}, call {_step.Attempt + 1} {_step.Action}.",
        };

    /// <summary>
    /// Returns the state in which cell 0 serves the shard. Its epoch is ahead, so that cell 1 must skip epochs.
    /// </summary>
    public static HandOverState CreateInitialState(HandOverScope scope)
    {
        var state = default(HandOverState);
        (state.Epoch(0, 0), state.Epoch(1, 0)) = (3, 1);
        if (scope.HasValue)
            state.GetReplicas(0).Fill(new ReplicaState { Record = new KeyRecord(Version: 2 << 4 | 1, Value: 1, false, 0) });
        return state;
    }

    public ulong Hash() => State.Hash(_after.Words, []);

    public void Write(StateWriter writer) => writer.Write(_after.Words);

    public void Expand(StateReader reader)
    {
        reader.Read(_before.Words);
        Expand(_before);
    }

    /// <summary>Generates all successors of a state. A state has none if no call can return a result any more.</summary>
    public void Expand(HandOverState state)
    {
        (_before, _after, StepIndex) = (state, state, 0);
        var canStillRespond = false;
        for (var call = 0; call < _calls.Length; call++)
            canStillRespond |= CanStillRespond(call);
        for (var cell = 0; cell < 2 && canStillRespond; cell++)
        {
            ChangeLocation(cell);
            WriteBlindly(cell);
            for (var replica = 0; replica < ReplicasPerCell; replica++)
            {
                ExpandReplica(cell, replica);
                ExpandQuorum(cell, replica, (replica + 1) % ReplicasPerCell);
            }
        }
    }

    // Seals, releases, imports or settles the shard. The compare-and-set needs a quorum in the cell's latest epoch.
    private void ChangeLocation(int cell)
    {
        var stage = _before.GetStage(cell);
        var installed = 0;
        foreach (var replica in _before.GetReplicas(cell))
            installed += replica.Stage == stage ? 1 : 0;
        if (installed < 2)
            return;
        var role = GetPlacement(cell, stage).GetRole(0);
        if (role == ShardRole.Serving && stage < 2 * scope.Moves)
        {
            _after.ResetAttempt(CopyGet, AttemptPhase.NotStarted);
            (_after.Copy, _after.Epoch(cell, stage + 1)) = (CopyPhase.NotScanned, (byte)(_before.Epoch(cell, stage) + 1));
            Emit(cell, "the seal is committed");
        }
        if (role == ShardRole.Exporting && _before.Copy == CopyPhase.Done)
            Commit(stage + 1, "the release is committed");
        for (var next = stage + 1; next < Stages; next++)
        {
            if (_before.Epoch(1 - cell, next) != 0)
                Commit(next, "the map of the other cell is merged");
        }

        void Commit(int next, string action)
        {
            var arrival = GetPlacement(cell, next).GetArrivalEpoch(0);
            _after.Epoch(cell, next) = (byte)_rules.Moves.GetNextEpoch(_before.Epoch(cell, stage), arrival);
            Emit(cell, action);
        }
    }

    private void ExpandReplica(int cell, int index)
    {
        var replica = _before.GetReplicas(cell)[index];
        ref var after = ref _after.GetReplicas(cell)[index];
        for (var stage = replica.Stage + 1; stage < Stages; stage++)
        {
            if (_before.Epoch(cell, stage) == 0)
                continue;
            // The promise can be forgotten, because every ballot of the new epoch is higher.
            (after.Stage, after.Promised) = ((byte)stage, 0);
            var arrival = GetPlacement(cell, stage).GetArrivalEpoch(0);
            if (replica.PurgeWatermark >> 4 < arrival)
            {
                after.Record = _rules.IsFromEarlierMove(replica.Record, arrival) ? default : replica.Record;
                after.PurgeWatermark = Math.Max(replica.PurgeWatermark, _rules.GetArrivalWatermark(arrival));
            }
            Emit(cell, "a replica installs an epoch");
        }
        if (replica.Record.Version != 0 && GetPlacement(cell, replica.Stage).GetRole(0) == ShardRole.Absent)
        {
            after.Record = default;
            Emit(cell, "a replica erases its record");
        }
        for (var i = 0; i < AttemptCount; i++)
        {
            var attempt = _before.Attempts[i];
            if (attempt.Phase is not (AttemptPhase.Accepting or AttemptPhase.Chosen))
                continue;
            if (attempt.Cell != cell || attempt.Stage != replica.Stage)
                continue;
            if (CanAccept(replica, i, attempt))
                Accept(ref after, i, attempt);
            else if (replica.Record.Version == attempt.Record.Version && CanPurge(ref _before, i))
            {
                (after.Record, after.PurgeWatermark) = (default, attempt.Record.Version);
                Emit(cell, "has its tombstone purged by a replica", i);
            }
        }
    }

    private void Accept(ref ReplicaState replica, int index, AttemptState attempt)
    {
        replica.Promised = attempt.Record.Version;
        replica.Acknowledged |= (byte)(1 << index);
        if (replica.Record.Version < attempt.Record.Version)
            replica.Record = attempt.Record;
        if (CountAcknowledgements(ref _after, index) == 2)
        {
            (_after.Attempts[index].Phase, _after.Attempts[index].Result) = (AttemptPhase.Chosen, 0);
            Respond(index, attempt.Result);
        }
        Emit(attempt.Cell, "has its record accepted by a replica", index);
    }

    // Generates the steps that read two replicas. They must be in the same epoch, but it need not be the cell's latest one.
    private void ExpandQuorum(int cell, int first, int second)
    {
        var (a, b) = (_before.GetReplicas(cell)[first], _before.GetReplicas(cell)[second]);
        if (a.Stage != b.Stage)
            return;
        var placement = GetPlacement(cell, a.Stage);
        var (role, newest) = (placement.GetRole(0), a.Record.Version > b.Record.Version ? a.Record : b.Record);
        var (isChosen, purgeWatermark) = (a.Record.Version == b.Record.Version, Math.Max(a.PurgeWatermark, b.PurgeWatermark));
        // The copy counts only the pages of the epoch in which it has started.
        if (role == ShardRole.Exporting && a.Stage == _before.GetStage(cell) && _before.Copy == CopyPhase.NotScanned)
        {
            var isDecided = newest.Version == 0 || (isChosen && !_rules.IsUndecidedInPage(role, newest));
            _after.Copy = isDecided ? CopyPhase.Done : CopyPhase.NeedsGet;
            Emit(cell, "the copy scans a quorum");
        }
        for (var i = 0; i < AttemptCount; i++)
        {
            var attempt = _before.Attempts[i];
            if (attempt.Phase == AttemptPhase.Pulling && attempt.Cell != cell)
            {
                if (!_rules.Moves.ServesPull(placement, 0, GetPlacement(attempt.Cell, attempt.Stage).GetArrivalEpoch(0)))
                    continue;
                Execute(
                    i,
                    _rules.AdoptPulled(newest, purgeWatermark),
                    newest.Version == 0 || _rules.Moves is HandOverMutant { SkipsWriteBack: true }
                );
                Emit(attempt.Cell, "pulls the record from a quorum of the other cell", i);
            }
            else if (!CanStart(i, cell, a.Stage))
                continue;
            else if (GetKind(i) != 'r')
            {
                var ballot = Start(i, cell, a.Stage);
                (_after.GetReplicas(cell)[first].Promised, _after.GetReplicas(cell)[second].Promised) = (ballot, ballot);
                if (newest.Version != 0 || role != ShardRole.Importing)
                    Execute(i, newest.Version != 0 ? newest : new KeyRecord(0, 0, false, purgeWatermark), isChosen);
                Emit(cell, "prepares a quorum", i);
            }
            else if (isChosen && (newest.Version != 0 || _rules.Moves.ProvesAbsence(role)))
            {
                Start(i, cell, a.Stage);
                Execute(i, newest, isChosen);
                Emit(cell, "reads a quorum", i);
            }
        }
    }

    private void WriteBlindly(int cell)
    {
        for (var call = 0; call < _calls.Length; call++)
        {
            for (var stage = 0; stage < Stages && _calls[call].Kind == 'p'; stage++)
            {
                if (_before.Epoch(cell, stage) == 0 || !CanStart(call, cell, stage))
                    continue;
                if (!_rules.Moves.AllowsBlindWrites(GetPlacement(cell, stage).GetRole(0)))
                    continue;
                var ballot = Start(call, cell, stage);
                Execute(call, new KeyRecord(0, 0, false, DedupWatermark: ballot), isChosen: false);
                Emit(cell, "starts a blind write", call);
            }
        }
    }

    private bool CanStart(int index, int cell, int stage)
    {
        var isDue = index switch
        {
            CopyGet => _before.Copy == CopyPhase.NeedsGet,
            // A coordinator executes a retry only if it knows the epoch of the first attempt.
            Retry => _before.FirstBallot != 0 && _before.FirstBallot >> 4 <= _before.Epoch(cell, stage),
            _ => index < _calls.Length
                && (_calls[index].After < 0 || _before.Calls[_calls[index].After].Status >= CallStatus.Done),
        };
        return isDue && _before.Attempts[index].Phase == AttemptPhase.NotStarted && _rules.Serves(GetPlacement(cell, stage));
    }

    // Starts an attempt and returns its ballot. The attempt waits for a pull unless the same step executes it.
    private byte Start(int index, int cell, int stage)
    {
        var ballot = _before.GetNextBallot(_before.Epoch(cell, stage));
        ref var attempt = ref _after.Attempts[index];
        (attempt.Phase, attempt.Cell, attempt.Stage) = (AttemptPhase.Pulling, (byte)cell, (byte)stage);
        attempt.Record = new KeyRecord(ballot, 0, false, 0);
        if (index >= Retry)
            return ballot;
        _after.Calls[index].Status = CallStatus.Running;
        for (var other = 0; other < _calls.Length; other++)
            _after.Calls[index].Predecessors |= (byte)(_before.Calls[other].Status == CallStatus.Done ? 1 << other : 0);
        if (index == _retriedCall)
            (_after.FirstBallot, _after.Floor) = (ballot, (byte)(GetPlacement(cell, stage).GetArrivalEpoch(0) << 4));
        return ballot;
    }

    private void Execute(int index, KeyRecord latest, bool isChosen)
    {
        ref var attempt = ref _after.Attempts[index];
        var call = index == Retry ? _retriedCall : index;
        var isDuplicate = index == Retry && latest.HasRetriedCall;
        var isRead = isDuplicate || GetKind(index) is 'g' or 'r';
        var (value, result) = isDuplicate
            ? (latest.Value, HandOverHistory.AnyResult)
            : HandOverHistory.Apply(GetKind(index), call, latest.Value);
        if (latest.Version >= attempt.Record.Version)
            Violation = "the versions of the key decrease";
        if (index == Retry && !isDuplicate && latest.DedupWatermark > _after.Floor && latest.DedupWatermark >= _after.FirstBallot)
        {
            _after.Calls[call].Status = CallStatus.Unknown;
            _after.ResetAttempt(index, AttemptPhase.Ended);
        }
        else if (isRead && isChosen)
        {
            _after.ResetAttempt(index, AttemptPhase.Ended);
            Respond(index, result);
        }
        else
        {
            // Only a retry reads the watermark, so the other scopes omit it and have fewer states.
            var watermark = _retriedCall < 0 ? (byte)0 : latest.DedupWatermark;
            attempt.Record = new KeyRecord(
                attempt.Record.Version,
                value,
                latest.HasRetriedCall || call == _retriedCall,
                watermark
            );
            (attempt.Phase, attempt.Result) = (AttemptPhase.Accepting, result);
        }
    }

    private void Respond(int index, byte result)
    {
        if (index == CopyGet)
            _after.Copy = CopyPhase.Done;
        if (index == CopyGet || index == _retriedCall)
            return;
        ref var call = ref _after.Calls[index == Retry ? _retriedCall : index];
        (call.Status, call.Result) = (CallStatus.Done, result);
        if (!HandOverHistory.IsLinearizable(scope, _after))
            Violation = "the results of the calls are not linearizable";
    }

    private bool CanStillRespond(int call) =>
        _before.Attempts[call == _retriedCall ? Retry : call].Phase < AttemptPhase.Chosen
        && (
            _calls[call].After is var after
            && (after < 0 || _before.Calls[after].Status >= CallStatus.Done || CanStillRespond(after))
        );

    // Returns true if a replica accepts the record of an attempt, either now or when it has installed the attempt's epoch.
    private static bool CanAccept(ReplicaState replica, int index, AttemptState attempt) =>
        (replica.Acknowledged & (1 << index)) == 0
        && (replica.Stage < attempt.Stage || (replica.Stage == attempt.Stage && replica.Promised <= attempt.Record.Version));

    private bool CanPurge(ref HandOverState state, int index) =>
        scope.Purges
        && state.Attempts[index] is { Record.IsTombstone: true } attempt
        && CountAcknowledgements(ref state, index) == ReplicasPerCell
        && _rules.Moves.AllowsPurge(GetPlacement(attempt.Cell, attempt.Stage).GetRole(0));

    private static int CountAcknowledgements(ref HandOverState state, int index)
    {
        var count = 0;
        foreach (var replica in state.Replicas)
            count += (replica.Acknowledged >> index) & 1;
        return count;
    }

    private char GetKind(int index) => index == CopyGet ? 'g' : _calls[index == Retry ? _retriedCall : index].Kind;

    private Placement GetPlacement(int cell, int stage) => _rules.GetPlacement(ref _before, cell, stage);

    // Reports the successor, after discarding the attempts that can have no further effect.
    private void Emit(int cell, string action, int attemptIndex = -1)
    {
        for (var i = 0; i < AttemptCount; i++)
        {
            var attempt = _after.Attempts[i];
            if (attempt.Phase is not (AttemptPhase.Accepting or AttemptPhase.Chosen))
                continue;
            var isActive = false;
            foreach (var replica in _after.GetReplicas(attempt.Cell))
            {
                var hasRecord = replica.Stage == attempt.Stage && replica.Record.Version == attempt.Record.Version;
                isActive |= CanAccept(replica, i, attempt) || (hasRecord && CanPurge(ref _after, i));
            }
            if (!isActive)
                _after.ResetAttempt(i, AttemptPhase.Ended);
        }
        _after.SortReplicas();
        (_step, StepIndex) = ((cell, attemptIndex, action), StepIndex + 1);
        onSuccessor(this);
        (_after, Violation) = (_before, null);
    }
}
