using System.Diagnostics;
using Akka.Actor;
using Akka.Coordination;
using Akka.Hosting;
using Firecloud.Hosting;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Xunit;

namespace Firecloud.Tests.Extensions;

[Collection("Exclusive"), Trait("Category", "Latency")]
public sealed class LeaseLatencyTests
{
    [Fact]
    public async Task Lease_acquisition_fails_by_its_deadline_when_no_node_is_reachable()
    {
        var option = new FirecloudLeaseOption { OperationTimeout = TimeSpan.FromSeconds(1) };
        var builder = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        builder.Services.AddAkka("nowhere", akka => akka.WithFirecloud(["127.0.0.1:1"], lease: option));
        using var host = builder.Build();
        await host.StartAsync();
        var provider = LeaseProvider.Get(host.Services.GetRequiredService<ActorSystem>());

        var clock = Stopwatch.StartNew();
        await Assert.ThrowsAsync<LeaseTimeoutException>(() =>
            provider.GetLease("test", FirecloudLease.ConfigPath, "a").Acquire()
        );

        LatencyAssert.Below(clock.Elapsed, limitMs: 3000, "The acquisition");
    }
}
