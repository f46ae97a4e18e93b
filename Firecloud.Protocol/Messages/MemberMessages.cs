// Messages with which an operator changes the cluster membership (see "Reconfiguration" in docs/internals/protocol.md). Fields
// and enum values may only be appended, because they are part of the wire format.
namespace Firecloud.Protocol.Messages;

/// <summary>Specifies a kind of membership change.</summary>
internal enum MembershipCommand : byte
{
    /// <summary>Assigns a member's slot and votes to another node.</summary>
    Replace = 1,

    /// <summary>Adds a member to the cluster.</summary>
    Add = 2,

    /// <summary>Removes a member from the cluster.</summary>
    Remove = 3,

    /// <summary>Swaps the votes of two members, so that another member becomes the tie-breaking master.</summary>
    MoveMaster = 4,

    /// <summary>Stops the membership change in progress. Completed steps are not rolled back.</summary>
    Abort = 5,

    /// <summary>
    /// Advances the epoch without changing members or votes. A restore uses this command so that new writes receive higher
    /// versions than the entries in the backup.
    /// </summary>
    RaiseEpoch = 6,

    /// <summary>Changes the address of a member, which keeps its store.</summary>
    Move = 7,
}

/// <summary>A membership command that an operator can send to any node. The response is an <see cref="AdminReply"/>.</summary>
/// <param name="Command">The kind of membership change.</param>
/// <param name="Member">
/// The address of the affected member as host:port, or an empty string if the command affects no existing member.
/// </param>
/// <param name="Address">The new address as host:port, or an empty string if the command introduces no address.</param>
/// <param name="Number">
/// The number of votes of the added member. For <see cref="MembershipCommand.RaiseEpoch"/>, the target epoch.
/// </param>
/// <param name="IsDryRun">True to list the planned steps without executing them.</param>
/// <param name="IsForced">True to proceed even if a single failure during the change would make the cluster unavailable.</param>
internal sealed record MemberRequest(
    MembershipCommand Command,
    string Member,
    string Address,
    int Number = 0,
    bool IsDryRun = false,
    bool IsForced = false
);
