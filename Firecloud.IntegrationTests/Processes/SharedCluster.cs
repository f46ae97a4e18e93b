using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Four node processes with in-memory stores, shared by tests that run one after another. A test may leave one node stopped.
/// </summary>
public class SharedCluster : IAsyncLifetime
{
    private ProcessCluster? _cluster;
    private int _keyPrefixes;

    internal ProcessCluster Cluster => _cluster!;

    /// <summary>The TCP ports on which the nodes serve the Redis protocol.</summary>
    internal int[] RespPorts { get; } = FreePorts.Tcp(4);

    public async Task InitializeAsync() => _cluster = await StartAsync();

    public async Task DisposeAsync()
    {
        if (_cluster is not null)
            await _cluster.DisposeAsync();
    }

    /// <summary>Restarts any stopped nodes, waits until every member is able to vote, and returns the cluster.</summary>
    internal async Task<ProcessCluster> HealthyAsync()
    {
        foreach (var node in Enumerable.Range(0, 4).Except(Cluster.RunningNodes).ToArray())
            await Cluster.RestartAsync(node);
        await UntilAllVoteAsync();
        return Cluster;
    }

    /// <summary>Waits until every node serves requests and sees every member as reachable and voting.</summary>
    internal async Task UntilAllVoteAsync()
    {
        for (var node = 0; node < 4; node++)
            await Cluster.UntilAsync(node, s => s.Serving && Settling.AllVote(s));
    }

    /// <summary>Returns a key prefix that no other test has used in this cluster.</summary>
    internal string NewKeyPrefix() => $"test {++_keyPrefixes}/";

    private protected virtual Task<ProcessCluster> StartAsync() => ProcessCluster.StartAsync(respPorts: RespPorts);
}

/// <summary>A shared cluster whose nodes store their records on disk. A test may leave any number of nodes stopped.</summary>
public sealed class SharedDiskCluster : SharedCluster
{
    private protected override Task<ProcessCluster> StartAsync() => ProcessCluster.StartAsync(onDisk: true);
}

/// <summary>The xUnit collection of the test classes that share one <see cref="SharedCluster"/>.</summary>
[CollectionDefinition(nameof(SharedCluster))]
public sealed class SharedClusterTestGroup : ICollectionFixture<SharedCluster>;

/// <summary>The xUnit collection of the test classes that share one <see cref="SharedDiskCluster"/>.</summary>
[CollectionDefinition(nameof(SharedDiskCluster))]
public sealed class SharedDiskClusterTestGroup : ICollectionFixture<SharedDiskCluster>;
