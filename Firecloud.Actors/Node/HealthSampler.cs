using Firecloud.Actors.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Health;
using Firecloud.Transport.Management;

namespace Firecloud.Actors.Node;

/// <summary>Collects the measurements from which a node assesses its health. It never waits for the disk.</summary>
/// <param name="node">The context of the node.</param>
/// <param name="peers">The transport's state, which includes the lateness of its timer thread.</param>
/// <param name="intervalMs">The normal time between two samples, in milliseconds.</param>
internal sealed class HealthSampler(NodeContext node, PeerDirectory peers, int intervalMs)
{
    private const double BusyCores = 0.9;

    private long _lastMs = node.Time.MonotonicMs();
    private TimeSpan _collectionTime = GC.GetTotalPauseDuration();
    private TimeSpan _processorTime = Environment.CpuUsage.TotalTime;

    public HealthSample Take()
    {
        var nowMs = node.Time.MonotonicMs();
        var collectionTime = GC.GetTotalPauseDuration();
        var processorTime = Environment.CpuUsage.TotalTime;
        // Garbage collections are caused by load, which would move to the next owner together with the shards.
        var collectionMs = (long)(collectionTime - _collectionTime).TotalMilliseconds;
        var sample = new HealthSample
        {
            SyncMs = node.Shared.Syncs.TakeLongestMs(nowMs, intervalMs) - collectionMs,
            ReadMs = (node.Shared.Reads.TakeLongestMs(nowMs, intervalMs) ?? 0) - collectionMs,
            PauseMs = peers.TakeLongestPauseMs() - collectionMs,
            IsBusy = (processorTime - _processorTime).TotalMilliseconds >= BusyCores * (nowMs - _lastMs),
            IsDiskStalled = node.Shared.Syncs.IsStalled || node.Shared.Reads.IsStalled,
        };
        node.Shared.Contention.OnTimerSample(sample.PauseMs, nowMs);
        _lastMs = nowMs;
        _collectionTime = collectionTime;
        _processorTime = processorTime;
        return sample;
    }
}
