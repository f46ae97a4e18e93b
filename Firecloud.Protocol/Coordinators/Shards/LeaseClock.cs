namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Records the approximate time at which a coordinator assigned each version. The owner uses this time as the start of a lease
/// when it reloads an evicted record. Otherwise, each reload would restart the lease.
/// </summary>
internal sealed class LeaseClock
{
    private const int MaxCheckpoints = 64;
    private const int CheckpointIntervalMs = 1000;

    // Each checkpoint holds a time and the last sequence number that had been assigned by that time. Old checkpoints are
    // gradually removed, which can lengthen a lease but never shortens it.
    private readonly List<(ulong Sequence, long Ms)> _checkpoints = [];

    /// <summary>Records the current time for the latest sequence number if it is new, at most once per second.</summary>
    /// <param name="sequence">The latest sequence number that the coordinator has assigned.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public void AddCheckpoint(ulong sequence, long nowMs)
    {
        if (_checkpoints is [.., var last])
        {
            var isDue = last.Sequence != sequence && nowMs - last.Ms >= CheckpointIntervalMs;
            if (!isDue)
                return;
        }
        _checkpoints.Add((sequence, nowMs));
        if (_checkpoints.Count <= MaxCheckpoints)
            return;
        for (var i = MaxCheckpoints / 2; i > 0; i -= 2)
            _checkpoints.RemoveAt(i);
    }

    /// <summary>
    /// Estimates when the version with the given sequence number was written, in milliseconds. The estimate is never earlier than
    /// the actual time.
    /// </summary>
    public long GetAssignedByMs(ulong sequence, long nowMs)
    {
        foreach (var checkpoint in _checkpoints)
        {
            if (checkpoint.Sequence >= sequence)
                return checkpoint.Ms;
        }
        return nowMs;
    }
}
