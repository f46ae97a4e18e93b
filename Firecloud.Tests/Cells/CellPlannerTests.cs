using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Xunit;

namespace Firecloud.Tests.Cells;

public sealed class CellPlannerTests
{
    private const long MiB = 1 << 20;

    [Fact]
    public void PlanAddition_avoids_a_critical_zone_whenever_any_selection_does()
    {
        // Six spares in every assignment to three zones or to no zone ('-').
        for (var code = 0; code < 1 << 12; code++)
        {
            var spares = CreateSpares(string.Concat(Enumerable.Range(0, 6).Select(i => "abc-"[(code >> (2 * i)) & 3])));
            var isPossible = spares.Any(master =>
                spares
                    .Where(spare => spare != master && (spare.Zone is null || spare.Zone != master.Zone))
                    .GroupBy(spare => spare.Zone ?? spare.Address)
                    .Sum(zone => Math.Min(2, zone.Count())) >= 3
            );

            var plan = CellPlanner.PlanAddition([CreateCell(0, 256)], spares, [], isForced: false);

            Assert.Equal(isPossible, plan.Refusal is null);
            Assert.Equal(isPossible ? 4 : 0, plan.Members.Distinct().Count());
            var zones = plan.Members.Select(member => spares.Single(spare => spare.Address == member).Zone);
            Assert.Null(Zones.FindCriticalZone([.. zones.Zip(CellChange.NewCellVotes)]));
        }
    }

    [Theory]
    [InlineData("a", "s2:1")]
    [InlineData("b", "s0:1")]
    public void PlanAddition_places_the_master_in_a_zone_without_a_master(string existingZone, string master)
    {
        InventoryNode[] inventory = [new("c0m0:1", existingZone, false, true, null), .. CreateSpares("aabbcc")];

        Assert.Equal(master, CellPlanner.PlanAddition([CreateCell(0, 256)], inventory, [], isForced: false).Members[0]);
    }

    [Fact]
    public void PlanAddition_prefers_different_machines()
    {
        var spares = "x:1 x:2 y:1 y:2 z:1 w:1".Split(' ').Select(address => new InventoryNode(address, null, true, true, null));

        Assert.Equal(
            ["w:1", "x:1", "y:1", "z:1"],
            CellPlanner.PlanAddition([CreateCell(0, 256)], [.. spares], [], false).Members
        );
    }

    [Theory]
    [InlineData("abc", "", "A cell needs 4 reachable spares, but the cluster has 3.")]
    [InlineData("aabb", "", "Zone 'a' would hold a quorum")]
    [InlineData("aabc", "s0:1 s1:1 s2:1 s3:1", "Zone 'a' would hold a quorum")]
    [InlineData("abcd", "s0:1 s1:1 s2:1", "A cell needs 4 different spares")]
    [InlineData("abcd", "s0:1 s1:1 s2:1 S2:1", "A cell needs 4 different spares")]
    [InlineData("abcd", "s0:1 s1:1 s2:1 c0m1:1", "c0m1:1 is already a member of cell 0.")]
    [InlineData("abcd", "s0:1 s1:1 s2:1 down:1", "down:1 is not a reachable spare.")]
    public void PlanAddition_refuses_with_the_reason(string zones, string requested, string reason)
    {
        InventoryNode[] unusable = [new("down:1", null, true, false, null), new("c0m1:1", null, true, true, null)];
        var named = requested.Split(' ', StringSplitOptions.RemoveEmptyEntries);

        var plan = CellPlanner.PlanAddition([CreateCell(0, 256)], [.. CreateSpares(zones), .. unusable], named, isForced: false);

        Assert.StartsWith(reason, plan.Refusal, StringComparison.Ordinal);
        Assert.Empty(plan.Members);
    }

    [Fact]
    public void PlanAddition_keeps_the_order_of_named_spares_and_accepts_a_critical_zone_when_forced()
    {
        string[] named = ["s4:1", "s0:1", "s2:1", "s1:1"];

        Assert.Equal(named, CellPlanner.PlanAddition([CreateCell(0, 256)], CreateSpares("aaaaa"), named, isForced: true).Members);
    }

    [Fact]
    public void PlanAddition_uses_only_spares_with_free_space_for_twice_their_share()
    {
        CellUsage[] cells = [CreateCell(0, 256, sizeBytes: 1000 * MiB)];
        var spares = CreateSpares("-----", freeBytes: 1000 * MiB);
        spares[0] = spares[0] with { FreeDiskBytes = 999 * MiB };

        Assert.Equal(["s1:1", "s2:1", "s3:1", "s4:1"], CellPlanner.PlanAddition(cells, spares, [], isForced: false).Members);
        var refusal = CellPlanner.PlanAddition(cells, spares[..4], [], isForced: true).Refusal;
        Assert.Matches("needs 1000 MiB .* s0:1 has 999 MiB", refusal);
    }

    [Theory]
    [InlineData(128, null)]
    [InlineData(-1, null)]
    [InlineData(127, "Cell 2 cannot store its share of cell 1. Each member needs 128 MiB")]
    public void CheckRemoval_refuses_only_when_a_remaining_member_has_too_little_space(long freeMiB, string? reason)
    {
        CellUsage[] cells =
        [
            CreateCell(0, 128, 128 * MiB, 0),
            CreateCell(1, 64, 64 * MiB, 0),
            CreateCell(2, 64, 64 * MiB, freeMiB * MiB),
        ];

        Assert.Equal(reason, CellPlanner.CheckRemoval(cells, removed: 1)?[..(reason?.Length ?? 1)]);
    }

    private static InventoryNode[] CreateSpares(string zones, long? freeBytes = null) =>
        [.. zones.Select((zone, i) => new InventoryNode($"s{i}:1", zone == '-' ? null : $"{zone}", true, true, freeBytes))];

    private static CellUsage CreateCell(int id, int shards, long sizeBytes = 0, long freeBytes = -1)
    {
        string[] members = [.. Enumerable.Range(0, 4).Select(member => $"c{id}m{member}:1")];
        var store = new StoreStatus("disk", "/data", freeBytes, false, []) { SizeBytes = sizeBytes };
        return new(new CellStatus(id, "active", members, [2, 1, 1, 1], members, shards, 0, 0), [(members[0], store)]);
    }
}
