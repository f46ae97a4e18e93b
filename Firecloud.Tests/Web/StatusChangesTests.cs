using Firecloud.Protocol.Cluster;
using Firecloud.Server.Web;
using Xunit;

namespace Firecloud.Tests.Web;

public sealed class StatusChangesTests
{
    private static readonly NodeStatus Healthy = new()
    {
        Node = 0,
        Address = "a:1",
        State = "voting",
        Epoch = 1,
        Shards = 1,
        VotesReachable = 3,
        VotesNeeded = 2,
        Serving = true,
        Members = [CreateMember(0, "a:1", null, master: true), CreateMember(1, "b:1"), CreateMember(2, "c:1")],
        Counters = new Dictionary<string, long>(),
        UptimeMs = 100,
    };

    public static IEnumerable<object?[]> Changes { get; } =
        new TheoryData<string, NodeStatus?>
        {
            { "The node stopped responding.!", null },
            { "", Healthy with { UptimeMs = 200 } },
            { "The node restarted.", Healthy with { UptimeMs = 50 } },
            {
                "The node is not serving requests (reachable votes: 1, quorum: 2).!",
                Healthy with
                {
                    Serving = false,
                    VotesReachable = 1,
                }
            },
            {
                "The node is recovering its state from the other members. The node is serving requests.",
                Healthy with
                {
                    State = "recovering",
                }
            },
            { "b:1 became unreachable.!", WithSecondMember(CreateMember(1, "b:1") with { Reachable = false }) },
            { "Traffic to b:1 is relayed via c:1.!", WithSecondMember(CreateMember(1, "b:1", "via c:1")) },
            { "d:1 joined the cluster. b:1 was removed from the cluster.", WithSecondMember(CreateMember(1, "d:1")) },
            { "replacing", Healthy with { Change = "replacing" } },
            {
                "The store is full, so the node cannot accept new values.!",
                Healthy with
                {
                    Store = new StoreStatus("disk", "/", 0, Full: true, []),
                }
            },
        };

    [Theory]
    [MemberData(nameof(Changes))]
    internal void StatusChanges_describes_each_change_from_a_healthy_status(string expected, NodeStatus? after) =>
        Assert.Equal(expected, DescribeChanges(Healthy, after));

    [Fact]
    public void StatusChanges_reports_the_return_to_a_healthy_status()
    {
        Assert.Equal("The node started responding. The node is serving requests.", DescribeChanges(null, Healthy));
        Assert.Equal("", DescribeChanges(null, null));
        Assert.Equal(
            "b:1 became reachable.",
            DescribeChanges(WithSecondMember(CreateMember(1, "b:1") with { Reachable = false }), Healthy)
        );
        Assert.Equal(
            "The direct link to b:1 was restored.",
            DescribeChanges(WithSecondMember(CreateMember(1, "b:1", "via c:1")), Healthy)
        );
        Assert.Equal("The membership change ended.", DescribeChanges(Healthy with { Change = "x" }, Healthy));
        Assert.Equal(
            "a:1 became the master.",
            DescribeChanges(Healthy with { Members = [CreateMember(0, "a:1", null), .. Healthy.Members.Skip(1)] }, Healthy)
        );
    }

    // Joins the messages for all status changes into one string and marks each warning with a trailing exclamation mark.
    private static string DescribeChanges(NodeStatus? before, NodeStatus? after) =>
        string.Join(' ', StatusChanges.Describe(before, after).Select(c => c.IsWarning ? $"{c.Text}!" : c.Text));

    private static NodeStatus WithSecondMember(MemberStatus second) =>
        Healthy with
        {
            Members = [Healthy.Members[0], second, Healthy.Members[2]],
        };

    private static MemberStatus CreateMember(int node, string address, string? route = "direct", bool master = false) =>
        new(node, address, 1, master, true, true, false, route, true, 0, null);
}
