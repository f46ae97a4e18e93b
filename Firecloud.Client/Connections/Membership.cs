using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Connections;

/// <summary>
/// A snapshot of the nodes that a client knows. These are the seed nodes at first, and the cluster's members after a node has
/// responded.
/// </summary>
/// <param name="Nodes">The addresses as host:port, in the order in which to try them. The list is never empty.</param>
/// <param name="Limits">The maximum key and value sizes, or null until a node has responded.</param>
internal sealed record Membership(IReadOnlyList<string> Nodes, SizeLimits? Limits)
{
    /// <summary>
    /// Gets the addresses of the members that do not respond to the client while the first of <see cref="Nodes"/> does. That node
    /// can forward requests to these members.
    /// </summary>
    public IReadOnlyList<string> Unreachable { get; init; } = [];

    /// <summary>
    /// Gets the addresses of the members that have failed or not yet passed the cluster check of <see cref="SeedNodes"/>. No
    /// request may be sent to these addresses.
    /// </summary>
    public IReadOnlyList<string> Unverified { get; init; } = [];

    /// <summary>Returns true if an address is a member's own address, as opposed to an alias or an unknown address.</summary>
    public bool IsMember(string node) =>
        Limits is not null
        && (
            Nodes.Contains(node)
            || Unverified.Contains(node)
            || Cells?.Responsive.Values.Any(cell => cell.Any(member => $"{member}" == node)) == true
        );

    /// <summary>Gets a value indicating whether a remote client can reach at least one member.</summary>
    public bool IsAnyNodeReachable { get; init; }

    /// <summary>Gets the ID of the cluster that the client uses, or 0 if requests need no cluster ID.</summary>
    public ulong ClusterId { get; init; }

    /// <summary>Gets the rights that a node has most recently reported to a remote client.</summary>
    public ClientRights Rights { get; init; } = ClientRights.Unrestricted;

    /// <summary>
    /// Gets the view of the cells, or null until a node has responded. <see cref="Nodes"/> belong to the cell of its placement.
    /// </summary>
    public CellView? Cells { get; init; }

    /// <summary>Creates a snapshot from member slots, skipping the vacant slots.</summary>
    public static Membership From(IEnumerable<Member> members, SizeLimits? limits = null) =>
        new([.. members.Where(m => m != Member.Vacant).Select(m => m.ToString()).Distinct()], limits);
}
