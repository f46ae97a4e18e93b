using Firecloud.Client;
using Firecloud.Client.Connections;
using Firecloud.Extensions;
using Medallion.Threading;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.DataProtection.KeyManagement;
using Microsoft.AspNetCore.Session;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection.Extensions;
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
    /// Registers a singleton client as <see cref="IFirecloudClient"/> and <see cref="FirecloudClient"/>. The client connects in
    /// the background. Its options come from the "Firecloud" configuration section, then from <c>ConnectionStrings:Firecloud</c>,
    /// and then from the arguments. Invalid options prevent the host from starting.
    /// </summary>
    /// <remarks>
    /// If the application registers its own <see cref="IFirecloudClient"/>, the other Firecloud services use that client, and the
    /// options are not required.
    /// </remarks>
    /// <param name="services">The service collection to add the client to.</param>
    /// <param name="configure">An optional callback that changes the options after all other sources have been applied.</param>
    /// <exception cref="ArgumentNullException">The service collection is null.</exception>
    /// <example><code>builder.Services.AddFirecloud(o => o.OperationTimeout = TimeSpan.FromSeconds(2));</code></example>
    public static IServiceCollection AddFirecloud(this IServiceCollection services, Action<FirecloudOptions>? configure = null) =>
        ClientRegistration.Add(services, null, configure);

    /// <param name="services">The service collection to add the client to.</param>
    /// <param name="connectionString">
    /// Node addresses and optional settings, for example <c>db1:8808,db2:8808,operationTimeout=2s</c>. The addresses replace the
    /// configured addresses. See <see cref="FirecloudClient.Create(string, FirecloudClientOptions)"/> for the format.
    /// </param>
    /// <param name="configure">An optional callback that changes the options after all other sources have been applied.</param>
    /// <exception cref="ArgumentException">The connection string is null or empty, or has an invalid setting.</exception>
    /// <inheritdoc cref="AddFirecloud(IServiceCollection, Action{FirecloudOptions})" path="/summary|/remarks"/>
    public static IServiceCollection AddFirecloud(
        this IServiceCollection services,
        string connectionString,
        Action<FirecloudOptions>? configure = null
    ) => services.AddFirecloud(UseConnectionString(connectionString) + configure);

    /// <summary>
    /// Registers a keyed <see cref="IFirecloudClient"/> and <see cref="FirecloudClient"/> for an additional cluster, which can be
    /// injected with <c>[FromKeyedServices(name)]</c>. The options come from the "Firecloud:{name}" configuration section, then
    /// from <c>ConnectionStrings:{name}</c>, and then from the arguments.
    /// </summary>
    /// <param name="services">The service collection to add the client to.</param>
    /// <param name="name">The service key of the client, which also names its section and its connection string.</param>
    /// <param name="configure">An optional callback that changes the options after all other sources have been applied.</param>
    /// <exception cref="ArgumentException">The name is null or empty.</exception>
    public static IServiceCollection AddKeyedFirecloud(
        this IServiceCollection services,
        string name,
        Action<FirecloudOptions>? configure = null
    )
    {
        ArgumentException.ThrowIfNullOrWhiteSpace(name);
        return ClientRegistration.Add(services, name, configure);
    }

    /// <param name="services">The service collection to add the client to.</param>
    /// <param name="name">The service key of the client, which also names its section and its connection string.</param>
    /// <param name="connectionString">Node addresses and optional settings, which override the configuration.</param>
    /// <param name="configure">An optional callback that changes the options after all other sources have been applied.</param>
    /// <exception cref="ArgumentException">An argument is null or empty, or a setting is invalid.</exception>
    /// <inheritdoc cref="AddKeyedFirecloud(IServiceCollection, string, Action{FirecloudOptions})" path="/summary"/>
    public static IServiceCollection AddKeyedFirecloud(
        this IServiceCollection services,
        string name,
        string connectionString,
        Action<FirecloudOptions>? configure = null
    ) => services.AddKeyedFirecloud(name, UseConnectionString(connectionString) + configure);

    /// <summary>
    /// Registers an <see cref="IDistributedCache"/> that stores its entries in Firecloud. All instances of the application share
    /// the cache. A failed operation throws <see cref="FirecloudException"/>, and a cancelled operation throws
    /// <see cref="OperationCanceledException"/>. For session state, call
    /// <see cref="AddFirecloudSessions(IServiceCollection, string)"/>.
    /// </summary>
    /// <param name="services">The service collection, in which an <see cref="IFirecloudClient"/> must be registered.</param>
    /// <param name="prefix">The prefix that is added to every cache key.</param>
    /// <exception cref="ArgumentException">The prefix is null or empty.</exception>
    public static IServiceCollection AddFirecloudCache(this IServiceCollection services, string prefix = "cache:")
    {
        ArgumentException.ThrowIfNullOrEmpty(prefix);
        return services.AddSingleton<IDistributedCache>(s => CreateCache(s, prefix));
    }

    /// <summary>
    /// Stores ASP.NET Core sessions under their own key prefix, so that cache eviction does not remove them. Sessions that were
    /// previously stored through <see cref="AddFirecloudCache"/> are migrated on first use. The application must also call
    /// <c>AddSession</c>.
    /// </summary>
    /// <param name="services">The service collection, in which an <see cref="IFirecloudClient"/> must be registered.</param>
    /// <param name="prefix">The prefix that is added to every session key. It must not match <c>storage.caches</c>.</param>
    /// <exception cref="ArgumentException">The prefix is null or empty.</exception>
    public static IServiceCollection AddFirecloudSessions(this IServiceCollection services, string prefix = "session:") =>
        services.AddFirecloudSessions(prefix, null);

    /// <summary>
    /// Stores ASP.NET Core sessions under their own key prefix, and continues the sessions that Microsoft's Redis cache or
    /// <see cref="AddFirecloudCache"/> has stored under another prefix. The application must also call <c>AddSession</c>.
    /// </summary>
    /// <param name="services">The service collection, in which an <see cref="IFirecloudClient"/> must be registered.</param>
    /// <param name="prefix">The prefix that is added to every session key. It must not match <c>storage.caches</c>.</param>
    /// <param name="previousPrefix">
    /// The prefix from which a session is copied on first use. Pass the <c>InstanceName</c> of the Redis cache, or an empty
    /// string if it had none. Null selects the prefix of <see cref="AddFirecloudCache"/>.
    /// </param>
    /// <exception cref="ArgumentException"><paramref name="prefix"/> is null or empty.</exception>
    public static IServiceCollection AddFirecloudSessions(this IServiceCollection services, string prefix, string? previousPrefix)
    {
        ArgumentException.ThrowIfNullOrEmpty(prefix);
        // The factory's return type is object, so that reflection over this class does not fail in a host without ASP.NET Core.
        Func<IServiceProvider, object> createStore = s =>
        {
            var cachePrefix = previousPrefix ?? (s.GetService<IDistributedCache>() as FirecloudCache)?.Prefix ?? "cache:";
            var idleTimeout = s.GetRequiredService<IOptions<SessionOptions>>().Value.IdleTimeout;
            var cache = CreateCache(s, prefix, (cachePrefix, Expiry.Sliding(idleTimeout)));
            return new DistributedSessionStore(cache, s.GetRequiredService<ILoggerFactory>());
        };
        return services.Replace(new ServiceDescriptor(typeof(ISessionStore), createStore, ServiceLifetime.Singleton));
    }

    /// <summary>
    /// Registers a <see cref="HybridCache"/> that stores its entries in Firecloud, and a background service that invalidates the
    /// local copies when another instance changes or removes an entry or a tag. The cache does not use the application's
    /// <c>IMemoryCache</c> or <see cref="IDistributedCache"/>. Call <c>AddHybridCache</c> as well to set its options.
    /// </summary>
    /// <remarks>This feature is experimental, because it relies on private details of Microsoft's implementation.</remarks>
    /// <param name="services">The service collection, in which an <see cref="IFirecloudClient"/> must be registered.</param>
    /// <param name="prefix">The prefix that is added to every cache key.</param>
    /// <returns>A builder to which serializers can be added.</returns>
    /// <exception cref="ArgumentException">The prefix is null or empty.</exception>
    public static IHybridCacheBuilder AddFirecloudHybridCache(this IServiceCollection services, string prefix = "hybrid-cache:")
    {
        ArgumentException.ThrowIfNullOrEmpty(prefix);
        var builder = services.AddHybridCache();
        services.TryAddSingleton(s => new FirecloudHybridCache(s, CreateCache(s, prefix)));
        services.Replace(ServiceDescriptor.Singleton<HybridCache>(s => s.GetRequiredService<FirecloudHybridCache>()));
        services.AddHostedService(s =>
        {
            var cache = s.GetRequiredService<FirecloudHybridCache>();
            return new LocalCacheInvalidation(ClientRegistration.Resolve(s), prefix, cache.Invalidate, cache.Reset);
        });
        return builder;
    }

    /// <summary>
    /// Adds a configuration source that reads settings from Firecloud keys and reloads them whenever a key changes. Services
    /// with the same options share the source's client. If the builder is a <c>ConfigurationManager</c>, as in a host builder,
    /// the options first come from the "Firecloud" section and from <c>ConnectionStrings:Firecloud</c> in the earlier sources.
    /// </summary>
    /// <param name="builder">The configuration builder to add the source to.</param>
    /// <param name="configure">An optional callback that changes the options for connecting to the cluster.</param>
    /// <param name="prefix">
    /// The prefix of the keys that hold settings. With the default prefix, the key "config:Logging:LogLevel:Default" provides the
    /// setting Logging:LogLevel:Default.
    /// </param>
    /// <param name="startupTimeout">
    /// The maximum time to wait for the settings, or <see cref="Timeout.InfiniteTimeSpan"/>. The default is 10 seconds.
    /// </param>
    /// <param name="optional">
    /// True to log an error and start without the settings if they cannot be loaded in time. They are then loaded when the
    /// cluster becomes available. By default, loading the configuration throws instead.
    /// </param>
    /// <exception cref="ArgumentException">The prefix is null, the timeout is negative, or an option is invalid.</exception>
    /// <exception cref="FirecloudRefusedException">
    /// The source is not optional and could not be loaded. A builder that loads its sources later throws this from <c>Build</c>.
    /// </exception>
    public static IConfigurationBuilder AddFirecloud(
        this IConfigurationBuilder builder,
        Action<FirecloudOptions>? configure = null,
        string prefix = "config:",
        TimeSpan? startupTimeout = null,
        bool optional = false
    )
    {
        ArgumentNullException.ThrowIfNull(builder);
        ArgumentNullException.ThrowIfNull(prefix);
        var timeout = startupTimeout ?? TimeSpan.FromSeconds(10);
        if (timeout != Timeout.InfiniteTimeSpan)
            ArgumentOutOfRangeException.ThrowIfLessThan(timeout, TimeSpan.Zero, nameof(startupTimeout));
        var options = new FirecloudOptions();
        options.Bind(builder as IConfiguration, null);
        configure?.Invoke(options);
        return builder.Add(new FirecloudConfigurationSource(options, prefix, timeout, optional));
    }

    /// <param name="builder">The configuration builder to add the source to.</param>
    /// <param name="connectionString">Node addresses and optional settings, which override the configuration.</param>
    /// <param name="prefix">The prefix of the keys that hold settings.</param>
    /// <param name="startupTimeout">The maximum time to wait for the settings. The default is 10 seconds.</param>
    /// <param name="optional">True to start without the settings if they cannot be loaded in time; false to throw.</param>
    /// <inheritdoc cref="AddFirecloud(IConfigurationBuilder, Action{FirecloudOptions}, string, TimeSpan?, bool)"
    ///     path="/summary|/exception"/>
    public static IConfigurationBuilder AddFirecloud(
        this IConfigurationBuilder builder,
        string connectionString,
        string prefix = "config:",
        TimeSpan? startupTimeout = null,
        bool optional = false
    ) => builder.AddFirecloud(UseConnectionString(connectionString), prefix, startupTimeout, optional);

    /// <summary>
    /// Registers an <see cref="IDistributedLockProvider"/> for the DistributedLock library that uses Firecloud locks.
    /// </summary>
    /// <param name="services">The service collection, in which an <see cref="IFirecloudClient"/> must be registered.</param>
    /// <param name="options">
    /// The lock options, or null to use the defaults. The timeout of each call replaces <see cref="LockOptions.Wait"/>.
    /// </param>
    public static IServiceCollection AddFirecloudLocks(this IServiceCollection services, LockOptions? options = null) =>
        services.AddSingleton<IDistributedLockProvider>(s => new FirecloudLockProvider(ClientRegistration.Resolve(s), options));

    /// <summary>
    /// Adds a health check for Firecloud. The check reports Unhealthy if a key cannot be read from a quorum. It reports Degraded
    /// while a watch is stalled, either in the client or in a Firecloud configuration source. The stalled watches of a custom
    /// <see cref="IFirecloudClient"/> implementation are not reported.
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
                s => new FirecloudHealth(ClientRegistration.Resolve(s), s.GetService<IConfiguration>()),
                null,
                tags
            )
        );

    /// <summary>
    /// Stores the ASP.NET Core Data Protection key ring in Firecloud. Application instances that start concurrently agree on a
    /// single active key.
    /// </summary>
    /// <remarks>
    /// The key may hold a key ring of <c>PersistKeysToStackExchangeRedis</c>. Until the default key exists, the key ring is read
    /// from that method's default key, "DataProtection-Keys".
    /// </remarks>
    /// <param name="builder">The Data Protection builder to configure.</param>
    /// <param name="key">The Firecloud key that stores the key ring. Use a different key for each application.</param>
    /// <exception cref="ArgumentException">The key is null or empty.</exception>
    public static IDataProtectionBuilder PersistKeysToFirecloud(
        this IDataProtectionBuilder builder,
        string key = FirecloudXmlRepository.DefaultName
    )
    {
        ArgumentNullException.ThrowIfNull(builder);
        ArgumentException.ThrowIfNullOrEmpty(key);
        builder
            .Services.AddOptions<KeyManagementOptions>()
            .Configure<IServiceProvider>(
                (o, s) => o.XmlRepository = new FirecloudXmlRepository(ClientRegistration.Resolve(s), key)
            );
        return builder;
    }

    private static FirecloudCache CreateCache(IServiceProvider services, string prefix, (string, Expiry)? previous = null)
    {
        var client = ClientRegistration.Resolve(services);
        var time = (client as FirecloudClient)?.Time ?? TimeProvider.System;
        return new FirecloudCache(client, prefix, time) { Previous = previous };
    }

    private static Action<FirecloudOptions> UseConnectionString(string connectionString)
    {
        ArgumentException.ThrowIfNullOrWhiteSpace(connectionString);
        _ = ConnectionString.Parse(connectionString, null); // Report an invalid setting at the call that passed it.
        return options => options.Apply(connectionString);
    }
}
