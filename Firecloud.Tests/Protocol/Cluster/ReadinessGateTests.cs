using Firecloud.Protocol.Cluster;
using Xunit;

namespace Firecloud.Tests.Protocol.Cluster;

public sealed class ReadinessGateTests
{
    [Theory]
    [InlineData("recovering")]
    [InlineData("waiting")]
    [InlineData("failed")]
    public void Serving_node_is_not_ready_unless_it_votes(string state) =>
        Assert.Contains("does not vote", new ReadinessGate().GetObstacle(Status(state, true)), StringComparison.Ordinal);

    [Fact]
    public void Unreachable_member_delays_readiness_only_during_startup()
    {
        var (gate, degraded) = (new ReadinessGate(), Status("voting", false));
        Assert.NotNull(gate.GetObstacle(degraded));
        Assert.Null(gate.GetObstacle(Status("voting", true)));
        Assert.Null(gate.GetObstacle(degraded));
        Assert.Null(new ReadinessGate().GetObstacle(degraded with { UptimeMs = ReadinessGate.ConnectTimeoutMs }));
    }

    private static NodeStatus Status(string state, bool isPeerReachable) =>
        new()
        {
            Node = 0,
            Address = "a:1",
            State = state,
            Epoch = 1,
            Shards = 1,
            VotesReachable = 3,
            VotesNeeded = 3,
            Serving = true,
            Members = [new MemberStatus(1, "b:1", 1, false, isPeerReachable, true, false, null, true, 0, null)],
            Counters = new Dictionary<string, long>(),
        };
}
