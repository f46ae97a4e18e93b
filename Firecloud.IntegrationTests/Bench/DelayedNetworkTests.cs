using Firecloud.Bench.Latency;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

/// <summary>Tests the network that delays the packets between the members of a benchmarked store.</summary>
[Trait("Category", "Extended")]
public sealed class DelayedNetworkTests
{
    [ConditionalFact(Needs.NetworkNamespaces, Needs.TunDevice)]
    public async Task DelayedNetwork_delays_every_link_between_members_by_the_current_round_trip_time()
    {
        await using var network = await DelayedNetwork.CreateAsync(3, TimeSpan.FromMilliseconds(20));
        // A busy machine can only lengthen a round trip, so the shortest one is compared.
        foreach (var (from, to) in new[] { (0, 1), (1, 2), (2, 0) })
            Assert.InRange((await network.MeasureRoundTripAsync(from, to)).Low, 20, 39);
        network.SetRoundTrip(TimeSpan.FromMilliseconds(1));
        Assert.InRange((await network.MeasureRoundTripAsync(0, 1)).Low, 1, 19);
    }
}
