using System.Diagnostics;
using System.Net;
using Firecloud.IntegrationTests.Processes;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.Configuration;
using StackExchange.Redis;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Runs two Orleans silos that use Redis for membership, grain state, the grain directory and reminders.</summary>
[Collection(nameof(SharedCluster))]
[Trait("Category", "Extended")]
public sealed class OrleansTests(SharedCluster shared, ITestOutputHelper output)
{
    private const int Grains = 8;

    // A standalone redis-server cannot fail over, so the test simulates its failure by closing all client connections.
    [Theory]
    [OnFirecloud, OnRedis]
    public async Task Orleans_keeps_state_reminders_and_membership_when_its_server_fails(string server)
    {
        await using var real = server == RedisOrFirecloud.RedisName ? await RealRedis.StartAsync() : null;
        var cluster = real is null ? await shared.HealthyAsync() : null;
        var (ports, service) = (real is null ? shared.RespPorts : [real.Port], $"orleans-{Guid.NewGuid():N}");
        using var first = await StartSiloAsync(service, ports);
        using var second = await StartSiloAsync(service, ports);
        var factory = first.Services.GetRequiredService<IGrainFactory>();
        var grains = Enumerable.Range(0, Grains).Select(i => factory.GetGrain<ICounterGrain>(i)).ToArray();
        await Task.WhenAll(grains.Select(grain => grain.StartReminderAsync()));

        // Every grain writes continuously, from before the failure until it has stored 20 more increments.
        var counters = grains.Select(_ => new CounterHistory()).ToArray();
        using var stop = new CancellationTokenSource();
        var load = Task.WhenAll(grains.Select((grain, i) => IncrementAsync(grain, counters[i], stop.Token)));
        try
        {
            await CounterHistory.UntilAcknowledgedAsync(counters, 20, load);
            // The master is the first endpoint, so it is also the node to which the silos send their commands.
            await (cluster?.Node(0).KillAsync() ?? RespClient.ExecuteOnceAsync(ports[0], "CLIENT", "KILL", "TYPE", "normal"));
            await CounterHistory.UntilAcknowledgedAsync(counters, 20, load);
        }
        finally
        {
            await stop.CancelAsync();
            await load;
        }

        await AssertStateAndRemindersAsync();
        await AssertBothSilosAreActiveAsync(first, second);

        // The first silo must take over the grains and reminders of the second by loading them from the server.
        await second.StopAsync();
        await AssertStateAndRemindersAsync();
        await first.StopAsync();

        Task AssertStateAndRemindersAsync() =>
            Task.WhenAll(
                grains.Select(
                    async (grain, i) =>
                    {
                        counters[i].AssertConsistentWith(await RetryAsync(grain.ReadStoredAsync));
                        Assert.True(await RetryAsync(grain.HasStoredReminderAsync));
                        var ticks = await grain.GetTicksAsync();
                        await Polling.UntilAsync(async () => await grain.GetTicksAsync() > ticks, "A reminder did not fire.");
                    }
                )
            );
    }

    // Orleans stores all reminders of a service in one sorted set, from which each silo reads the hash ranges that it owns.
    [Fact, Trait("Category", "Soak")]
    public async Task Orleans_keeps_100000_reminders_when_the_master_is_killed()
    {
        const int Reminders = 100_000;
        var (cluster, service, clock) = (await shared.HealthyAsync(), $"orleans-{Guid.NewGuid():N}", Stopwatch.StartNew());
        using var first = await StartSiloAsync(service, shared.RespPorts);
        var (factory, table) = (
            first.Services.GetRequiredService<IGrainFactory>(),
            first.Services.GetRequiredService<IReminderTable>()
        );
        await factory.GetGrain<ICounterGrain>(0).StartReminderAsync();
        await Parallel.ForAsync(1, Reminders, new ParallelOptions { MaxDegreeOfParallelism = 256 }, async (i, _) =>
        {
            if (i == Reminders / 2)
                await cluster.Node(0).KillAsync();
            var reminder = new ReminderEntry
            {
                GrainId = factory.GetGrain<ICounterGrain>(i).GetGrainId(),
                ReminderName = "daily",
                StartAt = DateTime.UtcNow.AddDays(1),
                Period = TimeSpan.FromDays(1),
            };
            await RetryAsync(() => table.UpsertRow(reminder));
        });
        output.WriteLine($"The reminders were stored after {clock.Elapsed}.");
        await first.StopAsync();

        // The new silo can fire the grain's short-period reminder only after it has loaded the reminder table.
        using var second = await StartSiloAsync(service, shared.RespPorts[2..]);
        var grain = second.Services.GetRequiredService<IGrainFactory>().GetGrain<ICounterGrain>(0);
        await Polling.UntilAsync(async () => await grain.GetTicksAsync() > 0, "The reminder did not fire.");
        var stored = (await second.Services.GetRequiredService<IReminderTable>().ReadRows(0, 0)).Reminders;
        Assert.Equal(Enumerable.Range(0, Reminders), stored.Select(reminder => (int)reminder.GrainId.GetIntegerKey()).Order());
        await second.StopAsync();
    }

    private static async Task AssertBothSilosAreActiveAsync(params IHost[] silos)
    {
        var addresses = silos.Select(silo => silo.Services.GetRequiredService<ILocalSiloDetails>().SiloAddress).Order();
        var table = silos[0].Services.GetRequiredService<IMembershipTable>();
        var now = DateTime.UtcNow;
        await Polling.UntilAsync(
            async () => (await RetryAsync(() => table.ReadAllAsync())).Members.All(member => member.Item1.IAmAliveTime > now),
            "A silo no longer updates its entry in the membership table."
        );
        var members = (await RetryAsync(() => table.ReadAllAsync())).Members.Select(member => member.Item1).ToArray();
        Assert.Equal(addresses, members.Select(member => member.SiloAddress).Order());
        Assert.All(members, member => Assert.Equal(SiloStatus.Active, member.Status));
    }

    // Reads are retried, because each provider of each silo has its own connection, and these fail over at different moments.
    private static async Task<T> RetryAsync<T>(Func<Task<T>> read)
    {
        for (var clock = Stopwatch.StartNew(); ; await Task.Delay(50))
        {
            try
            {
                return await read();
            }
            catch (Exception) when (clock.Elapsed < TimeSpan.FromMinutes(1))
            {
                // Retry. The exception filter does not catch the last attempt's error, which fails the test.
            }
        }
    }

    private static async Task<IHost> StartSiloAsync(string service, int[] ports)
    {
        var builder = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        builder.UseOrleans(silo =>
            silo.ConfigureEndpoints(IPAddress.Loopback, FreePorts.Tcp(1)[0], gatewayPort: 0)
                .Configure<ClusterOptions>(options => options.ClusterId = options.ServiceId = service)
                .Configure<ClusterMembershipOptions>(options => options.IAmAliveTablePublishTimeout = TimeSpan.FromSeconds(1))
                .Configure<ReminderOptions>(options => options.MinimumReminderPeriod = CounterGrain.ReminderPeriod)
                .UseRedisClustering(options => options.ConfigurationOptions = GetOptions())
                .UseRedisReminderService(options => options.ConfigurationOptions = GetOptions())
                .AddRedisGrainStorage(CounterGrain.Provider, options => options.ConfigurationOptions = GetOptions())
                .AddRedisGrainDirectory(CounterGrain.Provider, options => options.ConfigurationOptions = GetOptions())
        );
        var host = builder.Build();
        await host.StartAsync();
        return host;

        ConfigurationOptions GetOptions() => RedisOrFirecloud.GetFailoverOptions(ports);
    }

    private async Task IncrementAsync(ICounterGrain grain, CounterHistory counter, CancellationToken stop)
    {
        var reported = new HashSet<Type>();
        while (!stop.IsCancellationRequested)
        {
            try
            {
                counter.AddAcknowledged(await grain.IncrementAsync());
            }
            catch (Exception e)
            {
                if (reported.Add(e.GetType()))
                    output.WriteLine($"An increment failed: {e.Message}");
                counter.AddUnknown();
                await Task.Delay(50, CancellationToken.None);
            }
        }
    }
}
