// Tests how the packages register clients, and where the options of those clients come from.
using System.Collections.Concurrent;
using Akka.Actor;
using Akka.Hosting;
using Firecloud.Actors.Node;
using Firecloud.Client;
using Firecloud.Extensions;
using Firecloud.Hosting;
using Firecloud.Tests.Client;
using Firecloud.TestSupport.Clusters;
using Medallion.Threading;
using Microsoft.AspNetCore.DataProtection.KeyManagement;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;
using Xunit;

namespace Firecloud.Tests.Extensions;

public sealed class RegistrationTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private readonly HostApplicationBuilder _builder = new(new HostApplicationBuilderSettings { DisableDefaults = true });

    [Fact]
    public void AddFirecloud_applies_the_configuration_section_then_the_connection_string_then_the_arguments()
    {
        _builder.Configuration.AddInMemoryCollection([
            new("Firecloud:Nodes:0", "section:1"),
            new("Firecloud:Secret", "section"),
            new("Firecloud:QuorumGrace", "00:00:03"),
            new("Firecloud:OperationTimeout", "00:00:03"),
            new("Firecloud:plain:Nodes:0", "plain:1"),
            new("ConnectionStrings:Firecloud", "string:1,quorumGrace=2s,operationTimeout=2s"),
            new("ConnectionStrings:keyed", "keyed:1,nodeSystemName=shop"),
        ]);
        _builder.Services.AddFirecloud(o => o.OperationTimeout = TimeSpan.FromSeconds(1)).AddFirecloud();
        _builder.Services.AddKeyedFirecloud("plain", o => o.AllowInsecure = true).AddKeyedFirecloud("keyed", "argument:1");
        using var host = _builder.Build();
        var options = host.Services.GetRequiredService<IOptionsMonitor<FirecloudOptions>>();
        var main = options.CurrentValue;
        Assert.Equal(["string:1"], main.Nodes);
        Assert.Equal(("section", 2, 1), (main.Secret, main.QuorumGrace.Seconds, main.OperationTimeout.Seconds));
        Assert.Equal(["plain:1"], options.Get("plain").Nodes);
        Assert.Equal(["argument:1"], options.Get("keyed").Nodes);
        Assert.Equal("shop", options.Get("keyed").NodeSystemName);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Registered_client_has_both_service_types_and_logs_to_the_application(bool useAkka)
    {
        var node = fixture.Cluster.GetEndpoint(0);
        var firstLine = new TaskCompletionSource<string>(TaskCreationOptions.RunContinuationsAsynchronously);
        _builder.Services.AddSingleton<ILoggerProvider>(_ => new CallbackLogProvider(
            line => firstLine.TrySetResult(line),
            "Firecloud.Client"
        ));
        if (useAkka)
            _builder.Services.AddAkka("app", akka => akka.WithFirecloud([node])).AddFirecloudFromActorSystem();
        else
            _builder.Services.AddFirecloud(node);
        using var host = _builder.Build();
        await host.StartAsync();
        var client = host.Services.GetRequiredService<IFirecloudClient>();
        Assert.Same(client, host.Services.GetRequiredService<FirecloudClient>());
        await client.PutAsync("logged", "v");
        Assert.StartsWith("Connected to", await firstLine.Task.WaitAsync(TimeSpan.FromSeconds(20)), StringComparison.Ordinal);
        await host.StopAsync();
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Services_use_an_application_registered_client_and_need_no_options(bool isRegisteredFirst)
    {
        var calls = new ConcurrentQueue<string>();
        var own = InterceptedClient.Wrap(fixture.Remote, (method, _, result) =>
        {
            calls.Enqueue(method);
            return result;
        });
        if (isRegisteredFirst)
            _builder.Services.AddSingleton(own);
        _builder.Services.AddFirecloud().AddFirecloudCache().AddFirecloudLocks().AddHealthChecks().AddFirecloud();
        if (!isRegisteredFirst)
            _builder.Services.AddSingleton(own);
        using var host = _builder.Build();
        await host.StartAsync();
        await host.Services.GetRequiredService<IDistributedCache>().RemoveAsync("own");
        await (await host.Services.GetRequiredService<IDistributedLockProvider>().AcquireLockAsync("own")).DisposeAsync();
        Assert.Equal(
            HealthStatus.Healthy,
            (await host.Services.GetRequiredService<HealthCheckService>().CheckHealthAsync()).Status
        );
        await host.StopAsync();
        var services = new ServiceCollection().AddSingleton(own).AddDataProtection().PersistKeysToFirecloud("own keys").Services;
        await using var provider = services.BuildServiceProvider();
        Assert.Empty(provider.GetRequiredService<IKeyManager>().GetAllKeys());
        Assert.Equal(["DeleteAsync", "TryLockAsync", "WithTimeout", "GetAsync"], calls);
    }

    [Fact]
    public async Task Container_does_not_dispose_a_client_instance_that_the_application_owns()
    {
        var services = new ServiceCollection().AddSingleton(fixture.Remote).AddKeyedSingleton("other", fixture.Local);
        await using (var provider = services.AddFirecloud().AddKeyedFirecloud("other").BuildServiceProvider())
        {
            Assert.Same(fixture.Remote, provider.GetRequiredService<IFirecloudClient>());
            Assert.Same(fixture.Local, provider.GetRequiredKeyedService<IFirecloudClient>("other"));
        }
        Assert.True(fixture.Remote.IsOpen && fixture.Local.IsOpen);
    }

    [Fact]
    public async Task Embedded_node_provides_its_client_when_the_actor_system_has_a_custom_name()
    {
        var node = $"127.0.0.1:{FreePorts.Udp(1)[0]}";
        var settings = $"firecloud {{ members = [\"{node}\"], votes = [1], node = 0, storage.kind = memory }}";
        _builder.Services.AddAkka("shop", akka => akka.WithFirecloudNode(settings)).AddFirecloudFromActorSystem();
        _builder.Services.AddKeyedFirecloud("remote", node);
        using var host = _builder.Build();
        // The host constructs its hosted services, and therefore their clients, before it starts the first one.
        var client = host.Services.GetRequiredService<IFirecloudClient>();
        await host.StartAsync();
        Assert.Same(host.Services.GetRequiredService<ActorSystem>().Firecloud(), client);
        await client.PutAsync("k", "v");
        Assert.Equal("v", (await host.Services.GetRequiredKeyedService<IFirecloudClient>("remote").GetAsync("k"))?.Text);
        await host.StopAsync();
    }

    [Fact]
    public async Task Clients_reach_a_node_whose_actor_system_has_a_custom_name()
    {
        var node = $"127.0.0.1:{FreePorts.Udp(1)[0]}";
        var settings = $"firecloud {{ members = [\"{node}\"], votes = [1], node = 0, storage.kind = memory }}";
        using var system = ActorSystem.Create("shop", FirecloudNode.SystemConfig(settings));
        FirecloudNode.Start(system);
        await system.Firecloud().PutAsync("k", "v");

        var other = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        other.Services.AddAkka("other", akka =>
            akka.AddHocon(FirecloudClient.ActorSystemConfig, HoconAddMode.Prepend)
                .AddHocon("akka.remote.firecloud-udp { hostname = 127.0.0.1, port = 0 }", HoconAddMode.Prepend)
                .WithFirecloud($"{node},nodeSystemName=shop")
        );
        other.Services.AddFirecloudFromActorSystem().AddKeyedFirecloud("remote", $"{node},nodeSystemName=shop");
        using var otherHost = other.Build();
        await otherHost.StartAsync();
        Assert.Equal("v", (await otherHost.Services.GetRequiredService<IFirecloudClient>().GetAsync("k"))?.Text);
        Assert.Equal("v", (await otherHost.Services.GetRequiredKeyedService<IFirecloudClient>("remote").GetAsync("k"))?.Text);
        await otherHost.StopAsync();
        await ((IAsyncDisposable)otherHost).DisposeAsync(); // This disposes the client after its actor system has terminated.
    }

    [Fact]
    public void Registration_methods_reject_invalid_arguments()
    {
        var (services, akka) = (_builder.Services, new AkkaConfigurationBuilder(_builder.Services, "app"));
        Action[] calls =
        [
            () => services.AddFirecloud(""),
            () => services.AddFirecloud((string)null!),
            () => services.AddFirecloud("a:1,unknown=1"),
            () => services.AddKeyedFirecloud(""),
            () => services.AddFirecloudCache(null!),
            () => services.AddFirecloudHybridCache(""),
            () => services.AddFirecloudSessions(""),
            () => services.AddDataProtection().PersistKeysToFirecloud(""),
            () => _builder.Configuration.AddFirecloud("a:1", prefix: null!),
            () => _builder.Configuration.AddFirecloud("a:1", startupTimeout: TimeSpan.FromSeconds(-1)),
            () => akka.WithFirecloud(nodes: null!),
            () => akka.WithFirecloud(""),
            () => akka.WithFirecloud(["nowhere"]),
            () => akka.WithFirecloud(["a:1"], lease: new() { HeartbeatTimeout = Timeout.InfiniteTimeSpan }),
            () => akka.WithFirecloud(["a:1"], lease: new() { HeartbeatInterval = TimeSpan.Zero }),
            () => akka.WithFirecloud(["a:1"], lease: new() { OperationTimeout = TimeSpan.Zero }),
            () => akka.WithFirecloudNode(null!),
        ];
        Assert.All(calls, call => Assert.ThrowsAny<ArgumentException>(call));
    }

    [Theory, InlineData("short"), InlineData("file:/no/such/file")]
    public void WithFirecloud_rejects_an_unusable_secret_with_the_remedy_for_a_client(string secret)
    {
        var akka = new AkkaConfigurationBuilder(_builder.Services, "app");
        var error = Assert.Throws<FirecloudRefusedException>(() => akka.WithFirecloud($"a:1,secret={secret}"));
        Assert.Matches("^The client's secret.*firecloud client-secret", error.Message);
        Assert.DoesNotMatch("akka|new-secret", error.Message);
    }
}
