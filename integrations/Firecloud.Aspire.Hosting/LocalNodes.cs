using System.Globalization;
using Aspire.Hosting;
using Aspire.Hosting.ApplicationModel;
using Microsoft.Extensions.DependencyInjection;

namespace Firecloud.Aspire.Hosting;

/// <summary>
/// Runs each cluster node as a separate process, so that the Aspire dashboard can stop and start individual nodes. The package
/// contains the program, so starting a node downloads nothing.
/// </summary>
internal static class LocalNodes
{
    // The package's MSBuild targets write this option to the runtime configuration of the app host.
    private const string ProgramOption = "Firecloud.Aspire.Hosting.Program";

    public static IResourceBuilder<FirecloudResource> AddTo(IResourceBuilder<FirecloudResource> cluster, int count)
    {
        var nodes = Enumerable.Range(0, count).Select(index => AddNode(cluster, index, count)).ToArray();
        cluster.Resource.ClientConnectionStringExpression = ReferenceExpression.Create($"{MemberAddresses.Allocate(count)}");
        cluster.Resource.ConnectionStringExpression = GetRedisConnectionString(nodes);
        // A URI names a single node. The last one keeps serving when a developer stops the master to try a failover.
        AddConnectionProperties(cluster.Resource, nodes[^1]);
        // Store a multi-node cluster on disk, because an in-memory cluster cannot recover after a quorum of its nodes is stopped.
        if (count > 1)
            UseTemporaryDirectory(cluster);
        return ClusterMonitor.AddTo(cluster, nodes);
    }

    private static ExecutableResource AddNode(IResourceBuilder<FirecloudResource> cluster, int index, int count)
    {
        var node = cluster
            .ApplicationBuilder.AddExecutable(
                $"{cluster.Resource.Name}-{index}",
                "dotnet",
                ".",
                GetProgramPath(),
                "serve",
                "--dev"
            )
            .WithParentRelationship(cluster)
            .WithIconName("Server")
            .WithEnvironment("FIRECLOUD__NODE", index.ToString(CultureInfo.InvariantCulture))
            .WithEnvironment("FIRECLOUD__VOTES", count == 1 ? "1" : "2,1,1,1")
            .WithEnvironment("FIRECLOUD__KV739", "off")
            // Reduce the reserved disk space, which would take 768 MiB for four nodes with the default settings.
            .WithEnvironment("FIRECLOUD__ADVANCED__STORAGE__WRITE_BUFFER", "8 MiB")
            .WithEnvironment("FIRECLOUD__ADVANCED__STORAGE__RESERVE", "48 MiB")
            .WithListener("http", "http", "FIRECLOUD__HTTP__LISTEN")
            .WithListener("redis", "redis", "FIRECLOUD__RESP__LISTEN")
            .WithUrlForEndpoint("http", url => url.DisplayText = "Status page")
            .WithHttpHealthCheck(ClusterMonitor.ReadinessPath)
            .WithOtlpExporter()
            // Record only traces that an application has started. Otherwise, every health probe would create a trace.
            .WithEnvironment("OTEL_TRACES_SAMPLER", "parentbased_always_off");
        if (count > 1)
        {
            node.WithListener("sentinel", "redis", "FIRECLOUD__RESP__SENTINEL__LISTEN")
                .WithUrlForEndpoint("sentinel", url => url.DisplayLocation = UrlDisplayLocation.DetailsOnly);
        }
        return node.WithEnvironment(context => AddClusterSettingsAsync(cluster.Resource, context)).Resource;
    }

    private static string GetProgramPath()
    {
        if (AppContext.GetData(ProgramOption) is string path)
            return path;
        throw new DistributedApplicationException(
            $"The runtime option {ProgramOption} is missing. Reference the package Firecloud.Aspire.Hosting in the app host, "
                + "and do not exclude its buildTransitive assets."
        );
    }

    // The endpoint has no proxy, because a proxy would keep accepting connections for a node that has stopped.
    private static IResourceBuilder<ExecutableResource> WithListener(
        this IResourceBuilder<ExecutableResource> node,
        string name,
        string scheme,
        string variable
    ) =>
        node.WithEndpoint(name: name, scheme: scheme, isProxied: false)
            .WithEnvironment(variable, $"127.0.0.1:{node.GetEndpoint(name).Property(EndpointProperty.TargetPort)}");

    private static async Task AddClusterSettingsAsync(FirecloudResource cluster, EnvironmentCallbackContext context)
    {
        context.EnvironmentVariables["FIRECLOUD__MEMBERS"] = cluster.ClientConnectionStringExpression;
        if (cluster.DataDirectory is null)
            context.EnvironmentVariables["FIRECLOUD__STORAGE__KIND"] = "memory";
        else
            context.EnvironmentVariables["FIRECLOUD__STORAGE__DATA_DIR"] = Path.Combine(cluster.DataDirectory, "node-{node}");
        foreach (var annotation in cluster.Annotations.OfType<EnvironmentCallbackAnnotation>())
            await annotation.Callback(context).ConfigureAwait(false);
    }

    private static ReferenceExpression GetRedisConnectionString(ExecutableResource[] nodes)
    {
        if (nodes is [var only])
            return GetAddress(only, "redis");
        var text = new ReferenceExpressionBuilder();
        foreach (var node in nodes)
            text.Append($"{GetAddress(node, "sentinel")},");
        text.AppendLiteral("serviceName=firecloud");
        return text.Build();
    }

    // The names are those of Aspire's Redis resource.
    private static void AddConnectionProperties(FirecloudResource cluster, ExecutableResource node)
    {
        var endpoint = node.GetEndpoint("redis");
        cluster.ConnectionProperties["Host"] = ReferenceExpression.Create($"{endpoint.Property(EndpointProperty.IPV4Host)}");
        cluster.ConnectionProperties["Port"] = ReferenceExpression.Create($"{endpoint.Property(EndpointProperty.Port)}");
        cluster.ConnectionProperties["Uri"] = ReferenceExpression.Create($"redis://{GetAddress(node, "redis")}");
    }

    private static ReferenceExpression GetAddress(ExecutableResource node, string name)
    {
        var endpoint = node.GetEndpoint(name);
        return ReferenceExpression.Create(
            $"{endpoint.Property(EndpointProperty.IPV4Host)}:{endpoint.Property(EndpointProperty.Port)}"
        );
    }

    private static void UseTemporaryDirectory(IResourceBuilder<FirecloudResource> cluster) =>
        cluster.ApplicationBuilder.Eventing.Subscribe<BeforeStartEvent>(
            (start, _) =>
            {
                var root = Path.Combine(start.Services.GetRequiredService<IAspireStore>().BasePath, "firecloud");
                cluster.Resource.DataDirectory ??= TemporaryDirectories.Create(root);
                return Task.CompletedTask;
            }
        );
}
