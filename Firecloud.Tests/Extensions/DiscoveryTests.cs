using System.Collections.Concurrent;
using Akka.Actor;
using Akka.Cluster;
using Akka.Cluster.Hosting;
using Akka.Configuration;
using Akka.Discovery;
using Akka.Hosting;
using Akka.Management;
using Akka.Management.Cluster.Bootstrap;
using Akka.Remote.Hosting;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Hosting;
using Firecloud.Testing;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Xunit;
using AkkaCluster = Akka.Cluster.Cluster;

namespace Firecloud.Tests.Extensions;

/// <summary>Runs the cluster bootstrap of Akka.Management with all of its own safety margins switched off.</summary>
public sealed class DiscoveryTests : IAsyncLifetime
{
    private const string Settings = """
        akka.cluster { gossip-interval = 50ms, leader-actions-interval = 50ms, periodic-tasks-initial-delay = 50ms }
        akka.management.cluster.bootstrap {
          contact-point-discovery { stable-margin = 1ms, interval = 100ms, contact-with-all-contact-points = off }
          contact-point.probe-interval = 100ms
        }
        """;

    private static readonly TimeSpan Deadline = TimeSpan.FromSeconds(60);
    private static readonly TimeSpan ShortLease = TimeSpan.FromMilliseconds(300);

    private readonly List<IHost> _hosts = [];
    private readonly ConcurrentQueue<string> _log = [];
    private readonly int[] _ports = [.. FreePorts.Tcp(4).Order()];
    private FirecloudTestCluster _store = null!;

    public async Task InitializeAsync() => _store = await FirecloudTestCluster.StartAsync();

    public async Task DisposeAsync()
    {
        await Task.WhenAll(_hosts.Select(host => host.StopAsync()));
        _hosts.ForEach(host => host.Dispose());
        await _store.DisposeAsync();
    }

    [Fact]
    public async Task Node_with_the_lowest_address_joins_the_existing_cluster_after_an_outage_and_after_a_restart()
    {
        var nodes = await Task.WhenAll(_ports[1..].Select(port => StartAsync(port)));
        await UntilAsync(() => nodes.All(node => CountUp(node) == 3));

        _store.LoseQuorum();
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => LookUpAsync(nodes[0]));
        _store.Clock.Advance(TimeSpan.FromHours(1));
        var late = await StartAsync(_ports[0]);
        await _store.HealAsync();
        await UntilAsync(() => CountUp(late) == 4);

        await _hosts[^1].StopAsync();
        await UntilAsync(async () => (await LookUpAsync(nodes[0])).SequenceEqual(_ports[1..]));
        await late.WhenTerminated;
        var restarted = await StartAsync(_ports[0]);
        await UntilAsync(() => AkkaCluster.Get(restarted).SelfMember.Status == MemberStatus.Up);
    }

    [Fact]
    public async Task Bootstrap_forms_no_cluster_while_an_unreachable_member_is_registered()
    {
        var member = Register("partitioned", _ports[1], TimeSpan.FromHours(1));
        Assert.True(await member.TryClaimAsync());
        var node = await StartAsync(_ports[0]);
        await UntilAsync(() => _log.Any(line => line.Contains("has a registered member", StringComparison.Ordinal)));
        Assert.Equal(0, CountUp(node));

        await member.DeregisterAsync();
        await UntilAsync(() => CountUp(node) == 1);
    }

    [Fact]
    public async Task Bootstrap_expires_restored_registrations_of_crashed_members_if_cluster_replacement_is_enabled()
    {
        foreach (var port in _ports)
            await Register($"{port}", port, ShortLease).RenewAsync([$"{port}"], expireOthers: false);
        var backup = Path.Combine(Path.GetTempPath(), $"firecloud-{Guid.NewGuid():N}.backup");
        await FirecloudBackup.BackupAsync(_store.Client, backup);
        await _store.DisposeAsync();
        _store = await FirecloudTestCluster.StartAsync();
        await FirecloudBackup.RestoreAsync(_store.Client, backup);
        File.Delete(backup);

        var node = await StartAsync(_ports[1], ShortLease, $"{FirecloudDiscovery.ReplaceSetting} = on");
        await UntilAsync(() => CountUp(node) == 1);
        Assert.Equal(_ports[1], Assert.Single(await LookUpAsync(node)));
    }

    [Fact]
    public async Task Member_shuts_down_when_another_cluster_has_formed_after_its_registration_expired()
    {
        var node = await StartAsync(_ports[0], ShortLease);
        await UntilAsync(() => CountUp(node) == 1);
        var (registration, _) = Assert.Single(await Registration.ReadAllAsync(_store.Client, "shop"));
        var other = Register("other", _ports[1], TimeSpan.FromHours(1));
        await other.RenewAsync(["other"], expireOthers: false);
        await _store.Client.DeleteAsync(registration.Key("shop"));
        await UntilAsync(async () =>
        {
            await other.RenewAsync(["other"], expireOthers: false);
            return node.WhenTerminated.IsCompleted;
        });
    }

    [Fact]
    public async Task Bootstrap_joins_a_cluster_that_was_formed_with_seed_nodes()
    {
        var seeds = $"""
            akka.remote.dot-netty.tcp.port = {_ports[3]}
            akka.cluster.seed-nodes = ["akka.tcp://app@127.0.0.1:{_ports[3]}"]
            """;
        await StartAsync(_ports[1], settings: seeds);
        await UntilAsync(async () => (await Registration.ReadAllAsync(_store.Client, "shop")).Any(r => r.Value.IsMember));
        var node = await StartAsync(_ports[0]);
        await UntilAsync(() => CountUp(node) == 2);
    }

    [Fact]
    public async Task Bootstrap_forms_a_cluster_when_the_service_name_comes_from_ClusterBootstrapSetup()
    {
        var setup = new ClusterBootstrapSetup
        {
            ContactPointDiscovery = new() { ServiceName = "a", ServiceNamespace = "b" },
        };
        var node = await StartAsync(_ports[0], akka => akka.AddSetup(setup).WithFirecloudBootstrap());
        await UntilAsync(() => CountUp(node) == 1);
    }

    [Fact]
    public async Task Bootstrap_joins_a_registered_member_that_keeps_another_discovery_method()
    {
        var member = await StartAsync(_ports[1], akka =>
            akka.AddHocon("akka.discovery.method = config", HoconAddMode.Prepend)
                .WithClusterBootstrap(serviceName: "shop", autoStart: false)
                .WithFirecloudDiscovery(isDefaultPlugin: false)
        );
        Assert.Equal("config", member.Settings.Config.GetString("akka.discovery.method"));
        await ManagementEndpoint.StartAsync(member);
        await AkkaCluster.Get(member).JoinAsync(AkkaCluster.Get(member).SelfAddress);
        await UntilAsync(async () => await Registration.ReadAllAsync(_store.Client, "shop") is [{ Value.IsMember: true }]);

        var node = await StartAsync(_ports[0]);
        await UntilAsync(() => CountUp(node) == 2);
    }

    [Theory, InlineData("AkkaManagementProvider"), InlineData("ClusterBootstrapProvider")]
    public void Bootstrap_names_the_remedy_when_Akka_Management_also_starts_itself(string provider)
    {
        var config = ConfigurationFactory.ParseString($"akka.extensions = [{provider}]");
        var error = Assert.Throws<ConfigurationException>(() => ManagementEndpoint.ValidateAutoStart(config));
        Assert.Contains("autoStart: false", error.Message, StringComparison.Ordinal);
    }

    private static int CountUp(ActorSystem node) => AkkaCluster.Get(node).State.Members.Count(m => m.Status == MemberStatus.Up);

    private static async Task<IEnumerable<int>> LookUpAsync(ActorSystem node) =>
        (await Discovery.Get(node).Default.Lookup("shop", Deadline)).Addresses.Select(target => target.Port!.Value).Order();

    private Task UntilAsync(Func<bool> condition) => UntilAsync(() => Task.FromResult(condition()));

    private Task UntilAsync(Func<Task<bool>> condition) =>
        Polling.UntilAsync(condition, () => string.Join('\n', _log.TakeLast(20)));

    private Registrar Register(string node, int port, TimeSpan lease) =>
        new(_store.Client, "shop", new Registration(node, "127.0.0.1", port, lease));

    private Task<ActorSystem> StartAsync(int port, TimeSpan? lease = null, string settings = "") =>
        StartAsync(port, akka => akka.WithFirecloudBootstrap("shop", lease), settings);

    private async Task<ActorSystem> StartAsync(
        int port,
        Func<AkkaConfigurationBuilder, AkkaConfigurationBuilder> configure,
        string settings = ""
    )
    {
        var builder = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        builder.Services.AddSingleton<ILoggerProvider>(_ => new CallbackLogProvider(_log.Enqueue));
        builder.Services.AddAkka("app", akka =>
            configure(akka)
                .ConfigureLoggers(loggers => loggers.ClearLoggers().AddLoggerFactory())
                .WithRemoting("127.0.0.1", 0)
                .WithClustering()
                .WithAkkaManagement("127.0.0.1", port)
                .WithFirecloud(_store.ConnectionString)
                .AddHocon($"{Settings}\n{settings}", HoconAddMode.Prepend)
        );
        var host = builder.Build();
        _hosts.Add(host);
        await Task.Run(() => host.StartAsync());
        return host.Services.GetRequiredService<ActorSystem>();
    }
}
