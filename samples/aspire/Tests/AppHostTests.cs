using Aspire.Hosting;
using Aspire.Hosting.ApplicationModel;
using Aspire.Hosting.Dotnet;
using Aspire.Hosting.Testing;
using Xunit;

public sealed class AppHostTests : IDisposable
{
    private readonly CancellationTokenSource _deadline = new(TimeSpan.FromMinutes(5));

    public void Dispose() => _deadline.Dispose();

    [Fact]
    public async Task Counter_shared_by_the_native_and_Redis_clients_survives_a_failover_and_an_app_host_restart()
    {
        var data = Directory.CreateTempSubdirectory();
        await using (var app = await StartAsync(data.FullName))
        {
            using var web = app.CreateHttpClient("web");
            Assert.Equal("1", await web.GetStringAsync("/"));
            Assert.Equal("2", await web.GetStringAsync("/redis"));

            await app.ResourceCommands.ExecuteCommandAsync("store-0", KnownResourceCommands.StopCommand, _deadline.Token);
            var stopped = await app.ResourceNotifications.WaitForResourceAsync(
                "store-0",
                node => node.Snapshot.ExitCode is not null,
                _deadline.Token
            );
            Assert.Equal(0, stopped.Snapshot.ExitCode);
            Assert.Equal("3", await web.GetStringAsync("/"));
            Assert.Equal("4", await web.GetStringAsync("/redis"));

            await app.ResourceCommands.ExecuteCommandAsync("store-0", KnownResourceCommands.StartCommand, _deadline.Token);
            await app.ResourceNotifications.WaitForResourceHealthyAsync(
                "store-0",
                WaitBehavior.WaitOnResourceUnavailable,
                _deadline.Token
            );
        }
        await using (var app = await StartAsync(data.FullName))
        {
            using var web = app.CreateHttpClient("web");
            Assert.Equal("5", await web.GetStringAsync("/"));
        }
        data.Delete(recursive: true);
    }

    [Fact]
    public async Task Store_without_a_data_directory_starts_empty_and_is_described_like_a_Redis_resource()
    {
        await using var app = await StartAsync(dataDirectory: null);
        using var web = app.CreateHttpClient("web");
        Assert.Equal("1", await web.GetStringAsync("/"));

        var started = await app.ResourceNotifications.WaitForResourceHealthyAsync("web", _deadline.Token);
        var variables = started.Snapshot.EnvironmentVariables.ToDictionary(variable => variable.Name, variable => variable.Value);
        Assert.Equal($"redis://127.0.0.1:{app.GetEndpoint("store-3", "redis").Port}", variables["STORE_URI"]);
        Assert.Equal("Redis", variables["Orleans__Clustering__ProviderType"]);
        Assert.Equal("Redis", variables["Orleans__GrainStorage__Default__ProviderType"]);
    }

    private async Task<DistributedApplication> StartAsync(string? dataDirectory)
    {
        var builder = await DistributedApplicationTestingBuilder.CreateAsync<Projects.AppHost>(_deadline.Token);
        var store = builder.CreateResourceBuilder<FirecloudResource>("store");
        var orleans = builder.AddOrleans("orleans").WithClustering(store).WithGrainStorage("Default", store);
        builder.CreateResourceBuilder<DotnetProjectResource>("web").WithReference(orleans);
        store.WithEnvironment("FIRECLOUD__STORAGE__CACHES", "cache:*");
        if (dataDirectory is not null)
            store.WithDataDirectory(dataDirectory);
        var app = await builder.BuildAsync(_deadline.Token);
        await app.StartAsync(_deadline.Token);
        foreach (var name in new[] { "store-0", "store-1", "store-2", "store-3", "web" })
            await app.ResourceNotifications.WaitForResourceHealthyAsync(name, _deadline.Token);
        return app;
    }
}
