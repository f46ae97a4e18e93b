// Models a shard move (docs/internals/cells.md) for one key and two cells (replica groups) of three replicas each. A replica can
// install its cell's epochs at any time, and may skip some. Each Accept, Ingest and Purge message can reach each replica at any
// time, or never.
//
// The quorum protocol has its own model, so this one simplifies it. Every request attempt runs at a new shard owner, except a get
// that is served from the owner's cache. Every operation that queries a quorum (Prepare, Confirm, quorum read, pull, scan and
// recovery) reads two replicas atomically. A configuration change is also committed atomically.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using static Firecloud.Simulator.ModelChecker.HandOver.HandOverState;

namespace Firecloud.Simulator.ModelChecker.HandOver;

internal sealed class HandOverModel(HandOverScope scope, MoveRules moveRules, Action<HandOverModel> onSuccessor) : IExplorer
{
    private readonly HandOverRules _rules = new(moveRules);
    private readonly HandOverCall[] _calls = scope.Calls;
    private readonly int _retriedCall = Array.FindIndex(scope.Calls, call => call.IsRetried);
    private readonly bool _hasCachedGet = Array.Exists(scope.Calls, call => call.Kind == 'c');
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
    /// Returns the initial state, in which cell 0 serves the shard. Cell 0 starts in a higher epoch than cell 1, which forces
    /// cell 1 to skip epochs when it receives the shard.
    /// </summary>
    public static HandOverState CreateInitialState(HandOverScope scope)
    {
        var state = default(HandOverState);
        (state.Epoch(0, 0), state.Epoch(1, 0)) = (3, 1);
        if (scope.HasValue)
            state.GetReplicas(0).Fill(new ReplicaState { Record = new KeyRecord(Version: 2 << 4 | 2, Value: 1, false, 0) });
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

    // Generates the transitions in which a cell commits the next stage of the shard move. A commit requires that a quorum has
    // installed the cell's latest epoch.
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
                if (_rules.IsFromEarlierMove(replica.Record, arrival))
                    after.Store(default);
                after.PurgeWatermark = Math.Max(replica.PurgeWatermark, _rules.GetArrivalWatermark(arrival));
            }
            Emit(cell, "a replica installs an epoch");
        }
        if (replica.Record.Version != 0 && GetPlacement(cell, replica.Stage).GetRole(0) == ShardRole.Absent)
        {
            after.Store(default);
            Emit(cell, "a replica erases its record");
        }
        if (_before.Ingests[cell].Version != 0)
            HandleIngest(cell, ref after);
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

    // Delivers an Ingest message, which copies the record from the source cell. The replica handles it regardless of its promised
    // ballot. The message stays in flight after delivery, because the source cell can resend it at any time.
    private void HandleIngest(int cell, ref ReplicaState replica)
    {
        var (record, sealedStage) = (_before.Ingests[cell], cell == 1 ? 1 : 3);
        if (!_rules.Moves.AcceptsIngest(GetPlacement(cell, replica.Stage), 0, _before.Epoch(1 - cell, sealedStage)))
            return;
        if (_rules.StoresIngested(replica.Record, record))
            replica.Store(record);
        if (_before.GetStage(1 - cell) == sealedStage && _before.Copy != CopyPhase.Done)
        {
            replica.Acknowledged |= 1 << Ingest;
            if (_rules.IsIngested(CountAcknowledgements(ref _after, Ingest)))
                CompleteCopy();
        }
        Emit(cell, "a replica handles the Ingest");
    }

    private void CompleteCopy()
    {
        _after.Copy = CopyPhase.Done;
        foreach (ref var replica in _after.Replicas)
            replica.Acknowledged &= byte.MaxValue ^ 1 << Ingest;
    }

    private void Accept(ref ReplicaState replica, int index, AttemptState attempt)
    {
        replica.Promised = attempt.Record.Version;
        replica.Acknowledged |= (byte)(1 << index);
        if (replica.Record.Version <= attempt.Record.Version)
            replica.Store(attempt.Record);
        if (attempt.Phase == AttemptPhase.Accepting && CountAcknowledgements(ref _after, index) == 2)
        {
            (_after.Attempts[index].Phase, _after.Attempts[index].Result) = (AttemptPhase.Chosen, 0);
            Respond(index, attempt.Result);
        }
        Emit(attempt.Cell, "has its record accepted by a replica", index);
    }

    // Generates the transitions that read from a quorum of two replicas. Both replicas must be in the same epoch, which need not
    // be the cell's latest epoch.
    private void ExpandQuorum(int cell, int first, int second)
    {
        var (a, b) = (_before.GetReplicas(cell)[first], _before.GetReplicas(cell)[second]);
        if (a.Stage != b.Stage)
            return;
        var placement = GetPlacement(cell, a.Stage);
        var (role, newest) = (placement.GetRole(0), a.Record.Version > b.Record.Version ? a.Record : b.Record);
        var isChosen = a.Record.Version == b.Record.Version && !a.IsUnaccepted && !b.IsUnaccepted;
        var purgeWatermark = Math.Max(a.PurgeWatermark, b.PurgeWatermark);
        // The background copy of a moving shard accepts scan results only from the epoch in which the copy started.
        if (role == ShardRole.Exporting && a.Stage == _before.GetStage(cell))
            Scan(cell, a.Stage, newest, isChosen);
        if (scope.LosesState && !_before.HasLostState)
        {
            // The recovered replica's earlier acknowledgements are discarded. They no longer count toward a quorum, because the
            // other two replicas now know its new incarnation.
            _after.HasLostState = true;
            _after.GetReplicas(cell)[(second + 1) % ReplicasPerCell] = new ReplicaState
            {
                Record = newest,
                IsUnaccepted = !isChosen,
                Promised = Math.Max(a.Promised, b.Promised),
                PurgeWatermark = purgeWatermark,
                Stage = a.Stage,
            };
            Emit(cell, "a replica loses its state and recovers");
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
            else if (role == ShardRole.Exporting && IsDue(i, cell, a.Stage) && GetKind(i) == 'r')
            {
                if (!isChosen || newest.Value == 0 || _rules.IsUndecidedInSlice(role, newest))
                    continue;
                Start(i, cell, a.Stage);
                Execute(i, newest, isChosen);
                Emit(cell, "finds the key in the slices of a range read", i);
            }
            else if (!CanStart(i, cell, a.Stage))
                continue;
            else if (GetKind(i) == 'c')
            {
                var cache = _before.Cache;
                if (cache.Phase != AttemptPhase.Chosen || cache.Cell != cell || cache.Stage != a.Stage)
                    continue;
                if (Math.Max(a.Promised, b.Promised) > cache.Record.Version)
                    continue;
                Start(i, cell, a.Stage);
                _after.GetReplicas(cell)[first].Promised = _after.GetReplicas(cell)[second].Promised = cache.Record.Version;
                Execute(i, cache.Record, isChosen: true);
                Emit(cell, "confirms the ballot of a cached value", i);
            }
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

    // Models the scan with which the source cell finds the records to copy. The scan can be repeated with another quorum, because
    // several nodes may run the copy concurrently.
    private void Scan(int cell, int stage, KeyRecord newest, bool isChosen)
    {
        if (isChosen && newest.Value == 0)
            CompleteCopy();
        else if (!scope.HasLease && _rules.CanIngest(newest, isChosen))
        {
            _after.Ingests[1 - cell] = _rules.AdoptIngested(newest, _before.Epoch(cell, stage));
            if (_before.Ingests[1 - cell].Version != 0 && _before.Ingests[1 - cell] != _after.Ingests[1 - cell])
                Violation = "two ingested records have the same version";
        }
        else if (_before.Copy == CopyPhase.NotScanned)
            _after.Copy = CopyPhase.NeedsGet;
        Emit(cell, "the copy scans a quorum");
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

    private bool CanStart(int index, int cell, int stage) =>
        IsDue(index, cell, stage) && _rules.Serves(GetPlacement(cell, stage));

    private bool IsDue(int index, int cell, int stage)
    {
        var isDue = index switch
        {
            CopyGet => _before.Copy == CopyPhase.NeedsGet,
            // A coordinator executes a retry only if it knows the epoch of the first attempt.
            Retry => _before.FirstBallot != 0 && _before.FirstBallot >> 4 <= _before.Epoch(cell, stage),
            _ => index < _calls.Length
                && (_calls[index].After < 0 || _before.Calls[_calls[index].After].Status >= CallStatus.Done),
        };
        return isDue && _before.Attempts[index].Phase == AttemptPhase.NotStarted;
    }

    // Starts an attempt and returns its ballot. Unless the caller executes the attempt immediately, the attempt waits to pull the
    // key's record from the other cell.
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
        var isRead = isDuplicate || GetKind(index) is 'g' or 'r' or 'c';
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
            attempt.Record = attempt.Record with { Value = value };
            Respond(index, result);
            _after.ResetAttempt(index, AttemptPhase.Ended);
        }
        else
        {
            // Only retries read the deduplication watermark. If no call is retried, store 0 to reduce the number of states.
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
            CompleteCopy();
        if (index == 0 && _hasCachedGet)
            _after.Cache = _after.Attempts[0] with { Phase = AttemptPhase.Chosen };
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
