namespace Firecloud.Protocol.Replicas;

/// <summary>Decides when a replica runs a step of bulk work, and which task runs. The tasks take turns.</summary>
/// <param name="replica">The replica, whose disk space and voting state determine which tasks may run.</param>
/// <param name="pacer">The throttle that limits the time spent on bulk work.</param>
internal sealed class BulkScheduler(Replica replica, BulkStepPacer pacer)
{
    // The maximum number of steps during one disk sync, which bounds the memory used by unsynced changes.
    private const int MaxStepsPerSync = 4;

    // Recovery and repair slices take priority, because they restore fault tolerance. The limit leaves time for backups.
    private const int MaxConsecutiveRepairSlices = 3;

    private int _stepsDuringSync;
    private int _nextTurn;
    private int _consecutiveRepairSlices;

    /// <summary>
    /// Gets the component that deletes the records of shards that have moved to another cell, or null if the cluster has one cell
    /// or the store has not recovered its data yet.
    /// </summary>
    public ShardEraser? Eraser { get; private set; }

    /// <summary>Gets or sets the task that erases the deleted ranges, or null until the store has recovered.</summary>
    public RangeEraser? RangeEraser { get; set; }

    /// <summary>Gets a value indicating whether the store may have records that no longer count.</summary>
    public bool IsErasing => Eraser is { HasWork: true } || RangeEraser is { HasWork: true };

    /// <summary>Gets a value indicating whether bulk work may have changed the store since the latest sync started.</summary>
    public bool MayHaveWritten { get; private set; }

    /// <summary>Gets a value indicating whether a task has work, even if its next step must wait.</summary>
    public bool HasWork => FindTask(out _) is not null;

    /// <summary>Gets a value indicating whether <see cref="RunStep"/> may be called now.</summary>
    public bool HasDueStep => HasWork && _stepsDuringSync < MaxStepsPerSync && pacer.DelayMicros == 0;

    /// <summary>Replaces the eraser. A new eraser needs a sync, because it may have raised purge watermarks.</summary>
    public void SetEraser(ShardEraser? eraser)
    {
        Eraser = eraser;
        MayHaveWritten |= eraser is not null;
    }

    /// <summary>Runs one step of the task whose turn it is.</summary>
    /// <param name="isSyncing">True if a sync of the store is in progress.</param>
    public void RunStep(bool isSyncing)
    {
        var task = FindTask(out var nextTurn)!;
        using (pacer.Measure())
            task.Step();
        _nextTurn = nextTurn;
        MayHaveWritten = true;
        _consecutiveRepairSlices = task == replica.Current.RepairSlices ? _consecutiveRepairSlices + 1 : 0;
        if (isSyncing)
            _stepsDuringSync++;
    }

    public void OnSyncStarted() => MayHaveWritten = false;

    public void OnSynced() => _stepsDuringSync = 0;

    // Returns the task whose turn it is, or null if no task has work.
    private IBulkTask? FindTask(out int nextTurn)
    {
        nextTurn = _nextTurn;
        var epoch = replica.Current;
        if (epoch.RepairSlices.HasWork && _consecutiveRepairSlices < MaxConsecutiveRepairSlices)
            return epoch.RepairSlices;
        var canStore = !replica.DiskSpace.IsFull && !replica.IsBatchFull;
        var canIngest = epoch.Ingests.HasWork && canStore && replica.CanVote;
        ReadOnlySpan<IBulkTask?> tasks =
        [
            epoch.OtherSlices,
            replica.Snapshots,
            replica.CanVote ? epoch.Versions : null,
            canStore ? replica.Recovery : null,
            canStore ? replica.AntiEntropy : null,
            canIngest ? epoch.Ingests : null,
            replica.DiskSpace.IsExhausted ? null : Eraser,
            replica.DiskSpace.Budget.IsReadOnly || replica.IsBatchFull || replica.IsErasureDelayed ? null : RangeEraser,
        ];
        for (var i = 0; i < tasks.Length; i++)
        {
            var task = tasks[nextTurn];
            nextTurn = (nextTurn + 1) % tasks.Length;
            if (task is { HasWork: true })
                return task;
        }
        return epoch.RepairSlices.HasWork ? epoch.RepairSlices : null;
    }
}
