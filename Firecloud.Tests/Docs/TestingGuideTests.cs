// Contains the code samples of docs/guides/testing.md. The code between the markers must appear verbatim on that page.
using Firecloud.Client;
using Firecloud.Testing;
using Firecloud.Tests.Testing;
using Microsoft.AspNetCore.Mvc.Testing;
using Microsoft.Extensions.DependencyInjection;
using NSubstitute;
using NSubstitute.ExceptionExtensions;
using Xunit;
using ConnectionMultiplexer = StackExchange.Redis.ConnectionMultiplexer;

namespace Firecloud.Tests.Docs;

public sealed class TestingGuideTests(TestClusterFixture fixture) : IClassFixture<TestClusterFixture>
{
    [Fact]
    public async Task Start_sample_connects_the_application_to_the_cluster()
    {
        // Start of the code sample in testing.md.
        await using var cluster = await FirecloudTestCluster.StartAsync();
        await cluster.Client.PutAsync("greeting", "hello");
        // End of the code sample in testing.md.
        var services = new ServiceCollection();
        // Start of the code sample in testing.md.
        services.AddFirecloud(cluster.ConnectionString);
        // End of the code sample in testing.md.
        await using var provider = services.BuildServiceProvider();
        Assert.Equal("hello", (await provider.GetRequiredService<IFirecloudClient>().GetAsync("greeting"))?.Text);
    }

    [Fact]
    public async Task Web_application_sample_reads_from_the_cluster()
    {
        var cluster = fixture.Cluster;
        // Start of the code sample in testing.md.
        await using var factory = new WebApplicationFactory<Program>();
        using var browser = factory
            .WithWebHostBuilder(host => host.UseSetting("ConnectionStrings:Firecloud", cluster.ConnectionString))
            .CreateClient();
        await cluster.Client.PutAsync("product:7", "tea");
        Assert.Equal("tea", await browser.GetStringAsync("/products/7"));
        // End of the code sample in testing.md.
    }

    [Fact]
    public async Task Redis_sample_writes_to_the_cluster()
    {
        var cluster = fixture.Cluster;
        // Start of the code sample in testing.md.
        await using var redis = await ConnectionMultiplexer.ConnectAsync(await cluster.StartRedisAsync());
        await redis.GetDatabase().StringSetAsync("session:42", "ada", TimeSpan.FromMinutes(20));
        // End of the code sample in testing.md.
        Assert.Equal("ada", (await cluster.Client.GetAsync("session:42"))?.Text);
    }

    [Fact]
    public async Task Clock_sample_expires_a_value()
    {
        var cluster = fixture.Cluster;
        // Start of the code sample in testing.md.
        await cluster.Client.PutAsync("session:42", "ada", Expiry.After(TimeSpan.FromMinutes(20)));
        cluster.Clock.Advance(TimeSpan.FromMinutes(20));
        Assert.Null(await cluster.Client.GetAsync("session:42"));
        // End of the code sample in testing.md.
    }

    [Fact]
    public async Task Failure_samples_throw_the_documented_exceptions()
    {
        var cluster = fixture.Cluster;
        // Start of the code sample in testing.md.
        cluster.LoseQuorum();
        var refusal = await Assert.ThrowsAsync<FirecloudRefusedException>(() => cluster.Client.PutAsync("order:1", "paid"));
        Assert.Equal(RefusalReason.NoQuorum, refusal.Reason);
        await cluster.HealAsync();
        // End of the code sample in testing.md.

        // Start of the code sample in testing.md.
        cluster.MakeWriteOutcomesUnknown(applied: true, count: 1);
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => cluster.Client.IncrementAsync("visits"));
        Assert.Equal(2, await cluster.Client.IncrementAsync("visits")); // The retry has counted the visit twice.
        // End of the code sample in testing.md.
    }

    [Fact]
    public async Task Restart_sample_serves_requests_while_one_node_is_stopped()
    {
        // Start of the code sample in testing.md.
        await using var cluster = await FirecloudTestCluster.StartAsync(nodeCount: 3);
        await cluster.StopNodeAsync(0);
        await cluster.Client.PutAsync("greeting", "hello"); // Two of the three nodes form a quorum.
        await cluster.RestartNodeAsync(0);
        // End of the code sample in testing.md.
        Assert.Equal("hello", (await cluster.Client.GetAsync("greeting"))?.Text);
    }

    [Fact]
    public async Task Mocked_client_returns_the_configured_entry_and_throws_the_configured_exception()
    {
        // Start of the code sample in testing.md.
        var client = Substitute.For<IFirecloudClient>();
        client.GetAsync("greeting").Returns(new Entry("hello"u8.ToArray(), EntryVersion.None));
        client.IncrementAsync("visits").ThrowsAsync(new FirecloudRefusedException(RefusalReason.DiskFull, "The disks are full."));
        // End of the code sample in testing.md.
        Assert.Equal("hello", (await client.GetAsync("greeting"))?.Text);
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => client.IncrementAsync("visits"));
    }
}
