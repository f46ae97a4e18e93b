// Tests that scans, watches and exports can use discovered members in addition to the seed nodes. Also tests that the client
// reports stalled watches.
using Firecloud.Client;
using Firecloud.Client.Backup;
using Firecloud.Protocol.Messages;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Logging;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed class MemberDiscoveryTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(20);

    [Fact]
    public async Task Scans_watches_and_exports_work_after_the_only_seed_node_has_crashed()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        await client.PutAsync("config:a", "1");
        var configuration = new ConfigurationBuilder().AddFirecloud(o => o.Nodes.Add(cluster.GetEndpoint(0))).Build();
        using var provider = (IDisposable)configuration;
        await cluster.CrashAsync(0);
        await client.WithTimeout(Timeout).PutAsync("config:a", "2");
        using var cancellation = new CancellationTokenSource(Timeout);
        using var lines = new MemoryStream();
        var keys = client.KeysAsync("", cancellation.Token).ToListAsync(cancellation.Token).AsTask();
        var watched = client.WatchAsync("", null, cancellation.Token).FirstAsync(cancellation.Token).AsTask();
        Assert.Equal(1, await FirecloudLines.ExportAsync(client, lines));
        Assert.Equal("config:a", Assert.Single(await keys).Text);
        Assert.Equal("2", (await watched).Entry!.Text);
        await Polling.UntilAsync(() => Task.FromResult(configuration["a"] == "2"));
    }

    [Fact]
    public async Task Idle_client_discovers_an_added_member()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], spares: 1);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        await using var local = FirecloudClient.For(cluster.System(1));
        cluster.StartSpare(3, slot: 3);
        await cluster.ChangeMembersAsync(0, new MemberRequest(MembershipCommand.Add, "", cluster.GetEndpoint(3), 1));
        foreach (var each in new[] { client, local })
            await Polling.UntilAsync(() => Task.FromResult(each.Nodes.Contacts.Contains(cluster.GetEndpoint(3))));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Client_reports_degraded_health_while_a_node_refuses_one_of_its_watches()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        using var log = new RecordingLog();
        var options = new FirecloudClientOptions { LoggerFactory = log };
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)], options);
        var configuration = new ConfigurationBuilder()
            .AddFirecloud(o => o.Nodes.Add("127.0.0.1:1"), "unreachable:", TimeSpan.Zero, optional: true)
            .Build();
        using var provider = (IDisposable)configuration;
        await using var services = BuildServices(client, new ConfigurationBuilder().AddConfiguration(configuration).Build());
        using var cancellation = new CancellationTokenSource();
        var changes = new WatchOptions { OnlyChanges = true };
        // Start 513 watches so that one is refused, because a node allows each client to watch at most 512 prefixes.
        var watches = Task.WhenAll(
            Enumerable
                .Range(0, 513)
                .Select(i => client.WatchAsync($"{i}:", changes, cancellation.Token).CountAsync(cancellation.Token).AsTask())
        );
        await log.WaitForAsync(LogLevel.Error, "has 512 distinct watched keys and prefixes");
        var (status, description) = await CheckHealthAsync(services);
        Assert.Equal(HealthStatus.Degraded, status);
        Assert.Contains("has 512 distinct watched keys and prefixes", description, StringComparison.Ordinal);
        await Polling.UntilAsync(async () =>
            (await CheckHealthAsync(services)).Description.Contains("'unreachable:'", StringComparison.Ordinal)
        );
        await cancellation.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => watches);
        await using var withoutConfiguration = BuildServices(client, new ConfigurationBuilder().Build());
        Assert.Equal(HealthStatus.Healthy, (await CheckHealthAsync(withoutConfiguration)).Status);
    }

    [Fact]
    public async Task AddFirecloud_reports_an_invalid_node_address_or_key_prefix()
    {
        var invalid = new ConfigurationBuilder().AddFirecloud(o => o.Nodes.Add("nowhere"), startupTimeout: TimeSpan.Zero);
        Assert.Throws<ArgumentException>(invalid.Build);
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = FirecloudClient.For(cluster.System(0));
        var configuration = new ConfigurationBuilder()
            .AddFirecloud(o => o.Nodes.Add(cluster.GetEndpoint(0)), new string('x', 1025), optional: true)
            .Build();
        using var provider = (IDisposable)configuration;
        await using var services = BuildServices(client, configuration);
        var (status, description) = await CheckHealthAsync(services);
        Assert.Equal(HealthStatus.Degraded, status);
        Assert.Contains("1025 bytes", description, StringComparison.Ordinal);
    }

    private static ServiceProvider BuildServices(FirecloudClient client, IConfiguration configuration)
    {
        var services = new ServiceCollection().AddLogging().AddSingleton(client).AddSingleton(configuration);
        services.AddHealthChecks().AddFirecloud();
        return services.BuildServiceProvider();
    }

    private static async Task<(HealthStatus Status, string Description)> CheckHealthAsync(ServiceProvider services)
    {
        var report = await services.GetRequiredService<HealthCheckService>().CheckHealthAsync();
        return (report.Status, report.Entries["firecloud"].Description!);
    }
}
