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
    /// Gets the addresses of the members that the client cannot reach directly. The first entry of <see cref="Nodes"/> can
    /// forward requests to them. The list is empty if no member is reachable.
    /// </summary>
    public IReadOnlyList<string> Unreachable { get; init; } = [];

    /// <summary>
    /// Gets the addresses of the members that <see cref="SeedNodes"/> has not confirmed as belonging to the client's cluster. No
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

    /// <summary>Gets the client's access rights, as most recently reported by a node.</summary>
    public ClientRights Rights { get; init; } = ClientRights.Unrestricted;

    /// <summary>
    /// Gets the client's view of the cluster's cells (replica groups), or null until a node has responded. The view also
    /// identifies the cell to which <see cref="Nodes"/> belong.
    /// </summary>
    public CellView? Cells { get; init; }

    /// <summary>Creates a snapshot from member slots, skipping the vacant slots.</summary>
    public static Membership From(IEnumerable<Member> members, SizeLimits? limits = null) =>
        new([.. members.Where(m => m != Member.Vacant).Select(m => m.ToString()).Distinct()], limits);
}
