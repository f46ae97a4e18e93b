using System.Diagnostics;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Coordinator;

/// <summary>Records the metrics and traces of a coordinator. This type is not thread-safe.</summary>
/// <param name="counters">The node's counters.</param>
internal sealed class CoordinatorTelemetry(NodeCounters counters)
{
    private readonly NodeCounters _counters = counters;
    private readonly OperationMeter _meter = new(counters);

    public RequestTraces Traces { get; } = new();

    public void OnClientRequest(PendingRequest pending)
    {
        _counters.RequestsSubmitted++;
        pending.ReceivedTimestamp = Stopwatch.GetTimestamp();
    }

    public void CountForwardedBatch() => _counters.RequestsForwarded++;

    /// <summary>Records a request that is about to be sent to the replicas of the given members.</summary>
    public void OnReplicaRequest(NodeContext node, ReplicaRequest request, MemberSet members, MembershipViewChanged? view)
    {
        NodeTelemetry.RecordBatch(request.Items.Count);
        foreach (var member in members)
        {
            if (view?.Reachable.Contains(member) == true)
                Traces.StartReplicaActivities(member, node, request);
            if (member != node.Self)
                _counters.ReplicaRequestsSent++;
        }
    }

    public void CountRemoteReplicaResponse() => _counters.ReplicaResponsesReceived++;

    public void OnReplicaResponse(ReplicaResponse response)
    {
        foreach (var item in response.Items)
        {
            if (item.Status == ReplicaStatus.Refused)
                _counters.BallotRejections++;
        }
        Traces.OnResponse(response);
    }

    public void OnRequestCompleted(PendingRequest pending, in OperationResult result)
    {
        _meter.Record(pending, result);
        Traces.OnCompleted(pending, result);
    }

    public void OnRequestReport(RequestReport report) => _meter.Record(report);

    /// <summary>Copies the totals of the state machines to the node's counters.</summary>
    public void OnTick(Protocol.Coordinators.Coordinator coordinator, long nowMs)
    {
        _counters.PagesWritten = coordinator.Totals.PagesWritten;
        _counters.PagesDeleted = coordinator.Totals.PagesDeleted;
        _counters.ThrottledWrites = coordinator.Totals.ThrottledWrites;
        _counters.ShardsOwned = coordinator.Proposer.OwnedShardCount;
        _counters.RequestsPending = coordinator.Gateway.UnfinishedCount;
        if (_meter.TakeSummary(nowMs) is { } operations)
            _counters.Operations = operations;
    }
}
