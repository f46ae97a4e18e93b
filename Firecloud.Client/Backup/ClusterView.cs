using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Client.Backup;

/// <summary>The cluster configuration and size limits that backup and restore operations need.</summary>
/// <param name="Configuration">The cluster's members, votes and shard count.</param>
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
    public static async Task<ClusterView> FetchAsync(FirecloudClient client, CancellationToken cancellationToken)
    {
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        var responses = await Task.WhenAll(client.Nodes.Contacts.Select(QueryAsync)).ConfigureAwait(false);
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
            ? new ClusterView(configuration, new SizeLimits(reply.MaxKeyBytes, reply.MaxValueBytes))
            : null;
}
