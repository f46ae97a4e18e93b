using Firecloud.Client;
using Firecloud.Client.Connections;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Host.Backup;

/// <summary>The cluster configuration and size limits that backup and restore operations need.</summary>
/// <param name="Configuration">The members and votes of one cell, the shard count, and the cluster map.</param>
/// <param name="Limits">The maximum key and value sizes.</param>
/// <param name="ClusterId">The ID of the cluster, or 0 if the node has not joined one yet.</param>
internal sealed record ClusterView(Configuration Configuration, SizeLimits Limits, ulong ClusterId)
{
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(5);

    // How long to keep waiting for the other nodes after the first node has responded.
    private static readonly TimeSpan GracePeriod = TimeSpan.FromMilliseconds(200);

    /// <summary>Gets the ID that the cell got at its latest bootstrap, or 0 if the node has not joined it yet.</summary>
    public ulong BootstrapId { get; private init; }

    private bool IsPreferred { get; init; }

    // The client's rights at each responding node. They differ while an operator is changing the users.
    private ClientRights[] Rights { get; init; } = [];

    /// <summary>Gets a value indicating whether a node has reported that the client may only read.</summary>
    public bool IsReadOnly => Array.Exists(Rights, rights => rights.IsReadOnly);

    /// <summary>
    /// Queries all known nodes and returns the configuration with the highest epoch. A single node is not enough, because a
    /// partitioned node may have a stale configuration.
    /// </summary>
    /// <exception cref="FirecloudException">No node responded.</exception>
    public static Task<ClusterView> FetchAsync(FirecloudClient client, CancellationToken cancellationToken) =>
        FetchAsync(client, client.Nodes.Contacts, client.Nodes.Membership.ClusterId, _ => true, cancellationToken);

    /// <summary>Queries the members of a cell and returns the cell's configuration with the highest epoch.</summary>
    /// <exception cref="FirecloudException">No member responded.</exception>
    public static Task<ClusterView> FetchAsync(
        FirecloudClient client,
        ClusterMap map,
        Cell cell,
        CancellationToken cancellationToken
    ) =>
        FetchAsync(
            client,
            GetNodes(client, cell),
            preferredId: 0,
            placement => placement.Cell == cell.Id && placement.Map.IsOfSameCluster(map),
            cancellationToken
        );

    /// <summary>Returns the addresses of a cell's members, starting with those that the client prefers.</summary>
    public static string[] GetNodes(FirecloudClient client, Cell cell) =>
        [.. client.Nodes.GetContacts(cell.Id).Union(Membership.From(cell.Members).Nodes)];

    /// <summary>
    /// Throws if the cluster was recreated since this view was fetched, because a scan may then have missed keys.
    /// </summary>
    /// <returns>The current view.</returns>
    public async Task<ClusterView> ThrowIfRecreatedAsync(
        FirecloudClient client,
        string operation,
        CancellationToken cancellationToken
    )
    {
        var current = await FetchAsync(client, cancellationToken).ConfigureAwait(false);
        if (ClusterId != 0 && ClusterId != current.ClusterId)
            throw new FirecloudRefusedException(
                $"The {operation} may be incomplete, because the cluster ID has changed. Run it again."
            );
        return current;
    }

    /// <summary>
    /// Returns the ID by which backups are retained, which is the <see cref="BootstrapId"/> of cell 0. It differs from
    /// <see cref="ClusterId"/> in a cluster that has lost its stores, or that was started from a copy of another's settings.
    /// </summary>
    /// <exception cref="FirecloudException">No member of cell 0 responded.</exception>
    public async Task<ulong> FetchOriginAsync(FirecloudClient client, CancellationToken cancellationToken)
    {
        var (cell, map) = Configuration.Placement;
        var first = cell == 0 ? this : await FetchAsync(client, map, map.FindCell(0)!, cancellationToken).ConfigureAwait(false);
        return first.BootstrapId != 0
            ? first.BootstrapId
            : throw new FirecloudRefusedException("No node that responded has joined the cluster. Run 'firecloud doctor'.");
    }

    /// <summary>Returns true if the client's key prefixes include a key, and thus all keys that start with it.</summary>
    public bool MayAccess(byte[] key)
    {
        foreach (var rights in Rights)
        {
            if (!rights.Covers(key))
                return false;
        }
        return true;
    }

    /// <summary>Creates the header of a backup of this cluster.</summary>
    public BackupHeader CreateHeader(DateTimeOffset startedAt)
    {
        var members = Configuration.Members.Select((member, i) => ($"{member}", Configuration.Votes[i]));
        return new BackupHeader(ClusterId, startedAt, Configuration.Epoch, Configuration.Shards, [.. members]);
    }

    // A node of another cluster may have taken a member's address. Its response is used only if no responding node has the
    // preferred cluster ID, which happens when the cluster was recreated and the client has not noticed yet.
    private static async Task<ClusterView> FetchAsync(
        FirecloudClient client,
        IReadOnlyList<string> nodes,
        ulong preferredId,
        Func<Placement, bool> isExpected,
        CancellationToken cancellationToken
    )
    {
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        var responses = await Task.WhenAll(nodes.Select(QueryAsync)).ConfigureAwait(false);
        cancellationToken.ThrowIfCancellationRequested();
        var views = responses.Select(r => r.View).OfType<ClusterView>().ToList();
        var newest = views.MaxBy(v => (v.IsPreferred, v.Configuration.Epoch, v.BootstrapId != 0))
            ?? throw new FirecloudRefusedException(string.Join(" ", responses.Select(r => r.Error)));
        return newest with { Rights = [.. views.Where(v => v.ClusterId == newest.ClusterId).SelectMany(v => v.Rights)] };

        async Task<(ClusterView? View, string? Error)> QueryAsync(string node)
        {
            try
            {
                var response = await client
                    .Nodes.RequestAsync(node, ActorNames.Clients, new ConfigurationRequest(), RequestTimeout, stop.Token)
                    .ConfigureAwait(false);
                if (response is not ConfigurationReply reply)
                    return (null, $"{node} returned an invalid configuration. Check that the node runs a compatible version.");
                if (!isExpected(reply.Configuration.Placement))
                    return (null, $"{node} belongs to another cell or cluster.");
                var isPreferred = preferredId == 0 || reply.ClusterId == preferredId;
                if (isPreferred)
                    stop.CancelAfter(GracePeriod);
                var clusterId = reply.Configuration.GetClusterId(reply.ClusterId);
                var view = new ClusterView(reply.Configuration, reply.Limits, clusterId);
                return (view with { BootstrapId = reply.ClusterId, IsPreferred = isPreferred, Rights = [reply.Rights] }, null);
            }
            catch (Exception e) when (e is FirecloudException or OperationCanceledException)
            {
                return (null, e.Message);
            }
        }
    }
}
