using Firecloud.Host.Web;
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Web;

public sealed class StatusChangesTests
{
    private static readonly NodeStatus Well = new()
    {
        Node = 0,
        Address = "a:1",
        State = "voting",
        Epoch = 1,
        Shards = 1,
        VotesReachable = 3,
        VotesNeeded = 2,
        Serving = true,
        Members = [Member(0, "a:1", null, master: true), Member(1, "b:1"), Member(2, "c:1")],
        Counters = new Dictionary<string, long>(),
        UptimeMs = 100,
    };

    public static TheoryData<string, NodeStatus?> Changes { get; } =
        new()
        {
            { "The node stopped responding.!", null },
            { "", Well with { UptimeMs = 200 } },
            { "The node restarted.", Well with { UptimeMs = 50 } },
            { "The node is not serving requests (reachable votes: 1, quorum: 2).!", Well with { Serving = false, VotesReachable = 1 } },
            { "The node is recovering its state from the other members. The node is serving requests.", Well with { State = "recovering" } },
            { "b:1 became unreachable.!", With(Member(1, "b:1") with { Reachable = false }) },
            { "Traffic to b:1 is relayed via c:1.!", With(Member(1, "b:1", "via c:1")) },
            { "d:1 joined the cluster. b:1 was removed from the cluster.", With(Member(1, "d:1")) },
            { "replacing", Well with { Change = "replacing" } },
            { "The disk is full, so the node cannot store new values.!", Well with { Store = new StoreStatus("disk", "/", 0, Full: true, []) } },
        };

    [Theory]
    [MemberData(nameof(Changes))]
    public void A_change_is_a_sentence(string expected, NodeStatus? after) => Assert.Equal(expected, Between(Well, after));

    [Fact]
    public void What_ends_is_told_too()
    {
        Assert.Equal("The node started responding. The node is serving requests.", Between(null, Well));
        Assert.Equal("", Between(null, null));
        Assert.Equal("b:1 became reachable.", Between(With(Member(1, "b:1") with { Reachable = false }), Well));
        Assert.Equal("The direct link to b:1 was restored.", Between(With(Member(1, "b:1", "via c:1")), Well));
        Assert.Equal("The membership change ended.", Between(Well with { Change = "x" }, Well));
        Assert.Equal(
            "a:1 became the master.",
            Between(Well with { Members = [Member(0, "a:1", null), .. Well.Members.Skip(1)] }, Well)
        );
    }

    // Joins the messages for all status changes into one string and marks each warning with a trailing exclamation mark.
    private static string Between(NodeStatus? before, NodeStatus? after) =>
        string.Join(' ', StatusChanges.Between(before, after).Select(c => c.IsBad ? $"{c.Text}!" : c.Text));

    private static NodeStatus With(MemberStatus second) => Well with { Members = [Well.Members[0], second, Well.Members[2]] };

    private static MemberStatus Member(int node, string address, string? route = "direct", bool master = false) =>
        new(node, address, 1, master, true, true, false, route, true, 0, null);
}
