using Akka.Actor;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Space;

namespace Firecloud.Actors.Coordinator;

/// <summary>Sends cache access times to the other members, and selects the member that is responsible for eviction.</summary>
internal sealed class CacheExchange
{
    private MemberSet _informed;
    private long _warmUpEndMs = long.MaxValue;

    public void OnViewChanged(NodeContext node, MembershipViewChanged view, long nowMs)
    {
        // Members that are only installing a new epoch have not missed any access reports, so do not resend the recency table to
        // them.
        var informed = (view.Usable | (view.Installing & _informed)).Without(node.Self);
        node.Shared.Recency?.StartTransfer(informed - _informed);
        _informed = informed;
        if (view.Usable.Contains(node.Self))
            _warmUpEndMs = Math.Min(_warmUpEndMs, nowMs + WarmingUpMembers.WarmUpMs);
    }

    /// <summary>
    /// Sends the pending cache access reports to the other members. Returns true if a transfer of the whole recency table is
    /// still in progress.
    /// </summary>
    public bool OnTick(NodeContext node, long nowMs)
    {
        if (node.Shared.Recency is not { } recency)
            return false;
        Send(node, recency.TakeReport(nowMs), _informed);
        Send(node, recency.TakeTransferStep(nowMs), recency.Recipients & _informed);
        return !recency.Recipients.IsEmpty;
    }

    /// <summary>
    /// Returns true if this node is responsible for cache eviction in its cell. Members that have a full store or are still
    /// warming up are chosen only as a last resort, because they may lack recent entries or access times.
    /// </summary>
    public bool IsEvictor(NodeContext node, MembershipViewChanged view, CacheAdmission caches, long nowMs)
    {
        var candidates = caches.ShortMembers - view.Suspected;
        var preferred = candidates - view.Full - view.WarmingUp - (nowMs < _warmUpEndMs ? [node.Self] : MemberSet.Empty);
        return !candidates.IsEmpty
            && node.Configuration.GetPreferredOwner(preferred.IsEmpty ? candidates : preferred) == node.Self;
    }

    private static void Send(NodeContext node, RecentUse? report, MemberSet members)
    {
        if (report is null || members.IsEmpty)
            return;
        var frame = node.Codec.EncodeToSend(report);
        foreach (var member in members)
            frame.SendTo(node.Peers[member].Coordinator, ActorRefs.NoSender);
    }
}
