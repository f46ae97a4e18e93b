using Firecloud.Protocol.Cluster;
using Firecloud.Server.Web;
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

    [Theory]
    [InlineData("slow disk", true, false)]
    [InlineData("slow disk", false, true)]
    [InlineData("stalled disk", false, false)]
    public void Unhealthy_node_is_ready_only_if_a_quorum_needs_it_and_its_disk_responds(
        string problem,
        bool isDemoted,
        bool isReady
    )
    {
        var status = Status("voting", true);
        status = status with
        {
            Health = new HealthStatus(problem, "the description", DiskBlockedMs: 0, ClockSkewMs: 0),
            Members = [status.Members[0] with { Node = status.Node, Slow = true, Demoted = isDemoted }],
        };
        Assert.Equal(isReady ? null : "the description", new ReadinessGate().GetObstacle(status));
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Node_with_a_full_disk_is_ready_until_its_reserve_is_exhausted(bool isExhausted)
    {
        var status = Status("voting", true) with { Store = new("disk", "/", 0, Full: true, []) { Exhausted = isExhausted } };
        Assert.Equal(isExhausted, HealthEndpoints.GetReadinessObstacle(status, new ReadinessGate()) is not null);
    }

    [Theory, InlineData(59_999, true), InlineData(60_000, false)]
    public void Node_is_live_until_its_disk_has_been_stalled_for_a_minute(long blockedMs, bool isLive)
    {
        var status = Status("voting", true) with { Health = new HealthStatus(null, null, blockedMs, ClockSkewMs: 0) };
        Assert.Equal(isLive, HealthEndpoints.GetLivenessObstacle(status) is null);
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
