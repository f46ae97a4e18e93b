using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>The nodes that a client knows: the seeds until a node has responded, then the current members.</summary>
/// <param name="Nodes">The addresses as host:port, in the order in which to try them. The list is never empty.</param>
/// <param name="Limits">The maximum key and value sizes, or null until a node has responded.</param>
internal sealed record Membership(IReadOnlyList<string> Nodes, SizeLimits? Limits)
{
    /// <summary>Creates a snapshot from member slots, skipping the vacant slots.</summary>
    public static Membership From(IEnumerable<Member> members, SizeLimits? limits = null) =>
        new([.. members.Where(m => m != Member.Vacant).Select(m => m.ToString()).Distinct()], limits);
}
