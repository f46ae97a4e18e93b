using Firecloud.Host.Doctor;
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Doctor;

public sealed class ClusterChecksTests
{
    private const long Now = 1_700_000_000_000;

    private static readonly NodeStatus Well = new()
    {
        Node = 0,
        Address = "a:1",
        State = "voting",
        Cluster = "c1",
        Epoch = 1,
        Shards = 1,
        VotesReachable = 3,
        VotesNeeded = 2,
        Serving = true,
        Members = [Member(0, "a:1"), Member(1, "b:1")],
        Counters = new Dictionary<string, long> { ["datagramsDroppedByKernel"] = 0 },
        Store = new StoreStatus("disk", "/data", 1L << 40, false, []),
        ClockMs = Now + 5,
        Version = "1.0",
        MaxKeyBytes = 64,
        MaxValueBytes = 1024,
    };

    public static TheoryData<string, NodeStatus?> Mistakes { get; } =
        new()
        {
            { "The node is not responding.", null },
            { "The node belongs to a different cluster (cluster ID c2", Well with { Cluster = "c2" } },
            { "The node has limits of 64 bytes per key and 2048 bytes per value, but other nodes have limits of 64 bytes per key and", Well with { MaxValueBytes = 2048 } },
            { "The node has version 2.0, but other nodes have version 1.0", Well with { Version = "2.0" } },
            { "The node is not serving requests (reachable votes: 1, quorum: 2)", Well with { Serving = false, VotesReachable = 1 } },
            {
                "The kernel dropped incoming datagrams because the UDP receive buffer was full (dropped: 7)",
                Well with
                {
                    Counters = new Dictionary<string, long> { ["datagramsDroppedByKernel"] = 7 },
                }
            },
            { "The disk that contains /data is full", Well with { Store = new StoreStatus("disk", "/data", 0, true, []) } },
            { "The disk that contains /data has only 1 MiB of free space", Well with { Store = new StoreStatus("disk", "/data", 1 << 20, false, []) } },
            { "Corrupt data was moved aside to /old", Well with { Store = new StoreStatus("disk", "/data", -1, false, ["/old"]) } },
            { "The node does not receive datagrams directly from b:1", With(Member(1, "b:1") with { Heard = false }) },
            {
                "Packet loss to b:1 is 10%",
                With(Member(1, "b:1") with { Link = new LinkStatus(1, 2000, 200, 0, 0, 0) })
            },
            { "The node is not voting (state: recovering)", Well with { State = "recovering" } },
            { "The node is not voting (state: failed)", Well with { State = "failed" } },
            { "The node is not a member", Well with { Address = "x:1" } },
            { "A membership change has not completed: adding a member", Well with { Change = "adding a member" } },
            { "The node found replicas that store different values for the same version (affected keys: 2)", Well with { Counters = new Dictionary<string, long> { ["divergent"] = 2 } } },
            { "The node's clock is 60 s behind this machine's", Well with { ClockMs = Now - 60_000 } },
            { "The node's clock is 60 s ahead of this machine's", Well with { ClockMs = Now + 60_010 } },
        };

    [Theory]
    [MemberData(nameof(Mistakes))]
    public void Each_mistake_is_found_and_has_a_remedy(string expected, NodeStatus? status)
    {
        var finding = Assert.Single(ClusterChecks.Find([Asked("a:1", Well), Asked("c:1", Well), Asked("b:1", status)]));
        Assert.Equal("b:1", finding.Where);
        Assert.StartsWith(expected, finding.What, StringComparison.Ordinal);
        Assert.NotEmpty(finding.Remedy);
    }

    [Fact]
    public void Where_nothing_is_wrong_nothing_is_found() =>
        Assert.Empty(ClusterChecks.Find([Asked("a:1", Well), Asked("b:1", Well)]));

    [Fact]
    public void Find_distinguishes_a_dead_member_from_one_that_only_this_machine_cannot_reach()
    {
        var dead = ClusterChecks.Find([Asked("a:1", With(Member(1, "b:1") with { Reachable = false })), Asked("b:1", null)]);
        Assert.StartsWith("Check the end of the node's log, and start the node", Assert.Single(dead).Remedy, StringComparison.Ordinal);
        var blocked = ClusterChecks.Find([Asked("a:1", Well), Asked("b:1", null)]);
        Assert.Contains("reachable from a:1", Assert.Single(blocked).What, StringComparison.Ordinal);
    }

    [Fact]
    public void Find_reports_a_member_that_responds_but_is_partitioned_from_its_peers()
    {
        var finding = Assert.Single(
            ClusterChecks.Find([Asked("a:1", With(Member(1, "b:1") with { Reachable = false })), Asked("b:1", Well)])
        );
        Assert.Equal(("b:1", "The node responds to this command, but is unreachable from a:1."), (finding.Where, finding.What));
    }

    [Fact]
    public void Survey_uses_the_newest_membership_when_the_named_node_is_stale()
    {
        var stale = Well with { Members = [.. Well.Members, Member(2, "removed:1")] };
        var newest = Well with { Epoch = 5, Members = [.. Well.Members, Member(2, "added:1")] };
        var survey = ClusterSurvey.From(
            ["a:1"],
            [Asked("a:1", stale), Asked("removed:1", null), Asked("b:1", newest), Asked("added:1", null)]
        );
        Assert.Equal(["a:1", "b:1", "added:1"], survey.Nodes.Select(n => n.Node));
    }

    private static Examined Asked(string node, NodeStatus? status) => new(node, status, Now, Now + 10);

    private static NodeStatus With(MemberStatus second) => Well with { Members = [Well.Members[0], second] };

    private static MemberStatus Member(int node, string address) =>
        new(node, address, 1, node == 0, true, true, false, "direct", true, 0, null);
}
