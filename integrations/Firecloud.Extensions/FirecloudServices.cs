using Firecloud.Client;
using Firecloud.Extensions;
using Medallion.Threading;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.DataProtection.KeyManagement;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

// The extension methods are in this namespace by convention, so that applications need no additional using directive.
namespace Microsoft.Extensions.DependencyInjection;

/// <summary>
/// Provides extension methods that register Firecloud with dependency injection, configuration, health checks and Data
/// Protection.
/// </summary>
public static class FirecloudServices
{
    /// <summary>
    /// Registers a singleton <see cref="FirecloudClient"/> that connects in the background. By default, the options are bound
    /// from the "Firecloud" configuration section.
    /// </summary>
    /// <param name="services">The service collection to add the client to.</param>
    /// <param name="configure">
    /// An optional callback that sets the options. If a callback is given, the configuration section is not read.
    /// </param>
    public static IServiceCollection AddFirecloud(this IServiceCollection services, Action<FirecloudOptions>? configure = null)
    {
        AddClientOptions(services, Options.Options.DefaultName, "Firecloud", configure);
        return services.AddSingleton(s => CreateClient(s, Options.Options.DefaultName));
    }

    /// <summary>
    /// Registers a keyed <see cref="FirecloudClient"/> for an additional cluster, which can be injected with
    /// <c>[FromKeyedServices(name)]</c>. By default, the options are bound from the "Firecloud:{name}" configuration section.
    /// </summary>
    /// <param name="services">The service collection to add the client to.</param>
    /// <param name="name">The service key of the client, which is also the name of its configuration subsection.</param>
    /// <param name="configure">
    /// An optional callback that sets the options. If a callback is given, the configuration section is not read.
    /// </param>
    public static IServiceCollection AddKeyedFirecloud(
        this IServiceCollection services,
        string name,
        Action<FirecloudOptions>? configure = null
    )
    {
        AddClientOptions(services, name, $"Firecloud:{name}", configure);
        return services.AddKeyedSingleton(name, (s, _) => CreateClient(s, name));
    }

    /// <summary>
    /// Registers an <see cref="IDistributedCache"/> that stores its entries in Firecloud. All instances of the application share
    /// the cache, which can back session state or HybridCache.
    /// </summary>
    /// <param name="services">The service collection, in which a client must also be registered with <c>AddFirecloud</c>.</param>
    /// <param name="prefix">The prefix that is added to every cache key.</param>
    public static IServiceCollection AddFirecloudCache(this IServiceCollection services, string prefix = "cache:") =>
        services.AddSingleton<IDistributedCache>(s => new FirecloudCache(s.GetRequiredService<FirecloudClient>(), prefix, TimeProvider.System));

    /// <summary>
    /// Registers a background service that evicts an entry from HybridCache's in-memory cache as soon as another instance changes
    /// or removes the entry. Without this service, the entry is served from memory until its local expiration. The entire
    /// <c>IMemoryCache</c> is cleared at startup, after changes may have been missed, and every 6 seconds while no node delivers
    /// changes. The <c>IMemoryCache</c> must be a <c>MemoryCache</c>.
    /// </summary>
    /// <param name="services">
    /// The service collection, in which HybridCache and <c>AddFirecloudCache</c> must also be registered.
    /// </param>
    /// <param name="prefix">The key prefix, which must match the prefix passed to <c>AddFirecloudCache</c>.</param>
    public static IServiceCollection AddFirecloudCacheInvalidation(this IServiceCollection services, string prefix = "cache:") =>
        services
            .AddMemoryCache()
            .AddHostedService(s => new LocalCacheInvalidation(
                s.GetRequiredService<FirecloudClient>(),
                s.GetRequiredService<IMemoryCache>(),
                prefix
            ));

    /// <summary>
    /// Adds a configuration source that reads settings from Firecloud keys and reloads them whenever a key changes.
    /// </summary>
    /// <param name="builder">The configuration builder to add the source to.</param>
    /// <param name="configure">A callback that sets the options for connecting to the cluster.</param>
    /// <param name="prefix">
    /// The prefix of the keys that hold settings. With the default prefix, the key "config:Logging:LogLevel:Default" provides the
    /// setting Logging:LogLevel:Default.
    /// </param>
    /// <param name="startupTimeout">
    /// The maximum time to wait for the cluster at startup. After this time, the application starts without these settings and
    /// loads them when the cluster becomes available. The default is 10 seconds.
    /// </param>
    public static IConfigurationBuilder AddFirecloud(
        this IConfigurationBuilder builder,
        Action<FirecloudOptions> configure,
        string prefix = "config:",
        TimeSpan? startupTimeout = null
    )
    {
        var options = new FirecloudOptions();
        configure(options);
        return builder.Add(new FirecloudConfigurationSource(options, prefix, startupTimeout ?? TimeSpan.FromSeconds(10)));
    }

    /// <summary>
    /// Registers an <see cref="IDistributedLockProvider"/> for the DistributedLock library that uses Firecloud locks.
    /// </summary>
    /// <param name="services">The service collection, in which a client must also be registered with <c>AddFirecloud</c>.</param>
    /// <param name="options">The lock options, such as the lease duration, or null to use the defaults.</param>
    public static IServiceCollection AddFirecloudLocks(this IServiceCollection services, LockOptions? options = null) =>
        services.AddSingleton<IDistributedLockProvider>(s => new FirecloudLockProvider(
            s.GetRequiredService<FirecloudClient>(),
            options
        ));

    /// <summary>
    /// Adds a health check for Firecloud. The check reports Unhealthy if a key cannot be read from a quorum. It reports Degraded
    /// while a watch is stalled, either in the client or in a Firecloud configuration source.
    /// </summary>
    /// <param name="builder">The builder to add the health check to.</param>
    /// <param name="name">The name of the health check.</param>
    /// <param name="tags">Optional tags for filtering health checks, for example "ready".</param>
    public static IHealthChecksBuilder AddFirecloud(
        this IHealthChecksBuilder builder,
        string name = "firecloud",
        IEnumerable<string>? tags = null
    ) =>
        builder.Add(
            new HealthCheckRegistration(
                name,
                s => new FirecloudHealth(s.GetRequiredService<FirecloudClient>(), s.GetService<IConfiguration>()),
                null,
                tags
            )
        );

    /// <summary>
    /// Stores the ASP.NET Core Data Protection key ring in Firecloud. Application instances that start concurrently agree on a
    /// single active key.
    /// </summary>
    /// <param name="builder">The Data Protection builder to configure.</param>
    /// <param name="key">The Firecloud key that stores the key ring. Use a different key for each application.</param>
    public static IDataProtectionBuilder PersistKeysToFirecloud(
        this IDataProtectionBuilder builder,
        string key = "data-protection"
    )
    {
        builder
            .Services.AddOptions<KeyManagementOptions>()
            .Configure<FirecloudClient>((options, client) => options.XmlRepository = new FirecloudXmlRepository(client, key));
        return builder;
    }

    private static FirecloudClient CreateClient(IServiceProvider services, string name) =>
        services
            .GetRequiredService<IOptionsMonitor<FirecloudOptions>>()
            .Get(name)
            .CreateClient(services.GetService<ILoggerFactory>());

    private static void AddClientOptions(
        IServiceCollection services,
        string name,
        string section,
        Action<FirecloudOptions>? configure
    )
    {
        var options = services.AddOptions<FirecloudOptions>(name).ValidateOnStart();
        if (configure is null)
            options
                .Configure<IConfiguration>((_, configuration) => FirecloudOptions.CheckTypes(configuration.GetSection(section)))
                .BindConfiguration(section);
        else
            options.Configure(configure);
        services.AddSingleton<IValidateOptions<FirecloudOptions>, FirecloudOptions.Validator>();
    }
}
