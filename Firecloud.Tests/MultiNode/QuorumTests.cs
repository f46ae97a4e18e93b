using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>
/// Tests that a healthy cluster serves requests and that a cluster without a quorum refuses them. <see cref="MissionTests"/>
/// covers the failures that leave a quorum.
/// </summary>
public sealed class QuorumTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    [Fact]
    public async Task Every_node_reads_a_value_that_any_node_wrote()
    {
        await StartClusterAsync();
        await ExpectServingAsync(0, 1, 2, 3);
    }

    [Theory]
    [InlineData(0, 1)]
    [InlineData(0, 2)]
    [InlineData(0, 3)]
    [InlineData(0, 1, 2)]
    [InlineData(1, 2, 3)]
    public async Task Every_live_node_refuses_requests_promptly_when_crashes_leave_no_quorum(params int[] down)
    {
        await StartClusterAsync();
        await CrashAsync(down);
        await ExpectRefusingAsync(votesReachable: LiveNodes.Sum(node => node == 0 ? 2 : 1), LiveNodes);
    }
}
