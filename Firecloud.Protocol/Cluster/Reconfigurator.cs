// Carries out the membership change that an operator has requested (see reconfiguration in docs/internals/protocol.md). Every
// node has a reconfigurator, but only the one on the preferred member makes changes. If that member fails, the next preferred
// member continues from the stored configuration record.
//
// Each step reads the record, plans the next configuration, and replaces the record with a compare-and-set on its version, so
// that two concurrent reconfigurators are safe. The write uses a ballot of the current epoch. A successful write proves that a
// quorum has installed that epoch, so nothing can be chosen in an earlier epoch any more.
//
// The reconfigurator also finishes the moves of shards to other cells (see docs/internals/cells.md). A re-replication copies
// their records.
//
// A configuration record is published only after a get or a successful compare-and-set has shown that it is committed.
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Cluster;

/// <summary>The outcome of an attempt to change the configuration record.</summary>
internal enum ChangeOutcome
{
    Committed,
    Refused,
    Unknown,
}

/// <summary>Changes the cluster's membership and votes, one step at a time.</summary>
/// <param name="self">The member slot of the local node.</param>
/// <param name="record">The configuration record that the local node has installed.</param>
/// <param name="random">The source of nonces, which must differ between runs of the node.</param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
internal sealed class Reconfigurator(int self, ConfigurationRecord record, Random random, Rules? rules = null)
{
    private const int RequestTimeoutMs = 2000;

    // The polling interval when no membership change is known to be in progress.
    private const int IdlePollIntervalMs = 10_000;

    // The polling interval during a re-replication. Replicas throttle the copying while clients are active, and polls look like
    // client requests, so frequent polls would slow it down.
    private const int CopyingPollIntervalMs = 500;

    private const int BroadcastIntervalMs = 1_000;

    private readonly Rules _rules = rules ?? Rules.Protocol;
    private ConfigurationRecord _record = record;
    private ReReplication? _reReplication;
    private long _reReplicationStartedMs;
    private MemberSet _activeMembers;
    private long _nowMs;
    private long? _epochStartMs;
    private uint _discardedEpoch; // The highest epoch seen on a member discarded by a forced recovery, or 0.
    private long _lastPollMs = long.MinValue / 2;
    private StepState _state;
    private (ConfigurationRecord? Record, long AtMs) _lastBroadcast;

    // Only one step runs at a time. ProposeChange and UpdateMap run independently of the steps.
    private enum StepState
    {
        Idle,
        Reading,
        Committing,
    }

    /// <summary>Gets the requests that the hosting actor must submit to the local gateway.</summary>
    public List<PendingRequest> Requests { get; } = [];

    /// <summary>Gets the requests for slices of records, which the hosting actor must send to the members' replicas.</summary>
    public IReadOnlyList<(int Member, RangeSliceRequest Request)> SliceRequests =>
        [.. ReReplication?.SliceRequests ?? [], .. Erasures.Requests];

    /// <summary>
    /// Gets the newest committed configuration record that the local node has not installed yet, or null if there is none.
    /// </summary>
    public ConfigurationRecord? PendingUpdate { get; private set; }

    /// <summary>
    /// Gets the running re-replication, or null. While another member is responsible for reconfiguration, the re-replication is
    /// paused rather than discarded, because that responsibility changes hands often on overloaded machines.
    /// </summary>
    public ReReplication? ReReplication => IsPreferredMember ? _reReplication : null;

    /// <summary>
    /// Gets the interval between reads of the configuration record during a membership change, in milliseconds.
    /// </summary>
    public int PollIntervalMs { get; init; } = 50;

    /// <summary>
    /// Gets the minimum duration of a shard move, in milliseconds. It gives clients time to retry the requests that the start of
    /// the move interrupted. Afterwards, a retry for a key without a record has an unknown outcome.
    /// </summary>
    public int MinMoveDurationMs { get; init; }

    /// <summary>Gets the time after which a pause of the commit log counts as abandoned, in milliseconds.</summary>
    public int MaxLogPauseMs { get; init; } = 2 * RequestTimeoutMs;

    /// <summary>
    /// Gets the time for which the configuration keeps a deleted range, in milliseconds. Forgetting it raises the purge
    /// watermarks of all shards, which would leave the outcome of the retries after the change of the epoch unknown.
    /// </summary>
    public int MinDeletionAgeMs { get; init; } = 5000;

    /// <summary>Gets the limits for streaming records during a re-replication.</summary>
    public StreamLimits StreamLimits { get; init; } = new();

    /// <summary>
    /// Gets the newest committed configuration record that the node knows, which its replica may not have installed yet.
    /// </summary>
    public ConfigurationRecord LatestRecord => PendingUpdate ?? _record;

    /// <summary>Gets a value indicating whether this node is responsible for reconfiguring its cell.</summary>
    public bool IsPreferredMember => _record.Configuration.GetPreferredOwner(_activeMembers) == self;

    private ErasureSurvey Erasures => field ??= new ErasureSurvey(self, MinDeletionAgeMs);

    /// <summary>Handles the installation of a configuration record on the local node.</summary>
    public void OnConfigurationInstalled(ConfigurationRecord installed)
    {
        if (!installed.IsNewerThan(_record))
            return;
        // Restart the copy if a target cell has lost state, because that cell no longer has the records copied so far.
        var hasNewTarget = !GetTargetIncarnations(installed).SequenceEqual(GetTargetIncarnations(_record));
        if (installed.Configuration.Epoch != _record.Configuration.Epoch || !installed.HasUnfinishedWork || hasNewTarget)
            _reReplication = null;
        _reReplication?.Ingests?.OnMapChanged(installed.Configuration.Placement.Map);
        if (installed.Configuration.Epoch != _record.Configuration.Epoch)
            _epochStartMs = null;
        _record = installed;
        _lastPollMs = long.MinValue / 2;
        if (PendingUpdate is not null && !PendingUpdate.IsNewerThan(installed))
            PendingUpdate = null;
    }

    /// <summary>
    /// Handles a configuration that another node has installed. If a forced recovery removed that node but its epoch is higher,
    /// the cluster raises its own epoch above it. Empty members follow the highest epoch, so they would otherwise follow the
    /// removed node and never recover.
    /// </summary>
    public void OnConfigurationReceived(Configuration other)
    {
        var isAhead = other.Epoch > Math.Max(_record.Configuration.Epoch, _discardedEpoch);
        if (!isAhead || !ConfigurationSuccessors.IsDiscardedBy(other, _record.Configuration))
            return;
        _discardedEpoch = other.Epoch;
        _lastPollMs = long.MinValue / 2;
    }

    /// <summary>Handles a configuration record that the local coordinator has committed.</summary>
    public void OnConfigurationChosen(ConfigurationRecord chosen) => PublishIfNewer(chosen);

    /// <summary>Polls the configuration record when a poll is due, and advances a running re-replication.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="activeMembers">The reachable voting members, including the local node.</param>
    public void OnTick(long nowMs, MemberSet activeMembers)
    {
        _nowMs = nowMs;
        _epochStartMs ??= nowMs;
        _activeMembers = activeMembers;
        if (!IsPreferredMember)
            return;
        if (_reReplication is not null)
        {
            _reReplication.OnTick(nowMs, activeMembers);
            CollectRequests(_reReplication);
        }
        Erasures.OnTick(_record.Configuration, activeMembers, nowMs);
        var intervalMs =
            !_record.HasUnfinishedWork && !Erasures.IsComplete(_record.Configuration) ? IdlePollIntervalMs
            : _reReplication is { IsDone: false } ? CopyingPollIntervalMs
            : PollIntervalMs;
        if (_state == StepState.Idle && nowMs - _lastPollMs >= intervalMs)
            PollConfiguration();
    }

    /// <summary>
    /// Returns the configuration record that the host must now send to the replicas of all members, or null if none is due. A
    /// record is returned repeatedly until it is installed, because the messages can be lost, and the local replica can restart
    /// before it syncs.
    /// </summary>
    public ConfigurationRecord? TakeBroadcast()
    {
        var isDue =
            PendingUpdate?.IsNewerThan(_lastBroadcast.Record) == true || _nowMs - _lastBroadcast.AtMs >= BroadcastIntervalMs;
        if (PendingUpdate is null || !isDue)
            return null;
        _lastBroadcast = (PendingUpdate, _nowMs);
        return PendingUpdate;
    }

    /// <summary>Clears the <see cref="SliceRequests"/>.</summary>
    public void OnSliceRequestsSent()
    {
        ReReplication?.SliceRequests.Clear();
        Erasures.Requests.Clear();
    }

    /// <summary>Handles a replica's response to one of the <see cref="SliceRequests"/>.</summary>
    public void OnSlice(RangeSlice slice)
    {
        Erasures.OnSlice(slice);
        if (_reReplication is null)
            return;
        _reReplication.OnSlice(slice);
        CollectRequests(_reReplication);
    }

    /// <summary>Passes an acknowledgement from the target cell of a shard move to the running re-replication.</summary>
    public void OnIngestAck(IngestAck ack)
    {
        if (_reReplication is null)
            return;
        _reReplication.OnIngestAck(ack);
        CollectRequests(_reReplication);
    }

    /// <summary>
    /// Commits an operator's command to the configuration record. This only starts the change, which may then be carried out by
    /// another node. A command that seals shards first pauses the commit log, and is then planned again.
    /// </summary>
    /// <param name="change">
    /// A function that computes the next record from the latest committed record, or returns null to reject the command.
    /// </param>
    /// <param name="onCompleted">A callback that receives the outcome.</param>
    public void ProposeChange(Func<ConfigurationRecord, ConfigurationRecord?> change, Action<ChangeOutcome> onCompleted) =>
        ReadRecord(read =>
        {
            if (LearnNewestRecord(read) is not { } newest || change(newest) is not { } next)
                onCompleted(ChangeOutcome.Refused);
            else if (newest.Configuration.Placement.IsExporting || !next.Configuration.Placement.IsExporting)
                CommitRecord(newest, read.Version, next, onCompleted);
            else if (newest.Configuration.Placement.IsLogPaused)
                CommitSeal(newest, read.Version, next, onCompleted);
            else
                CommitRecord(newest, read.Version, MapChange.SetLogPaused(newest, true, _rules), OnPaused);

            void OnPaused(ChangeOutcome outcome)
            {
                if (outcome == ChangeOutcome.Committed)
                    ProposeChange(change, onCompleted);
                else
                    onCompleted(ChangeOutcome.Refused);
            }
        });

    /// <summary>Commits a change to this cell's copy of the cluster map.</summary>
    /// <param name="change">
    /// A function that computes the next record from the latest one. It returns its argument if nothing changes, or null to
    /// give up.
    /// </param>
    /// <param name="onCompleted">A callback that receives the outcome. <see cref="LatestRecord"/> has a committed change.</param>
    public void UpdateMap(Func<ConfigurationRecord, ConfigurationRecord?> change, Action<ChangeOutcome> onCompleted) =>
        ReadRecord(read =>
        {
            if (LearnNewestRecord(read) is not { } newest || change(newest) is not { } next)
                onCompleted(ChangeOutcome.Refused);
            else if (ReferenceEquals(next, newest))
                onCompleted(ChangeOutcome.Committed);
            else
                CommitRecord(newest, read.Version, next, onCompleted);
        });

    private static IEnumerable<uint> GetTargetIncarnations(ConfigurationRecord record)
    {
        var (own, map) = record.Configuration.Placement;
        return map.Shards.Where(shard => shard.Source?.Cell == own).Select(shard => map.FindCell(shard.Cell)!.Incarnation);
    }

    private void Transition(StepState from, StepState to)
    {
        Invariant.That(_state == from);
        _state = to;
    }

    private void PollConfiguration()
    {
        Transition(StepState.Idle, StepState.Reading);
        _lastPollMs = _nowMs;
        ReadRecord(OnPollCompleted);
    }

    private void OnPollCompleted(OperationResult read)
    {
        Transition(StepState.Reading, StepState.Idle);
        // A newer record must be installed first, because the step from epoch N to N + 1 must be committed in epoch N.
        if (LearnNewestRecord(read) is { } newest && !newest.IsNewerThan(_record) && IsPreferredMember)
            ExecuteNextStep(newest, read.Version);
    }

    private void PublishIfNewer(ConfigurationRecord newest)
    {
        if (newest.IsNewerThan(LatestRecord))
            PendingUpdate = newest;
    }

    private void ExecuteNextStep(ConfigurationRecord newest, RecordVersion version)
    {
        var step = ConfigurationPlan.PlanNextStep(newest, _activeMembers, _rules);
        var exporting =
            step.Record is null && newest.Configuration.Placement is { IsExporting: true, IsSuspended: false } cell ? cell : null;
        if ((step.RequiresReReplication || exporting is not null) && _reReplication is null)
        {
            _reReplication = new ReReplication(newest, self, StreamLimits, random, _rules) { GetsAdded = CollectRequests };
            _reReplicationStartedMs = _nowMs;
            _reReplication.OnTick(_nowMs, _activeMembers);
            CollectRequests(_reReplication);
        }
        // Let a shard move last for its minimum duration. This also delays a concurrent membership change, because the moving
        // records are not re-replicated in this cell.
        if (exporting is not null && _nowMs - _reReplicationStartedMs < MinMoveDurationMs)
            return;
        var next =
            step.RequiresReReplication && _reReplication!.IsDone
                ? newest with
                {
                    Unsettled = [],
                    Revision = newest.Revision + 1,
                }
                : step.Record;
        if (exporting is not null && _reReplication!.IsDone)
            next = MapChange.Apply(next ?? newest, exporting.Map.Release(exporting.Cell), _rules);
        if (
            newest.Configuration.Placement is { IsLogPaused: true, IsSuspended: false }
            && _nowMs - _epochStartMs >= MaxLogPauseMs
        )
            next ??= MapChange.SetLogPaused(newest, false, _rules);
        // Move past the discarded member's epoch unless the cell is suspended. A suspended cell must keep its epoch, because it
        // compares the epoch with incarnation numbers. It chooses a new epoch when it resumes.
        if (newest.Configuration.Epoch <= _discardedEpoch && !newest.Configuration.Placement.IsSuspended)
            next ??= newest.WithEpoch(_discardedEpoch + Epochs.ForcedRecoveryJump);
        if (Erasures.IsComplete(newest.Configuration))
            next ??= newest.WithDeletedRanges(DeletedRanges.None) with { Revision = newest.Revision + 1 };
        if (next is null)
            return;
        Transition(StepState.Idle, StepState.Committing);
        CommitRecord(newest, version, next, _ => OnStepCompleted(isShardMove: exporting is not null));
    }

    private void OnStepCompleted(bool isShardMove)
    {
        Transition(StepState.Committing, StepState.Idle);
        // A move keeps its finished re-replication in case the compare-and-set failed, because it is valid for the whole epoch.
        if (!isShardMove)
            _reReplication = null;
    }

    private void CollectRequests(ReReplication reReplication)
    {
        if (reReplication == _reReplication)
            Requests.AddRange(reReplication.Gets);
        reReplication.Gets.Clear();
    }

    private void ReadRecord(Action<OperationResult> onCompleted) => SubmitRequest(Operation.Get, default, onCompleted);

    // Returns null if the read failed. The locally installed record is used in two cases: no record is stored yet (before the
    // first membership change), or the stored record is older than the installed one (after a forced recovery).
    private ConfigurationRecord? LearnNewestRecord(OperationResult read)
    {
        if (read.Kind != ResultKind.Done)
            return null;
        if (read.Value is null)
            return _record;
        var stored = ConfigurationCodec.Decode(read.Value);
        if (_record.IsNewerThan(stored) || stored.PredatesSuspensionOf(_record.Configuration))
            return _record;
        PublishIfNewer(stored); // The member that committed the record may have failed before it could publish it.
        return stored;
    }

    // The write needs an owner of the paused epoch, which accepts it only when the commit log is empty.
    private void CommitSeal(
        ConfigurationRecord paused,
        RecordVersion version,
        ConfigurationRecord seal,
        Action<ChangeOutcome> onCompleted
    ) =>
        CommitRecord(paused, version, seal.WithPlacement(seal.Configuration.Placement with { IsLogPaused = false }), onCompleted);

    private void CommitRecord(
        ConfigurationRecord current,
        RecordVersion version,
        ConfigurationRecord next,
        Action<ChangeOutcome> onCompleted
    )
    {
        // The write must use a ballot of the current epoch or later. Otherwise, a quorum that has not installed the current epoch
        // could keep choosing values in an earlier one.
        var minVersion = new RecordVersion(new Ballot(current.Configuration.Epoch, 0, 0, 0), 0);
        SubmitRequest(Operation.CompareAndSet(version, ConfigurationCodec.Encode(next)), minVersion, result =>
        {
            var outcome = result switch
            {
                { Kind: ResultKind.Done, Outcome: Outcome.Applied } => ChangeOutcome.Committed,
                { Kind: ResultKind.Unknown } => ChangeOutcome.Unknown,
                _ => ChangeOutcome.Refused,
            };
            if (outcome == ChangeOutcome.Committed)
                PublishIfNewer(next);
            onCompleted(outcome);
        });
    }

    private void SubmitRequest(Operation operation, RecordVersion minVersion, Action<OperationResult> onCompleted) =>
        Requests.Add(new ConfigurationKeyRequest(operation, onCompleted) { MinFloor = minVersion });

    private sealed class ConfigurationKeyRequest(Operation operation, Action<OperationResult> onCompleted)
        : PendingRequest(ConfigurationRecord.Key, operation, RequestTimeoutMs)
    {
        public override void Complete(in OperationResult result) => onCompleted(result);
    }
}
