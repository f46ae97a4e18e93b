using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Cluster;

/// <summary>Tests a cluster that replaces one whose data is gone.</summary>
public sealed class EmptyRestartTests
{
    [Fact]
    public async Task Cluster_that_starts_empty_issues_higher_fencing_tokens_than_its_predecessor()
    {
        string before;
        await using (var old = await InProcessCluster.StartAsync([1, 1, 1]))
        {
            await AcquireAsync(old, 0);
            await old.CrashAsync(0);
            await old.UntilUnreachableAsync(0);
            before = await AcquireAsync(old, 1);
        }

        await using var empty = await InProcessCluster.StartAsync([1]);
        var after = await AcquireAsync(empty, 0);

        Assert.True(string.CompareOrdinal(after, before) > 0, $"The token was {before}, and is now {after}.");
    }

    private static async Task<string> AcquireAsync(InProcessCluster cluster, int node)
    {
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(node));
        await using var held = await client.LockAsync("report");
        return held.FencingToken;
    }
}
