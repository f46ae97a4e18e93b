using Firecloud.Client;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace Firecloud.Extensions;

/// <summary>Registers and resolves clients. A client that the application has registered takes precedence.</summary>
internal static class ClientRegistration
{
    /// <summary>Registers the default client if <paramref name="name"/> is null, and otherwise a keyed client.</summary>
    public static IServiceCollection Add(IServiceCollection services, string? name, Action<FirecloudOptions>? configure)
    {
        var options = services.AddOptions<FirecloudOptions>(name);
        // A repeated call only adds its callback, because binding again would overwrite the changes of the earlier callbacks.
        if (Find<StartupCheck>(services, name) is null)
        {
            options.Configure<IServiceProvider>((o, s) => o.Bind(s.GetService<IConfiguration>(), name));
            AddServices(services, name);
        }
        if (configure is not null)
            options.Configure(configure);
        return services;
    }

    /// <summary>Returns the default client.</summary>
    /// <exception cref="InvalidOperationException">No client is registered.</exception>
    public static IFirecloudClient Resolve(IServiceProvider services) =>
        services.GetService<IFirecloudClient>()
        ?? services.GetService<FirecloudClient>()
        ?? throw new InvalidOperationException(
            "No Firecloud client is registered. Call AddFirecloud on the service collection, or register an IFirecloudClient."
        );

    private static void AddServices(IServiceCollection services, string? name)
    {
        // Register an application-owned client as an instance, because the container would dispose one that a factory returns.
        var existing = Find<FirecloudClient>(services, name);
        if (
            (name is null ? existing?.ImplementationInstance : existing?.KeyedImplementationInstance) is IFirecloudClient instance
        )
            services.TryAddKeyedSingleton(name, instance);
        services.TryAddKeyedSingleton<IFirecloudClient>(name, (s, _) => s.GetRequiredKeyedService<FirecloudClient>(name));
        services.TryAddKeyedSingleton(name, (s, _) => CreateClient(s, name));
        services.TryAddEnumerable(ServiceDescriptor.Singleton<IValidateOptions<FirecloudOptions>, FirecloudOptions.Validator>());
        services.AddKeyedSingleton<StartupCheck>(name);
        services
            .AddOptions<StartupCheck>(name)
            .Configure<IServiceProvider>((_, s) => StartupCheck.Run(s, name))
            .ValidateOnStart();
    }

    private static FirecloudClient CreateClient(IServiceProvider services, string? name)
    {
        var options = services.GetRequiredService<IOptionsMonitor<FirecloudOptions>>().Get(name);
        var loggerFactory = services.GetService<ILoggerFactory>();
        foreach (var shared in FirecloudConfigurationSource.GetClients(services.GetService<IConfiguration>()))
        {
            if (shared.TryShare(options, loggerFactory) is { } client)
                return client;
        }
        return options.CreateClient(loggerFactory);
    }

    private static ServiceDescriptor? Find<T>(IServiceCollection services, string? name) =>
        services.LastOrDefault(descriptor => descriptor.ServiceType == typeof(T) && Equals(descriptor.ServiceKey, name));

    // Resolves the client when the host starts. This validates FirecloudOptions only if the client is created from them, whereas
    // calling ValidateOnStart for FirecloudOptions would also reject an application that has replaced the client.
    private sealed class StartupCheck
    {
        public static void Run(IServiceProvider services, string? name)
        {
            using var scope = services.CreateScope();
            _ = scope.ServiceProvider.GetRequiredKeyedService<IFirecloudClient>(name);
        }
    }
}
