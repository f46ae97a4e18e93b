// Models a shard owner, which is a coordinator that holds a ballot. The owner completes Prepare phases, detects chosen writes,
// responds to requests and steps down.
namespace Firecloud.Simulator.ModelChecker;

internal sealed class OwnerSteps(
    Step step,
    IReadOnlyList<Quorums> quorums,
    Messages messages,
    RequestExecutor requests,
    History history,
    ReconfigurationSteps reconfiguration
)
{
    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _before = step.Before;
    private readonly State _after = step.After;
    private readonly int _prepareResponsesOffset = step.Layout.PrepareResponses;

    /// <summary>Returns true if the coordinator has no pending writes, Prepare requests or client attempts.</summary>
    public static bool IsIdle(State state, int coordinator, int totalAttempts)
    {
        if (state.Owner(coordinator, OwnerField.PrepareInitiator) != 0)
            return false;
        var latest = PackedRecord.Version(state.Owner(coordinator, OwnerField.Latest));
        if (state.Owner(coordinator, OwnerField.IsCached) == 1 && latest > state.Owner(coordinator, OwnerField.Chosen))
            return false;
        for (var attemptIndex = 0; attemptIndex < totalAttempts; attemptIndex++)
        {
            var isWaiting =
                state.Attempt(attemptIndex, AttemptField.State)
                is AttemptState.Preparing
                    or AttemptState.Writing
                    or AttemptState.Confirming;
            if (isWaiting && state.Attempt(attemptIndex, AttemptField.Coordinator) == coordinator)
                return false;
        }
        return true;
    }

    /// <summary>Generates all state transitions of one coordinator, except those that purge tombstones.</summary>
    public void Expand(int coordinator)
    {
        if (_scope.MaxRestarts > 0)
            Restart(coordinator);
        var ballot = _before.Owner(coordinator, OwnerField.Ballot);
        if (ballot == 0)
            return;
        if (_before.Owner(coordinator, OwnerField.PrepareInitiator) != 0)
            CompletePrepare(coordinator);
        var chosen = _before.Owner(coordinator, OwnerField.Chosen);
        for (var m = 0; m < _before.Messages; m++)
        {
            var version = PackedRecord.Version(_before.Message(m));
            if (version >> 3 != ballot || version <= chosen || (_before.Flags(m) & MessageFlags.OtherKey) != 0)
                continue;
            if (messages.AreQuorum(m, messages.GetAcks(m)))
                LearnChosen(coordinator, m, version);
        }
        var isWaiting = false;
        for (var attemptIndex = 0; attemptIndex < _scope.TotalAttempts; attemptIndex++)
        {
            if (_before.Attempt(attemptIndex, AttemptField.Coordinator) != coordinator)
                continue;
            var state = _before.Attempt(attemptIndex, AttemptField.State);
            isWaiting |= state is AttemptState.Preparing or AttemptState.Confirming;
            if (
                state == AttemptState.Confirming
                && (!_rules.GetWaitsUntilChosen || _before.Attempt(attemptIndex, AttemptField.Version) <= chosen)
            )
                CompleteConfirm(coordinator, attemptIndex);
        }
        if (isWaiting)
            StepDown(coordinator);
        if (_scope.EvictsKey)
            Evict(coordinator);
    }

    // Returns the quorums of the epoch to which the coordinator's current ballot belongs.
    private Quorums QuorumsOf(int coordinator) => quorums[_scope.EpochOf((int)_before.Owner(coordinator, OwnerField.Ballot))];

    private void StepDown(int coordinator)
    {
        step.Begin(
            $"coordinator {coordinator} steps down from ballot {_scope.FormatBallot((int)_before.Owner(coordinator, OwnerField.Ballot))}"
        );
        requests.ReleaseBallot(coordinator);
        step.End();
    }

    private void Evict(int coordinator)
    {
        if (
            _before.Owner(coordinator, OwnerField.IsCached) == 0
            || (_rules.EvictsOnlyIdleKeys && !IsIdle(_before, coordinator, _scope.TotalAttempts))
        )
            return;
        step.Begin($"coordinator {coordinator} evicts the key from its cache");
        _after.Owner(coordinator, OwnerField.IsCached) = _after.Owner(coordinator, OwnerField.Latest) = 0;
        if (!_rules.EvictsOnlyIdleKeys)
            _after.Owner(coordinator, OwnerField.Chosen) = 0;
        step.End();
    }

    private bool CanLoseReply(int attemptIndex) =>
        _scope.Attempts > 1 && !_scope.Calls[attemptIndex / _scope.Attempts].IsTriedOnce;

    private void CompleteConfirm(int coordinator, int attemptIndex)
    {
        var confirms = 0;
        for (var i = 0; i < _scope.Members; i++)
            confirms |= (int)(_before.Replica(i, ReplicaField.Confirms) >> attemptIndex & 1) << i;
        var flags = _before.Attempt(attemptIndex, AttemptField.Confirmed);
        if (
            (flags & 1) == 0
            && !QuorumsOf(coordinator).ContainsQuorum(_before, confirms, ReplicaField.ConfirmCrashVectors, 8 * attemptIndex)
        )
            return;
        var (result, version) = (
            (int)_before.Attempt(attemptIndex, AttemptField.Result),
            (int)_before.Attempt(attemptIndex, AttemptField.Version)
        );
        for (var lost = 0; lost <= (CanLoseReply(attemptIndex) ? 1 : 0); lost++)
        {
            step.Begin(
                $"coordinator {coordinator} responds to call {attemptIndex / _scope.Attempts + 1}: {result}@{_scope.FormatVersion(version)}",
                lost == 1
            );
            history.CompleteAttempt(attemptIndex, result, version, isRecorded: (flags & 2) != 0);
            if (_scope.Calls[attemptIndex / _scope.Attempts].IsGet)
                reconfiguration.MarkReReplicated(_scope.EpochOf((int)_before.Owner(coordinator, OwnerField.Ballot)));
            step.End();
        }
    }

    private void LearnChosen(int coordinator, int message, int version)
    {
        var canLose = false;
        for (var attemptIndex = 0; attemptIndex < _scope.TotalAttempts; attemptIndex++)
            canLose |= IsDecided(attemptIndex) && CanLoseReply(attemptIndex);
        for (var lost = 0; lost <= (canLose ? 1 : 0); lost++)
        {
            step.Begin(
                $"coordinator {coordinator} learns that {_scope.FormatRecord(_before.Message(message))} is chosen",
                lost == 1
            );
            RecordChosen(coordinator, version);
            for (var attemptIndex = 0; attemptIndex < _scope.TotalAttempts; attemptIndex++)
            {
                if (IsDecided(attemptIndex))
                    history.CompleteAttempt(
                        attemptIndex,
                        (int)_before.Attempt(attemptIndex, AttemptField.Result),
                        (int)_before.Attempt(attemptIndex, AttemptField.Version),
                        isRecorded: true
                    );
            }
            step.End();
        }

        bool IsDecided(int attemptIndex) =>
            _before.Attempt(attemptIndex, AttemptField.State) == AttemptState.Writing
            && _before.Attempt(attemptIndex, AttemptField.Coordinator) == coordinator
            && _before.Attempt(attemptIndex, AttemptField.Version) <= version;
    }

    private void RecordChosen(int coordinator, int version)
    {
        ref var chosen = ref _after.Owner(coordinator, OwnerField.Chosen);
        chosen = Math.Max(chosen, version);
        if (_scope.Attempts == 1)
            return;
        ref var newest = ref _after.Owner(coordinator, OwnerField.LatestChosen);
        newest = Math.Max(newest, version);
    }

    private void CompletePrepare(int coordinator)
    {
        var responded = 0;
        for (var i = 0; i < _scope.Members; i++)
            responded |= (_before.Replica(i, _prepareResponsesOffset + coordinator) != 0 ? 1 : 0) << i;
        var votes = QuorumsOf(coordinator);
        for (var set = 1; set <= votes.AllReplicas; set++)
        {
            if ((set & ~responded) != 0 || !votes.IsJustReached(_before, set, ReplicaField.PrepareCrashVectors, 8 * coordinator))
                continue;
            var counted = votes.GetCountedResponses(_before, set, ReplicaField.PrepareCrashVectors, 8 * coordinator);
            var (newest, acceptedBy, purgeWatermark) = (0L, 0, 0);
            for (var i = 0; i < _scope.Members; i++)
            {
                if (((_rules.UsesOnlyCountedResponses ? counted : set) >> i & 1) == 0)
                    continue;
                var response = _before.Replica(i, _prepareResponsesOffset + coordinator);
                if (PackedRecord.Version(response) > PackedRecord.Version(newest))
                    acceptedBy = 0;
                if (PackedRecord.Version(response) >= PackedRecord.Version(newest))
                    newest = response;
                var isAccepted = !PackedRecord.IsUnaccepted(response) || !_rules.CountsOnlyAcceptedRecords;
                if (isAccepted && PackedRecord.Version(response) == PackedRecord.Version(newest))
                    acceptedBy |= 1 << i;
                purgeWatermark = Math.Max(purgeWatermark, PackedRecord.PurgeWatermark(response));
            }
            OnPrepareCompleted(
                coordinator,
                set,
                newest & PackedRecord.ContentMask,
                !_rules.WritesBackAfterPrepare || votes[acceptedBy & counted],
                purgeWatermark
            );
        }
    }

    private void OnPrepareCompleted(int coordinator, int set, long newest, bool decided, int purgeWatermark)
    {
        var version = PackedRecord.Version(newest);
        step.Begin(
            $"coordinator {coordinator} completes Prepare with replicas {FormatReplicas(set)}: {_scope.FormatRecord(newest)}{(decided ? "" : ", not known to be chosen")}"
        );
        if (_rules.StepsDownOnHigherVersion && version >> 3 > _before.Owner(coordinator, OwnerField.Ballot))
        {
            if (step.IsTracing)
                step.Description += "; the coordinator steps down because the record has a higher ballot than its own";
            requests.ReleaseBallot(coordinator);
            ref var highest = ref _after.Owner(coordinator, OwnerField.HighestBallot);
            highest = Math.Max(highest, version >> 3);
            step.End();
            return;
        }
        if (_scope.ChecksVersionOrder)
            CheckPrepareFindsChosen(coordinator, version);
        var (initiator, waiting) = (
            _after.Owner(coordinator, OwnerField.PrepareInitiator) - 1,
            _after.Owner(coordinator, OwnerField.Waiting)
        );
        _after.Owner(coordinator, OwnerField.PrepareInitiator) = _after.Owner(coordinator, OwnerField.Waiting) = 0;
        ref var latest = ref _after.Owner(coordinator, OwnerField.Latest);
        if (_after.Owner(coordinator, OwnerField.IsCached) == 0)
        {
            _after.Owner(coordinator, OwnerField.IsCached) = 1;
            latest =
                version != 0
                    ? newest
                    : PackedRecord.Create(
                        0,
                        0,
                        0,
                        0,
                        _rules.AbsentKeySetsDedupWatermark && _scope.DedupCapacity > 0 ? purgeWatermark : 0
                    );
            if (decided)
                RecordChosen(coordinator, version);
            else
                requests.Rewrite(coordinator, newest);
        }
        if (_after.Owner(coordinator, OwnerField.RewritesAfterPrepare) == 1)
        {
            _after.Owner(coordinator, OwnerField.RewritesAfterPrepare) = 0;
            if (PackedRecord.Version(latest) == version)
                requests.Rewrite(coordinator, latest);
        }
        for (; waiting != 0; waiting >>= 4)
        {
            var attemptIndex = (int)(waiting & 15) - 1;
            requests.RunOnCachedRecord(coordinator, attemptIndex, confirmed: attemptIndex == initiator);
        }
        step.End();
    }

    // Checks that a Prepare does not miss a version that was chosen under a lower ballot than the Prepare's own. A ghost variable
    // tracks the highest chosen version.
    private void CheckPrepareFindsChosen(int coordinator, int version)
    {
        var highest = _after.Global(GlobalField.HighestChosen);
        if (version != 0 && version < highest && highest >> 3 < _before.Owner(coordinator, OwnerField.Ballot))
            step.ReportViolation($"a Prepare missed the chosen version {_scope.FormatVersion(highest)}");
    }

    private void Restart(int coordinator)
    {
        var boot = _before.Owner(coordinator, OwnerField.Boot);
        if (
            _before.Global(GlobalField.Restarts) >= _scope.MaxRestarts
            || _before.Owner(coordinator, OwnerField.HighestBallot) == 0
        )
            return;
        if (_rules.BallotIncludesBootId && boot + 1 >= _scope.Boots)
            return;
        step.Begin($"coordinator {coordinator} restarts");
        requests.ReleaseBallot(coordinator);
        for (var attemptIndex = 0; attemptIndex < _scope.TotalAttempts; attemptIndex++)
        {
            if (
                _before.Attempt(attemptIndex, AttemptField.Coordinator) != coordinator
                || _before.Attempt(attemptIndex, AttemptField.State) is < AttemptState.InTransit or > AttemptState.Confirming
            )
                continue;
            (_after.Attempt(attemptIndex, AttemptField.State), _after.Attempt(attemptIndex, AttemptField.Version)) = (
                AttemptState.Finished,
                0
            );
        }
        _after.ClearOwner(coordinator);
        _after.Owner(coordinator, OwnerField.Boot) = boot + (_rules.BallotIncludesBootId ? 1 : 0);
        _after.Global(GlobalField.Restarts)++;
        for (var call = 0; call < _scope.Calls.Count; call++)
            _after.Call(call, CallField.HighestAttemptSeen) &= ~(15L << 4 * coordinator);
        step.End();
    }

    private string FormatReplicas(int set) =>
        string.Join("+", Enumerable.Range(0, _scope.Members).Where(i => (set >> i & 1) != 0).Select(i => step.Names[i]).Order());
}
