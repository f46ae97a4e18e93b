using Aspire.Hosting;
using Aspire.Hosting.ApplicationModel;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace Firecloud.Aspire.Hosting;

/// <summary>
/// Derives the state and health of a cluster resource from its nodes. The cluster is healthy while any node reports a quorum.
/// </summary>
internal sealed class ClusterMonitor(ExecutableResource[] nodes) : IHealthCheck
{
    public const string ReadinessPath = "/readyz";

    private static readonly HttpClient Http = new(new SocketsHttpHandler { UseProxy = false })
    {
        Timeout = TimeSpan.FromSeconds(3),
    };

    public static IResourceBuilder<FirecloudResource> AddTo(
        IResourceBuilder<FirecloudResource> cluster,
        ExecutableResource[] nodes
    )
    {
        var monitor = new ClusterMonitor(nodes);
        var checkName = $"{cluster.Resource.Name}_check";
        cluster.ApplicationBuilder.Services.AddHealthChecks().AddCheck(checkName, monitor);
        return cluster
            .WithInitialState(
                new()
                {
                    ResourceType = "Firecloud",
                    State = KnownResourceStates.Starting,
                    Properties = [],
                }
            )
            .WithIconName("Database")
            .WithHealthCheck(checkName)
            .OnInitializeResource(monitor.FollowNodesAsync);
    }

    public async Task<HealthCheckResult> CheckHealthAsync(
        HealthCheckContext context,
        CancellationToken cancellationToken = default
    )
    {
        var reason = "No node responds.";
        foreach (var node in nodes)
        {
            try
            {
                var url = $"http://127.0.0.1:{node.GetEndpoint("http").Port}{ReadinessPath}";
                using var response = await Http.GetAsync(url, cancellationToken).ConfigureAwait(false);
                if (response.IsSuccessStatusCode)
                    return HealthCheckResult.Healthy();
                reason = await response.Content.ReadAsStringAsync(cancellationToken).ConfigureAwait(false);
            }
            catch (Exception e) when (e is HttpRequestException or TaskCanceledException { InnerException: TimeoutException })
            {
                // Try the next node.
            }
        }
        return HealthCheckResult.Unhealthy(reason);
    }

    // Keeps the cluster resource's state and status page URL in sync with a running node. If no node is running, the most
    // recently changed node is used.
    private async Task FollowNodesAsync(FirecloudResource cluster, InitializeResourceEvent start, CancellationToken stopping)
    {
        await cluster.ConnectionStringExpression.GetValueAsync(stopping).ConfigureAwait(false);
        await start
            .Eventing.PublishAsync(new ConnectionStringAvailableEvent(cluster, start.Services), stopping)
            .ConfigureAwait(false);
        Dictionary<IResource, CustomResourceSnapshot> snapshots = [];
        await foreach (var change in start.Notifications.WatchAsync(stopping).ConfigureAwait(false))
        {
            if (!nodes.Contains(change.Resource))
                continue;
            snapshots[change.Resource] = change.Snapshot;
            var shown = snapshots.Values.FirstOrDefault(node => node.State?.Text == KnownResourceStates.Running, change.Snapshot);
            await start
                .Notifications.PublishUpdateAsync(cluster, snapshot =>
                    snapshot with
                    {
                        State = shown.State,
                        ExitCode = shown.ExitCode,
                        Urls = shown.Urls.RemoveAll(url => url.Name != "http"),
                    }
                )
                .ConfigureAwait(false);
        }
    }
}
