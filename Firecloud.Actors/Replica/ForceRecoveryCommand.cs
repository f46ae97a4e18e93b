using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;

namespace Firecloud.Actors.Replica;

/// <summary>Executes the admin command that lets a recovery continue without the missing members.</summary>
internal static class ForceRecoveryCommand
{
    public static AdminReply Execute(Firecloud.Protocol.Replicas.Replica replica, NodeContext node, bool hasStoreFailed)
    {
        if (hasStoreFailed)
            return new AdminReply(false, "The store has failed. Repair the disk and restart the node.");
        if (replica.Recovery is not { } recovery)
            return new AdminReply(false, "This node is not recovering. Nothing was changed.");
        if (recovery.RespondingMembers.IsEmpty)
        {
            return new AdminReply(
                false,
                "This node reaches no member that has its data. Start or reconnect such a member, or restore a backup into a "
                    + "new cluster. Nothing was changed."
            );
        }
        if (!recovery.CanForce)
        {
            return new AdminReply(
                false,
                $"The running members that this node reaches hold fewer than the {node.Configuration.Votes.Quorum} votes of a "
                    + "quorum. Restore the connectivity, or start the lost members with empty data directories, and then "
                    + "repeat the command. Nothing was changed."
            );
        }
        replica.ForceRecovery();
        return new AdminReply(
            true,
            "Recovery continues without the missing members. Data that only they stored may be lost, including recent "
                + $"membership changes. The members are now {MemberChange.FormatMembers(node.Configuration)}."
        );
    }
}
