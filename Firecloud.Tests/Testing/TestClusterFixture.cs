using Firecloud.Client;
using Firecloud.Testing;
using Xunit;

namespace Firecloud.Tests.Testing;

/// <summary>A single-node test cluster, and a second client that connects as an application under test does.</summary>
public sealed class TestClusterFixture : IAsyncLifetime
{
    public FirecloudTestCluster Cluster { get; private set; } = null!;

    public FirecloudClient Application { get; private set; } = null!;

    public async Task InitializeAsync()
    {
        Cluster = await FirecloudTestCluster.StartAsync();
        Application = await FirecloudClient.ConnectAsync(Cluster.ConnectionString);
    }

    public async Task DisposeAsync()
    {
        await Application.DisposeAsync();
        await Cluster.DisposeAsync();
    }
}
