using Firecloud.Client;
using Firecloud.Testing;
using Firecloud.TestSupport.Clients;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Provides the test cluster that users have, with a second client and a Redis connection.</summary>
public sealed class TestClusterFixture : IAsyncLifetime
{
    private int _redisPort;

    internal FirecloudTestCluster Cluster { get; private set; } = null!;

    internal FirecloudClient Other { get; private set; } = null!;

    public async Task InitializeAsync()
    {
        Cluster = await FirecloudTestCluster.StartAsync();
        Other = await FirecloudClient.ConnectAsync(Cluster.ConnectionString);
        _redisPort = System.Net.IPEndPoint.Parse(await Cluster.StartRedisAsync()).Port;
    }

    public async Task DisposeAsync()
    {
        await Other.DisposeAsync();
        await Cluster.DisposeAsync();
    }

    internal Task<RespReply> RedisAsync(params string[] command) => RespClient.ExecuteOnceAsync(_redisPort, command);
}

/// <summary>The test classes that share a <see cref="TestClusterFixture"/>. Their tests run one at a time.</summary>
[CollectionDefinition(nameof(SharedTestCluster))]
public sealed class SharedTestCluster : ICollectionFixture<TestClusterFixture>;
