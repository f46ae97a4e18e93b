// Tests how sessions share a full link, in virtual time. Three senders stand for an owner's sessions with the other members.
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Congestion;

public class CongestionTests(ITestOutputHelper output)
{
    // Each measurement lasts as long as the link needs for this many bytes.
    private const long RunBytes = 8 << 20;

    [Theory]
    [InlineData(2, 50, 200)]
    [InlineData(2, 500, 200)]
    [InlineData(10, 5, 200)]
    [InlineData(20, 5, 200)]
    [InlineData(10, 100, 200)]
    [InlineData(100, 5, 200)]
    [InlineData(100, 5, 10_000)]
    [InlineData(20, 20, 60_000)]
    [InlineData(1_000, 5, 1_000)]
    public void Sessions_fill_a_link_and_retransmit_only_the_few_packets_that_it_drops(int mbit, int queueMs, int roundTripUs)
    {
        var network = CreateNetwork(mbit, queueMs, roundTripUs);
        RunForBytes(network, RunBytes);
        var (goodput, dropped) = Measure(network);
        Assert.InRange(goodput, 0.85, 1);
        Assert.InRange(dropped, 0, 0.03);
        Assert.Equal((0, 0), (network.Suspicions, network.UnreachableEvents));
        // A few packets hold two frames.
        var retransmittedFrames = Enumerable.Range(0, 3).Sum(i => network.GetSender(i).Counters.Retransmitted);
        Assert.InRange(retransmittedFrames, 0, network.Link.Drops * 11 / 10);
    }

    [Theory]
    [InlineData(10, 100, 200)]
    [InlineData(100, 5, 200)]
    [InlineData(100, 20, 200)]
    [InlineData(100, 5, 10_000)]
    [InlineData(20, 20, 60_000)]
    public void Sessions_and_a_TCP_connection_each_get_at_least_half_of_their_fair_share(int mbit, int queueMs, int roundTripUs)
    {
        var network = CreateNetwork(mbit, queueMs, roundTripUs);
        RunForBytes(network, RunBytes / 4);
        var tcp = new RenoFlow(network);
        tcp.Send();
        RunForBytes(network, RunBytes);
        var before = tcp.DeliveredBytes;
        var (goodput, dropped) = Measure(network);
        var tcpShare = (double)(tcp.DeliveredBytes - before) / RunBytes;
        output.WriteLine($"TCP got {tcpShare:P0}");
        Assert.InRange(tcpShare, 0.25 / 2, 1);
        Assert.InRange(goodput, 0.75 / 2, 1);
        Assert.InRange(dropped, 0, 0.05);
        Assert.Equal((0, 0), (network.Suspicions, network.UnreachableEvents));
    }

    [Theory]
    [InlineData(200, 0.3)] // On such a short path, even one packet per round trip exceeds the rate.
    [InlineData(10_000, 0.15)]
    public void Sessions_back_off_at_a_policer(int roundTripUs, double maxDropped)
    {
        var network = CreateNetwork(mbit: 100, queueMs: 10, roundTripUs);
        network.Link.IsPolicer = true;
        RunForBytes(network, RunBytes);
        var (goodput, dropped) = Measure(network);
        Assert.InRange(goodput, 0.8, 1);
        Assert.InRange(dropped, 0, maxDropped);
        Assert.Equal(0, network.UnreachableEvents);
    }

    [Fact]
    public void Idle_sessions_do_not_send_their_old_windows_into_a_link_that_has_become_slow()
    {
        var network = CreateNetwork(mbit: 1_000, queueMs: 20, roundTripUs: 200);
        RunForBytes(network, RunBytes);
        network.WritesContinuously = false;
        network.Run(500_000);
        network.Link = BottleneckLink.Create(mbitPerSecond: 2, queueMs: 500);
        network.WritesContinuously = true;
        Assert.InRange(network.Run(2_000_000) / network.Link.BytesPerUs, 0.8, 1);
        Assert.Equal((0, 0, 0), (network.Link.Drops, network.Suspicions, network.UnreachableEvents));
    }

    [Fact]
    public void Session_retransmits_nothing_when_its_acknowledgements_are_merely_late()
    {
        var network = new BottleneckNetwork(1, senders: 1) { Link = BottleneckLink.Create(mbitPerSecond: 100, queueMs: 500) };
        network.Run(100_000);
        Assert.NotNull(network.Link.Send(bytes: 1 << 20, network.Now)); // Another sender's burst occupies the link for 80 ms.
        network.Run(200_000);
        Assert.Equal(0, network.GetSender().Counters.Retransmitted);
    }

    [Fact]
    public void Session_with_little_traffic_tolerates_a_queue_that_exceeds_its_timeouts()
    {
        var network = new BottleneckNetwork(1, senders: 1)
        {
            Link = BottleneckLink.Create(mbitPerSecond: 2, queueMs: 800),
            WritesContinuously = false,
        };
        network.Run(100_000);
        new RenoFlow(network).Send();
        network.Run(10_000_000);
        network.GetSender().SetOnDemand(true, network.Now);
        var (drops, retransmitted) = (network.Link.Drops, network.GetSender().Counters.Retransmitted);
        for (var i = 0; i < 20; i++)
        {
            network.Write();
            network.Run(1_000_000);
        }
        Assert.Equal(0, network.UnreachableEvents);
        Assert.InRange(network.GetSender().Counters.Retransmitted - retransmitted, 0, network.Link.Drops - drops);
    }

    [Fact]
    public void Session_counts_its_own_queue_but_not_a_longer_path_as_its_send_delay()
    {
        var network = new BottleneckNetwork(1, senders: 1) { Link = BottleneckLink.Create(mbitPerSecond: 10, queueMs: 500) };
        network.Run(3_000_000);
        Assert.InRange(network.GetSender().EstimateSendDelayUs(queuedBytes: 0), 50_000, 500_000);
        network = new BottleneckNetwork(1, senders: 1, sendWindow: 16 << 10);
        network.Run(20_000);
        network.RoundTripUs = 100_000;
        network.Run(1_000_000);
        Assert.InRange(network.GetSender().EstimateSendDelayUs(queuedBytes: 0), 0, 20_000);
    }

    [Fact]
    public void Session_tolerates_random_loss_again_after_its_route_has_become_longer()
    {
        var network = new BottleneckNetwork(1, senders: 1) { Link = BottleneckLink.Create(mbitPerSecond: 100, queueMs: 20) };
        network.Run(50_000);
        network.WritesContinuously = false;
        network.Run(500_000);
        network.RoundTripUs = 3_000;
        network.LossProbability = 0.05;
        network.GetSender().OnPathChanged();
        network.WritesContinuously = true;
        network.Run(100_000);
        Assert.InRange(Measure(network).Goodput, 0.7, 1);
    }

    [Fact]
    public void Session_tolerates_random_loss_while_busy_processors_delay_its_packets()
    {
        var network = new BottleneckNetwork(1, senders: 1) { Link = BottleneckLink.Create(mbitPerSecond: 100, queueMs: 20) };
        network.Run(50_000);
        network.SocketWaitUs = 3_000;
        network.LossProbability = 0.05;
        network.Run(100_000);
        Assert.InRange(Measure(network).Goodput, 0.7, 1);
    }

    private static BottleneckNetwork CreateNetwork(int mbit, int queueMs, int roundTripUs) =>
        new(1, senders: 3) { Link = BottleneckLink.Create(mbit, queueMs), RoundTripUs = roundTripUs };

    private static double RunForBytes(BottleneckNetwork network, long bytes) =>
        network.Run((long)(bytes / network.Link.BytesPerUs));

    // Returns the goodput as a share of the link's rate, and the share of the packets that the link drops.
    private (double Goodput, double Dropped) Measure(BottleneckNetwork network)
    {
        var (packets, drops) = (network.Link.Packets, network.Link.Drops);
        var goodput = RunForBytes(network, RunBytes) / network.Link.BytesPerUs;
        var dropped = (double)(network.Link.Drops - drops) / (network.Link.Packets - packets);
        output.WriteLine($"Goodput {goodput:P0}, {dropped:P1} dropped");
        return (Math.Min(goodput, 1), dropped);
    }
}
