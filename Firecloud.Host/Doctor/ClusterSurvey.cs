using System.Text.Json;
using Firecloud.Client;
using Firecloud.Common.Addresses;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;

namespace Firecloud.Host.Doctor;

/// <summary>The statuses of all members of a cluster, discovered from the member lists of the specified nodes.</summary>
/// <param name="Nodes">
/// The status result of each member, ordered by cell and member. Nodes that the user specified but that are not members come
/// last.
/// </param>
/// <param name="Members">The newest member list of the specified nodes' cell. The list is empty if no node responded.</param>
internal sealed record ClusterSurvey(IReadOnlyList<NodeProbeResult> Nodes, IReadOnlyList<MemberStatus> Members)
{
    // Limits the number of nodes that a survey discovers. A limit is needed because stale nodes and nodes of other clusters can
    // keep adding addresses that are not current members.
    private const int MaxDiscoveredNodes = 64;

    private static readonly StringComparer AddressComparer = StringComparer.OrdinalIgnoreCase;

    /// <summary>Gets the default timeout for the status request to one node.</summary>
    public static TimeSpan DefaultTimeout { get; } = TimeSpan.FromSeconds(2);

    /// <summary>Gets the status from which <see cref="Members"/> was taken, or null if no node responded.</summary>
    public NodeStatus? Newest { get; init; }

    /// <summary>Gets an overview of the cluster's cells, or null if no cell was ever added or the survey ended early.</summary>
    public CellOverview? Cells { get; init; }

    /// <summary>Gets the statuses of the nodes that responded.</summary>
    public IEnumerable<NodeStatus> Statuses => Nodes.Select(n => n.Status).OfType<NodeStatus>();

    /// <summary>Requests the status of the specified nodes and, concurrently, of the members of all cells.</summary>
    /// <param name="client">The client that sends the status requests.</param>
    /// <param name="seeds">The addresses of the nodes to query first.</param>
    /// <param name="timeout">The timeout for the status request to one node.</param>
    /// <param name="isSufficient">
    /// An optional predicate that ends the survey early. As soon as a status satisfies the predicate, the survey returns without
    /// waiting for the remaining nodes.
    /// </param>
    /// <param name="cancellationToken">A token that cancels the status requests.</param>
    public static Task<ClusterSurvey> RunAsync(
        FirecloudClient client,
        IReadOnlyList<string> seeds,
        TimeSpan timeout,
        Func<NodeStatus, bool>? isSufficient,
        CancellationToken cancellationToken
    ) => RunAsync(client, seeds, timeout, isSufficient, includesOtherCells: true, cancellationToken);

    /// <summary>
    /// Runs a survey. If <paramref name="includesOtherCells"/> is false, only the cells of the seed nodes are queried, and the
    /// members of other cells are listed as not responding.
    /// </summary>
    public static async Task<ClusterSurvey> RunAsync(
        FirecloudClient client,
        IReadOnlyList<string> seeds,
        TimeSpan timeout,
        Func<NodeStatus, bool>? isSufficient,
        bool includesOtherCells,
        CancellationToken cancellationToken
    )
    {
        var requested = new HashSet<string>(AddressComparer);
        var pending = seeds.Where(requested.Add).Select(node => ProbeAsync(client, node, timeout)).ToList();
        var results = new List<NodeProbeResult>();
        var ownAddresses = new Dictionary<string, string>(AddressComparer);
        while (pending.Count > 0)
        {
            var next = await Task.WhenAny(pending).WaitAsync(cancellationToken);
            pending.Remove(next);
            var result = await next;
            if (result.Status is not { } status)
            {
                if (!results.Exists(r => AddressComparer.Equals(r.Node, result.Node)))
                    results.Add(result);
                continue;
            }
            // List the node once and under its own address, even if it was specified by an alias or a forwarded port.
            ownAddresses[result.Node] = status.Address;
            requested.Add(status.Address);
            results.RemoveAll(r => AddressComparer.Equals(r.Node, status.Address));
            results.Add(result with { Node = status.Address });
            if (isSufficient?.Invoke(status) == true)
                return new ClusterSurvey(results, status.Members);
            string[] listed = includesOtherCells ? [.. CellOverview.GetListedMembers(status)] : [];
            if (requested.Count >= seeds.Count + listed.Length + MaxDiscoveredNodes)
                continue;
            var discovered = status.Members.Select(m => m.Address).Concat(listed).Where(requested.Add);
            pending.AddRange(discovered.Select(node => ProbeAsync(client, node, timeout)));
        }
        return FromResults([.. seeds.Select(seed => ownAddresses.GetValueOrDefault(seed, seed))], results);
    }

    /// <summary>
    /// Builds a survey from status results. The survey covers the seed nodes and the current members, and omits former members
    /// that appear only in outdated member lists.
    /// </summary>
    /// <param name="seeds">The addresses of the nodes that were queried first.</param>
    /// <param name="results">The results for all addresses that were contacted.</param>
    public static ClusterSurvey FromResults(IReadOnlyList<string> seeds, IReadOnlyList<NodeProbeResult> results)
    {
        var cluster = results
            .Where(r => r.Status is not null)
            .OrderBy(r => r.Node, AddressComparer)
            .GroupBy(r => r.Status!.Cluster)
            .MaxBy(g => (g.Key is not null, g.Count(r => seeds.Contains(r.Node, AddressComparer)), g.Count()));
        var newest = cluster?.Select(r => r.Status!).MaxBy(s => (s.Epoch, s.Revision, s.ScaleOut is { HasGrown: true }));
        var members = newest?.Members ?? [];
        var cells = newest?.ScaleOut is null ? null : CellOverview.Create(newest, results);
        if (cells is { Reference: { ScaleOut.HasGrown: false, SuspensionReason: null }, Cells: [{ Diagnosis: null }] })
            cells = null;
        var listed = cells?.Cells.SelectMany(cell => cell.Status.Members) ?? [];
        var addresses = listed.Concat(members.Select(m => m.Address)).Concat(seeds).Distinct(AddressComparer);
        return new ClusterSurvey([.. addresses.Select(a => NodeProbeResult.Find(results, a))], members)
        {
            Newest = newest,
            Cells = cells,
        };
    }

    /// <summary>Returns a copy of the survey without the nodes that are both unresponsive and known not to be members.</summary>
    public ClusterSurvey WithoutFormerMembers()
    {
        var listed = Cells?.Cells.SelectMany(cell => cell.Status.Members) ?? [];
        var members = listed.Concat(Members.Select(m => m.Address)).ToHashSet(AddressComparer);
        return members.Count == 0
            ? this
            : this with
            {
                Nodes = [.. Nodes.Where(n => n.Status is not null || members.Contains(n.Node))],
            };
    }

    public static async Task<NodeProbeResult> ProbeAsync(FirecloudClient client, string node, TimeSpan timeout)
    {
        var sentMs = client.Time.UnixMs();
        try
        {
            var status = HostPort.ParseOrGetError(node, out _, out _) is null ? await client.StatusAsync(node, timeout) : null;
            return new NodeProbeResult(node, status, sentMs, client.Time.UnixMs());
        }
        catch (Exception e) when (e is FirecloudException or JsonException)
        {
            return new NodeProbeResult(node, null, sentMs, client.Time.UnixMs());
        }
    }
}
