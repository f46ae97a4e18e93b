using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Client.Backup;

/// <summary>The cluster configuration and size limits that backup and restore operations need.</summary>
/// <param name="Configuration">The members and votes of one cell, the shard count, and the cluster map if there is one.</param>
/// <param name="Limits">The maximum key and value sizes.</param>
internal sealed record ClusterView(Configuration Configuration, SizeLimits Limits)
{
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(5);

    // How long to keep waiting for the other nodes after the first node has responded.
    private static readonly TimeSpan GracePeriod = TimeSpan.FromMilliseconds(200);

    /// <summary>
    /// Queries all known nodes and returns the configuration with the highest epoch. A single node is not enough, because a
    /// partitioned node may have a stale configuration.
    /// </summary>
    /// <exception cref="FirecloudException">No node responded.</exception>
    public static Task<ClusterView> FetchAsync(FirecloudClient client, CancellationToken cancellationToken) =>
        FetchAsync(client, client.Nodes.Contacts, _ => true, cancellationToken);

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
            Membership.From(cell.Members).Nodes,
            placement => placement?.Cell == cell.Id && placement.Map.IsOfSameCluster(map),
            cancellationToken
        );

    private static async Task<ClusterView> FetchAsync(
        FirecloudClient client,
        IReadOnlyList<string> nodes,
        Func<Placement?, bool> isExpected,
        CancellationToken cancellationToken
    )
    {
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        var responses = await Task.WhenAll(nodes.Select(QueryAsync)).ConfigureAwait(false);
        cancellationToken.ThrowIfCancellationRequested();
        return responses.Select(r => r.View).OfType<ClusterView>().MaxBy(v => v.Configuration.Epoch)
            ?? throw new FirecloudRefusedException(string.Join(" ", responses.Select(r => r.Error)));

        async Task<(ClusterView? View, string? Error)> QueryAsync(string node)
        {
            try
            {
                var response = await client
                    .Nodes.RequestAsync(node, ActorNames.Clients, new ConfigurationRequest(), RequestTimeout, stop.Token)
                    .ConfigureAwait(false);
                if (response is not ConfigurationReply reply || FromReply(reply) is not { } view)
                    return (null, $"{node} returned an invalid configuration. Check that the node runs a compatible version.");
                if (!isExpected(reply.Placement))
                    return (null, $"{node} belongs to another cell or cluster.");
                stop.CancelAfter(GracePeriod);
                return (view, null);
            }
            catch (Exception e) when (e is FirecloudException or OperationCanceledException)
            {
                return (null, e.Message);
            }
        }
    }

    private static ClusterView? FromReply(ConfigurationReply reply) =>
        ConfigurationParser.Parse(reply) is { } configuration
            ? new ClusterView(
                configuration.WithPlacement(reply.Placement),
                new SizeLimits(reply.MaxKeyBytes, reply.MaxValueBytes)
            )
            : null;
}
