using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Xunit;

namespace Firecloud.Tests.Extensions;

[Trait("Category", "Extended")]
public sealed class RecreatedClusterTests
{
    [Fact]
    public async Task Configuration_keeps_its_settings_until_a_recreated_cluster_has_settings()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = FirecloudClient.Create($"{cluster.GetEndpoint(0)},operationTimeout=30s");
        await client.PutAsync("config:color", "old");
        using var configuration = new ConfigurationManager();
        configuration.AddFirecloud(cluster.GetEndpoint(0), startupTimeout: TimeSpan.FromSeconds(30));
        var services = new ServiceCollection().AddLogging().AddSingleton<IConfiguration>(configuration).AddSingleton(client);
        services.AddHealthChecks().AddFirecloud();
        await using var provider = services.BuildServiceProvider();

        await cluster.CrashAsync(0);
        cluster.StartNode(0);
        await Polling.UntilAsync(() => HasHealthAsync(HealthStatus.Degraded, "keeps its last settings"));
        Assert.Equal("old", configuration["color"]);

        await client.PutAsync("config:color", "new");
        await Polling.UntilAsync(() => configuration["color"] == "new");
        await Polling.UntilAsync(() => HasHealthAsync(HealthStatus.Healthy, "reachable"));

        await client.DeleteAsync("config:color");
        await Polling.UntilAsync(() => configuration["color"] is null);

        async Task<bool> HasHealthAsync(HealthStatus status, string text)
        {
            var report = await provider.GetRequiredService<HealthCheckService>().CheckHealthAsync();
            return report.Status == status && report.Entries.Single().Value.Description!.Contains(text, StringComparison.Ordinal);
        }
    }
}
