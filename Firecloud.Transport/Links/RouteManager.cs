// Hosts the router on a cluster member: exchanges link probes and publishes route changes.
//
// Only the receive thread and the timer thread take the router lock. Senders read the routing table without a lock.
using System.Net;
using Firecloud.Common.Timing;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Firecloud.Transport.Routing;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Links;

/// <summary>Keeps the routes to the other members up to date.</summary>
/// <param name="node">The local node.</param>
/// <param name="members">The cluster members.</param>
/// <param name="router">The router that computes the routes.</param>
internal sealed class RouteManager(UdpNode node, MemberTable members, Router router)
{
    /// <summary>The interval between DNS lookups for a member whose direct link is down, in microseconds.</summary>
    private const long ResolveIntervalUs = 1_000_000;

    /// <summary>
    /// The send rate, in datagrams per second, above which the node is considered busy. For comparison, an idle member sends
    /// about 50 datagrams per second.
    /// </summary>
    private const long BusyDatagramsPerSecond = 200;

    /// <summary>The interval at which the send rate is measured, in microseconds.</summary>
    private const long RateSampleIntervalUs = 100_000;

    private readonly Lock _gate = new();
    private readonly Lock _publishing = new();
    private readonly ProbeSender _probes = new(node, members);
    private long _resolveAtUs;
    private long _sampledAtUs;
    private long _sentAtLastSample;
    private long _changes;

    /// <summary>Gets the number of route changes.</summary>
    public long Changes => Interlocked.Read(ref _changes);

    /// <inheritdoc cref="Router.HighestMultiplier"/>
    public int HighestMultiplier => router.HighestMultiplier;

    /// <inheritdoc cref="LinkStates.GetReportedMultiplier"/>
    public int GetReportedMultiplier(int member) => router.GetReportedMultiplier(member);

    /// <summary>Processes a received link probe. Only the receive thread calls this method.</summary>
    /// <param name="header">The header of the probe.</param>
    /// <param name="secret">The secret that authenticated the probe, or null if no secret is configured.</param>
    /// <param name="payload">The decrypted payload, which contains the link-state reports.</param>
    /// <param name="from">The source address of the probe.</param>
    public void OnProbe(in DatagramHeader header, SecretKey? secret, ReadOnlySpan<byte> payload, SocketAddress from)
    {
        var sender = node.Network.FindMember(PeerKey.From(from));
        // Check the secret as well as the address, because a client can use a member's address while that member is down.
        var isClient = secret is { IsClientSecret: true };
        if (isClient || sender < 0 || sender != members.FromHeaderId(header.Origin) || sender == members.Self)
        {
            node.Network.Reject();
            return;
        }
        bool isValid;
        bool isConfirmed;
        lock (_gate)
        {
            isValid = router.OnProbe(sender, payload, MonotonicClock.NowUs);
            isConfirmed = router.TakeConfirmation(sender);
            node.Alarm.Set(router.DeadlineUs);
        }
        if (isConfirmed)
            node.Links.FindByKey(PeerKey.From(from))?.OnLinkProbeConfirmed(MonotonicClock.NowUs);
        if (isValid)
            PublishChanges();
        else
            node.Rejections.Count(DatagramError.Malformed, from, MonotonicClock.NowUs);
    }

    /// <summary>Sends link probes and updates the routes when they are due. Only the timer thread calls this method.</summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="pauseUs">The duration of a detected process pause in microseconds, or 0 if there was no pause.</param>
    /// <returns>The time at which this method must be called next, in microseconds.</returns>
    public long OnTimer(long nowUs, long pauseUs)
    {
        Span<byte> datagram = stackalloc byte[DatagramHeader.Size + ProbePayload.MaxSize + node.Handshakes.Overhead];
        var length = 0;
        long sequence;
        lock (_gate)
        {
            if (router.DeadlineUs > nowUs && pauseUs == 0)
                return router.DeadlineUs;
            SampleSendRate(nowUs);
            router.LocalMultiplier = node.Health.Multiplier;
            var isDue = router.OnTimer(nowUs, pauseUs, node.HasPendingDatagrams);
            if (isDue)
                length = router.WriteProbe(datagram[DatagramHeader.Size..], nowUs);
            sequence = router.Sequence;
        }
        if (length > 0)
            _probes.Send(datagram[..(DatagramHeader.Size + length + node.Handshakes.Overhead)], sequence);
        PublishChanges();
        if (nowUs >= _resolveAtUs)
        {
            _resolveAtUs = nowUs + ResolveIntervalUs;
            _ = members.ResolveAsync(router.Table.InboundLinks);
        }
        return router.DeadlineUs;
    }

    private void SampleSendRate(long nowUs)
    {
        var elapsedUs = nowUs - _sampledAtUs;
        if (elapsedUs < RateSampleIntervalUs)
            return;
        // Exclude link probes from the send rate, because an idle node sends them too.
        var sent = node.Network.Sender.Datagrams - (router.Sequence * (members.Count - 1));
        router.IsBusy = (sent - _sentAtLastSample) * 1_000_000 > BusyDatagramsPerSecond * elapsedUs;
        _sentAtLastSample = sent;
        _sampledAtUs = nowUs;
    }

    // Two threads could publish the changes of one route out of order, and a working link would then be reported as down. The
    // second thread does not wait, because the first one or the next probe publishes its changes.
    private void PublishChanges()
    {
        if (!_publishing.TryEnter())
            return;
        try
        {
            PublishChangesInOrder();
        }
        finally
        {
            _publishing.Exit();
        }
    }

    private void PublishChangesInOrder()
    {
        while (true)
        {
            RouteChange change;
            lock (_gate)
            {
                if (!router.TryTakeChange(out change))
                    return;
            }
            if (node.Events.IsStopped)
                return;
            Interlocked.Increment(ref _changes);
            if (members.TryGetAddress(change.Member, out _, out _, out var key))
                node.Links.FindByKey(key)?.OnPathChanged();
            node.Events.OnRouteChanged(
                new RouteChanged(members.Names[members.Self], members.Names[change.Member], change.Path.RelayNames(members))
            );
        }
    }
}
