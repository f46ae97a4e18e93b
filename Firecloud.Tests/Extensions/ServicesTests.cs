// Tests the dependency injection integration: options, health checks, distributed locks and Data Protection key storage.
using Firecloud.Client;
using Firecloud.Extensions;
using Firecloud.Tests.Client;
using Medallion.Threading;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.DataProtection.KeyManagement;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;
using Xunit;

namespace Firecloud.Tests.Extensions;

public sealed class ServicesTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private string Node => fixture.Cluster.GetEndpoint(1);

    [Fact]
    public async Task AddFirecloud_binds_the_options_of_default_and_keyed_clients_from_the_configuration()
    {
        var builder = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        builder.Configuration.AddInMemoryCollection([new("Firecloud:Nodes:0", Node), new("Firecloud:other:Nodes:0", Node)]);
        builder.Services.AddFirecloud();
        builder.Services.AddKeyedFirecloud("other");
        using var host = builder.Build();
        await host.StartAsync();
        var client = host.Services.GetRequiredService<FirecloudClient>();
        await client.PutAsync("from the host", "v");
        var other = host.Services.GetRequiredKeyedService<FirecloudClient>("other");
        Assert.NotSame(client, other);
        Assert.Equal("v", (await other.GetAsync("from the host"))!.Text);
        await host.StopAsync();
    }

    [Theory]
    [InlineData(null, "Specify at least one address")]
    [InlineData("nowhere", "'nowhere'")]
    public async Task Host_fails_to_start_when_the_client_options_are_invalid(string? node, string expectedError)
    {
        var builder = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        builder.Services.AddFirecloud(o =>
        {
            if (node is not null)
                o.Nodes.Add(node);
        });
        using var host = builder.Build();
        var e = await Assert.ThrowsAsync<OptionsValidationException>(() => host.StartAsync());
        Assert.Contains(expectedError, e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Health_check_is_healthy_with_a_quorum_and_unhealthy_when_no_node_responds()
    {
        Assert.Equal(HealthStatus.Healthy, (await CheckHealthAsync(Node)).Status);
        var (status, description) = await CheckHealthAsync("127.0.0.1:1");
        Assert.Equal(HealthStatus.Unhealthy, status);
        Assert.Contains("127.0.0.1:1", description, StringComparison.Ordinal);

        static async Task<(HealthStatus Status, string Description)> CheckHealthAsync(string node)
        {
            var services = new ServiceCollection().AddLogging().AddFirecloud(o => o.Nodes.Add(node));
            services.AddHealthChecks().AddFirecloud();
            await using var provider = services.BuildServiceProvider();
            var report = await provider.GetRequiredService<HealthCheckService>().CheckHealthAsync();
            return (report.Status, report.Entries["firecloud"].Description!);
        }
    }

    [Fact]
    public async Task AddFirecloudLocks_registers_a_working_IDistributedLockProvider()
    {
        await using var services = new ServiceCollection()
            .AddFirecloud(o => o.Nodes.Add(Node))
            .AddFirecloudLocks()
            .BuildServiceProvider();
        var provider = services.GetRequiredService<IDistributedLockProvider>();
        await using (var lockHandle = await provider.AcquireLockAsync("report"))
        {
            Assert.True(lockHandle.HandleLostToken.CanBeCanceled);
            Assert.Null(await provider.TryAcquireLockAsync("report"));
            Assert.Null(provider.TryAcquireLock("report", TimeSpan.FromMilliseconds(50)));
            await Assert.ThrowsAsync<TimeoutException>(async () =>
                await provider.AcquireLockAsync("report", TimeSpan.FromMilliseconds(50))
            );
        }
        using var next = provider.TryAcquireLock("report");
        Assert.NotNull(next);
    }

    [Fact]
    public void DataProtection_starts_with_an_empty_key_ring_if_the_user_may_not_read_the_Redis_key_ring()
    {
        var denial = new FirecloudRefusedException(RefusalReason.PermissionDenied, "The key is outside the user's prefixes.");
        var client = InterceptedClient.Wrap(fixture.Remote, (method, _, result) =>
            method == nameof(IFirecloudClient.ElementsAsync) ? throw denial : result
        );

        Assert.Empty(new FirecloudXmlRepository(client, FirecloudXmlRepository.DefaultName).GetAllElements());
    }

    [Fact]
    public async Task DataProtection_instances_that_start_concurrently_share_a_single_key()
    {
        var hosts = Enumerable
            .Range(0, 20)
            .Select(_ =>
            {
                // The hosts share one client, because a client per host would start 20 ActorSystems in this process.
                var services = new ServiceCollection().AddLogging().AddSingleton(fixture.Remote);
                services.AddDataProtection().SetApplicationName("shop").PersistKeysToFirecloud("keys of the test");
                return services.BuildServiceProvider();
            })
            .ToList();
        var secrets = await Task.WhenAll(
            // Data Protection blocks the calling thread. Dedicated threads prevent starvation of the thread pool, which the
            // in-process nodes also use.
            hosts.Select(h =>
                Task.Factory.StartNew(
                    () => CreateProtector(h).Protect("secret"),
                    CancellationToken.None,
                    TaskCreationOptions.LongRunning,
                    TaskScheduler.Default
                )
            )
        );
        foreach (var host in hosts)
        {
            Assert.Single(host.GetRequiredService<IKeyManager>().GetAllKeys());
            Assert.All(secrets, s => Assert.Equal("secret", CreateProtector(host).Unprotect(s)));
        }
        // A Data Protection key that one application instance revokes must appear as revoked on the other instances.
        var manager = hosts[0].GetRequiredService<IKeyManager>();
        manager.RevokeAllKeys(DateTimeOffset.UtcNow, "test");
        Assert.True(hosts[1].GetRequiredService<IKeyManager>().GetAllKeys().Single().IsRevoked);

        static IDataProtector CreateProtector(IServiceProvider host) =>
            host.GetRequiredService<IDataProtectionProvider>().CreateProtector("test");
    }
}
