// This class is thread-safe because both lookup tables are concurrent dictionaries.
using System.Collections.Concurrent;
using System.Net;
using Firecloud.Common.Timing;
using Firecloud.Transport.Budgets;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Links;

/// <summary>Looks up the links of a node by address or session token, and creates links up to the peer limit.</summary>
/// <param name="node">The local node.</param>
internal sealed class LinkTable(UdpNode node)
{
    private readonly ConcurrentDictionary<ulong, PeerLink> _byToken = new();
    private readonly ConcurrentDictionary<PeerKey, PeerLink> _byKey = new();

    /// <summary>Gets a snapshot of all links.</summary>
    public ICollection<PeerLink> All => _byKey.Values;

    /// <summary>Returns the link that owns a session token, or null if there is none.</summary>
    public PeerLink? FindByToken(ulong token) => _byToken.TryGetValue(token, out var link) ? link : null;

    /// <summary>Returns the link to an address, or null if there is none.</summary>
    public PeerLink? FindByKey(PeerKey key) => _byKey.TryGetValue(key, out var link) ? link : null;

    /// <summary>
    /// Returns the link to a peer, creating it if necessary. If the max-peers limit is reached, first evicts a link of the client
    /// that has the most links.
    /// </summary>
    /// <param name="remote">The peer's IP endpoint.</param>
    /// <param name="group">The client group to charge for the link, or null if the peer is not a client.</param>
    /// <returns>The link, or null if the peer limit is reached and no link can be evicted.</returns>
    public PeerLink? GetOrCreate(IPEndPoint remote, ClientGroup? group = null)
    {
        var key = PeerKey.From(remote);
        if (!_byKey.TryGetValue(key, out var link))
        {
            var isReserved = node.Settings.IsReserved(null, remote);
            if (_byKey.Count >= node.Settings.MaxPeers && !TryEvictClientLink() && !isReserved)
                return null;
            link = _byKey.GetOrAdd(key, new PeerLink(node, key, remote, MonotonicClock.NowUs));
        }
        if (group is not null && link.Budget.Group != group)
            link.Budget.Group = group;
        return link;
    }

    /// <summary>Associates a session token with a link, so that datagrams with that token are dispatched to the link.</summary>
    public void Register(ulong token, PeerLink link) => _byToken[token] = link;

    public void Unregister(ulong token) => _byToken.TryRemove(token, out _);

    public void Remove(PeerLink link)
    {
        if (_byKey.TryRemove(new KeyValuePair<PeerKey, PeerLink>(link.Key, link)))
            link.Budget.Group = null;
    }

    /// <summary>Runs the expired timers of all links.</summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="pauseUs">The duration of a detected process pause in microseconds, or 0 if there was no pause.</param>
    /// <returns>The earliest next deadline of any link, in microseconds.</returns>
    public long OnTimer(long nowUs, long pauseUs)
    {
        var nextUs = long.MaxValue;
        foreach (var (_, link) in _byKey)
        {
            if (pauseUs > 0 || link.DeadlineUs <= nowUs)
            {
                try
                {
                    link.OnTimer(nowUs, pauseUs);
                }
                catch (Exception e)
                {
                    link.Fail(e);
                }
            }
            nextUs = Math.Min(nextUs, link.DeadlineUs);
        }
        return nextUs;
    }

    private bool TryEvictClientLink()
    {
        if (node.Clients?.FindLargestGroup() is not { } largestGroup)
            return false;
        if (_byKey.Values.Where(l => l.Budget.Group == largestGroup).MinBy(l => l.LastUsedUs) is not { } victim)
            return false;
        victim.Evict(MonotonicClock.NowUs);
        return true;
    }
}
