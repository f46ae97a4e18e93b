// Tests how an embedded node, added by WithFirecloudNode, shares a process with the application's actor system.
using System.Collections.Concurrent;
using Akka.Actor;
using Akka.Actor.Dsl;
using Akka.Cluster.Hosting;
using Akka.Cluster.Hosting.SBR;
using Akka.Cluster.Sharding;
using Akka.Hosting;
using Akka.Remote.Hosting;
using Firecloud.Actors.Node;
using Firecloud.Client;
using Firecloud.Common.Settings;
using Firecloud.Hosting;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Xunit;

namespace Firecloud.Tests.Extensions;

public sealed class EmbeddedNodeTests : IAsyncLifetime
{
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(30);

    private readonly string[] _members = [.. FreePorts.Udp(3).Select(port => $"\"127.0.0.1:{port}\"")];
    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("firecloud-embedded");
    private readonly Dictionary<ActorSystem, IHost> _hosts = [];
    private readonly ConcurrentQueue<string> _nodeLog = [];

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync()
    {
        await Task.WhenAll(_hosts.Values.Select(host => host.StopAsync()));
        foreach (var host in _hosts.Values)
            host.Dispose();
        _directory.Delete(recursive: true);
        Environment.ExitCode = 0; // Akka.Hosting sets the exit code of a downed application.
    }

    [Fact]
    public async Task Application_keeps_its_settings_and_sharding_whether_WithFirecloudNode_is_called_first_or_last()
    {
        ActorSystem[] systems =
        [
            await StartAsync(akka => AddCluster(akka.WithFirecloudNode(GetSettings(0, 2)))),
            await StartAsync(akka => AddCluster(akka).WithFirecloudNode(GetSettings(1, 2))),
        ];
        foreach (var system in systems)
        {
            var cluster = Akka.Cluster.Cluster.Get(system);
            Assert.IsType<Akka.Cluster.SBR.SplitBrainResolverProvider>(cluster.DowningProvider);
            Assert.Equal(("akka.tcp", "ERROR"), (cluster.SelfAddress.Protocol, system.Settings.LogLevel));
            await cluster.JoinAsync(Akka.Cluster.Cluster.Get(systems[0]).SelfAddress).WaitAsync(Limit);
        }
        foreach (var system in systems)
            Assert.Equal("a", await ActorRegistry.For(system).Get<Echo>().Ask<string>("a", Limit));

        static AkkaConfigurationBuilder AddCluster(AkkaConfigurationBuilder akka) =>
            akka.AddHocon(LeaseTests.FastConvergence, HoconAddMode.Prepend)
                .WithRemoting("127.0.0.1", 0)
                .WithClustering(
                    new() { SplitBrainResolver = new LeaseMajorityOption { LeaseImplementation = new FirecloudLeaseOption() } }
                )
                .WithShardRegion<Echo>(
                    "echo",
                    _ => Props.Create(() => new Echo()),
                    HashCodeMessageExtractor.Create(10, message => message as string),
                    new ShardOptions { LeaseImplementation = new FirecloudLeaseOption() }
                );
    }

    [Fact]
    public void WithFirecloudNode_adds_only_the_lease_section_to_the_configuration()
    {
        var akka = new AkkaConfigurationBuilder(new ServiceCollection(), "app");
        akka.WithFirecloudNode($"akka.loglevel = DEBUG\n{GetSettings(0, 1)}");
        Assert.Equal($"{FirecloudLease.DefaultConfiguration.Root}", $"{akka.Configuration.Value.Root}");
    }

    [Fact]
    public async Task Node_outlives_the_actors_of_the_application_and_frees_its_port_and_directory_with_the_host()
    {
        var system = await StartNodeAsync(0, 1);
        var client = system.Firecloud().WithTimeout(Limit);
        system.ActorOf(actor => actor.OnPostStop = _ => Write(client));
        await _hosts[system].StopAsync();
        Assert.True(system.GetFirecloudNode().System.WhenTerminated.IsCompleted);
        var restarted = await StartNodeAsync(0, 1);
        Assert.Equal("v", (await restarted.Firecloud().WithTimeout(Limit).GetAsync("k"))?.Text);
    }

    [Fact]
    public async Task Application_receives_the_events_of_its_node_and_stops_if_its_node_stops()
    {
        var (first, second) = (await StartNodeAsync(0, 2), await StartNodeAsync(1, 2));
        var (reachable, unreachable) = (new TaskCompletionSource(), new TaskCompletionSource());
        first.GetFirecloudNode().Subscribe(first.ActorOf(a => a.Receive<MemberReachable>((_, _) => reachable.TrySetResult())));
        await Polling.UntilAsync(() => reachable.Task.IsCompleted);
        first.EventStream.Subscribe(
            first.ActorOf(actor => actor.ReceiveAny((_, _) => unreachable.TrySetResult())),
            typeof(MemberUnreachable)
        );
        await second.GetFirecloudNode().System.Terminate();
        await _hosts[second].WaitForShutdownAsync().WaitAsync(Limit);
        await Polling.UntilAsync(() => unreachable.Task.IsCompleted);
    }

    [Fact]
    public async Task Downed_applications_stop_their_nodes_one_after_another_so_that_the_quorum_remains()
    {
        var systems = await StartThreeNodesAsync();
        Task[] downed = [DownAsync(systems[0]), DownAsync(systems[1])];
        var first = Array.IndexOf(downed, await Task.WhenAny(downed).WaitAsync(Limit));
        await WaitForDelayWarningAsync();
        await systems[2].Firecloud().WithTimeout(Limit).PutAsync("k", "v");
        Assert.False(downed[1 - first].IsCompleted);
        await StartNodeAsync(first, 3);
        await downed[1 - first].WaitAsync(Limit);
        Assert.Equal("v", (await systems[2].Firecloud().WithTimeout(Limit).GetAsync("k"))?.Text);
    }

    [Theory, InlineData(true), InlineData(false)]
    public async Task Node_needed_for_the_quorum_runs_until_the_host_stops_or_the_maximum_delay_elapses(bool stopsHost)
    {
        var systems = await StartThreeNodesAsync(maxDelay: stopsHost ? "1 h" : "100 ms");
        await _hosts[systems[0]].StopAsync();
        await WaitForVotersAsync(systems[1], 2);
        var downed = DownAsync(systems[1]);
        if (stopsHost)
        {
            await WaitForDelayWarningAsync();
            await _hosts[systems[1]].StopAsync().WaitAsync(Limit);
        }
        await downed.WaitAsync(Limit);
        // The quorum is already lost, so the last node stops without a delay.
        await DownAsync(systems[2]).WaitAsync(Limit);
    }

    [Fact]
    public async Task Downed_application_stops_its_node_without_delay_if_no_quorum_can_exist_without_that_node() =>
        await DownAsync(await StartNodeAsync(0, 1)).WaitAsync(Limit);

    private static void Write(FirecloudClient client) => client.PutAsync("k", "v").Wait();

    private static Task DownAsync(ActorSystem system)
    {
        _ = CoordinatedShutdown.Get(system).Run(CoordinatedShutdown.ClusterDowningReason.Instance);
        return system.WhenTerminated;
    }

    private static Task WaitForVotersAsync(ActorSystem system, int count) =>
        Polling.UntilAsync(async () =>
            (await system.GetFirecloudNode().StatusAsync(Limit)).Members.Count(m => m.Reachable && m.Voting) == count
        );

    private Task WaitForDelayWarningAsync() =>
        Polling.UntilAsync(() => _nodeLog.Any(line => line.Contains("max-downed-delay", StringComparison.Ordinal)));

    private string GetSettings(int node, int count) =>
        $"""
            firecloud.members = [{string.Join(", ", _members[..count])}]
            firecloud.votes = [{string.Join(", ", Enumerable.Repeat(1, count))}]
            firecloud.node = {node}
            firecloud.storage.data-dir = {Hocon.Quote($"{_directory.FullName}/{node}")}
            """;

    private async Task<List<ActorSystem>> StartThreeNodesAsync(string maxDelay = "1 h")
    {
        List<ActorSystem> systems = [];
        for (var node = 0; node < 3; node++)
            systems.Add(await StartNodeAsync(node, 3, maxDelay));
        await Task.WhenAll(systems.Select(system => WaitForVotersAsync(system, 3)));
        return systems;
    }

    private async Task<ActorSystem> StartNodeAsync(int node, int count, string maxDelay = "1 h")
    {
        var system = await StartAsync(akka =>
            akka.WithFirecloudNode(GetSettings(node, count))
                .AddHocon($"akka.firecloud.max-downed-delay = {maxDelay}", HoconAddMode.Prepend)
        );
        if (count == 1)
            await WaitForVotersAsync(system, 1);
        return system;
    }

    private async Task<ActorSystem> StartAsync(Action<AkkaConfigurationBuilder> configure)
    {
        var builder = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        builder.Logging.AddProvider(new CallbackLogProvider(_nodeLog.Enqueue, "Firecloud.Node"));
        builder.Services.AddAkka("app", akka => configure(akka.AddHocon("akka.loglevel = ERROR", HoconAddMode.Prepend)));
        var host = builder.Build();
        var system = host.Services.GetRequiredService<ActorSystem>();
        _hosts.Add(system, host);
        await host.StartAsync();
        return system;
    }

    private sealed class Echo : UntypedActor
    {
        protected override void OnReceive(object message) => Sender.Tell(message);
    }
}
