using Akka.Event;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;

namespace Firecloud.Actors.Replica;

/// <summary>Reports the state of a replica in the node's counters and log. This type is not thread-safe.</summary>
internal sealed class ReplicaReporter(
    Firecloud.Protocol.Replicas.Replica replica,
    IOpenStore store,
    NodeCounters counters,
    ILoggingAdapter log
)
{
    private readonly SlowSyncDetector _slowSyncs = new();
    private long _loggedDivergenceCount;
    private RecoveryProgress? _lastProgress;

    public void CountFrame(object message, bool isHandled)
    {
        if (!isHandled)
            counters.CountBadFrame();
        else if (message is ReplicaRequest)
            counters.ReplicaRequestsHandled++;
    }

    public void UpdateKeyCounts()
    {
        counters.Records = store.Count;
        counters.Keys = store.Count - store.Pages.Records;
        counters.UserKeys = store.Totals.Keys;
    }

    public void OnSyncCompleted(long durationMs, long nowMs)
    {
        if (_slowSyncs.RecordSync(durationMs, nowMs) is { } warning)
            log.Warning("F214 {Warning}", warning);
    }

    public void OnStoreFailed(StoreFailedException failure) =>
        log.Error(failure, "F210 This node has stopped voting because its store failed: {Error}", failure.Message);

    public void OnRecoveryCompleted(RecoveryCompleted recovered)
    {
        counters.RecordsRecovered = recovered.Records;
        log.Info(
            "F215 Recovery is complete: {RecordCount} records recovered, incarnation {Incarnation}.",
            recovered.Records,
            recovered.Incarnation
        );
    }

    public void OnTick(long wallMs)
    {
        counters.GarbagePages = store.Pages.Garbage;
        counters.Tombstones = store.Tombstones.Total;
        counters.ExpirationLagMs = RefreshScanner.GetLagMs(store, wallMs);
        if (replica.CanVote)
            ReportAntiEntropy(replica.AntiEntropy);
        if (replica.Recovery is { } recovery)
        {
            counters.RecordsRecovered = recovery.RecordsCopied;
            counters.RecordsBehind = recovery.Stream.RemainingRecords;
        }
        counters.StreamProgress = replica.Stream?.Progress ?? double.NaN;
        counters.RecordsToErase = replica.RecordsToErase;
    }

    /// <summary>Returns the progress of a recovery if it has changed since the previous call, and otherwise null.</summary>
    public RecoveryProgress? TakeRecoveryProgress(NodeContext node)
    {
        if (replica.Recovery is not { } recovery)
            return null;
        var progress = new RecoveryProgress(recovery.DescribeProgress(node.GetMemberAddress));
        if (progress == _lastProgress)
            return null;
        _lastProgress = progress;
        return progress;
    }

    private void ReportAntiEntropy(AntiEntropy antiEntropy)
    {
        counters.RecordsBehind = antiEntropy.MissingRecords;
        counters.RecordsRepaired = antiEntropy.CopiedRecords;
        counters.DivergentKeys = antiEntropy.DivergenceCount;
        counters.DifferingShards = antiEntropy.DifferingShards;
        if (antiEntropy.DivergenceCount == _loggedDivergenceCount)
            return;
        _loggedDivergenceCount = antiEntropy.DivergenceCount;
        log.Error(
            "F213 DIVERGENCE: two members store different values for the same version of key {Key}. This indicates a bug. Keep the logs, compare "
                + "the key on every node, and report the problem. Divergences detected so far: {DivergenceCount}.",
            antiEntropy.LastDivergentKey,
            antiEntropy.DivergenceCount
        );
    }
}
