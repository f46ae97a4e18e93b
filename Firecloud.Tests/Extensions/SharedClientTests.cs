using Firecloud.Client;
using Firecloud.Extensions;
using Firecloud.Tests.Client;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Xunit;

namespace Firecloud.Tests.Extensions;

public sealed class SharedClientTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    [Theory, InlineData(true), InlineData(false)]
    public async Task Services_with_the_same_options_share_the_configuration_client_until_both_end(bool doServicesEndFirst)
    {
        var connectionString = $"{fixture.Cluster.GetEndpoint(0)},operationTimeout=30s";
        using var log = new RecordingLog();
        using var configuration = new ConfigurationManager();
        configuration.AddFirecloud(connectionString, startupTimeout: Timeout.InfiniteTimeSpan);
        await using var services = new ServiceCollection()
            .AddSingleton<IConfiguration>(configuration)
            .AddSingleton<ILoggerFactory>(log)
            .AddFirecloud(connectionString)
            .AddKeyedFirecloud("other", $"{connectionString},quorumGrace=2s")
            .BuildServiceProvider();
        var shared = Assert.Single(FirecloudConfigurationSource.GetClients(configuration)).Client;

        Assert.Same(shared.Operations, ((FirecloudClient)services.GetRequiredService<IFirecloudClient>()).Operations);
        Assert.NotSame(shared.Operations, services.GetRequiredKeyedService<FirecloudClient>("other").Operations);
        shared.Log.ReportError("This error belongs in the application's log.");
        Assert.Contains(log.Messages, message => message.Level == LogLevel.Error);

        IDisposable[] users = doServicesEndFirst ? [services, configuration] : [configuration, services];
        users[0].Dispose();
        await shared.PutAsync("shared", "open");
        users[1].Dispose();
        await Polling.UntilAsync(() => !shared.IsOpen, "the client is closed");
    }
}
