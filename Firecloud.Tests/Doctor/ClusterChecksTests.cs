using Firecloud.Host.Doctor;
using Firecloud.Protocol.Cluster;
using Xunit;

namespace Firecloud.Tests.Doctor;

public sealed class ClusterChecksTests
{
    private const long Now = 1_700_000_000_000;

    private static readonly NodeStatus Healthy = new()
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
        Members = [CreateMemberStatus(0, "a:1"), CreateMemberStatus(1, "b:1")],
        Counters = new Dictionary<string, long> { ["datagramsDroppedByKernel"] = 0 },
        Store = new StoreStatus("disk", "/data", 1L << 40, false, []),
        ClockMs = Now + 5,
        Version = "1.0",
        MaxKeyBytes = 64,
        MaxValueBytes = 1024,
        MaxTransactionBytes = 4096,
        CachesChecksum = 1,
    };

    public static IEnumerable<object?[]> Problems { get; } =
        new TheoryData<string, NodeStatus?>
        {
            { "The node does not respond to this command", null },
            { "The node belongs to a different cluster (cluster ID c2", Healthy with { Cluster = "c2" } },
            {
                "The node has firecloud.limits.value = 2048 B, but other nodes have firecloud.limits.value = 1024 B",
                Healthy with
                {
                    MaxValueBytes = 2048,
                }
            },
            { "The node has firecloud.limits.key = 65 B, but", Healthy with { MaxKeyBytes = 65 } },
            { "The node has firecloud.limits.transaction = 9 B, but", Healthy with { MaxTransactionBytes = 9 } },
            { "The node has caches with the checksum 2, but", Healthy with { CachesChecksum = 2 } },
            { "The node has version 2.0, but other nodes have version 1.0", Healthy with { Version = "2.0" } },
            {
                "The node is not serving requests (reachable votes: 1, quorum: 2)",
                Healthy with
                {
                    Serving = false,
                    VotesReachable = 1,
                }
            },
            {
                "The kernel dropped incoming datagrams because the UDP receive buffer was full (dropped: 7)",
                Healthy with
                {
                    Counters = new Dictionary<string, long> { ["datagramsDroppedByKernel"] = 7 },
                }
            },
            { "The disk that contains /data is full", Healthy with { Store = new StoreStatus("disk", "/data", 0, true, []) } },
            {
                "The node has a large backlog: 1,000,001 tombstones (threshold: 1,000,000)",
                Healthy with
                {
                    Counters = new Dictionary<string, long> { ["tombstones"] = 1_000_001, ["behind"] = 100_000 },
                }
            },
            { "The in-memory store is full (100 of 100 MiB used)", WithMemoryStore(100) },
            { "The in-memory store is nearly full (91 of 100 MiB used)", WithMemoryStore(91) },
            {
                "The disk that contains /data is nearly full (1 MiB left for new values)",
                Healthy with
                {
                    Store = new StoreStatus("disk", "/data", 1 << 20, false, []) { CapacityBytes = 5 << 20 },
                }
            },
            {
                "Corrupt data was moved aside to /old",
                Healthy with
                {
                    Store = new StoreStatus("disk", "/data", -1, false, ["/old"]),
                }
            },
            {
                "The node does not receive datagrams directly from b:1",
                WithSecondMember(CreateMemberStatus(1, "b:1") with { DirectLinkUp = false })
            },
            {
                "Packet loss from b:1 is 10%",
                WithSecondMember(CreateMemberStatus(1, "b:1") with { Link = new(1, 0, 0, 0, 0, 0) { InboundLossPercent = 10 } })
            },
            { "The node is not voting (state: recovering)", Healthy with { State = "recovering" } },
            { "The node is not voting (state: failed)", Healthy with { State = "failed" } },
            { "The node is not a member", Healthy with { Address = "x:1" } },
            { "A membership change has not completed: adding a member", Healthy with { Change = "adding a member" } },
            {
                "The node found replicas that store different values for the same version (affected keys: 2)",
                Healthy with
                {
                    Counters = new Dictionary<string, long> { ["divergent"] = 2 },
                }
            },
            { "The node's clock is 60 s behind this machine's", Healthy with { ClockMs = Now - 60_000 } },
            { "The node's clock is 60 s ahead of this machine's", Healthy with { ClockMs = Now + 60_010 } },
        };

    [Theory]
    [MemberData(nameof(Problems))]
    internal void ClusterChecks_reports_each_problem_with_a_remedy(string expected, NodeStatus? status)
    {
        var finding = Assert.Single(
            ClusterChecks.FindProblems([
                CreateProbeResult("a:1", Healthy),
                CreateProbeResult("c:1", Healthy),
                CreateProbeResult("b:1", status),
            ])
        );
        Assert.Equal("b:1", finding.Address);
        Assert.StartsWith(expected, finding.Problem, StringComparison.Ordinal);
        Assert.NotEmpty(finding.Remedy);
    }

    [Fact]
    public void ClusterChecks_reports_no_findings_for_a_healthy_cluster() =>
        Assert.Empty(ClusterChecks.FindProblems([CreateProbeResult("a:1", Healthy), CreateProbeResult("b:1", Healthy)]));

    [Fact]
    public void ClusterChecks_distinguishes_a_crashed_member_from_a_local_connectivity_problem()
    {
        var dead = ClusterChecks.FindProblems([
            CreateProbeResult("a:1", WithSecondMember(CreateMemberStatus(1, "b:1") with { Reachable = false })),
            CreateProbeResult("b:1", null),
        ]);
        Assert.StartsWith(
            "Check the end of the node's log, and start the node",
            Assert.Single(dead).Remedy,
            StringComparison.Ordinal
        );
        var blocked = ClusterChecks.FindProblems([CreateProbeResult("a:1", Healthy), CreateProbeResult("b:1", null)]);
        Assert.Contains("reachable from a:1", Assert.Single(blocked).Problem, StringComparison.Ordinal);
    }

    [Fact]
    public void ClusterChecks_reports_a_member_that_responds_but_is_partitioned_from_its_peers()
    {
        var finding = Assert.Single(
            ClusterChecks.FindProblems([
                CreateProbeResult("a:1", WithSecondMember(CreateMemberStatus(1, "b:1") with { Reachable = false })),
                CreateProbeResult("b:1", Healthy),
            ])
        );
        Assert.Equal(
            ("b:1", "The node responds to this command, but is unreachable from a:1."),
            (finding.Address, finding.Problem)
        );
    }

    [Fact]
    public void ClusterChecks_ignores_the_datagrams_lost_in_the_past()
    {
        var status = WithSecondMember(CreateMemberStatus(1, "b:1") with { Link = new(1, 2000, 1000, 0, 0, 0) });
        Assert.Empty(ClusterChecks.FindProblems([CreateProbeResult("a:1", status)]));
    }

    [Fact]
    public void ClusterChecks_does_not_advise_starting_a_replaced_member()
    {
        var stale = Healthy with { Members = [.. Healthy.Members, CreateMemberStatus(2, "old:1") with { Reachable = false }] };
        var findings = ClusterChecks.FindProblems([
            CreateProbeResult("a:1", stale),
            CreateProbeResult("b:1", Healthy with { Epoch = 5 }),
            CreateProbeResult("old:1", null),
        ]);
        Assert.Contains("remove it from --node", Assert.Single(findings).Remedy, StringComparison.Ordinal);
    }

    [Fact]
    public void ClusterSurvey_uses_the_newest_membership_when_the_seed_node_has_a_stale_configuration()
    {
        var stale = Healthy with { Members = [.. Healthy.Members, CreateMemberStatus(2, "removed:1")] };
        var newest = Healthy with { Epoch = 5, Members = [.. Healthy.Members, CreateMemberStatus(2, "added:1")] };
        var survey = ClusterSurvey.FromResults(
            ["a:1"],
            [
                CreateProbeResult("a:1", stale),
                CreateProbeResult("removed:1", null),
                CreateProbeResult("b:1", newest),
                CreateProbeResult("added:1", null),
            ]
        );
        Assert.Equal(["a:1", "b:1", "added:1"], survey.Nodes.Select(n => n.Node));
    }

    [Theory]
    [InlineData("abbc", null)]
    [InlineData("----", null)]
    [InlineData("abca", "No quorum remains if zone 'a' fails, which contains n0:1, n3:1.")]
    [InlineData("-bbb", "No quorum remains if zone 'b' fails, which contains n1:1, n2:1, n3:1.")]
    public void Doctor_reports_a_zone_whose_loss_ends_the_quorum(string zones, string? expected)
    {
        MemberStatus[] members =
        [
            .. Enumerable.Range(0, 4).Select(i => CreateMemberStatus(i, $"n{i}:1") with { Votes = i == 0 ? 2 : 1 }),
        ];
        var statuses = members.Zip(zones, (member, zone) =>
            Healthy with
            {
                Node = member.Node,
                Address = member.Address,
                Members = members,
                Zone = zone == '-' ? null : $"{zone}",
            }
        );

        var findings = ClusterChecks.FindProblems([.. statuses.Select(status => CreateProbeResult(status.Address, status))]);

        Assert.Equal(expected, findings.SingleOrDefault()?.Problem);
    }

    private static NodeProbeResult CreateProbeResult(string node, NodeStatus? status) => new(node, status, Now, Now + 10);

    private static NodeStatus WithMemoryStore(int usedMiB) =>
        Healthy with
        {
            Store = new StoreStatus("memory", null, (100 - usedMiB) << 20, usedMiB == 100, [])
            {
                SizeBytes = usedMiB << 20,
                CapacityBytes = 100 << 20,
                MemoryLimitBytes = 100 << 20,
            },
        };

    private static NodeStatus WithSecondMember(MemberStatus second) => Healthy with { Members = [Healthy.Members[0], second] };

    private static MemberStatus CreateMemberStatus(int node, string address) =>
        new(node, address, 1, node == 0, true, true, false, "direct", true, 0, null);
}
