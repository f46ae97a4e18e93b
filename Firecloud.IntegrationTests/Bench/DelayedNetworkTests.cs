using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

/// <summary>Tests the network that delays the packets between the members of a benchmarked store.</summary>
[Trait("Category", "Extended")]
public sealed class DelayedNetworkTests
{
    [ConditionalFact(Needs.NetworkNamespaces, Needs.TunDevice, Needs.Gcc)]
    public async Task DelayedNetwork_delays_every_link_between_members_by_the_current_round_trip_time()
    {
        await using var network = await DelayedNetwork.CreateAsync(3, WithRoundTrip(20));
        // A busy machine can only lengthen a round trip, so the shortest one is compared.
        foreach (var (from, to) in new[] { (0, 1), (1, 2), (2, 0) })
            Assert.InRange((await network.MeasureRoundTripAsync(from, to)).Min(), 20, 39);
        network.SetProfile(WithRoundTrip(1));
        Assert.InRange((await network.MeasureRoundTripAsync(0, 1)).Min(), 1, 19);
        network.SetExtraDelay(2, TimeSpan.FromMilliseconds(10));
        Assert.InRange((await network.MeasureRoundTripAsync(0, 2)).Min(), 21, 40);
    }

    [ConditionalFact(Needs.NetworkNamespaces, Needs.Gcc)]
    public async Task DelayedDisks_delay_the_syncs_of_a_process()
    {
        using var directory = new WorkDirectory();
        var disks = await DelayedDisks.CreateAsync(directory.Path, members: 1);
        disks.SetSyncDelay(0, TimeSpan.FromMilliseconds(300));
        var clock = System.Diagnostics.Stopwatch.StartNew();

        var result = await Command.RunAsync(disks.Wrap(0, Command.Program("sync", directory.Path)));

        Assert.Equal((0, ""), (result.ExitCode, result.Errors));
        Assert.True(clock.ElapsedMilliseconds >= 300);
    }

    private static DeploymentProfile WithRoundTrip(int ms) =>
        DeploymentProfile.Local with
        {
            RoundTrip = TimeSpan.FromMilliseconds(ms),
        };
}
