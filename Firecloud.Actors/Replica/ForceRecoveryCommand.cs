using Akka.Actor;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;

namespace Firecloud.Actors.Replica;

/// <summary>Executes the admin command that lets a recovery continue without the missing members.</summary>
/// <param name="replica">The local replica.</param>
internal sealed class ForceRecoveryCommand(Firecloud.Protocol.Replicas.Replica replica)
{
    private readonly Queue<(IActorRef Sender, long ReceivedMs)> _waiting = new();

    public void Add(IActorRef sender, long nowMs) => _waiting.Enqueue((sender, nowMs));

    /// <summary>Executes each command after every member has either responded since its arrival or timed out.</summary>
    public void RespondIfReady(NodeContext node, bool hasStoreFailed)
    {
        while (_waiting.TryPeek(out var command))
        {
            if (!hasStoreFailed && replica.Recovery?.HasProbedAllMembersAfter(command.ReceivedMs) == false)
                return;
            _waiting.Dequeue();
            command.Sender.Tell(Execute(node, hasStoreFailed));
        }
    }

    private AdminReply Execute(NodeContext node, bool hasStoreFailed)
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
        var missing = string.Join(", ", recovery.MissingMembers.Select(node.GetMemberAddress));
        replica.ForceRecovery();
        return new AdminReply(
            true,
            $"Recovery continues without the missing members: {(missing.Length > 0 ? missing : "none")}. Keep them stopped "
                + "until their data directories are empty. Data that only they or the recovering members stored may be lost, "
                + $"including recent membership changes. The members are now {MemberChange.FormatMembers(node.Configuration)}."
        );
    }
}
