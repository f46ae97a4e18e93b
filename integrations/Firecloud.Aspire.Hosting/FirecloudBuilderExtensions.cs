using Aspire.Hosting.ApplicationModel;
using Firecloud.Aspire.Hosting;

namespace Aspire.Hosting;

/// <summary>Adds Firecloud clusters to an Aspire application.</summary>
public static class FirecloudBuilderExtensions
{
    /// <summary>
    /// Adds a local Firecloud cluster that is reachable only from this machine. The cluster requires no authentication, and
    /// starts empty on each run by default.
    /// </summary>
    /// <remarks>
    /// A published application connects to an existing cluster instead. The parameter NAME then supplies the connection
    /// string for Redis clients, and the parameter NAME-client supplies the connection string for the .NET client.
    /// </remarks>
    /// <param name="builder">The builder of the application.</param>
    /// <param name="name">The resource name. The nodes are named NAME-0 (the master) to NAME-3.</param>
    /// <param name="nodes">The number of nodes, 1 or 4.</param>
    /// <exception cref="ArgumentException">The name is invalid, or the number of nodes is neither 1 nor 4.</exception>
    public static IResourceBuilder<FirecloudResource> AddFirecloud(
        this IDistributedApplicationBuilder builder,
        [ResourceName] string name,
        int nodes = 1
    )
    {
        ArgumentNullException.ThrowIfNull(builder);
        ArgumentException.ThrowIfNullOrEmpty(name);
        if (nodes is not (1 or 4))
            throw new ArgumentOutOfRangeException(nameof(nodes), nodes, "A local cluster has either 1 or 4 nodes.");
        var resource = new FirecloudResource(name);
        var isLocal = builder.ExecutionContext.IsRunMode;
        var cluster = isLocal ? builder.AddResource(resource) : builder.CreateResourceBuilder(resource);
        // Otherwise, Aspire derives the name of the Orleans provider from the class of the resource.
        cluster.WithOrleansProviderType("Redis");
        if (isLocal)
            return LocalNodes.AddTo(cluster, nodes);
        resource.ConnectionStringExpression = AddParameter(name);
        resource.ClientConnectionStringExpression = AddParameter($"{name}-client");
        return cluster;

        ReferenceExpression AddParameter(string parameter) =>
            ReferenceExpression.Create($"{builder.AddConnectionString(parameter).Resource}");
    }

    /// <summary>Keeps the data of a local cluster between runs.</summary>
    /// <param name="builder">The builder of the cluster.</param>
    /// <param name="path">The data directory, relative to the app host directory. The default is ".firecloud/NAME".</param>
    /// <exception cref="DistributedApplicationException">The directory belongs to a cluster of another size.</exception>
    public static IResourceBuilder<FirecloudResource> WithDataDirectory(
        this IResourceBuilder<FirecloudResource> builder,
        string? path = null
    )
    {
        ArgumentNullException.ThrowIfNull(builder);
        if (builder.ApplicationBuilder.ExecutionContext.IsPublishMode)
            return builder;
        var cluster = builder.Resource;
        path ??= Path.Combine(".firecloud", cluster.Name);
        cluster.DataDirectory = Path.GetFullPath(path, builder.ApplicationBuilder.AppHostDirectory);
        var members = MemberAddresses.LoadOrSave(cluster.DataDirectory, cluster.ClientConnectionStringExpression.ValueExpression);
        cluster.ClientConnectionStringExpression = ReferenceExpression.Create($"{members}");
        return builder;
    }

    /// <summary>
    /// Injects the connection strings for <c>AddRedisClient("NAME")</c> and <c>AddKeyedFirecloud("NAME_client")</c> into an
    /// application. The first cluster that the application references is also the default for <c>AddFirecloud()</c>.
    /// A local cluster also supplies the variables NAME_URI, NAME_HOST and NAME_PORT for Redis clients in other languages.
    /// </summary>
    /// <param name="builder">The builder of the application.</param>
    /// <param name="source">The cluster.</param>
    /// <param name="connectionName">The name that the application uses. The default is the name of the cluster.</param>
    /// <exception cref="ArgumentException">The connection name is "Firecloud", which is reserved for the .NET client.</exception>
    public static IResourceBuilder<T> WithReference<T>(
        this IResourceBuilder<T> builder,
        IResourceBuilder<FirecloudResource> source,
        string? connectionName = null
    )
        where T : IResourceWithEnvironment
    {
        ArgumentNullException.ThrowIfNull(source);
        var cluster = source.Resource;
        connectionName ??= cluster.Name;
        if (connectionName.Equals("Firecloud", StringComparison.OrdinalIgnoreCase))
        {
            throw new ArgumentException(
                $"The connection name '{connectionName}' is reserved for the .NET client. Use another one, such as 'store'.",
                nameof(connectionName)
            );
        }
        return ResourceBuilderExtensions
            .WithReference(builder, source, connectionName)
            .WithEnvironment(context =>
            {
                var client = cluster.ClientConnectionStringExpression;
                context.EnvironmentVariables[$"ConnectionStrings__{connectionName}_client"] = client;
                context.EnvironmentVariables.TryAdd("ConnectionStrings__Firecloud", client);
            });
    }
}
