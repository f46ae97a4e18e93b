// Tests that scans, watches and exports can use discovered members in addition to the seed nodes. Also tests that the client
// reports stalled watches.
using Firecloud.Client;
using Firecloud.Host.Backup;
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
    public async Task Client_finds_a_recreated_cluster_through_a_seed_that_had_left_the_old_cluster()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], spares: 1);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(2));
        await ReplaceSeedAsync(cluster, client);

        foreach (var node in cluster.RunningNodes.ToArray())
            await cluster.CrashAsync(node);
        for (var node = 0; node < cluster.Count; node++)
            cluster.StartNode(node);

        await Polling.UntilAsync(async () => (await client.PutAsync("key", "new").AsResult()).IsDone);
        await Polling.UntilAsync(() =>
            client.Nodes.Contacts.Count == 3 && !client.Nodes.Contacts.Contains(cluster.GetEndpoint(3))
        );
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Client_ignores_an_unrelated_cluster_that_reuses_the_address_of_a_former_seed()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], spares: 1);
        using var log = new RecordingLog();
        var seed = cluster.GetEndpoint(2);
        await using var client = await FirecloudClient.ConnectAsync([seed], new FirecloudClientOptions { LoggerFactory = log });
        await ReplaceSeedAsync(cluster, client);
        cluster.StartNode(2, $"firecloud {{ node = 0, members = [\"{seed}\"], votes = [1] }}");
        await log.WaitForAsync(LogLevel.Error, "is not used");
        // Wait for several membership updates. Each shows that the original cluster is running, so the client ignores the other
        // one.
        for (var i = 0; i < 3; i++)
        {
            var before = client.Nodes.Membership;
            client.Nodes.RefreshMap(cluster.GetEndpoint(0));
            await Polling.UntilAsync(() => !ReferenceEquals(before, client.Nodes.Membership));
        }

        foreach (var node in cluster.RunningNodes.Where(node => node != 2).ToArray())
            await cluster.CrashAsync(node);

        Assert.False((await client.WithTimeout(TimeSpan.FromSeconds(3)).PutAsync("key", "value").AsResult()).IsDone);
        Assert.DoesNotContain(log.Messages, message => message.Text.Contains("recreated", StringComparison.Ordinal));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Client_reports_degraded_health_while_a_node_refuses_one_of_its_watches()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], "firecloud.advanced.watch.memory = 1 MiB");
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
        // Some watches are refused, because the memory holds 402 watches and one client may use half of it.
        var watches = Task.WhenAll(
            Enumerable
                .Range(0, 202)
                .Select(i => client.WatchAsync($"{i}:", changes, cancellation.Token).CountAsync(cancellation.Token).AsTask())
        );
        await log.WaitForAsync(LogLevel.Error, "holds about 402 watches");
        var (status, description) = await CheckHealthAsync(services);
        Assert.Equal(HealthStatus.Degraded, status);
        Assert.Contains("holds about 402 watches", description, StringComparison.Ordinal);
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

    private static async Task ReplaceSeedAsync(InProcessCluster cluster, FirecloudClient client)
    {
        await cluster.CrashAsync(2);
        cluster.StartSpare(3, slot: 2);
        var replace = new MemberRequest(MembershipCommand.Replace, cluster.GetEndpoint(2), cluster.GetEndpoint(3));
        await cluster.ChangeMembersAsync(0, replace);
        await Polling.UntilAsync(() => client.Nodes.Contacts.Contains(cluster.GetEndpoint(3)));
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
