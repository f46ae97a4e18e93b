using Firecloud.Client;
using Firecloud.Tests.Cluster;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>
/// Provides one node with a RESP server and a manual wall clock, together with a remote and an embedded client.
/// </summary>
public sealed class SingleNodeFixture : IAsyncLifetime
{
    internal ManualWallClock Clock { get; } = new();

    internal InProcessCluster Cluster { get; private set; } = null!;

    internal FirecloudClient Remote { get; private set; } = null!;

    internal FirecloudClient Local { get; private set; } = null!;

    public async Task InitializeAsync()
    {
        Cluster = await InProcessCluster.StartWithRespAsync("", "firecloud.limits.value = 1000 B", [1], Clock);
        Remote = await FirecloudClient.ConnectAsync($"{Cluster.GetEndpoint(0)},connectTimeout=20s");
        Local = FirecloudClient.For(Cluster.System(0));
    }

    public async Task DisposeAsync()
    {
        await Remote.DisposeAsync();
        await Local.DisposeAsync();
        await Cluster.DisposeAsync();
    }
}

/// <summary>The test classes that share a <see cref="SingleNodeFixture"/>. Their tests run one at a time.</summary>
[CollectionDefinition(nameof(SingleNode))]
public sealed class SingleNode : ICollectionFixture<SingleNodeFixture>;
