// A network can lose single packets at random. If each loss shrank the window, 5 % loss would limit a sender to about seven
// packets per round trip (RFC 9438, section 5.1). Like TCP Veno (Fu and Liew, 2003), the transport therefore treats a loss as
// congestion if the path has a queue. A policer drops packets without queueing them, so a high loss rate also counts.
namespace Firecloud.Transport.Congestion;

/// <summary>Distinguishes congestion from random packet loss.</summary>
/// <param name="queue">The queueing delay of the path.</param>
internal sealed class LossClassifier(QueueingDelay queue)
{
    /// <summary>The highest loss rate that can count as random, in percent. Random loss of 10 % usually stays below it.</summary>
    public const int MaxRandomPercent = 15;

    // The queueing delay from which every loss counts as congestion.
    private const long MinQueueUs = 1_000;

    // The loss rate is measured over this many packets.
    private const int SamplePackets = 128;
    private const int MaxRandomLosses = SamplePackets * MaxRandomPercent / 100;

    private int _packets;
    private int _lost;

    public void OnAcked() => CountPacket();

    /// <summary>Records a lost packet, and returns true if the loss indicates congestion.</summary>
    public bool OnLost()
    {
        _lost++;
        var isCongestion = queue.TotalUs >= MinQueueUs || _lost > MaxRandomLosses;
        if (isCongestion)
            StartSample();
        else
            CountPacket();
        return isCongestion;
    }

    /// <summary>Corrects the loss count for packets that were declared lost but were acknowledged later.</summary>
    public void OnSpuriousLoss(int packets) => _lost = Math.Max(0, _lost - packets);

    private void CountPacket()
    {
        _packets++;
        if (_packets == SamplePackets)
            StartSample();
    }

    private void StartSample()
    {
        _packets = 0;
        _lost = 0;
    }
}
