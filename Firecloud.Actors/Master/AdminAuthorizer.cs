using Akka.Actor;
using Firecloud.Actors.Access;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Messages;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Master;

/// <summary>
/// Authorizes the requests that the master actor receives from the network. A denied command or status request is audited and
/// refused here. A request whose sender cannot be identified is treated as lost.
/// </summary>
/// <param name="system">The node's actor system.</param>
/// <param name="master">The master actor, which is the sender of refusals.</param>
/// <param name="audit">The audit of admin commands.</param>
internal sealed class AdminAuthorizer(ActorSystem system, IActorRef master, AdminAudit audit)
{
    private readonly ActorSystem _system = system;
    private readonly DenialAudit _denials = new(system);

    /// <summary>Returns the restrictions that the sender's client library checks before it sends a request.</summary>
    public ClientRights GetRights(NodeContext node, IActorRef sender, Frame frame) =>
        Caller.Identify(node, _system, sender, frame)?.Rights ?? ClientRights.Unrestricted;

    public bool IsAdmin(NodeContext node, IActorRef sender, Frame frame) =>
        Caller.Identify(node, _system, sender, frame)?.Principal.Level == AccessLevel.Admin;

    /// <summary>Returns the caller if it may see the status, and otherwise null.</summary>
    public Caller? AuthorizeStatus(NodeContext node, IActorRef sender, Frame frame)
    {
        if (Caller.Identify(node, _system, sender, frame) is not { } caller)
            return null;
        if (caller.GetDenial(AccessLevel.Status) is not { } denial)
            return caller;
        _denials.Log(node, caller, "Status");
        sender.Tell(node.Codec.Encode(AdminReply.Denied(denial)), master);
        return null;
    }

    /// <summary>Returns the command to execute if its sender is an administrator, and otherwise null.</summary>
    public IssuedCommand? AuthorizeCommand(NodeContext node, IActorRef sender, Frame frame, object request)
    {
        if (Caller.Identify(node, _system, sender, frame) is not { } caller)
            return null;
        var command = new IssuedCommand(request, caller.Principal.Name, Caller.DescribeAddress(_system, caller.Requester));
        if (caller.GetDenial(AccessLevel.Admin) is not { } denial)
            return command;
        var reply = audit.OnDenied(command, AdminReply.Denied(denial));
        sender.Tell(node.Codec.Encode(reply), master);
        return null;
    }
}
