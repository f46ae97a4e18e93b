using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Tests the legacy command-line syntax <c>Firecloud.Host INDEX host:port host:port host:port host:port</c>.</summary>
[Trait("Category", "Extended")]
public sealed class LegacyArgumentsTests
{
    [Fact]
    public async Task Legacy_arguments_select_the_lowest_address_as_master_regardless_of_argument_order()
    {
        await using var cluster = await ProcessCluster.StartWithLegacyArgumentsAsync(2, 3, 0, 1);
        for (var node = 0; node < 4; node++)
        {
            var status = await cluster.StatusAsync(node);
            Assert.Equal([1, 1, 2, 1], status.Members.Select(m => m.Votes));
            Assert.Equal([false, false, true, false], status.Members.Select(m => m.Master));
        }
        await cluster.PutAtAsync(0, "key", "value");
        await cluster.AssertAtAsync(3, "key", "value");
    }
}
