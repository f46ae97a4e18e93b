using System.Net;
using System.Text;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Actors.Control;
using Firecloud.Actors.Settings;
using Firecloud.Host.Doctor;
using Firecloud.Host.Startup;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Xunit;
using AkkaCluster = Akka.Cluster.Cluster;

namespace Firecloud.Tests.Cells;

/// <summary>Runs the control plane and spare nodes in the test process, over the real transport.</summary>
public sealed class ControlPlaneTests
{
    [Fact, Trait("Category", "Extended")]
    public async Task Singleton_schedules_the_cleanup_of_a_default_cluster_and_moves_when_its_node_fails()
    {
        var settings = $"{TestSpares.Settings}\nfirecloud.security.secrets = [\"{TestSecrets.Members}\"]";
        await using var cluster = await InProcessCluster.StartAsync(votes: [1, 1, 1], settings);
        foreach (var node in cluster.RunningNodes)
        {
            cluster.Node(node).StartControlPlane();
            await UntilAsync(cluster, node, control => control.BalancerNode == cluster.GetEndpoint(0));
        }
        await cluster.UntilAsync(0, status => status.Counters["cleanupsScheduled"] > 0);

        await cluster.CrashAsync(0);

        await cluster.UntilAsync(1, status => status.Counters["cleanupsScheduled"] > 0);
    }

    [Fact]
    public async Task Node_refuses_an_actor_system_that_runs_Akka_Cluster()
    {
        var error = await Assert.ThrowsAsync<ConfigurationException>(() =>
            InProcessCluster.StartAsync(votes: [1], "akka.actor.provider = cluster")
        );

        Assert.Contains("another actor system", error.Message);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Balancer_replaces_its_own_failed_node_with_a_spare_that_later_restarts_without_a_seed()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: TestSpares.Settings, onDisk: true, spares: 2);
        await using var spares = new TestSpares(cluster);
        await cluster.PutAsync(0, "key", "value", 30_000);
        Assert.Null(cluster.Node(0).ControlPlane);
        spares.Start(
            4,
            $$"""
            firecloud { zone = east, join { seeds = [], discovery = config } }
            akka.discovery.config.services.firecloud.endpoints = ["{{cluster.GetEndpoint(2)}}"]
            """
        );
        await UntilAsync(cluster, 1, control => control is { Nodes.Count: 5, BalancerNode: not null });
        var status = cluster.Node(1).ControlPlane!.Status!;
        Assert.Single(status.Nodes, node => node is { Spare: true, Zone: "east", FreeDiskBytes: > 0 });
        var failed = Enumerable.Range(0, 4).Single(node => cluster.GetEndpoint(node) == status.BalancerNode);
        var survivor = failed == 1 ? 2 : 1;

        await cluster.CrashAsync(failed);
        await UntilMemberAsync();
        await spares.StopAsync(4);
        Assert.Empty(StartupChecks.CheckStore(spares.CreateConfig(4), NodeSettings.From(spares.CreateConfig(4))));
        await cluster.UntilAsync(survivor, s => !s.Members[failed].Reachable);
        spares.Start(4, $"firecloud.join.seeds = [\"{cluster.GetEndpoint(5)}\"]");
        await UntilMemberAsync();

        Assert.Equal("value", Encoding.UTF8.GetString((await cluster.GetAsync(survivor, "key", 30_000)).Value!));
        var replace = new MemberRequest(
            MembershipCommand.Replace,
            cluster.GetEndpoint(4),
            cluster.GetEndpoint(5),
            IsForced: true
        );
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.SetBalancer) { Mode = BalancerMode.Paused });
        await cluster.BeginMemberChangeAsync(survivor, replace);
        await cluster.UntilAsync(survivor, _ => spares[4].Node is null);
        spares.Start(5, $"firecloud.join.seeds = [\"{cluster.GetEndpoint(survivor)}\"]");
        await cluster.UntilAsync(survivor, _ => !Directory.Exists(cluster.GetDataDirectory(4)));
        Assert.Equal("voting", (await spares[5].Node!.StatusAsync(TimeSpan.FromSeconds(30))).State);
        await UntilAsync(cluster, survivor, control => control.Nodes.Any(node => node is { Spare: true, Reachable: true }));
        Assert.Empty(Directory.GetFileSystemEntries(Path.GetDirectoryName(cluster.GetDataDirectory(4))!));

        Task UntilMemberAsync() =>
            cluster.UntilAsync(survivor, s =>
                s.Members[failed] is { Reachable: true, Voting: true } member && member.Address == cluster.GetEndpoint(4)
            );
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Spares_become_a_cell_and_spares_again_and_the_control_plane_stops_without_a_client_error()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: TestSpares.Settings, spares: 4);
        await using var spares = new TestSpares(cluster);
        var nodes = TestCells.GetNodes(1);
        foreach (var node in nodes)
            spares.Start(node, node == 4 ? "firecloud.join { discovery = dns, service = localhost }" : "");
        await UntilFourSparesAsync();
        var load = new CheckedLoad([cluster.GetEndpoint(0)], keys: 60, Random.Shared.Next(), clients: 2, prefix: "load ")
        {
            ThinkTime = TimeSpan.FromMilliseconds(10),
        };

        var result = await load.RunAsync(async () =>
        {
            Member[] members = [.. nodes.Select(node => new Member("127.0.0.1", cluster.Ports[node]))];
            await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Add) { Members = members });
            await cluster.UntilAsync(0, status => status.ScaleOut!.Cells is [_, { Shards: 128, Importing: 0 }]);
            await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Drain) { Cell = 1 });
            await cluster.UntilAsync(0, status => status.ScaleOut!.Cells is [{ Shards: 256 }]);
            await UntilFourSparesAsync();
            await Task.WhenAll(
                cluster.RunningNodes.Select(node => cluster.Node(node).ControlPlane!.StopAsync(notifiesPeers: false))
            );
            Assert.Equal(ResultKind.Done, (await cluster.PutAsync(2, "key", "value", 30_000)).Kind);
        });

        Assert.Equal(0, result.Refused);
        Assert.All(nodes, node => Assert.Null(spares[node].Node));

        Task UntilFourSparesAsync() =>
            UntilAsync(cluster, 0, control => control.Nodes.Count(node => node is { Spare: true, Reachable: true }) == 4);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Spare_that_joins_through_DNS_stays_live_and_becomes_a_spare_again_if_its_cell_never_starts()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1], settings: TestSpares.Settings, spares: 3);
        await using var spares = new TestSpares(cluster);
        // A spare contacts the discovered hosts at the port of its own address.
        var (spare, port) = (new Member("127.0.0.2", cluster.Ports[0]), FreePorts.Tcp(1)[0]);
        using var http = new HttpClient { BaseAddress = new Uri($"http://127.0.0.1:{port}") };
        spares.Start(
            1,
            $$"""
            firecloud.join { address = "{{spare}}", seeds = [], discovery = dns, service = localhost }
            firecloud.http.listen = "127.0.0.1:{{port}}"
            """
        );
        await UntilAsync(cluster, 0, control => control.Nodes.Any(node => node is { Spare: true, Reachable: true }));
        await AssertProbesAsync("is a spare");

        Member[] members = [spare, .. cluster.Ports.Skip(1).Select(unused => new Member("127.0.0.1", unused))];
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Add) { Members = members });
        await UntilAsync(cluster, 0, control =>
            spares[1].Node is not null
            && control.Nodes.Count == 1
            && control.Decision?.Contains("cell remove 1", StringComparison.Ordinal) == true
        );
        await AssertProbesAsync("not serving");

        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Drain) { Cell = 1 });
        await UntilAsync(cluster, 0, control =>
            spares[1].Node is null && control.Nodes.Any(node => node is { Spare: true, Reachable: true })
        );
        await AssertProbesAsync("is a spare");

        async Task AssertProbesAsync(string reason)
        {
            Assert.Equal("ok\n", await http.GetStringAsync("/livez"));
            using var readiness = await http.GetAsync("/readyz");
            Assert.Equal(HttpStatusCode.ServiceUnavailable, readiness.StatusCode);
            Assert.Contains(reason, await readiness.Content.ReadAsStringAsync());
        }
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Warm_up_ends_when_the_cell_of_its_key_is_down()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1], spares: 7);
        await cluster.AddCellAsync(1);
        await Task.WhenAll(TestCells.GetNodes(1).Select(cluster.CrashAsync));
        var map = cluster.GetMap();
        await cluster.StartMoveAsync(new ShardMove(0, 1, [.. map.GetShards(0).Where(shard => shard != ClusterMap.PinnedShard)]));

        await WarmUp.RunAsync(cluster.Node(0)).WaitAsync(TimeSpan.FromSeconds(30));

        await cluster.UntilAsync(0, status => status.Serving);
    }

    [Fact]
    public async Task Separately_bootstrapped_control_planes_converge()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [2, 1], settings: TestSpares.Settings);
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Enable));
        await UntilAsync(cluster, 1, control => control.Nodes.Count == 2);
        await cluster.Node(1).ControlPlane!.StopAsync();
        var (system, realMap) = (cluster.System(1), cluster.GetMap());
        var alone = new Configuration([cluster.Node(1).Address], new Votes([1]), realMap.Shards.Count);
        var map = ClusterMap.Create(realMap.ClusterId, 0, alone);
        await UntilAsync(cluster, 0, control => control.Nodes.Count == 1);
        var second = new ControlPlane(system, cluster.Node(1).Settings, new NodeQueries(system, system.Name), () =>
            Volatile.Read(ref map)
        );
        try
        {
            await cluster.UntilAsync(1, _ => second.Status is { Nodes.Count: 1, BalancerNode: not null });

            Volatile.Write(ref map, realMap);

            await cluster.UntilAsync(1, _ =>
                second.Status is { Nodes.Count: 2 } status && status.BalancerNode == cluster.GetEndpoint(0)
            );
        }
        finally
        {
            await second.StopAsync(notifiesPeers: false);
        }
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Downed_control_system_restarts_and_bootstraps_again_when_half_of_the_members_fail()
    {
        // The split brain resolver keeps the half with the lowest Akka.Cluster address, so the surviving node downs itself.
        var ports = FreePorts.Udp(2).Order().ToArray();
        await using var cluster = await InProcessCluster.StartAsync(votes: [2, 1], settings: TestSpares.Settings, onDisk: true);
        for (var node = 0; node < 2; node++)
        {
            await cluster.CrashAsync(node);
            cluster.StartNode(node, $"firecloud.control.port = {ports[1 - node]}");
        }
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Enable));
        await UntilAsync(cluster, 0, control => control is { Nodes.Count: 2, BalancerNode: not null });

        await cluster.CrashAsync(1);

        await UntilAsync(cluster, 0, control => control is { Joined: true, Nodes.Count: 1, BalancerNode: not null });
        Assert.Equal(ResultKind.Done, (await cluster.PutAsync(0, "key", "value", 30_000)).Kind);
    }

    [Fact]
    public async Task Member_that_was_down_when_the_map_was_created_joins_the_control_plane()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [2, 1], settings: TestSpares.Settings, onDisk: true);
        await cluster.CrashAsync(1);
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Enable));
        await UntilAsync(cluster, 0, control => control.Joined);

        cluster.StartNode(1);

        await UntilAsync(cluster, 1, control => control is { Joined: true, Nodes.Count: 2 });
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Control_plane_recovers_when_its_only_Up_member_crashes_while_a_node_is_joining()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [2, 1], settings: TestSpares.Settings);
        var created = new TaskCompletionSource<ActorSystem>(TaskCreationOptions.RunContinuationsAsynchronously);
        var joined = new TaskCompletionSource();
        cluster.Node(0).StartControlPlane(system => (created.TrySetResult(system) ? joined.Task : Task.CompletedTask).Wait());
        var joining = await created.Task;
        using var bootstrapper = StartPassiveSystem(joining, "");
        // Start a third node that never suspects the joining node. A node can learn that it is suspected only through gossip from
        // such a node.
        using var witness = StartPassiveSystem(joining, "akka.cluster.failure-detector.acceptable-heartbeat-pause = 1 h");
        try
        {
            // Stop the heartbeat responses so that the joining node is suspected. A suspected node never becomes WeaklyUp, which
            // delays its decision to down the failed member.
            joining.Stop(await joining.ActorSelection("/system/cluster/heartbeatReceiver").ResolveOne(Polling.Timeout));
            foreach (var system in new[] { bootstrapper, witness, joining })
            {
                var member = AkkaCluster.Get(system);
                member.Join(AkkaCluster.Get(bootstrapper).SelfAddress);
                await Polling.UntilAsync(() => member.State.Members.Contains(member.SelfMember), "the system has joined");
            }
            var (relay, self) = (AkkaCluster.Get(witness), AkkaCluster.Get(joining).SelfMember);
            await Polling.UntilAsync(
                () => relay.State is var state && state.Unreachable.Contains(self) && state.SeenBy.Contains(self.Address),
                "the joining node knows that it is suspected"
            );
            await Task.WhenAll(UdpTransport.Manage(bootstrapper, new Crash()), UdpTransport.Manage(witness, new Crash()));
        }
        finally
        {
            joined.SetResult();
        }
        await UntilAsync(cluster, 0, control => HasReturned(control) || control.Nodes.Any(node => !node.Reachable));

        cluster.Node(1).StartControlPlane();

        await UntilAsync(cluster, 0, control =>
        {
            Assert.False(control.Nodes.Count > 2, "Node 1 has joined the Akka cluster of the failed member.");
            return HasReturned(control) && control.Nodes.Count == 2;
        });

        bool HasReturned(ControlPlaneStatus control) =>
            control.BalancerNode == cluster.GetEndpoint(0) || control.BalancerNode == cluster.GetEndpoint(1);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Control_plane_restarts_when_the_oldest_member_does_not_run_the_singleton()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1], settings: TestSpares.Settings);
        var created = new TaskCompletionSource<ActorSystem>(TaskCreationOptions.RunContinuationsAsynchronously);
        cluster.Node(0).StartControlPlane(system => created.TrySetResult(system));
        await UntilAsync(cluster, 0, control => control.BalancerNode is not null);
        var first = await created.Task;

        first.ActorSelection("/user/singleton").Tell(PoisonPill.Instance);

        await first.WhenTerminated.WaitAsync(Polling.Timeout);
        await UntilAsync(cluster, 0, control => control.BalancerNode is not null);
    }

    // Starts a control plane actor system that never marks other nodes as Up or Down.
    private static ActorSystem StartPassiveSystem(ActorSystem template, string settings) =>
        AkkaOverUdp.CreateSystem(
            template.Name,
            ConfigurationFactory
                .ParseString(
                    $"""
                    akka.cluster.roles = [member, "address=failed:1"]
                    akka.cluster.leader-actions-interval = 1 h
                    akka.cluster.split-brain-resolver.stable-after = 1 h
                    {settings}
                    """
                )
                .WithFallback(template.Settings.Config)
        );

    private static Task UntilAsync(InProcessCluster cluster, int node, Func<ControlPlaneStatus, bool> condition) =>
        cluster.UntilAsync(node, status => status.ScaleOut?.ControlPlane is { } control && condition(control));
}
