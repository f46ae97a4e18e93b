// Hosts the router on a cluster member: exchanges link probes and publishes route changes.
//
// Only the receive thread and the timer thread take the router lock. Senders read the routing table without a lock.
using System.Net;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sockets;
using Firecloud.Transport.Timing;

namespace Firecloud.Transport.Routing;

/// <summary>Keeps the routes to the other members up to date.</summary>
/// <param name="node">The local node.</param>
/// <param name="members">The cluster members.</param>
/// <param name="router">The router that computes the routes.</param>
internal sealed class RouteKeeper(UdpNode node, Members members, Router router)
{
    /// <summary>
    /// The interval, in microseconds, at which the host names of members without a working direct link are resolved again.
    /// </summary>
    private const long ResolveIntervalUs = 5_000_000;

    /// <summary>
    /// The send rate, in datagrams per second, above which the node is considered busy. Idle members send about 50 datagrams per
    /// second.
    /// </summary>
    private const long BusyRate = 200;

    /// <summary>The interval at which the send rate is measured, in microseconds.</summary>
    private const long CountIntervalUs = 100_000;

    private readonly Lock _gate = new();
    private readonly ProbeSender _probes = new(node, members);
    private long _resolveAtUs;
    private long _countedAtUs;
    private long _counted;
    private long _changes;

    /// <summary>Gets the number of route changes.</summary>
    public long Changes => Interlocked.Read(ref _changes);

    /// <summary>Processes a received link probe. Only the receive thread calls this method.</summary>
    /// <param name="header">The header of the probe.</param>
    /// <param name="secret">The secret that authenticated the probe, or null if no secret is configured.</param>
    /// <param name="payload">The decrypted payload, which contains the link-state reports.</param>
    /// <param name="from">The source address of the probe.</param>
    public void OnProbe(in DatagramHeader header, SecretKey? secret, ReadOnlySpan<byte> payload, SocketAddress from)
    {
        var sender = node.Network.MemberOf(PeerKey.Of(from));
        // Check the secret as well as the address, because a client can use a member's address while that member is down.
        var isClient = secret is { IsClients: true };
        if (isClient || sender < 0 || sender != members.ById(header.Origin) || sender == members.Self)
        {
            node.Network.Refuse();
            return;
        }
        bool isSensible;
        bool isAnswer;
        lock (_gate)
        {
            isSensible = router.OnProbe(sender, payload, MonotonicClock.NowUs);
            isAnswer = router.TakeAnswer(sender);
            node.Alarm.Set(router.DeadlineUs);
        }
        if (isAnswer)
            node.Links.ByKey(PeerKey.Of(from))?.OnProbeAnswered(MonotonicClock.NowUs);
        if (isSensible)
            TellChanges();
        else
            node.Refusals.Count(DatagramError.Malformed, from, MonotonicClock.NowUs);
    }

    /// <summary>Sends link probes and updates the routes when they are due. Only the timer thread calls this method.</summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="excuseUs">The duration of a detected process pause in microseconds, or 0 if there was no pause.</param>
    /// <returns>The time at which this method must be called next, in microseconds.</returns>
    public long OnTimer(long nowUs, long excuseUs)
    {
        Span<byte> datagram = stackalloc byte[DatagramHeader.Size + ProbePayload.MaxSize + node.Handshakes.Overhead];
        var length = 0;
        long sequence;
        lock (_gate)
        {
            if (router.DeadlineUs > nowUs && excuseUs == 0)
                return router.DeadlineUs;
            Count(nowUs);
            var isDue = router.OnTimer(nowUs, excuseUs, node.HasDatagramsWaiting);
            if (isDue)
                length = router.WriteProbe(datagram[DatagramHeader.Size..], nowUs);
            sequence = router.Sequence;
        }
        if (length > 0)
            _probes.Send(datagram[..(DatagramHeader.Size + length + node.Handshakes.Overhead)], sequence);
        TellChanges();
        if (nowUs >= _resolveAtUs)
        {
            _resolveAtUs = nowUs + ResolveIntervalUs;
            _ = members.ResolveAsync(router.Table.Heard | 1u << members.Self);
        }
        return router.DeadlineUs;
    }

    private void Count(long nowUs)
    {
        var elapsedUs = nowUs - _countedAtUs;
        if (elapsedUs < CountIntervalUs)
            return;
        // Link probes do not count toward the send rate.
        var sent = node.Network.Sender.Datagrams - (router.Sequence * (members.Count - 1));
        router.IsBusy = (sent - _counted) * 1_000_000 > BusyRate * elapsedUs;
        (_counted, _countedAtUs) = (sent, nowUs);
    }

    private void TellChanges()
    {
        while (true)
        {
            RouteChange change;
            lock (_gate)
            {
                if (!router.TryTakeChange(out change))
                    return;
            }
            if (node.News.IsOver)
                return;
            Interlocked.Increment(ref _changes);
            if (members.TryGet(change.Member, out _, out _, out var key))
                node.Links.ByKey(key)?.OnPathChanged();
            node.News.OnRouteChanged(
                new RouteChanged(members.Names[members.Self], members.Names[change.Member], change.Path.RelayNames(members))
            );
        }
    }
}
