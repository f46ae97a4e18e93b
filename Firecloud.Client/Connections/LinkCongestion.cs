using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Model;
using Firecloud.Transport;

namespace Firecloud.Client.Connections;

/// <summary>
/// Finds the members whose responses are late because a slow link is carrying other data in either direction. A retry or a new
/// session would only transfer that data again.
/// </summary>
/// <param name="actors">The actors to which the client sends its requests.</param>
/// <param name="graceMs">The time for which a link still counts as congested, during which the node can respond.</param>
internal sealed class LinkCongestion(RemoteActors actors, int graceMs)
{
    // A message that takes this long to arrive delays the responses behind it.
    private const int SlowMessageMs = 100;

    private readonly Dictionary<Member, long> _congestedAtMs = [];
    private readonly Dictionary<Member, (long Offset, long SinceMs)> _incoming = [];

    /// <summary>Samples the links to the members of a cell, and returns the congested ones.</summary>
    public MemberSet Sample(CellLink link, long nowMs)
    {
        var congested = MemberSet.Empty;
        foreach (var member in link.Reachable)
        {
            var node = link.Members[member];
            if (IsReceivingSlowly(node, nowMs) || actors.IsCongested(node.Host, node.Port))
                _congestedAtMs[node] = nowMs;
            if (_congestedAtMs.TryGetValue(node, out var atMs) && nowMs - atMs < graceMs)
                congested = congested.With(member);
        }
        return congested;
    }

    private bool IsReceivingSlowly(Member node, long nowMs)
    {
        if (actors.GetIncomingOffset(node.Host, node.Port) is not { } offset)
        {
            _incoming.Remove(node);
            return false;
        }
        if (_incoming.TryGetValue(node, out var earlier) && earlier.Offset == offset)
            return nowMs - earlier.SinceMs >= SlowMessageMs;
        _incoming[node] = (offset, nowMs);
        return false;
    }
}
