using Akka.Actor;
using Firecloud.Actors.Access;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Master;

/// <summary>Forwards status and snapshot requests to members that the requesting client cannot reach itself.</summary>
/// <remarks>
/// The other member sees this node as the sender, so only requests that the client could also send directly are forwarded. A
/// request that is not forwarded gets no response, like a direct request that is not allowed or not delivered.
/// </remarks>
/// <param name="system">The node's actor system.</param>
internal sealed class RequestForwarder(ExtendedActorSystem system)
{
    private const int MaxWaitersPerClient = 64; // Applies per shared status request, so one client cannot crowd out others.
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan SnapshotTimeout = TimeSpan.FromSeconds(10);

    private readonly DenialAudit _denials = new(system);

    // The latest status request to each member. All requesters share it until it completes.
    private readonly Dictionary<ActorPath, (Task<object?> Response, Dictionary<string, int> Waiters)> _statuses = [];

    /// <summary>Forwards a request, and sends the member's response to the requester.</summary>
    public void Forward(NodeContext node, ForwardRequest request, IActorRef requester, Caller caller)
    {
        var client = caller.Requester.Principal ?? caller.Principal.Name;
        var kind = Codec.PeekKind(request.Request);
        var isAllowed = kind == MessageKind.StatusRequest || (kind == MessageKind.SnapshotRequest && caller.Principal.MayBackUp);
        if (!isAllowed || !node.Codec.TryDecode(new Frame(request.Request), isFromClient: !caller.IsMember, out var message))
        {
            if (!isAllowed)
                _denials.Log(node, caller, "Forward");
            node.Counters.CountBadFrame();
            return;
        }
        var member = node
            .Peers.Others.Select(peer => peer.Coordinator.Path.Parent)
            .FirstOrDefault(path => $"{path.Address.Host}:{path.Address.Port}" == request.Member);
        if (member is null)
            return;
        if (message is SnapshotRequest)
        {
            _ = ReplyAsync(AskAsync(ActorNames.Replica, SnapshotTimeout), requester, AdaptSnapshot);
            return;
        }
        if (!_statuses.TryGetValue(member, out var status) || status.Response.IsCompleted)
        {
            status = (AskAsync(ActorNames.Clients, Timeout), []);
            _statuses[member] = status;
        }
        var waiters = status.Waiters.GetValueOrDefault(client) + 1;
        status.Waiters[client] = waiters;
        if (waiters <= MaxWaitersPerClient)
            _ = ReplyAsync(status.Response, requester, caller.Principal.Level == AccessLevel.Admin ? full => full : Restrict);

        // Re-encode the request instead of forwarding its bytes, so that a client cannot send arbitrary data to the member.
        Task<object?> AskAsync(string actor, TimeSpan timeout)
        {
            var target = system.Provider.ResolveActorRef(member / actor);
            return RemoteActors.AskAsync(target, Codec.AnyCluster.Encode(message), frame => frame.ToArray(), timeout);
        }

        // The member has responded for the protocol version of this node, which can be newer than that of the backup.
        Frame AdaptSnapshot(Frame response)
        {
            var version = PeerDirectory.For(system).GetVersion(requester);
            if (version == VersionRange.Supported.Max || !node.Codec.TryDecode(response, out var reply))
                return response;
            return reply is SnapshotResponse snapshot ? node.Codec.Encode(snapshot.ForVersion(version)) : response;
        }

        // The member returns the full status to this node, so remove the parts that the original caller may not see.
        Frame Restrict(Frame response) =>
            node.Codec.TryDecode(response, out var reply)
            && reply is StatusReply full
            && NodeStatus.FromJson(full.Json) is { } parsed
                ? node.Codec.Encode(new StatusReply(StatusFilter.Restrict(parsed, caller.Principal).ToJson()))
                : node.Codec.Encode(new AdminReply(false, "The member returned no valid status."));
    }

    private static async Task ReplyAsync(Task<object?> response, IActorRef requester, Func<Frame, Frame> restrict)
    {
        if (await response.ConfigureAwait(false) is byte[] bytes)
            requester.Tell(restrict(new Frame(bytes)), ActorRefs.NoSender);
    }
}
