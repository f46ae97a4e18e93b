using Aspire.Hosting;
using Aspire.Hosting.ApplicationModel;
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
            await app.ResourceNotifications.WaitForResourceAsync("store-0", KnownResourceStates.TerminalStates, _deadline.Token);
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
    public async Task Store_without_a_data_directory_starts_empty()
    {
        await using var app = await StartAsync(dataDirectory: null);
        using var web = app.CreateHttpClient("web");
        Assert.Equal("1", await web.GetStringAsync("/"));
    }

    private async Task<DistributedApplication> StartAsync(string? dataDirectory)
    {
        var builder = await DistributedApplicationTestingBuilder.CreateAsync<Projects.AppHost>(_deadline.Token);
        var store = builder.CreateResourceBuilder<FirecloudResource>("store");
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
