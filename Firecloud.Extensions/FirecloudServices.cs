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

// Where applications look for such methods: no further using is needed.
namespace Microsoft.Extensions.DependencyInjection;

/// <summary>Firecloud in an application's services.</summary>
public static class FirecloudServices
{
    /// <summary>
    /// Adds a <see cref="FirecloudClient"/>, which connects by itself, with the options of the configuration's section "Firecloud".
    /// </summary>
    /// <param name="services">The application's.</param>
    /// <param name="configure">Changes the options; with it no configuration is needed.</param>
    public static IServiceCollection AddFirecloud(this IServiceCollection services, Action<FirecloudOptions>? configure = null)
    {
        Add(services, Options.Options.DefaultName, "Firecloud", configure);
        return services.AddSingleton(s => Connect(s, Options.Options.DefaultName));
    }

    /// <summary>
    /// Adds a client of another cluster, for <c>[FromKeyedServices(name)]</c>, with the options of the section "Firecloud:name".
    /// </summary>
    /// <param name="services">The application's.</param>
    /// <param name="name">Its key.</param>
    /// <param name="configure">Changes the options; with it no configuration is needed.</param>
    public static IServiceCollection AddKeyedFirecloud(
        this IServiceCollection services,
        string name,
        Action<FirecloudOptions>? configure = null
    )
    {
        Add(services, name, $"Firecloud:{name}", configure);
        return services.AddKeyedSingleton(name, (s, _) => Connect(s, name));
    }

    /// <summary>
    /// Adds an <see cref="IDistributedCache"/> that all instances of the application share, for sessions, HybridCache and others.
    /// </summary>
    /// <param name="services">The application's, with a client: <c>AddFirecloud</c>.</param>
    /// <param name="prefix">Of its keys.</param>
    public static IServiceCollection AddFirecloudCache(this IServiceCollection services, string prefix = "cache:") =>
        services.AddSingleton<IDistributedCache>(s => new FirecloudCache(s.GetRequiredService<FirecloudClient>(), prefix));

    /// <summary>
    /// Lets HybridCache forget at once what another instance has changed or removed. Without it an entry is served from this
    /// process' memory until its local expiration. The whole <c>IMemoryCache</c> is emptied when the watch begins,
    /// after a gap, and every 6 s while the watch is stalled. The <c>IMemoryCache</c> must be a <c>MemoryCache</c>.
    /// </summary>
    /// <param name="services">The application's, with HybridCache and <c>AddFirecloudCache</c>.</param>
    /// <param name="prefix">The same as there.</param>
    public static IServiceCollection AddFirecloudCacheInvalidation(this IServiceCollection services, string prefix = "cache:") =>
        services
            .AddMemoryCache()
            .AddHostedService(s => new LocalCacheInvalidation(
                s.GetRequiredService<FirecloudClient>(),
                s.GetRequiredService<IMemoryCache>(),
                prefix
            ));

    /// <summary>Reads configuration from keys of the cluster, and again whenever one changes.</summary>
    /// <param name="builder">The application's.</param>
    /// <param name="configure">Says how the cluster is reached.</param>
    /// <param name="prefix">Of the keys: "config:Logging:LogLevel:Default" is Logging:LogLevel:Default.</param>
    /// <param name="patience">
    /// How long to wait for the cluster at the start; then the application begins without these settings, and gets them later.
    /// Default 10 s.
    /// </param>
    public static IConfigurationBuilder AddFirecloud(
        this IConfigurationBuilder builder,
        Action<FirecloudOptions> configure,
        string prefix = "config:",
        TimeSpan? patience = null
    )
    {
        var options = new FirecloudOptions();
        configure(options);
        return builder.Add(new FirecloudConfigurationSource(options, prefix, patience ?? TimeSpan.FromSeconds(10)));
    }

    /// <summary>Adds locks for DistributedLock's <see cref="IDistributedLockProvider"/>.</summary>
    /// <param name="services">The application's, with a client: <c>AddFirecloud</c>.</param>
    /// <param name="options">How long a lock lasts without its holder.</param>
    public static IServiceCollection AddFirecloudLocks(this IServiceCollection services, LockOptions? options = null) =>
        services.AddSingleton<IDistributedLockProvider>(s => new FirecloudLockProvider(
            s.GetRequiredService<FirecloudClient>(),
            options
        ));

    /// <summary>
    /// Adds a health check that is unhealthy if no quorum can read a key, and degraded while a watch of the client or of the
    /// application's configuration is stalled.
    /// </summary>
    /// <param name="builder">The application's.</param>
    /// <param name="name">The check's.</param>
    /// <param name="tags">For example "ready".</param>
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
    /// Keeps the keys of DataProtection in the cluster. Instances that start together end with one active key.
    /// </summary>
    /// <param name="builder">The application's.</param>
    /// <param name="key">The key of the store that has them all. One for each application.</param>
    public static IDataProtectionBuilder PersistKeysToFirecloud(
        this IDataProtectionBuilder builder,
        string key = "data-protection"
    )
    {
        builder
            .Services.AddOptions<KeyManagementOptions>()
            .Configure<FirecloudClient>((options, client) => options.XmlRepository = new FirecloudKeys(client, key));
        return builder;
    }

    private static FirecloudClient Connect(IServiceProvider services, string name) =>
        services
            .GetRequiredService<IOptionsMonitor<FirecloudOptions>>()
            .Get(name)
            .Connect(services.GetService<ILogger<FirecloudClient>>());

    private static void Add(IServiceCollection services, string name, string section, Action<FirecloudOptions>? configure)
    {
        var options = services.AddOptions<FirecloudOptions>(name).ValidateOnStart();
        if (configure is null)
            options
                .Configure<IConfiguration>((_, all) => FirecloudOptions.CheckTypes(all.GetSection(section)))
                .BindConfiguration(section);
        else
            options.Configure(configure);
        services.AddSingleton<IValidateOptions<FirecloudOptions>, FirecloudOptions.Validator>();
    }
}
