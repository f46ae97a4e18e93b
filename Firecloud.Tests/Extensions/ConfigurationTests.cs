using Firecloud.Client;
using Firecloud.Tests.Client;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Primitives;
using Xunit;

namespace Firecloud.Tests.Extensions;

public sealed class ConfigurationTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    [Fact]
    public async Task Configuration_loads_settings_from_keys_and_reloads_when_the_keys_change()
    {
        var client = fixture.Remote;
        await client.PutAsync("config:Logging:Level", "Warning");
        var configuration = new ConfigurationBuilder().AddFirecloud(o => o.Nodes.Add(fixture.Cluster.GetEndpoint(0))).Build();
        using var provider = (IDisposable)configuration;
        Assert.Equal("Warning", configuration["Logging:Level"]);
        Assert.Equal("Warning", configuration.GetSection("logging")["level"]);
        var reloaded = new SemaphoreSlim(0);
        using var subscription = ChangeToken.OnChange(configuration.GetReloadToken, () => reloaded.Release());
        using var failingSubscription = ChangeToken.OnChange(configuration.GetReloadToken, () =>
            throw new InvalidOperationException("A failing callback must not stop the reloading.")
        );
        await client.PutAsync("config:Logging:Level", "Debug");
        while (configuration["Logging:Level"] != "Debug")
            Assert.True(
                await reloaded.WaitAsync(TimeSpan.FromSeconds(20)),
                "The configuration was not reloaded after the key changed."
            );
        await client.DeleteAsync("config:Logging:Level");
        while (configuration["Logging:Level"] is not null)
            Assert.True(
                await reloaded.WaitAsync(TimeSpan.FromSeconds(20)),
                "The configuration was not reloaded after the key was deleted."
            );
    }

    [Fact]
    public async Task Configuration_loads_a_hash_as_a_section()
    {
        await fixture.Remote.HashSetAsync("hashes:Mail", [new("Host", "smtp"), new("Port", "25")]);
        await fixture.Remote.HashSetAsync("hashes:Large", ClientTreeTests.CreateFields(200));
        var configuration = new ConfigurationBuilder()
            .AddFirecloud(o => o.Nodes.Add(fixture.Cluster.GetEndpoint(0)), "hashes:", TimeSpan.FromSeconds(30))
            .Build();
        using var provider = (IDisposable)configuration;
        Assert.Equal((null, "smtp", "25"), (configuration["Mail"], configuration["Mail:Host"], configuration["Mail:Port"]));
        Assert.Equal((200, "7"), (configuration.GetSection("Large").GetChildren().Count(), configuration["Large:field7"]));
    }

    [Fact]
    public async Task Configuration_keeps_a_setting_when_a_key_that_differs_only_in_case_is_deleted()
    {
        var client = fixture.Remote;
        await client.PutAsync("case:color", "old");
        await client.PutAsync("case:Color", "new");
        var configuration = new ConfigurationBuilder()
            .AddFirecloud(o => o.Nodes.Add(fixture.Cluster.GetEndpoint(0)), "case:", TimeSpan.FromSeconds(30))
            .Build();
        using var provider = (IDisposable)configuration;
        using var reloaded = new SemaphoreSlim(0);
        using var subscription = ChangeToken.OnChange(configuration.GetReloadToken, () => reloaded.Release());
        await client.DeleteAsync("case:color");
        // Wait until the provider has processed the delete, by writing a marker key and waiting for the marker to appear. Do this
        // twice, because a watch can deliver the first marker before the delete.
        foreach (var step in new[] { "1", "2" })
        {
            await client.PutAsync("case:step", step);
            while (configuration["step"] != step)
                Assert.True(await reloaded.WaitAsync(TimeSpan.FromSeconds(30)));
        }
        Assert.Equal("new", configuration["color"]);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Configuration_combines_5000_changed_settings_into_few_reloads()
    {
        using var configuration = new ConfigurationManager();
        configuration.AddFirecloud(fixture.Cluster.GetEndpoint(0), "many:", Polling.Timeout);
        var reloads = 0;
        using var subscription = ChangeToken.OnChange(((IConfiguration)configuration).GetReloadToken, () =>
            Interlocked.Increment(ref reloads)
        );

        await fixture.Remote.PutManyAsync(Enumerable.Range(0, 5000).Select(i => KeyValuePair.Create($"many:{i}", "x")));

        await Polling.UntilAsync(() => configuration.GetChildren().Count() == 5000 && Volatile.Read(ref reloads) > 0);
        Assert.InRange(reloads, 1, 100);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Configuration_reloads_a_large_hash_when_one_of_its_fields_changes()
    {
        await fixture.Remote.HashSetAsync("edited:Large", ClientTreeTests.CreateFields(200));
        using var configuration = new ConfigurationManager();
        configuration.AddFirecloud(fixture.Cluster.GetEndpoint(0), "edited:", Polling.Timeout);

        await fixture.Remote.HashSetAsync("edited:Large", "field7", "8");

        await Polling.UntilAsync(() => configuration["Large:field7"] == "8");
    }

    [Fact]
    public void Configuration_throws_when_a_required_source_cannot_be_loaded()
    {
        var unreachable = new ConfigurationBuilder().AddFirecloud("127.0.0.1:1", startupTimeout: TimeSpan.FromMilliseconds(50));
        var message = Assert.Throws<FirecloudRefusedException>(unreachable.Build).Message;
        Assert.Matches("'config:' was not loaded from 127.0.0.1:1 within .*optional: true", message);
        var invalid = new ConfigurationBuilder().AddFirecloud(fixture.Cluster.GetEndpoint(0), new string('x', 1025));
        Assert.Contains("1025 bytes", Assert.Throws<FirecloudRefusedException>(invalid.Build).Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Configuration_loads_an_optional_source_after_startup()
    {
        await fixture.Remote.PutAsync("late:a", "1");
        var configuration = new ConfigurationBuilder()
            .AddFirecloud(fixture.Cluster.GetEndpoint(0), "late:", TimeSpan.Zero, optional: true)
            .Build();
        using var provider = (IDisposable)configuration;
        await Polling.UntilAsync(() => configuration["a"] == "1");
    }

    [Fact]
    public async Task Configuration_takes_its_connection_string_from_the_earlier_sources()
    {
        await fixture.Remote.PutAsync("earlier:a", "1");
        using var configuration = new ConfigurationManager();
        configuration.AddInMemoryCollection([new("ConnectionStrings:Firecloud", fixture.Cluster.GetEndpoint(0))]);
        configuration.AddFirecloud(prefix: "earlier:", startupTimeout: TimeSpan.MaxValue);
        Assert.Equal("1", configuration["a"]);
    }

    [Fact]
    public void Configuration_can_be_disposed_twice()
    {
        var builder = new ConfigurationBuilder().AddFirecloud("127.0.0.1:1", startupTimeout: TimeSpan.Zero, optional: true);
        var configuration = (IDisposable)builder.Build();
        configuration.Dispose();
        Assert.Null(Xunit.Record.Exception(configuration.Dispose));
    }
}
