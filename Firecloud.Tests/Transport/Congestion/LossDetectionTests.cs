// Tests RTT estimation, loss detection and probe timeouts against RFC 9002.
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sessions;
using Xunit;

namespace Firecloud.Tests.Transport.Congestion;

public class LossDetectionTests
{
    [Fact]
    public void RttEstimator_follows_RFC_9002_section_5_3()
    {
        var rtt = new RttEstimator();
        rtt.OnSample(10_000, 0, 2_000);
        Assert.Equal((10_000, 5_000), (rtt.SmoothedUs, rtt.VariationUs));
        // The 18,000 us sample minus the 1,000 us ACK delay is 17,000 us. The variation becomes (3 * 5,000 + 7,000) / 4, and the
        // smoothed RTT becomes (7 * 10,000 + 17,000) / 8.
        rtt.OnSample(18_000, 1_000, 2_000);
        Assert.Equal((10_875, 5_500), (rtt.SmoothedUs, rtt.VariationUs));
        rtt.OnSample(18_000, 90_000, 2_000); // The ACK delay that the peer reports is capped at the max ACK delay.
        Assert.Equal(10_000, rtt.MinUs);
        Assert.Equal(((7 * 10_875) + 16_000) / 8, rtt.SmoothedUs);
        // The ACK delay is not subtracted if the result would be below the min RTT.
        rtt.OnSample(10_500, 2_000, 2_000);
        Assert.Equal(((7 * 11_515) + 10_500) / 8, rtt.SmoothedUs);
    }

    [Fact]
    public void LossDetection_applies_the_packet_and_time_thresholds_of_RFC_9002()
    {
        var rtt = new RttEstimator();
        var loss = new LossDetection(rtt, 2_000, 50_000, 10_000, 100_000);
        for (var i = 0; i < 5; i++)
            loss.OnSent(
                new SentPacket
                {
                    Number = i,
                    SentAtUs = i * 100,
                    Bytes = 10,
                }
            );
        var (acked, lost) = (new List<SentPacket>(), new List<SentPacket>());
        loss.OnAck(CreateAck(4), 10_400, acked, lost);
        Assert.Equal([4L], acked.Select(p => p.Number));
        // Packets 0 and 1 are declared lost, because their numbers are at least 3 below that of the acknowledged packet 4.
        Assert.Equal([0L, 1L], lost.Select(p => p.Number));
        Assert.Equal(20, loss.BytesInFlight);
        // Packet 2 is declared lost 9/8 of an RTT after it was sent.
        Assert.Equal(200 + (9 * 10_000 / 8), loss.LossTimeUs);
        lost.Clear();
        loss.DetectLost(loss.LossTimeUs, lost);
        Assert.Equal([2L], lost.Select(p => p.Number));
    }

    [Fact]
    public void Probe_timeout_doubles_up_to_the_maximum_and_resets_after_an_acknowledgement()
    {
        var loss = new LossDetection(new RttEstimator(), 2_000, 50_000, 10_000, 100_000);
        var list = new List<SentPacket>();
        loss.OnSent(
            new SentPacket
            {
                Number = 0,
                SentAtUs = 0,
                Bytes = 10,
            }
        );
        Assert.Equal(50_000, loss.DeadlineUs);
        loss.OnProbeTimeout(50_000, list, 2);
        Assert.Equal(150_000, loss.DeadlineUs);
        loss.OnProbeTimeout(150_000, list, 2);
        Assert.Equal(250_000, loss.DeadlineUs); // The probe timeout is capped at its configured maximum.
        loss.OnAck(CreateAck(0), 1_000, list, []);
        Assert.Equal((0, long.MaxValue), (loss.ProbeCount, loss.DeadlineUs));
        Assert.Equal(10_000, loss.ProbeTimeoutUs);
    }

    [Fact]
    public void Probe_timeout_is_not_postponed_by_sending_more_packets()
    {
        var loss = new LossDetection(new RttEstimator(), 2_000, 50_000, 10_000, 100_000);
        for (var i = 0; i < 40; i++)
            loss.OnSent(
                new SentPacket
                {
                    Number = i,
                    SentAtUs = i * 5_000,
                    Bytes = 10,
                }
            );
        Assert.Equal(50_000, loss.DeadlineUs);
        loss.OnAck(CreateAck(30), 155_000, [], []);
        Assert.True(loss.DeadlineUs > 155_000);
    }

    private static AckFrame CreateAck(long number)
    {
        var ranges = new AckRanges();
        ranges.Add(number);
        var bytes = new byte[AckRanges.MaxFrameSize];
        var from = (ReadOnlySpan<byte>)bytes.AsSpan(1, ranges.WriteFrame(bytes, 0) - 1);
        var frame = new AckFrame();
        Assert.True(frame.TryRead(ref from));
        return frame;
    }
}
