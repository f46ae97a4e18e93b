// Models recovery, in which a replica loses its state and restores it from the other members.
//
// The replica reads the key from a quorum of members that have registered its incarnation, and then reads the purge watermark
// from any quorum.
namespace Firecloud.Simulator.ModelChecker;

internal sealed class RecoverySteps(Step step, IReadOnlyList<Quorums> quorums)
{
    // Bit flags that track one other member's responses in the current phase. The flags use the high bits of the word that holds
    // that member's crash vector and promised ballot (bits 8 to 15). A second word holds its record or its purge watermark.
    private const long Registered = 1L << 60;
    private const long Responded = 1L << 61;

    private const int RequestingIncarnation = 1;
    private const int ReadingSlices = 2;
    private const int ReadingWatermarks = 3;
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
        var (incarnation, phase) = Math.DivRem((int)_before.Replica(replica, ReplicaField.Phase), 16);
        var epoch = (int)_before.Replica(replica, ReplicaField.Epoch);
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
            if ((GetSourceState(replica, k) & Responded) != 0)
                continue;
            if (phase == RequestingIncarnation)
                ReportIncarnation(replica, k);
            else if (phase == ReadingWatermarks)
                SendWatermark(replica, k);
            else if (GetSourceState(replica, k) == 0)
                RegisterIncarnation(replica, k, incarnation);
            else
                SendSlice(replica, k);
        }
        var completedSources = 0;
        for (var k = 0; k < _scope.Members; k++)
            completedSources |= ((GetSourceState(replica, k) & Responded) != 0 ? 1 : 0) << k;
        for (var set = 1; set <= quorums[epoch].AllReplicas; set++)
        {
            if ((set & ~completedSources) != 0)
                continue;
            var counted = GetCountedSources(replica, set);
            if (!quorums[epoch][counted])
                continue;
            if (phase == RequestingIncarnation)
                StartNextIncarnation(replica, set);
            else if (phase == ReadingSlices)
                CompleteRound(replica, counted, incarnation);
            else
                CompleteRecovery(replica, counted);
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
        var crashVector = _before.Replica(source, ReplicaField.CrashVector);
        step.Begin(
            $"replica {step.Names[source]} reports incarnation {Quorums.GetIncarnation(crashVector, replica)} for replica {step.Names[replica]}"
        );
        _after.Replica(replica, ReplicaField.RecoveryData + 2 * source) = Responded | crashVector;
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

    private void SendSlice(int replica, int source)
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
                $"replica {step.Names[source]} has a new incarnation, so replica {step.Names[replica]} registers with it again"
            );
            state = response = 0;
        }
        else
        {
            step.Begin($"replica {step.Names[source]} sends {_scope.FormatRecord(record)} to replica {step.Names[replica]}");
            state = sourceState & ~255L | crashVector | Responded;
            response |= record;
        }
        step.End();
    }

    private void SendWatermark(int replica, int source)
    {
        step.Begin($"replica {step.Names[source]} sends its purge watermark to replica {step.Names[replica]}");
        var watermark = _rules.SendsPurgeWatermarkLast ? _before.Replica(source, ReplicaField.PurgeWatermark) : 0;
        _after.Replica(replica, ReplicaField.RecoveryData + 2 * source) =
            Responded | _before.Replica(source, ReplicaField.CrashVector);
        _after.Replica(replica, ReplicaField.RecoveryData + 2 * source + 1) = PackedRecord.WithPurgeWatermark(0, watermark);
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
        _after.Replica(replica, ReplicaField.Phase) = ReadingSlices | incarnation << 4;
        step.End();
    }

    // Stores the newest record among the recovery responses. The record is marked as unaccepted unless the responses show that a
    // quorum has accepted it.
    private void CompleteRound(int replica, int sources, int incarnation)
    {
        var (newest, acceptedBy) = (0L, 0);
        for (var k = 0; k < _scope.Members; k++)
        {
            if ((sources >> k & 1) == 0)
                continue;
            var record = _before.Replica(replica, ReplicaField.RecoveryData + 2 * k + 1);
            if (PackedRecord.Version(record) > PackedRecord.Version(newest))
                (newest, acceptedBy) = (record & PackedRecord.ContentMask, 0);
            if (!PackedRecord.IsUnaccepted(record) && PackedRecord.Version(record) == PackedRecord.Version(newest))
                acceptedBy |= 1 << k;
        }
        if (!quorums[(int)_before.Replica(replica, ReplicaField.Epoch)][acceptedBy] && _rules.CountsOnlyAcceptedRecords)
            newest |= PackedRecord.UnacceptedFlag;
        step.Begin($"replica {step.Names[replica]} merges the slices and stores {_scope.FormatRecord(newest)}");
        _after.Replica(replica, ReplicaField.Record) = newest;
        _after.Replica(replica, ReplicaField.Promised) = _rules.RepairRaisesPromise ? PackedRecord.Ballot(newest) : 0;
        _after.Replica(replica, ReplicaField.CrashVector) = Quorums.WithIncarnation(0, replica, incarnation);
        _after.Replica(replica, ReplicaField.Phase) = ReadingWatermarks | incarnation << 4;
        MergeSources(replica, sources);
        step.End();
    }

    private void CompleteRecovery(int replica, int sources)
    {
        step.Begin($"replica {step.Names[replica]} has recovered");
        _after.Replica(replica, ReplicaField.Phase) = 0;
        MergeSources(replica, sources);
        step.End();
    }

    // Raises the replica's promise, purge watermark and crash vector to those of the responses, and discards the responses.
    private void MergeSources(int replica, int sources)
    {
        ref var promised = ref _after.Replica(replica, ReplicaField.Promised);
        ref var purgeWatermark = ref _after.Replica(replica, ReplicaField.PurgeWatermark);
        ref var crashVector = ref _after.Replica(replica, ReplicaField.CrashVector);
        for (var k = 0; k < _scope.Members; k++)
        {
            if ((sources >> k & 1) == 0)
                continue;
            var sourceState = GetSourceState(replica, k);
            var response = _before.Replica(replica, ReplicaField.RecoveryData + 2 * k + 1);
            promised = Math.Max(promised, sourceState >> 8 & 255);
            purgeWatermark = Math.Max(purgeWatermark, PackedRecord.PurgeWatermark(response));
            for (var m = 0; m < _scope.Members; m++)
            {
                // Skip the replica's own entry, which must keep the incarnation number that it registered during recovery.
                if (m != replica)
                    crashVector = Quorums.WithIncarnation(crashVector, m, Quorums.GetIncarnation(sourceState, m));
            }
        }
        ClearSources(_after, replica, _scope.Members);
    }
}
