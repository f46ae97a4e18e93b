// Models recovery, in which a replica loses its state and restores it from the other members.
namespace Firecloud.Simulator.ModelChecker;

internal sealed class RecoverySteps(Step step, IReadOnlyList<Quorums> quorums)
{
    // Bit flags that track how far a recovering replica has got in copying the state of one other member. The flags use the
    // high bits of the word that holds that member's crash vector and promised ballot (bits 8 to 15). A second word holds
    // that member's record and the version of its newest purged tombstone.
    private const long Registered = 1L << 60;
    private const long HasRecord = 1L << 61;
    private const long TransferComplete = 1L << 62;
    private const long IncarnationReported = 1L << 59;

    private const int RequestingIncarnation = 1;
    private const int RequestingState = 2;
    private const int MaxIncarnation = 3;

    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _before = step.Before;
    private readonly State _after = step.After;

    /// <summary>
    /// Erases the replica's state and starts recovery. In the first phase, the replica asks the other members for its last known
    /// incarnation number.
    /// </summary>
    public static void StartRecovery(State state, int replica, int members)
    {
        state.Replica(replica, ReplicaField.Record) =
            state.Replica(replica, ReplicaField.Promised) =
            state.Replica(replica, ReplicaField.PurgeWatermark) =
            state.Replica(replica, ReplicaField.CrashVector) =
                0;
        state.Replica(replica, ReplicaField.Phase) = RequestingIncarnation;
        ClearSources(state, replica, members);
    }

    public void Expand(int replica)
    {
        var (phase, epoch) = (
            (int)_before.Replica(replica, ReplicaField.Phase),
            (int)_before.Replica(replica, ReplicaField.Epoch)
        );
        if (!_scope.IsMember(replica, epoch))
            return;
        if (_before.Global(GlobalField.StateLosses) < _scope.MaxStateLosses)
            LoseState(replica, phase != 0);
        if (phase == 0)
            return;
        for (var k = 0; k < _scope.Members; k++)
        {
            if (k == replica || _before.Replica(k, ReplicaField.Phase) != 0)
                continue;
            if (_rules.RecoversWithinEpoch && _before.Replica(k, ReplicaField.Epoch) != epoch)
                continue;
            if (phase == RequestingIncarnation)
                ReportIncarnation(replica, k);
            else if (GetSourceState(replica, k) == 0)
                RegisterIncarnation(replica, k, phase >> 4);
            else if ((GetSourceState(replica, k) & TransferComplete) == 0)
                TransferState(replica, k);
        }
        var completedSources = 0;
        for (var k = 0; k < _scope.Members; k++)
            completedSources |=
                (
                    (GetSourceState(replica, k) & (phase == RequestingIncarnation ? IncarnationReported : TransferComplete)) != 0
                        ? 1
                        : 0
                ) << k;
        for (var set = 1; set <= quorums[epoch].AllReplicas; set++)
        {
            if ((set & ~completedSources) != 0)
                continue;
            var counted = GetCountedSources(replica, set);
            if (!quorums[epoch][counted])
                continue;
            if (phase == RequestingIncarnation)
                StartNextIncarnation(replica, set);
            else
                CompleteRecovery(replica, set, counted);
        }
    }

    private long GetSourceState(int replica, int member) => _before.Replica(replica, ReplicaField.RecoveryData + 2 * member);

    private void LoseState(int replica, bool isRecovering)
    {
        step.Begin($"replica {step.Names[replica]} {(isRecovering ? "restarts during its recovery" : "loses its state")}");
        StartRecovery(_after, replica, _scope.Members);
        _after.Global(GlobalField.StateLosses)++;
        step.End();
    }

    private static void ClearSources(State state, int replica, int members)
    {
        for (var k = 0; k < 2 * members; k++)
            state.Replica(replica, ReplicaField.RecoveryData + k) = 0;
    }

    private void ReportIncarnation(int replica, int source)
    {
        if (GetSourceState(replica, source) != 0)
            return;
        var crashVector = _before.Replica(source, ReplicaField.CrashVector);
        step.Begin(
            $"replica {step.Names[source]} reports incarnation {Quorums.GetIncarnation(crashVector, replica)} for replica {step.Names[replica]}"
        );
        _after.Replica(replica, ReplicaField.RecoveryData + 2 * source) = IncarnationReported | crashVector;
        step.End();
    }

    private void RegisterIncarnation(int replica, int source, int incarnation)
    {
        var known = Quorums.GetIncarnation(_before.Replica(source, ReplicaField.CrashVector), replica);
        if (known > incarnation)
        {
            // The other member knows a higher incarnation number for this replica, left by an earlier recovery that never
            // completed. Register a number above it with a quorum, so that a later recovery cannot reuse a number.
            if (known < MaxIncarnation)
                StartIncarnation(replica, known + 1);
            return;
        }
        step.Begin($"replica {step.Names[source]} registers incarnation {incarnation} of replica {step.Names[replica]}");
        var crashVector = Quorums.WithIncarnation(_before.Replica(source, ReplicaField.CrashVector), replica, incarnation);
        if (_rules.RegistersIncarnations)
            _after.Replica(source, ReplicaField.CrashVector) = crashVector;
        _after.Replica(replica, ReplicaField.RecoveryData + 2 * source) =
            Registered | crashVector | _before.Replica(source, ReplicaField.Promised) << 8;
        // This branch is a deliberate bug for mutation testing. It reads the source's highest purged tombstone version before the
        // source's record. That version can then be outdated, because the source may purge more tombstones in between.
        if (!_rules.SendsPurgeWatermarkLast)
        {
            _after.Replica(replica, ReplicaField.RecoveryData + 2 * source + 1) = PackedRecord.WithPurgeWatermark(
                0,
                _before.Replica(source, ReplicaField.PurgeWatermark)
            );
        }
        step.End();
    }

    private void TransferState(int replica, int source)
    {
        var (sourceState, crashVector, record) = (
            GetSourceState(replica, source),
            _before.Replica(source, ReplicaField.CrashVector),
            _before.Replica(source, ReplicaField.Record)
        );
        ref var state = ref _after.Replica(replica, ReplicaField.RecoveryData + 2 * source);
        ref var response = ref _after.Replica(replica, ReplicaField.RecoveryData + 2 * source + 1);
        if (Quorums.GetIncarnation(sourceState, source) != Quorums.GetIncarnation(crashVector, source))
        {
            step.Begin(
                $"replica {step.Names[source]} has a new incarnation, so replica {step.Names[replica]} restarts the transfer from it"
            );
            state = response = 0;
        }
        else if ((sourceState & HasRecord) == 0)
        {
            step.Begin($"replica {step.Names[source]} sends {_scope.FormatRecord(record)} to replica {step.Names[replica]}");
            state = sourceState & ~255L | crashVector | HasRecord;
            response |= record;
        }
        else
        {
            step.Begin(
                $"replica {step.Names[source]} sends its highest purged tombstone version to replica {step.Names[replica]}"
            );
            state = sourceState & ~255L | crashVector | HasRecord | TransferComplete;
            if (_rules.SendsPurgeWatermarkLast)
                response = PackedRecord.WithPurgeWatermark(response, _before.Replica(source, ReplicaField.PurgeWatermark));
        }
        step.End();
    }

    private int GetCountedSources(int replica, int sources)
    {
        var counted = sources;
        for (var a = 0; a < _scope.Members && _rules.IgnoresStaleIncarnations; a++)
        {
            for (var b = 0; b < _scope.Members; b++)
            {
                if ((sources >> a & 1) == 0 || (sources >> b & 1) == 0)
                    continue;
                if (Quorums.GetIncarnation(GetSourceState(replica, b), a) > Quorums.GetIncarnation(GetSourceState(replica, a), a))
                    counted &= ~(1 << a);
            }
        }
        return counted;
    }

    private void StartNextIncarnation(int replica, int sources)
    {
        var incarnation = 0;
        for (var k = 0; k < _scope.Members; k++)
            if ((sources >> k & 1) != 0)
                incarnation = Math.Max(incarnation, Quorums.GetIncarnation(GetSourceState(replica, k), replica));
        if (incarnation < MaxIncarnation)
            StartIncarnation(replica, incarnation + 1);
    }

    private void StartIncarnation(int replica, int incarnation)
    {
        step.Begin($"replica {step.Names[replica]} starts incarnation {incarnation}");
        ClearSources(_after, replica, _scope.Members);
        _after.Replica(replica, ReplicaField.Phase) = RequestingState | incarnation << 4;
        step.End();
    }

    // Completes recovery. The replica keeps the newest record that any source has sent. It takes the promised ballot, highest
    // purged tombstone version and crash vector only from sources that finished their transfer.
    private void CompleteRecovery(int replica, int sources, int counted)
    {
        var (newest, crashVector, promised, purgeWatermark, acceptedBy) = (0L, 0L, 0, 0, 0);
        for (var k = 0; k < _scope.Members; k++)
        {
            var (sourceState, record) = (
                GetSourceState(replica, k),
                _before.Replica(replica, ReplicaField.RecoveryData + 2 * k + 1)
            );
            if ((sourceState & HasRecord) != 0)
            {
                if (PackedRecord.Version(record) > PackedRecord.Version(newest))
                    (newest, acceptedBy) = (record, 0);
                var isAccepted = !PackedRecord.IsUnaccepted(record) || !_rules.CountsOnlyAcceptedRecords;
                if (isAccepted && PackedRecord.Version(record) == PackedRecord.Version(newest))
                    acceptedBy |= 1 << k;
            }
            if ((sources >> k & 1) == 0)
                continue;
            promised = Math.Max(promised, (int)(sourceState >> 8 & 255));
            purgeWatermark = Math.Max(purgeWatermark, PackedRecord.PurgeWatermark(record));
            for (var m = 0; m < _scope.Members; m++)
                crashVector = Quorums.WithIncarnation(crashVector, m, Quorums.GetIncarnation(sourceState, m));
        }
        if (_rules.RepairRaisesPromise)
            promised = Math.Max(promised, PackedRecord.Ballot(newest));
        var isUnaccepted =
            PackedRecord.Version(newest) != 0
            && !quorums[(int)_before.Replica(replica, ReplicaField.Epoch)][acceptedBy & counted]
            && _rules.CountsOnlyAcceptedRecords;
        step.Begin(
            $"replica {step.Names[replica]} has recovered: {_scope.FormatRecord(newest & PackedRecord.ContentMask)}, "
                + $"promised {_scope.FormatBallot(promised)}"
        );
        _after.Replica(replica, ReplicaField.Record) =
            newest & PackedRecord.ContentMask | (isUnaccepted ? PackedRecord.UnacceptedFlag : 0);
        _after.Replica(replica, ReplicaField.Promised) = promised;
        _after.Replica(replica, ReplicaField.PurgeWatermark) = purgeWatermark;
        _after.Replica(replica, ReplicaField.CrashVector) = Quorums.WithIncarnation(
            crashVector,
            replica,
            (int)_before.Replica(replica, ReplicaField.Phase) >> 4
        );
        _after.Replica(replica, ReplicaField.Phase) = 0;
        ClearSources(_after, replica, _scope.Members);
        step.End();
    }
}
