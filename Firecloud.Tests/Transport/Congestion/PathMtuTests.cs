// Tests path MTU discovery in virtual time, including paths whose MTU changes during a session.
using Firecloud.Transport.Congestion;
using Xunit;

namespace Firecloud.Tests.Transport.Congestion;

public class PathMtuTests
{
    [Theory]
    [InlineData(65_507)]
    [InlineData(20_000)]
    [InlineData(8_972)]
    [InlineData(8_868)]
    [InlineData(1_472)]
    [InlineData(1_400)]
    [InlineData(1_372)]
    [InlineData(1_210)]
    [InlineData(1_200)]
    public void Session_discovers_the_path_MTU_within_16_bytes(int size)
    {
        var network = new BottleneckNetwork(1, 1, datagram: 65_507) { PathMtu = size, WritesContinuously = false };
        network.Run(4_000_000);
        Assert.InRange(network.GetSender().DatagramSize, size - 16, size);
        // Lost MTU probes are not counted as packet loss.
        Assert.Equal((0, 0), (network.GetSender().Counters.Lost, network.UnreachableEvents));
        var sent = network.DatagramsSent;
        network.Run(10_000_000);
        Assert.True(
            network.DatagramsSent - sent < 1_000,
            "The session kept sending MTU probes after the search should have finished."
        );
    }

    [Fact]
    public void Session_never_sends_a_datagram_above_the_configured_size()
    {
        var network = new BottleneckNetwork(1, 1, datagram: 5_000) { PathMtu = 8_972 };
        network.Run(300_000);
        Assert.Equal(5_000, network.GetSender().DatagramSize);
        network.PathMtu = 5_000;
        var before = network.GetSender().Counters.Lost;
        network.Run(300_000);
        Assert.Equal(before, network.GetSender().Counters.Lost);
    }

    [Fact]
    public void Lost_MTU_probes_do_not_shrink_the_congestion_window()
    {
        var network = new BottleneckNetwork(1, 1, datagram: 65_507, sendWindow: 256 << 10) { PathMtu = 1_372 };
        Assert.True(network.Run(300_000) > 0.8 * network.Link.BytesPerUs);
        Assert.Equal((256 << 10, 0), (network.GetSender().CongestionWindowBytes, network.GetSender().Counters.Lost));
    }

    [Theory]
    [InlineData(65_507, 1_472, true)]
    [InlineData(65_507, 8_972, true)]
    [InlineData(8_972, 1_200, true)]
    [InlineData(65_507, 1_472, false)]
    public void Session_recovers_within_200_ms_when_the_path_MTU_shrinks(int initialMtu, int reducedMtu, bool busy) =>
        ShrinkPath(initialMtu, reducedMtu, busy, searchesUnderLoad: false);

    [Theory]
    [Trait("Category", "Soak")]
    [InlineData(65_507, 1_472, true)]
    [InlineData(65_507, 8_972, true)]
    [InlineData(8_972, 1_200, true)]
    [InlineData(65_507, 1_472, false)]
    public void Session_finds_a_reduced_path_MTU_under_continuous_load(int initialMtu, int reducedMtu, bool busy) =>
        ShrinkPath(initialMtu, reducedMtu, busy, searchesUnderLoad: true);

    private static void ShrinkPath(int initialMtu, int reducedMtu, bool busy, bool searchesUnderLoad)
    {
        var network = new BottleneckNetwork(1, 1, datagram: 65_507)
        {
            PathMtu = initialMtu,
            WritesContinuously = searchesUnderLoad,
        };
        network.Run(1_900_000);
        network.WritesContinuously = true;
        network.Run(100_000);
        network.WritesContinuously = busy;
        network.Run(100_000);
        network.PathMtu = reducedMtu;
        network.WritesContinuously = true;
        var before = network.DeliveredBytes;
        network.Run(200_000);
        Assert.True(
            network.DeliveredBytes > before + (1 << 20),
            $"Only {network.DeliveredBytes - before} bytes were delivered in 200 ms."
        );
        Assert.Equal((1, 0), (network.BlackHoles, network.UnreachableEvents));
        network.WritesContinuously = searchesUnderLoad;
        network.Run(3_000_000);
        network.WritesContinuously = true;
        Assert.InRange(network.GetSender().DatagramSize, reducedMtu - 16, reducedMtu);
        Assert.True(network.Run(100_000) > 0.8 * network.Link.BytesPerUs);
    }

    [Fact]
    public void Session_does_not_mistake_random_loss_for_an_MTU_black_hole()
    {
        var network = new BottleneckNetwork(1, 1, datagram: 8_972) { LossProbability = 0.05 };
        network.Run(1_000_000);
        Assert.True(network.GetSender().Counters.Lost > 100);
        Assert.Equal((8_972, 0), (network.GetSender().DatagramSize, network.BlackHoles));
    }

    [Fact]
    public void Session_resets_the_MTU_after_a_route_change_and_quickly_rediscovers_it()
    {
        var network = new BottleneckNetwork(1, 1, datagram: 65_507) { PathMtu = 8_972, WritesContinuously = false };
        network.Run(4_000_000);
        network.GetSender().OnPathChanged();
        Assert.Equal(PathMtu.BaseSize, network.GetSender().DatagramSize);
        network.Run(5_000);
        Assert.Equal(8_972, network.GetSender().DatagramSize);
    }

    [Fact]
    public void Session_discovers_an_increased_path_MTU_after_ten_minutes()
    {
        var network = new BottleneckNetwork(1, 1, datagram: 8_972) { PathMtu = 1_472, WritesContinuously = false };
        network.Run(4_000_000);
        network.PathMtu = 8_972;
        network.Run(PathMtu.RaiseAfterUs - 10_000_000);
        Assert.InRange(network.GetSender().DatagramSize, 1_456, 1_472);
        network.Run(11_000_000);
        Assert.Equal(8_972, network.GetSender().DatagramSize);
    }

    [Fact]
    public void Session_falls_back_to_the_base_MTU_after_a_link_failure()
    {
        var network = new BottleneckNetwork(1, 1, datagram: 8_972);
        network.Run(100_000);
        network.LossProbability = 1;
        network.Run(1_000_000);
        Assert.Equal(PathMtu.BaseSize, network.GetSender().DatagramSize);
        (network.LossProbability, network.PathMtu) = (0, 1_472);
        var before = network.DeliveredBytes;
        network.Run(300_000);
        Assert.True(
            network.GetSender().Reachable && network.DeliveredBytes > before + (1 << 20),
            $"The session did not recover. It delivered {network.DeliveredBytes - before} bytes."
        );
    }

    [Fact]
    public void PathMtu_ignores_stale_probe_acknowledgements_and_a_single_lost_probe()
    {
        var mtu = new PathMtu(9_000);
        Assert.Equal(9_000, mtu.ProbeSize);
        mtu.OnProbeSent(9_000);
        Assert.Equal(0, mtu.ProbeSize); // Only one MTU probe may be in flight.
        mtu.OnLost(9_000, isProbe: true, 1);
        Assert.Equal(9_000, mtu.ProbeSize);
        mtu.OnProbeSent(9_000);
        mtu.OnPathChanged();
        mtu.OnAcked(9_000, isProbe: true, 2);
        Assert.Equal(PathMtu.BaseSize, mtu.Size);
        for (var i = 0; i < PathMtu.MaxProbes; i++)
        {
            Assert.Equal(9_000, mtu.ProbeSize);
            mtu.OnProbeSent(9_000);
            mtu.OnLost(9_000, isProbe: true, 3);
        }
        Assert.Equal(8_972, mtu.ProbeSize);
    }

    [Fact]
    public void PathMtu_detects_a_black_hole_only_when_small_datagrams_arrive_and_large_ones_do_not()
    {
        var mtu = new PathMtu(9_000);
        mtu.OnProbeSent(9_000);
        mtu.OnAcked(9_000, isProbe: true, 1);
        for (var i = 0; i < PathMtu.BlackHoleLosses; i++)
        {
            mtu.OnLost(9_000, isProbe: false, 2);
            mtu.OnAcked(9_000, isProbe: false, 2);
            mtu.OnAcked(500, isProbe: false, 2);
        }
        Assert.False(mtu.DetectBlackHole());
        for (var i = 0; i < PathMtu.BlackHoleLosses; i++)
            mtu.OnLost(9_000, isProbe: false, 3);
        // So far, no packet of any size has been acknowledged since the losses began. That indicates a link failure rather than
        // an MTU black hole.
        Assert.False(mtu.DetectBlackHole());
        mtu.OnAcked(500, isProbe: false, 4);
        Assert.True(mtu.DetectBlackHole());
        Assert.Equal((PathMtu.BaseSize, 9_000), (mtu.Size, mtu.ProbeSize));
    }
}
