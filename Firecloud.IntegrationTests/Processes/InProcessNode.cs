using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>A single-node cluster that runs in the test process, for tests of the CLI.</summary>
public sealed class InProcessNode : IAsyncLifetime
{
    private InProcessCluster _cluster = null!;

    internal string Address => _cluster.GetEndpoint(0);

    internal FirecloudClient Client { get; private set; } = null!;

    public async Task InitializeAsync()
    {
        _cluster = await InProcessCluster.StartAsync([1]);
        Client = FirecloudClient.For(_cluster.System(0));
    }

    public async Task DisposeAsync()
    {
        await Client.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    /// <summary>Runs a client command against the node.</summary>
    internal Task<ProcessResult> RunAsync(params string[] arguments)
    {
        var info = Command.Host(arguments);
        info.Environment["FIRECLOUD_NODES"] = Address;
        return Command.RunAsync(info);
    }
}
