using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>Specifies an administrative command. Values may only be appended, because they are part of the wire format.</summary>
internal enum AdminCommand : byte
{
    /// <summary>
    /// Forces recovery to complete from the members that respond, without waiting for a quorum of members with intact state. Data
    /// may be lost.
    /// </summary>
    ForceRecovery = 1,

    /// <summary>Bootstraps the cluster with the reachable members, even though some members are missing.</summary>
    Bootstrap = 2,
}

/// <summary>An administrative command that an operator sends to one node.</summary>
/// <param name="Command">The command to execute.</param>
internal sealed record AdminRequest(AdminCommand Command);

/// <summary>The result of an administrative or membership command.</summary>
/// <param name="Done">True if the command was executed.</param>
/// <param name="Message">A human-readable description of the result.</param>
internal sealed record AdminReply(bool Done, string Message)
{
    /// <summary>True if the command may have taken effect although <see cref="Done"/> is false.</summary>
    public bool IsUnknown { get; init; }

    /// <summary>
    /// True if the command was refused only for lack of a quorum or because of a concurrent change. A retry may succeed.
    /// </summary>
    public bool IsRetryable { get; init; }

    /// <summary>True if the request was refused because the client lacks the rights. A retry will also fail.</summary>
    public bool IsDenied { get; init; }

    /// <summary>
    /// The membership record that the command committed, which includes the target membership. Null if the command committed no
    /// record.
    /// </summary>
    public ConfigurationRecord? Committed { get; init; }

    /// <summary>Creates the reply to a request for which the client lacks the rights.</summary>
    public static AdminReply Denied(string reason) => new(false, reason) { IsDenied = true };
}

/// <summary>
/// Asks a cell to start deleting idle commit slots, which are the reserved keys that store transaction outcomes.
/// </summary>
internal sealed record CleanupRequest;

/// <summary>Requests the status of a node.</summary>
internal sealed record StatusRequest;

/// <summary>The response to a <see cref="StatusRequest"/>.</summary>
/// <param name="Json">The node's status as UTF-8 JSON, in the format that docs/reference/status.md describes.</param>
internal sealed record StatusReply(byte[] Json);

/// <summary>Asks a node to forward a request to a member that the client cannot reach, and to return the response.</summary>
/// <param name="Member">The address of the member, as host:port.</param>
/// <param name="Request">The encoded <see cref="StatusRequest"/> or <see cref="SnapshotRequest"/>.</param>
internal sealed record ForwardRequest(string Member, byte[] Request);

/// <summary>A client's request for the cluster configuration.</summary>
internal sealed record ConfigurationRequest;

/// <summary>The cluster configuration that a node returns to a client.</summary>
/// <param name="From">The responder's member index.</param>
/// <param name="Configuration">The configuration of the responder's cell.</param>
/// <param name="Limits">The maximum key and value sizes.</param>
/// <param name="Ready">
/// True if the responder can vote and is not demoted. Clients prefer such members.
/// </param>
internal sealed record ConfigurationReply(int From, Configuration Configuration, SizeLimits Limits, bool Ready)
{
    /// <summary>Gets the cluster ID of the responder's cell, or 0 if the responder has not joined a cluster.</summary>
    public ulong ClusterId { get; init; }

    /// <summary>Gets the rights of the client that sent the request.</summary>
    public ClientRights Rights { get; init; } = ClientRights.Unrestricted;

    /// <summary>Gets the Redis Cluster addresses of the responder's cell, starting with that of the primary.</summary>
    public IReadOnlyList<string> RedisClusterAddresses { get; init; } = [];

    /// <inheritdoc cref="Configuration.StoredPlacement"/>
    public Placement? Placement => Configuration.StoredPlacement;
}
