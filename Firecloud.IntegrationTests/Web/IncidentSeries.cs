namespace Firecloud.IntegrationTests.Web;

/// <summary>Models the series that Prometheus scrapes from a cluster that is healthy at first and then has some faults.</summary>
/// <remarks>Each cell has four nodes with the votes 2, 1, 1 and 1. Node N is the instance nN and the member mN.</remarks>
/// <param name="cluster">The value of the label firecloud_cluster.</param>
/// <param name="cells">The number of cells.</param>
/// <param name="faults">The faults, separated by spaces. Each has a kind and the digits of its nodes, as in split:23.</param>
internal sealed class IncidentSeries(string cluster, int cells, string faults)
{
    private const int CellSize = 4;
    private const int Quorum = 3;
    private const int HealthySamples = 8;
    private const int FaultySamples = 80;

    /// <summary>Gets the series in the notation of promtool.</summary>
    public IEnumerable<(string Series, string Values)> GetSeries()
    {
        var healthy = new IncidentSeries(cluster, cells, "");
        for (var node = 0; node < cells * CellSize; node++)
        {
            var isScraped = !Has("dead", node) && !Has("unscraped", node);
            yield return (Format("up", node), $"1x{HealthySamples} {(isScraped ? 1 : 0)}x{FaultySamples}");
            foreach (var (before, after) in healthy.GetGauges(node).Zip(GetGauges(node)))
            {
                var later = isScraped ? $"{after.Value}x{FaultySamples}" : "stale";
                yield return (before.Series, $"{before.Value}x{HealthySamples} {later}");
            }
            if (isScraped && GetRefusal(node) is { } error)
            {
                var series = Format("firecloud_operation_duration_seconds_count", node, $"error_type='{error}'");
                yield return (series, $"0x{HealthySamples} 0+10x{FaultySamples}");
            }
        }
    }

    private static int GetVotes(int node) => node % CellSize == 0 ? 2 : 1;

    private static IEnumerable<int> GetMembers(int cell) => Enumerable.Range(cell * CellSize, CellSize);

    private IEnumerable<(string Series, int Value)> GetGauges(int node)
    {
        var cell = node / CellSize;
        var fast = GetVoters(node, cell).Where(member => !Has("slow", member)).ToList();
        var largestPeerVotes = fast.Where(member => member != node).Select(GetVotes).DefaultIfEmpty().Max();
        yield return (
            Format("firecloud_member_index", node, $"firecloud_member='m{node}',firecloud_cell='{cell}'"),
            node % CellSize
        );
        yield return (Format("firecloud_votes_spare", node), fast.Sum(GetVotes) - Quorum - largestPeerVotes);
        yield return Flag("firecloud_serving", ReachesQuorum(node, cell));
        yield return Flag("firecloud_unhealthy", Has("slow", node), "firecloud_problem='slow disk'");
        yield return Flag("firecloud_store_full", Has("full", node));
        yield return Flag("firecloud_store_low", Has("full", node));
        yield return (Format("firecloud_store_free_bytes", node), Has("full", node) ? 0 : 500);
        yield return (Format("firecloud_store_capacity_bytes", node), 1000);
        foreach (var peer in GetMembers(cell).Where(member => member != node))
        {
            var label = $"firecloud_member='m{peer}'";
            var relays = GetGroups("link").Any(ends => Contains(ends, node) && Contains(ends, peer)) ? 1 : 0;
            yield return Flag("firecloud_member_reachable", Reaches(node, peer), label);
            yield return Flag("firecloud_member_voting", GetVoters(node, cell).Contains(peer), label);
            yield return (Format("firecloud_link_relays", node, label), Reaches(node, peer) ? relays : -1);
        }
        // A cluster that has never grown has no metrics of cells.
        foreach (var other in Enumerable.Range(0, cells > 1 ? cells : 0))
        {
            yield return Flag("firecloud_cell_quorum_reachable", ReachesQuorum(node, other), $"firecloud_cell='{other}'");
            yield return (Format("firecloud_cell_shards", node, $"firecloud_cell='{other}'"), 128);
        }

        (string, int) Flag(string name, bool isSet, string labels = "") => (Format(name, node, labels), isSet ? 1 : 0);
    }

    private string? GetRefusal(int node)
    {
        if (Enumerable.Range(0, cells).Any(cell => !ReachesQuorum(node, cell)))
            return "NoQuorum";
        var votesWithSpace = GetVoters(node, node / CellSize).Where(member => !Has("full", member)).Sum(GetVotes);
        return votesWithSpace < Quorum ? "DiskFull" : null;
    }

    private bool ReachesQuorum(int node, int cell) => GetVoters(node, cell).Sum(GetVotes) >= Quorum;

    private IEnumerable<int> GetVoters(int node, int cell) =>
        GetMembers(cell).Where(member => Reaches(node, member) && !Has("recovering", member));

    private bool Reaches(int node, int peer) =>
        !Has("dead", peer) && GetGroups("split").All(side => Contains(side, node) == Contains(side, peer));

    private bool Has(string kind, int node) => GetGroups(kind).Any(group => Contains(group, node));

    private static bool Contains(string group, int node) => group.Contains((char)('0' + node), StringComparison.Ordinal);

    private IEnumerable<string> GetGroups(string kind) =>
        faults.Split(' ').Select(fault => fault.Split(':')).Where(parts => parts[0] == kind).Select(parts => parts[1]);

    private string Format(string name, int node, string labels = "") =>
        $"{name}{{job='firecloud',firecloud_cluster='{cluster}',instance='n{node}',{labels}}}";
}
