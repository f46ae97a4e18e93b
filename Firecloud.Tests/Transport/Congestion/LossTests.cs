// Tests throughput under packet loss, reordering and overload. The tests use virtual time, so the results do not depend on the
// speed of the machine.
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Datagrams;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Congestion;

public class LossTests(ITestOutputHelper output)
{
    [Theory]
    [InlineData(1_200, 100, 0.05, 0.9)]
    [InlineData(1_472, 1_000, 0.05, 0.8)]
    [InlineData(1_472, 5_000, 0.05, 0.5)]
    [InlineData(8_972, 200, 0.05, 0.8)]
    [InlineData(8_972, 5_000, 0.05, 0.5)]
    [InlineData(65_507, 200, 0.05, 0.8)]
    [InlineData(65_507, 5_000, 0.05, 0.5)]
    [InlineData(1_472, 1_000, 0.1, 0.5)]
    [InlineData(8_972, 1_000, 0.1, 0.5)]
    [Trait("Category", "Extended")]
    public void Session_keeps_at_least_half_of_its_throughput_under_random_packet_loss(
        int datagram,
        long roundTrip,
        double loss,
        double minThroughputRatio
    )
    {
        double MeasureThroughput(double lossProbability)
        {
            var network = new BottleneckNetwork(1, senders: 1, datagram)
            {
                RoundTripUs = roundTrip,
                LossProbability = lossProbability,
            };
            network.Run(100_000);
            return network.Run(200_000);
        }
        var (lossless, lossy) = (MeasureThroughput(0), MeasureThroughput(loss));
        output.WriteLine($"Throughput in bytes per microsecond: {lossless:0.0} without loss, {lossy:0.0} with loss");
        Assert.True(
            lossy >= minThroughputRatio * lossless,
            $"Packet loss reduced the throughput from {lossless:0.0} to {lossy:0.0} bytes per microsecond."
        );
    }

    [Theory]
    [InlineData(1, 64 << 10)]
    [InlineData(4, 64 << 10)]
    [InlineData(16, 256 << 10)]
    [InlineData(16, 4 << 20)]
    [InlineData(64, 4 << 20)]
    [Trait("Category", "Extended")]
    public void Congestion_control_avoids_collapse_and_starvation_when_a_shared_queue_overflows(int senders, long queue)
    {
        var network = new BottleneckNetwork(1, senders) { RoundTripUs = 500, Link = { CapacityBytes = queue } };
        network.Run(200_000);
        var before = Enumerable.Range(0, senders).Select(network.GetDeliveredBytes).ToArray();
        var sent = network.DatagramsSent;
        var rate = network.Run(300_000);
        var shares = Enumerable
            .Range(0, senders)
            .Select(i => (network.GetDeliveredBytes(i) - before[i]) / (rate * 300_000 / senders))
            .Order()
            .ToList();
        output.WriteLine(
            $"{rate:0.0} bytes per microsecond, {network.DatagramsSent - sent} datagrams sent, {network.Link.Drops} dropped by the queue, senders got {shares[0]:0.00} to {shares[^1]:0.00} of a fair share"
        );
        Assert.True(
            rate >= 0.9 * network.Link.BytesPerUs,
            $"The throughput was only {rate:0.0} of {network.Link.BytesPerUs} bytes per microsecond."
        );
        Assert.Equal(0, network.UnreachableEvents);
        Assert.True(shares[0] > 0.1, $"The slowest sender got only {shares[0]:0.00} of its fair share.");
    }

    [Fact]
    public void Session_duplicates_the_last_packet_of_a_burst_only_on_a_lossy_link()
    {
        var network = new BottleneckNetwork(1, senders: 1) { LossProbability = 0.05, WritesContinuously = false };
        var late = 0;
        for (var i = 0; i < 3_000; i++)
        {
            var before = network.DeliveredBytes;
            network.Write();
            network.Run(3_000); // The run is shorter than the min probe timeout, so no probe can repair a loss.
            if (network.DeliveredBytes == before && i >= 1_000)
                late++;
        }
        output.WriteLine(
            $"{late} of 2,000 messages were late, {network.GetSender().Counters.DuplicatedTailPackets} tail packets were duplicated"
        );
        Assert.InRange(late, 0, 40); // Without duplication, 5 % loss would delay about 100 messages.
        network.LossProbability = 0;
        network.WritesContinuously = true;
        network.Run(200_000);
        network.WritesContinuously = false;
        network.Run(200_000);
        var duplicated = network.GetSender().Counters.DuplicatedTailPackets;
        for (var i = 0; i < 100; i++)
        {
            network.Write();
            network.Run(3_000);
        }
        Assert.Equal(duplicated, network.GetSender().Counters.DuplicatedTailPackets);
    }

    [Fact]
    public void Session_rarely_sends_redundant_packet_copies_when_loss_is_caused_by_congestion()
    {
        // Overload the queue: 300 senders each write one message of about 170 bytes every 2 ms, for a total of 150,000 datagrams
        // per second. The queue drains only about 118,000 datagrams per second.
        var network = new BottleneckNetwork(1, senders: 300)
        {
            Link = { BytesPerUs = 20, CapacityBytes = 200_000 },
            WritesContinuously = false,
        };
        for (var round = 0; round < 150; round++)
        {
            for (var i = 0; i < 300; i++)
                network.Write(i);
            network.Run(2_000);
        }
        var (duplicated, sent) = (0L, 0L);
        for (var i = 0; i < 300; i++)
        {
            duplicated += network.GetSender(i).Counters.DuplicatedTailPackets;
            sent += network.GetSender(i).Counters.PacketsOut;
        }
        output.WriteLine($"{duplicated} of {sent} packets were duplicated, {network.Link.Drops} were dropped by the queue");
        Assert.True(network.Link.Drops > 0);
        Assert.True(duplicated < sent / 20, $"{duplicated} of {sent} packets were duplicated, but fewer than 5 % were expected.");
    }

    [Fact]
    public void LossDetection_adapts_to_reordering_so_that_spurious_losses_become_rare()
    {
        var network = new BottleneckNetwork(1, senders: 1)
        {
            RoundTripUs = 2_000,
            ReorderProbability = 0.05,
            MaxReorderDelayUs = 1_500,
        };
        network.Run(100_000);
        var (lostDuringWarmUp, sent) = (network.GetSender().Counters.Lost, network.GetSender().Counters.PacketsOut);
        var rate = network.Run(300_000);
        var (late, sentAfterWarmUp) = (
            network.GetSender().Counters.Lost - lostDuringWarmUp,
            network.GetSender().Counters.PacketsOut - sent
        );
        output.WriteLine(
            $"Packets declared lost: {lostDuringWarmUp} of {sent} during warm-up, then {late} of {sentAfterWarmUp}. Spurious losses: {network.GetSender().Counters.SpuriousLosses}"
        );
        Assert.True(network.GetSender().Counters.SpuriousLosses > 0);
        Assert.True(
            late < sentAfterWarmUp / 500,
            $"{late} of {sentAfterWarmUp} packets were declared lost, but fewer than 0.2 % were expected."
        );
        Assert.True(rate > 0.9 * network.Link.BytesPerUs);
    }

    [Fact]
    public void Packet_reordering_thresholds_stay_raised_only_while_spurious_losses_keep_occurring()
    {
        var reordering = new ReorderingThresholds();
        reordering.OnLost(10);
        Assert.Equal(0, reordering.OnAck(Frames.Ack(12, 20), 9));
        Assert.Equal((3, 9), (reordering.PacketThreshold, reordering.TimeThresholdEighths));
        Assert.Equal(1, reordering.OnAck(Frames.Ack(10, 20), 0));
        Assert.Equal((11, 11), (reordering.PacketThreshold, reordering.TimeThresholdEighths));
        Assert.Equal(0, reordering.OnAck(Frames.Ack(10, 20), 0)); // Each spurious loss is counted only once.
        for (var i = 0; i < 1_000; i++)
            reordering.OnLost(i);
        Assert.Equal(32, reordering.OnAck(Frames.Ack(0, 5_000), 0)); // Only the 32 most recent losses are tracked.
        Assert.Equal(
            (int.MaxValue, ReorderingThresholds.MaxTimeThresholdEighths),
            (reordering.PacketThreshold, reordering.TimeThresholdEighths)
        );
        reordering.OnAck(Frames.Ack(0, 6_000), ReorderingThresholds.ResetAfterPackets);
        Assert.Equal(int.MaxValue, reordering.PacketThreshold);
        reordering.OnAck(Frames.Ack(0, 6_001), 1);
        Assert.Equal((3, 9), (reordering.PacketThreshold, reordering.TimeThresholdEighths));
    }

    private static class Frames
    {
        public static AckFrame Ack(long first, long last)
        {
            var ranges = new AckRanges();
            for (var i = first; i <= last; i++)
                ranges.Add(i);
            var bytes = new byte[AckRanges.MaxFrameSize];
            var from = (ReadOnlySpan<byte>)bytes.AsSpan(1, ranges.WriteFrame(bytes, 0) - 1);
            var frame = new AckFrame();
            Assert.True(frame.TryRead(ref from));
            return frame;
        }
    }
}
