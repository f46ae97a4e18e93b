using Akka.Actor;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Space;

namespace Firecloud.Actors.Coordinator;

/// <summary>Shares the use of cache entries with the other members, and selects the member that evicts.</summary>
internal sealed class CacheExchange
{
    private MemberSet _informed;
    private long _warmUpEndMs = long.MaxValue;

    public void OnViewChanged(NodeContext node, MembershipViewChanged view, long nowMs)
    {
        // A new epoch alone does not make a member miss reports.
        var informed = (view.Usable | (view.Installing & _informed)).Without(node.Self);
        node.Recency?.StartTransfer(informed - _informed);
        _informed = informed;
        if (view.Usable.Contains(node.Self))
            _warmUpEndMs = Math.Min(_warmUpEndMs, nowMs + WarmingUpMembers.WarmUpMs);
    }

    /// <summary>Sends the reports that are due, and returns true if a transfer of the table is in progress.</summary>
    public bool OnTick(NodeContext node, long nowMs)
    {
        if (node.Recency is not { } recency)
            return false;
        Send(node, recency.TakeReport(nowMs), _informed);
        Send(node, recency.TakeTransferStep(nowMs), recency.Recipients & _informed);
        return !recency.Recipients.IsEmpty;
    }

    /// <summary>
    /// Returns true if this node evicts for its cell. A full member may lack the newest entries, and one that is warming up may
    /// not have received the table yet, so they evict only if no other member can.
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
        var frame = node.EncodeToSend(report);
        foreach (var member in members)
            frame.TrySendTo(node.Peers[member].Coordinator, ActorRefs.NoSender, RecentUse.FirstVersion);
    }
}
