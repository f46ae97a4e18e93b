using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

[Trait("Category", "Extended")]
public sealed class StalledDiskTests
{
    [ConditionalFact(Needs.NetworkNamespaces, Needs.Gcc)]
    public async Task Idle_master_with_hung_syncs_is_reported_and_demoted_until_its_disk_returns()
    {
        using var directory = new WorkDirectory();
        var disks = await DelayedDisks.CreateAsync(directory.Path, members: 4);
        await using var cluster = await ProcessCluster.StartAsync(
            new ProcessClusterOptions { OnDisk = true, WrapCommand = disks.Wrap }
        );

        disks.SetSyncDelay(0, DelayedDisks.Hung);
        await cluster.UntilAsync(1, status =>
            status.Members[0] is { HealthProblem: "stalled disk", Demoted: true } && status.GetSpareVotes() < 0
        );
        var report = await cluster.RunAsync("status");
        Assert.Equal(1, report.ExitCode);
        Assert.Contains("disk is stalled", report.Output + report.Errors, StringComparison.Ordinal);
        await cluster.PutAtAsync(0, "key", "written during the stall");

        await cluster.Node(1).KillAsync();
        await cluster.UntilAsync(2, status => status is { Serving: false, VotesReachable: 2 });

        disks.SetSyncDelay(0, TimeSpan.Zero);
        await cluster.UntilAsync(2, status => status.Serving);
        await cluster.AssertAtAsync(2, "key", "written during the stall");
    }
}
