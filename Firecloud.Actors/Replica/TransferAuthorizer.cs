using Akka.Actor;
using Firecloud.Actors.Access;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Messages;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Replica;

/// <summary>Passes the requests of shard moves and backups to the replica if their sender is authorized.</summary>
/// <param name="replica">The local replica.</param>
/// <param name="system">The node's actor system.</param>
/// <param name="getNode">Returns the current context, which can change while a snapshot request waits for its response.</param>
internal sealed class TransferAuthorizer(
    Firecloud.Protocol.Replicas.Replica replica,
    ActorSystem system,
    Func<NodeContext> getNode
)
{
    /// <summary>Handles the message and returns true if it is a transfer request from an authorized sender.</summary>
    public bool TryHandle(object message, IActorRef sender, Frame frame) =>
        message switch
        {
            Ingest ingest => TryIngest(ingest, sender, frame),
            SnapshotRequest request => TrySnapshot(request, sender, frame),
            _ => false,
        };

    private bool TryIngest(Ingest ingest, IActorRef sender, Frame frame)
    {
        if (Caller.Identify(getNode(), system, sender, frame) is not { IsMember: true })
            return false;
        var address = sender.Path.Address;
        replica.OnIngest(ingest, new(address.Host!, address.Port!.Value));
        return true;
    }

    private bool TrySnapshot(SnapshotRequest request, IActorRef backup, Frame frame)
    {
        var node = getNode();
        if (Caller.Identify(node, system, backup, frame) is not { Principal.MayBackUp: true })
            return false;
        // Check the cluster ID. If this address once belonged to another cluster, that cluster's backups may still contact it.
        if (request.ClusterId == node.Configuration.GetClusterId(node.Shared.ClusterId))
            replica.OnSnapshotRequest(request, node.Time.MonotonicMs(), node.Shared.ClusterTime.EarliestMs, Respond);
        else
            Respond(new(IsDone: false));
        return true;

        void Respond(SnapshotResponse response)
        {
            var version = PeerDirectory.For(system).GetVersion(backup);
            backup.Tell(getNode().Codec.Encode(response.ForVersion(version)), ActorRefs.NoSender);
        }
    }
}
