using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Simulator.Engine;

/// <summary>
/// Compares what one process decides about one store with the truth, which only the simulator knows. See
/// <see cref="SimNode.HasCompleteState"/>.
/// </summary>
internal sealed class VotingOracle(SimNode node)
{
    private readonly ulong _storeId = node.Store.Identity.Id;
    private readonly ulong _batchAtStart = node.Store.SyncedBatch;
    private readonly HashSet<int> _responders = [node.Id];
    private bool _knowsLaterBatch;
    private bool _knowsLaterIncarnation;

    public void OnResponse(HeartbeatResponse response)
    {
        if (response.RequesterStoreId != _storeId)
            return;
        _responders.Add(SimGroup.NodeAt(node.Configuration, response.From));
        _knowsLaterBatch |= response.NewestBatch > _batchAtStart;
        _knowsLaterIncarnation |= response.Incarnation > node.Store.CrashVector[node.Slot];
    }

    /// <summary>
    /// Returns true if the node is about to vote with an old copy of its store, although it has asked a quorum. No responder knew
    /// of a later write, so the fault is beyond the documented limits of stale-store detection.
    /// </summary>
    public bool IsUndetectableOldCopy(MembershipViewChanged view)
    {
        // A later incarnation proves nothing about a copy that was empty and has recovered since.
        var hasProof = _knowsLaterBatch || (_knowsLaterIncarnation && !node.HasCompleteState);
        if (view.State != NodeState.Voting || view.StoreId != _storeId || !node.HasOldCopy || hasProof)
            return false;
        var responders = node.Group.GetSlots(node.Configuration, member => _responders.Contains(member.Id));
        return node.Configuration.Votes.IsQuorum(responders);
    }

    public void Check(MembershipViewChanged view)
    {
        if (view.StoreId != _storeId)
            return;
        if (view.State == NodeState.Voting && !node.HasCompleteState)
            Report(StateInvariant.OnlyCompleteStoresVote, "votes although it has lost state");
        if (view.State == NodeState.StoreFailed)
            Report(StateInvariant.CompleteStoresAreUsed, $"has stopped voting: {view.NotVotingReason}");
    }

    public void OnStoreDiscarded(string reason)
    {
        if (node.HasCompleteState)
            Report(StateInvariant.CompleteStoresAreUsed, $"discards a complete store: {reason}");
        else
            node.Simulation.DetectedOldCopies++;
    }

    private void Report(StateInvariant invariant, string details) =>
        node.Simulation.Invariants?.ReportViolation(invariant, $"node {node.Id} {details}");
}
