using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators;

/// <summary>The kinds of receivers of a coordinator's messages.</summary>
internal enum Destination
{
    Replica,
    Coordinator,
    Gateway,

    /// <summary>The message is an action that the host must run after it has sent the other messages.</summary>
    Host,
}

/// <summary>A message that the host of a coordinator must deliver.</summary>
/// <param name="To">The kind of the receivers.</param>
/// <param name="Members">The members whose replicas or coordinators receive the message. They may include this member.</param>
/// <param name="Body">The message.</param>
internal readonly record struct CoordinatorMessage(Destination To, MemberSet Members, object Body)
{
    /// <summary>Gets the receiver of a message to a gateway.</summary>
    public ReplyTarget Gateway { get; init; }

    /// <summary>Gets the members that should receive <see cref="ReplicaRequest.ToDeltas"/> if they support it.</summary>
    public MemberSet DeltaRecipients { get; init; }
}
