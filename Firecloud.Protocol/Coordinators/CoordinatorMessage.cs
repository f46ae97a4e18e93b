using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators;

/// <summary>Specifies the type of component that receives a message from a coordinator.</summary>
internal enum Destination
{
    Replica,
    Coordinator,
    Gateway,

    /// <summary>The host of the coordinator. Such a message follows all other messages of a flush.</summary>
    Host,
}

/// <summary>Reports that the pause that <see cref="Coordinator.PauseForEpoch"/> requested has begun.</summary>
/// <param name="Epoch">The epoch that can now be distributed.</param>
internal sealed record PausedForEpoch(uint Epoch);

/// <summary>Tells the host to distribute a configuration record that the owner has committed.</summary>
/// <param name="Record">The record.</param>
internal sealed record ConfigurationChosen(ConfigurationRecord Record);

/// <summary>An outgoing message from a coordinator. The actor or simulator that hosts the coordinator delivers it.</summary>
/// <param name="To">The type of component that receives the message.</param>
/// <param name="Members">The destination members, which may include the local member.</param>
/// <param name="Body">The message.</param>
internal readonly record struct CoordinatorMessage(Destination To, MemberSet Members, object Body)
{
    /// <summary>Gets the address of the destination gateway, if the message is sent to a gateway.</summary>
    public ReplyTarget Gateway { get; init; }

    /// <summary>
    /// Gets the members that should receive the delta-encoded form of the request (<see cref="ReplicaRequest.ToDeltas"/>) if they
    /// support it.
    /// </summary>
    public MemberSet DeltaRecipients { get; init; }
}
