using Firecloud.Tests.Client;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Primitives;
using Xunit;

namespace Firecloud.Tests.Extensions;

[Trait("Needs", "nodes")]
public sealed class ConfigurationTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    [Fact]
    public async Task Configuration_is_read_from_keys_and_again_when_they_change()
    {
        var client = fixture.Remote;
        await client.PutAsync("config:Logging:Level", "Warning");
        var configuration = new ConfigurationBuilder().AddFirecloud(o => o.Nodes.Add(fixture.Cluster.NameOf(0))).Build();
        using var end = (IDisposable)configuration;
        Assert.Equal("Warning", configuration["Logging:Level"]);
        Assert.Equal("Warning", configuration.GetSection("logging")["level"]);
        var reloaded = new SemaphoreSlim(0);
        using var told = ChangeToken.OnChange(configuration.GetReloadToken, () => reloaded.Release());
        using var failing = ChangeToken.OnChange(configuration.GetReloadToken, () =>
            throw new InvalidOperationException("harms nobody")
        );
        await client.PutAsync("config:Logging:Level", "Debug");
        while (configuration["Logging:Level"] != "Debug")
            Assert.True(await reloaded.WaitAsync(TimeSpan.FromSeconds(20)), "The change was not told.");
        await client.DeleteAsync("config:Logging:Level");
        while (configuration["Logging:Level"] is not null)
            Assert.True(await reloaded.WaitAsync(TimeSpan.FromSeconds(20)), "The deletion was not told.");
    }
}
