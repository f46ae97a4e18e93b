// This class is not thread-safe. The lock of the link that owns the session protects it.
using Firecloud.Transport.Congestion;

namespace Firecloud.Transport.Sessions;

/// <summary>Holds the measurements of the path to a peer: round-trip time, congestion window, path MTU and loss rate.</summary>
internal sealed class PathState
{
    /// <summary>The minimum loss rate, in percent, at which the session compensates for random packet loss.</summary>
    private const double MinRandomLossPercent = 1;

    private readonly LossRate _losses = new();
    private readonly LossClassifier _classifier;

    public PathState(SessionSettings settings)
    {
        Mtu = new PathMtu(settings.MaxDatagramBytes);
        Congestion = new Cubic(Rtt, Queue, Mtu, settings.SendWindowBytes);
        _classifier = new LossClassifier(Queue);
    }

    public RttEstimator Rtt { get; } = new();

    public QueueingDelay Queue { get; } = new();

    public ICongestionController Congestion { get; }

    public PathMtu Mtu { get; }

    /// <summary>
    /// Gets whether the path loses packets at random rather than through congestion. The loss is considered random if the RTT
    /// stays low, because an overflowing buffer increases the RTT.
    /// </summary>
    public bool HasRandomLoss =>
        _losses.Percent is >= MinRandomLossPercent and <= LossClassifier.MaxRandomPercent
        && Rtt.SmoothedUs <= (2 * Rtt.MinUs) + RttEstimator.GranularityUs;

    /// <summary>Records an acknowledged packet.</summary>
    /// <param name="packet">The acknowledged packet.</param>
    /// <param name="bytesInFlight">The number of bytes in flight before the acknowledgement.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void OnAcked(SentPacket packet, long bytesInFlight, long nowUs)
    {
        Congestion.OnAcked(packet.Bytes, packet.SentAtUs, bytesInFlight, nowUs);
        _classifier.OnAcked();
        _losses.OnAcked();
        Mtu.OnAcked(packet.Bytes, packet.IsMtuProbe, nowUs);
    }

    /// <summary>
    /// Records a lost packet. A lost path MTU probe is not treated as a congestion signal (RFC 8899, section 3, item 7).
    /// </summary>
    public void OnLost(SentPacket packet, long nowUs)
    {
        Mtu.OnLost(packet.Bytes, packet.IsMtuProbe, nowUs);
        if (packet.IsMtuProbe)
            return;
        _losses.OnLost();
        if (_classifier.OnLost())
            Congestion.OnCongestion(packet.SentAtUs, nowUs);
    }

    /// <summary>Corrects the loss statistics for packets that were declared lost but were acknowledged later.</summary>
    public void OnSpuriousLoss(int packets)
    {
        _classifier.OnSpuriousLoss(packets);
        _losses.OnSpuriousLoss(packets);
    }

    /// <summary>Measures the path MTU and the minimum RTT again, because the packets may now take another route.</summary>
    public void OnPathChanged()
    {
        Mtu.OnPathChanged();
        Queue.OnPathChanged();
    }
}
