// Measures failovers with the default lease timeouts, in real time. docs/guides/akka.md states the results.
using System.Diagnostics;
using System.Threading.Channels;
using Akka.Actor;
using Akka.Cluster;
using Akka.Cluster.Hosting;
using Akka.Cluster.Hosting.SBR;
using Akka.Coordination;
using Akka.Hosting;
using Akka.Remote.Hosting;
using Firecloud.Hosting;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Extensions;

[Collection("Exclusive"), Trait("Category", "Soak"), Trait("Category", "Latency")]
public sealed class LeaseFailoverTests(ITestOutputHelper output) : IAsyncLifetime
{
    private const string RecommendedDowning = """
        akka.cluster.split-brain-resolver.stable-after = 10s
        akka.cluster.down-removal-margin = 1s
        """;

    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(70) * Polling.TimeFactor;

    private readonly List<IHost> _hosts = [];

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() =>
        Task.WhenAll(_hosts.Select(host => AbortAsync(host.Services.GetRequiredService<ActorSystem>())));

    [Fact]
    public async Task Leases_survive_a_crash_of_the_master()
    {
        await using var store = await InProcessCluster.StartAsync([2, 1, 1, 1]);
        var system = await StartAsync(akka => akka.WithFirecloud([store.GetEndpoint(0)]));
        var leases = Enumerable
            .Range(0, 50)
            .Select(i => LeaseProvider.Get(system).GetLease($"lease {i}", FirecloudLease.ConfigPath, "owner"))
            .ToList();
        Assert.All(await Task.WhenAll(leases.Select(lease => lease.Acquire())), Assert.True);
        await store.CrashAsync(0);
        // Wait for a full lease timeout, so that a lease that is still held must have been renewed without the master.
        await Task.Delay(new FirecloudLeaseOption().HeartbeatTimeout);
        Assert.All(leases, lease => Assert.True(lease.CheckLease()));
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task Singleton_fails_over_within_30_seconds_of_a_crash(bool isEmbedded) =>
        LatencyAssert.Below(await MeasureFailoverAsync(isEmbedded), limitMs: 30_000, "The failover");

    private static Task AbortAsync(ActorSystem system)
    {
        ((ExtendedActorSystem)system).Abort();
        return system.WhenTerminated;
    }

    private async Task<TimeSpan> MeasureFailoverAsync(bool isEmbedded)
    {
        await using var store = isEmbedded ? null : await InProcessCluster.StartAsync([1]);
        var members = string.Join(", ", FreePorts.Udp(3).Select(port => $"\"127.0.0.1:{port}\""));
        var starts = Channel.CreateUnbounded<ActorSystem>();
        var (lease, singleton) = (new FirecloudLeaseOption(), Props.Create(() => new Singleton(starts.Writer)));
        List<Akka.Cluster.Cluster> clusters = [];
        for (var i = 0; i < 3; i++)
        {
            var node = $"firecloud {{ members = [{members}], votes = [1, 1, 1], node = {i}, storage.kind = memory }}";
            var system = await StartAsync(akka =>
                (store is null ? akka.WithFirecloudNode(node) : akka.WithFirecloud([store.GetEndpoint(0)]))
                    .AddHocon(RecommendedDowning, HoconAddMode.Prepend)
                    .WithRemoting("127.0.0.1", 0)
                    .WithClustering(new() { SplitBrainResolver = new LeaseMajorityOption { LeaseImplementation = lease } })
                    .WithSingleton<Singleton>("singleton", singleton, new() { LeaseImplementation = lease })
            );
            clusters.Add(Akka.Cluster.Cluster.Get(system));
        }
        clusters.ForEach(cluster => cluster.Join(clusters[0].SelfAddress));
        await Polling.UntilAsync(() =>
            clusters.All(cluster => cluster.State.Members.Count(m => m.Status == MemberStatus.Up) == 3)
        );
        var holder = await starts.Reader.ReadAsync().AsTask().WaitAsync(Limit);

        // Disconnect the lease holder from Firecloud before stopping it, so that it cannot release its lease.
        var elapsed = Stopwatch.StartNew();
        if (isEmbedded)
            await UdpTransport.Manage(holder.GetFirecloudNode().System, new Crash());
        else
            await holder.Firecloud().DisposeAsync();
        await AbortAsync(holder);
        Assert.NotSame(holder, await starts.Reader.ReadAsync().AsTask().WaitAsync(Limit));
        output.WriteLine($"The failover took {elapsed.Elapsed.TotalSeconds:0.0} s.");
        return elapsed.Elapsed;
    }

    private async Task<ActorSystem> StartAsync(Action<AkkaConfigurationBuilder> configure)
    {
        var builder = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        builder.Services.AddAkka("app", configure);
        var host = builder.Build();
        _hosts.Add(host);
        await host.StartAsync();
        return host.Services.GetRequiredService<ActorSystem>();
    }

    private sealed class Singleton : ReceiveActor
    {
        public Singleton(ChannelWriter<ActorSystem> starts) => starts.TryWrite(Context.System);
    }
}
