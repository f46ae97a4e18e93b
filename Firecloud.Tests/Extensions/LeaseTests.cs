// Tests the Akka.Coordination lease implementation and the Akka features that use it: the lease-majority strategy of the split
// brain resolver, cluster singletons and cluster sharding.
using Akka.Actor;
using Akka.Cluster;
using Akka.Cluster.Hosting;
using Akka.Cluster.Hosting.SBR;
using Akka.Configuration;
using Akka.Coordination;
using Akka.Hosting;
using Akka.Remote;
using Akka.Remote.Hosting;
using Akka.Remote.Transport;
using Firecloud.Client;
using Firecloud.Hosting;
using Firecloud.Tests.Client;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Xunit;

namespace Firecloud.Tests.Extensions;

public sealed class LeaseTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    // Shortens the Akka.Cluster intervals, so that the test cluster forms quickly. The failure detector keeps its defaults to
    // avoid false failures on a busy machine.
    internal const string FastConvergence = """
        akka.cluster {
          periodic-tasks-initial-delay = 100 ms
          gossip-interval = 200 ms
          leader-actions-interval = 200 ms
          unreachable-nodes-reaper-interval = 200 ms
          singleton-proxy.singleton-identification-interval = 200 ms
          sharding.retry-interval = 200 ms
        }
        """;

    private static readonly FirecloudLeaseOption LeaseOptions = new()
    {
        HeartbeatTimeout = TimeSpan.FromSeconds(3),
        HeartbeatInterval = TimeSpan.FromSeconds(0.5),
        OperationTimeout = TimeSpan.FromSeconds(2),
    };

    [Fact]
    public async Task Lease_has_a_single_owner_until_the_lease_is_released_or_lost()
    {
        using var firstHost = await StartAsync("one");
        using var secondHost = await StartAsync("other");
        var (firstLease, secondLease) = (GetLease(firstHost, "a"), GetLease(secondHost, "b"));
        Assert.False(firstLease.CheckLease());
        Assert.True(await firstLease.Acquire());
        Assert.True(await firstLease.Acquire(), "Acquire must succeed for the current owner of the lease.");
        Assert.True(firstLease.CheckLease());
        Assert.False(await secondLease.Acquire());
        // The lease is an ordinary lock.
        Assert.Null(await fixture.Remote.TryLockAsync("akka/lease/test", new LockOptions { Wait = TimeSpan.Zero }));
        // A second lease instance cannot acquire the lease even with the same owner name, because it may belong to a different
        // process.
        Assert.False(await GetLease(secondHost, "a").Acquire());
        Assert.True(await firstLease.Release());
        Assert.False(firstLease.CheckLease());
        var lost = new TaskCompletionSource<Exception?>();
        Assert.True(await secondLease.Acquire(e => lost.TrySetResult(e)));
        Assert.False(await firstLease.Acquire());
        await fixture.Remote.DeleteAsync(StoreKey.ForLock("akka/lease/test"));
        await lost.Task.WaitAsync(Polling.Timeout);
        Assert.False(secondLease.CheckLease());
        Assert.True(await firstLease.Acquire());
        await firstLease.Release();
    }

    [Fact]
    public async Task Lease_acquisition_times_out_and_reports_the_address_when_no_node_is_reachable()
    {
        var lease = new FirecloudLeaseOption { OperationTimeout = TimeSpan.FromMilliseconds(300) };
        using var host = await StartAsync("nowhere", b => b.WithFirecloud(["127.0.0.1:1"], lease: lease));
        var e = await Assert.ThrowsAsync<LeaseTimeoutException>(() => GetLease(host, "a").Acquire());
        Assert.Contains("127.0.0.1:1", e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Leases_with_different_key_prefixes_are_independent_with_and_without_Akka_Hosting()
    {
        var node = fixture.Cluster.GetEndpoint(0);
        using var host = await StartAsync("app", b => b.WithFirecloud([node], lease: new() { KeyPrefix = "staging:" }));
        var config = ConfigurationFactory.ParseString($"akka.firecloud.nodes = [\"{node}\"]");
        using var plain = ActorSystem.Create("app", config.WithFallback(FirecloudLease.DefaultConfiguration));
        foreach (var system in (ActorSystem[])[host.Services.GetRequiredService<ActorSystem>(), plain])
            Assert.True(await LeaseProvider.Get(system).GetLease("shared", FirecloudLease.ConfigPath, "owner").Acquire());
        Assert.NotNull(await fixture.Remote.GetAsync(StoreKey.ForLock("staging:lease/shared")));
    }

    [Fact]
    public void WithFirecloud_keeps_the_secret_out_of_the_configuration()
    {
        var secret = $"{Guid.NewGuid():N}{Guid.NewGuid():N}";
        var akka = new AkkaConfigurationBuilder(new ServiceCollection(), "app").WithFirecloud($"127.0.0.1:1,secret={secret}");
        Assert.DoesNotContain(secret, akka.Configuration.Value.ToString(true), StringComparison.Ordinal);
    }

    [Theory, InlineData("singleton"), InlineData("sharding"), InlineData("resolver")]
    public async Task Host_does_not_start_if_custom_timeouts_are_passed_only_to_an_Akka_option(string feature)
    {
        var lease = new FirecloudLeaseOption { HeartbeatTimeout = TimeSpan.FromSeconds(7) };
        var props = Props.Create(() => new Entity());
        var extractor = Akka.Cluster.Sharding.HashCodeMessageExtractor.Create(1, m => m as string);
        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => StartAsync("custom", Configure));
        Assert.Contains("'lease:' to WithFirecloud", error.Message, StringComparison.Ordinal);

        AkkaConfigurationBuilder Configure(AkkaConfigurationBuilder builder)
        {
            builder.WithFirecloud(["127.0.0.1:1"]).WithRemoting("127.0.0.1", 0).WithClustering();
            // After the failed start, this shutdown phase ends only when it times out.
            builder.AddHocon("akka.coordinated-shutdown.phases.cluster-shutdown.timeout = 100 ms", HoconAddMode.Prepend);
            return feature switch
            {
                "singleton" => builder.WithSingleton<Entity>("s", props, new() { LeaseImplementation = lease }),
                "sharding" => builder.WithShardRegion<Entity>("s", _ => props, extractor, new() { LeaseImplementation = lease }),
                _ => builder.WithClustering(
                    new() { SplitBrainResolver = new LeaseMajorityOption { LeaseImplementation = lease } }
                ),
            };
        }
    }

    [Fact]
    public async Task Cluster_singleton_and_sharding_acquire_Firecloud_leases()
    {
        using var first = await StartAsync("app", b => ConfigureCluster(b, 0));
        var port = first.Services.GetRequiredService<ActorSystem>().GetPort();
        using var second = await StartAsync("app", b => ConfigureCluster(b, port));
        foreach (var host in (IHost[])[first, second])
        {
            var singleton = host.Services.GetRequiredService<IRequiredActor<Counter>>().ActorRef;
            await Polling.UntilAsync(async () => await TryAskAsync(singleton, "who") is { Length: > 0 });
            var region = host.Services.GetRequiredService<IRequiredActor<Entity>>().ActorRef;
            await Polling.UntilAsync(async () => await TryAskAsync(region, "entity 1") == "entity 1");
        }
        // Akka's Cluster Singleton and Cluster Sharding must each hold a lock that is named after their lease.
        Assert.NotNull(await fixture.Remote.GetAsync(StoreKey.ForLock("akka/lease/app-singleton-akka://app/user/counter")));
        var shardLocks = Enumerable.Range(0, 10).Select(shard => StoreKey.ForLock($"akka/lease/app-shard-entities-{shard}"));
        Assert.Contains(await Task.WhenAll(shardLocks.Select(key => fixture.Remote.GetAsync(key))), held => held is not null);

        AkkaConfigurationBuilder ConfigureCluster(AkkaConfigurationBuilder builder, int seedPort) =>
            ConfigureDefaults(builder)
                .WithRemoting("127.0.0.1", 0)
                .WithClustering(
                    new ClusterOptions
                    {
                        SeedNodes = seedPort == 0 ? null : [$"akka.tcp://app@127.0.0.1:{seedPort}"],
                        SplitBrainResolver = new LeaseMajorityOption { LeaseImplementation = LeaseOptions, LeaseName = "sbr" },
                    }
                )
                .WithSingleton<Counter>(
                    "counter",
                    Props.Create(() => new Counter()),
                    new ClusterSingletonOptions
                    {
                        LeaseImplementation = LeaseOptions,
                        LeaseRetryInterval = TimeSpan.FromSeconds(1),
                    }
                )
                .WithShardRegion<Entity>(
                    "entities",
                    _ => Props.Create(() => new Entity()),
                    Akka.Cluster.Sharding.HashCodeMessageExtractor.Create(10, m => m as string ?? "", m => m),
                    new ShardOptions { LeaseImplementation = LeaseOptions, LeaseRetryInterval = TimeSpan.FromSeconds(1) }
                )
                .AddStartup(
                    (system, _) =>
                    {
                        if (seedPort == 0)
                            Akka.Cluster.Cluster.Get(system).Join(Akka.Cluster.Cluster.Get(system).SelfAddress);
                    }
                );
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Split_brain_resolver_keeps_only_the_side_that_acquires_the_lease_in_an_even_partition()
    {
        var hosts = new List<IHost>();
        for (var i = 0; i < 4; i++)
        {
            hosts.Add(await StartAsync("split", b => ConfigureDefaults(b)
                        .AddHocon(
                            """
                            akka.remote.dot-netty.tcp.applied-adapters = ["trttl"]
                            akka.cluster.split-brain-resolver.stable-after = 2s
                            akka.cluster.split-brain-resolver.lease-majority.acquire-lease-delay-for-minority = 1s
                            """,
                            HoconAddMode.Prepend
                        )
                        .WithRemoting("127.0.0.1", 0)
                        .WithClustering(
                            new ClusterOptions
                            {
                                SplitBrainResolver = new LeaseMajorityOption
                                {
                                    LeaseImplementation = LeaseOptions,
                                    LeaseName = "split",
                                },
                            }
                        )));
        }
        var systems = hosts.Select(h => h.Services.GetRequiredService<ActorSystem>()).ToList();
        var clusters = systems.Select(s => Akka.Cluster.Cluster.Get(s)).ToList();
        foreach (var cluster in clusters)
            await cluster.JoinAsync(clusters[0].SelfAddress);
        await Polling.UntilAsync(() => clusters.All(c => c.State.Members.Count(m => m.Status == MemberStatus.Up) == 4));

        var linkFailures =
            from one in Enumerable.Range(0, 4)
            from other in Enumerable.Range(0, 4)
            where one / 2 != other / 2
            select ((IRemoteActorRefProvider)((ExtendedActorSystem)systems[one]).Provider).Transport.ManagementCommand(
                new SetThrottle(clusters[other].SelfAddress, ThrottleTransportAdapter.Direction.Both, Blackhole.Instance)
            );
        await Task.WhenAll(linkFailures);
        bool[] GetTerminationStates() => [.. systems.Select(s => s.WhenTerminated.IsCompleted)];
        await Polling.UntilAsync(() => GetTerminationStates().Count(e => e) == 2);
        await Task.Delay(TimeSpan.FromSeconds(3));
        Assert.True(
            GetTerminationStates() is [true, true, false, false] or [false, false, true, true],
            string.Join(' ', GetTerminationStates())
        );
        foreach (var host in hosts)
            host.Dispose();
    }

    private static async Task<string?> TryAskAsync(IActorRef actor, string message)
    {
        try
        {
            return await actor.Ask<string>(message, TimeSpan.FromSeconds(1));
        }
        catch (AskTimeoutException)
        {
            return null; // The actor has not started yet.
        }
    }

    private static Lease GetLease(IHost host, string owner) =>
        LeaseProvider.Get(host.Services.GetRequiredService<ActorSystem>()).GetLease("test", FirecloudLease.ConfigPath, owner);

    private AkkaConfigurationBuilder ConfigureDefaults(AkkaConfigurationBuilder builder) =>
        builder
            .WithFirecloud([fixture.Cluster.GetEndpoint(0)], lease: LeaseOptions)
            .AddHocon(FastConvergence, HoconAddMode.Prepend);

    private async Task<IHost> StartAsync(string name, Func<AkkaConfigurationBuilder, AkkaConfigurationBuilder>? configure = null)
    {
        var builder = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        builder.Services.AddAkka(name, akka => (configure ?? ConfigureDefaults)(akka));
        var host = builder.Build();
        await host.StartAsync();
        return host;
    }

    private sealed class Counter : ReceiveActor
    {
        public Counter() => ReceiveAny(_ => Sender.Tell($"{Self.Path}"));
    }

    private sealed class Entity : ReceiveActor
    {
        public Entity() => ReceiveAny(m => Sender.Tell(m));
    }
}

internal static class ActorSystemTestExtensions
{
    public static int GetPort(this ActorSystem system) => Akka.Cluster.Cluster.Get(system).SelfAddress.Port!.Value;
}
