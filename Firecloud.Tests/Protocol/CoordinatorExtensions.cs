using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Tests.Protocol;

/// <summary>Provides test helpers that tick a coordinator, set its membership view and filter its output by type.</summary>
internal static class CoordinatorExtensions
{
    public static void OnTick(this Coordinator node, long nowMs, LinkDelays? links = null) =>
        node.OnTick(
            new CoordinatorTick
            {
                NowMs = nowMs,
                Links = links ?? LinkDelays.None,
                TimeoutMultiplier = node.Gateway.TimeoutMultiplier,
                IsPageCollectorBehind = false,
            }
        );

    public static void SetReachable(
        this Coordinator node,
        MemberSet usable,
        MemberSet suspected = default,
        MemberSet demoted = default,
        MemberSet warmingUp = default,
        MemberSet installing = default
    ) => node.SetView(new(usable, suspected, demoted, warmingUp, installing, DiskFull: [], ReserveBudget.AllUnlimited));

    public static void SetDiskFullMembers(this Coordinator node, MemberSet members, IReadOnlyList<ReserveBudget> budgets) =>
        node.SetView(new(node.Proposer.Context.Reachability.Members, [], [], [], [], members, budgets));

    extension(List<CoordinatorMessage> output)
    {
        public List<(MemberSet Members, ReplicaRequest Request)> ToReplicas =>
            Select<MemberSet, ReplicaRequest>(output, m => m.Members);

        public List<(int Member, RequestBatch Batch)> ToCoordinator => Select<int, RequestBatch>(output, m => m.Members.Single());

        public List<(int Member, HandOverBatch Batch)> HandOvers => Select<int, HandOverBatch>(output, m => m.Members.Single());

        public List<(ReplyTarget Gateway, ReplyBatch Batch)> ToGateway => Select<ReplyTarget, ReplyBatch>(output, m => m.Gateway);
    }

    private static List<(TAddress, TBody)> Select<TAddress, TBody>(
        List<CoordinatorMessage> output,
        Func<CoordinatorMessage, TAddress> getAddress
    ) => [.. output.Where(message => message.Body is TBody).Select(message => (getAddress(message), (TBody)message.Body))];
}
