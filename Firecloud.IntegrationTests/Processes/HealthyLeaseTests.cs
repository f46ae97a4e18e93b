using System.Diagnostics;
using System.Globalization;
using Akka.Actor;
using Akka.Coordination;
using Akka.Hosting;
using Firecloud.Client;
using Firecloud.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Checks that clients keep their leases and locks while other clients put a healthy cluster under load.</summary>
[Collection(nameof(SharedDiskCluster))]
[Trait("Category", "Extended")]
public sealed class HealthyLeaseTests(SharedDiskCluster shared)
{
    private const int Holders = 8;
    private const int Callers = 16;

    // The delay between consecutive calls of each caller. The delay limits the load to several hundred operations per second, so
    // the cluster is not saturated.
    private static readonly TimeSpan DelayBetweenCalls = TimeSpan.FromMilliseconds(10);

    [Fact]
    public Task Leases_and_locks_stay_held_across_renewals_under_load() => RunAsync(seconds: 3);

    [Fact]
    [Trait("Category", "Soak")]
    public Task Leases_and_locks_stay_held_during_a_long_increment_workload() =>
        RunAsync(int.Parse(Environment.GetEnvironmentVariable("FIRECLOUD_LEASE_SECONDS") ?? "30", CultureInfo.InvariantCulture));

    private async Task RunAsync(int seconds)
    {
        var cluster = await shared.HealthyAsync();
        var prefix = shared.NewKeyPrefix();
        var option = new FirecloudLeaseOption
        {
            HeartbeatTimeout = TimeSpan.FromSeconds(10),
            HeartbeatInterval = TimeSpan.FromSeconds(1),
        };
        var builder = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        builder.Services.AddAkka("holder", akka => akka.WithFirecloud(cluster.Addresses, lease: option));
        using var host = builder.Build();
        await host.StartAsync();

        var lost = 0;
        var provider = LeaseProvider.Get(host.Services.GetRequiredService<ActorSystem>());
        var leases = Enumerable
            .Range(0, Holders)
            .Select(i => provider.GetLease($"{prefix}healthy {i}", FirecloudLease.ConfigPath, "owner"))
            .ToList();
        foreach (var lease in leases)
            Assert.True(await lease.Acquire(_ => Interlocked.Increment(ref lost)));
        var locks = new List<IFirecloudLock>();
        for (var i = 0; i < Holders; i++)
            locks.Add(await cluster.Client.LockAsync($"{prefix}healthy lock {i}"));

        var (clock, counted, notDone) = (Stopwatch.StartNew(), 0L, 0L);
        await Task.WhenAll(Enumerable.Range(0, Callers).Select(i => Task.Run(() => CountAsync($"{prefix}counter {i}"))));

        var summary = $"{counted} increments, {notDone} not done, {lost} leases lost";
        Assert.True(counted > 0 && notDone == 0, summary);
        Assert.True(lost == 0 && leases.TrueForAll(l => l.CheckLease()), summary);
        Assert.True(locks.TrueForAll(l => l.IsHeld), summary);
        foreach (var held in locks)
            await held.DisposeAsync();
        await host.StopAsync();

        async Task CountAsync(string key)
        {
            for (; clock.Elapsed.TotalSeconds < seconds; await Task.Delay(DelayBetweenCalls))
            {
                var result = await cluster.Client.IncrementAsync(key).AsResult();
                Interlocked.Increment(ref result.IsDone ? ref counted : ref notDone);
            }
        }
    }
}
