using Akka.Actor;
using Firecloud.Protocol.Model;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>
/// Tests the availability guarantees, one test per requirement. The master has two votes, the three other nodes have one
/// vote each, and a quorum is three votes. Every test runs with the transport's fast path on and off, and with the control
/// port blocked.
/// </summary>
public abstract class MissionTests(ITestOutputHelper output, string settings) : MultiNodeTestKit(output, settings)
{
    private const int Master = 0;

    [Fact]
    public async Task Three_non_master_nodes_serve_requests_while_the_master_is_down()
    {
        await StartClusterAsync();
        await PutAsync(Master, "before", "kept");

        await CrashAsync(Master);

        await ExpectServingAsync(1, 2, 3);
        await ExpectValueAtLiveNodesAsync("before", "kept");
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public async Task Master_and_one_other_node_serve_requests_while_the_other_two_are_down(int other)
    {
        await StartClusterAsync();
        await PutAsync(3, "before", "kept");

        await CrashAsync([.. LiveNodes.Except([Master, other])]);

        await ExpectServingAsync(Master, other);
        await ExpectValueAtLiveNodesAsync("before", "kept");
    }

    [Fact]
    public async Task Isolated_master_acknowledges_no_write_even_before_it_detects_the_partition()
    {
        await StartClusterAsync(NoFailover);
        await PutAsync(Master, "key", "with a quorum");

        await PartitionAsync([Master], [1, 2, 3]);

        var result = await SendAsync(Master, "key", Put("without a quorum"), timeoutMs: 500);
        Assert.NotEqual(ResultKind.Done, result.Kind);
    }

    [Fact]
    public async Task Only_the_side_with_the_master_serves_requests_when_the_cluster_splits_in_half()
    {
        await StartClusterAsync();
        await PutAsync(3, "before", "kept");

        await PartitionAsync([Master, 1], [2, 3]);

        await AwaitVotesAsync(3, Master, 1);
        await ExpectRefusingAsync(votesReachable: 2, 2, 3);
        await ExpectServingAsync(Master, 1);
        await ExpectValueAsync(Master, "before", "kept");
        await ExpectValueAsync(1, "before", "kept");
        await PutAsync(1, "during", "kept");

        await HealAsync([Master, 1], [2, 3]);

        await AwaitHealthyAsync();
        await ExpectServingAsync(Master, 1, 2, 3);
        await ExpectValueAtLiveNodesAsync("during", "kept");
        await ExpectValueAtLiveNodesAsync("refused", null);
    }

    [Fact]
    public async Task All_nodes_serve_requests_through_relays_when_only_a_chain_of_links_connects_them()
    {
        await StartClusterAsync();

        // Only the links 0-1, 1-2 and 2-3 remain, so node 3 can reach a quorum only through relays.
        await PartitionAsync([Master], [2, 3]);
        await PartitionAsync([1], [3]);

        await AwaitStatusAsync(3, s => s.Members[Master].Route == $"via {Cluster.GetEndpoint(2)} and {Cluster.GetEndpoint(1)}");
        await AwaitHealthyAsync();
        await ExpectServingAsync(Master, 1, 2, 3);
    }

    [Fact]
    public async Task The_cluster_serves_while_any_single_node_is_down()
    {
        await StartClusterAsync();
        await PutAsync(3, "before", "kept");

        foreach (var node in LiveNodes)
        {
            await CrashAsync(node);

            await ExpectServingAsync(LiveNodes);
            await ExpectValueAtLiveNodesAsync("before", "kept");

            Start(node);
            await AwaitHealthyAsync();
        }
    }

    [Fact]
    public async Task Data_survives_a_restart_of_all_nodes()
    {
        await StartClusterAsync(onDisk: true);
        await PutKeysAsync(100, LiveNodes);

        await CrashAsync(Master, 1, 2, 3);
        Start(Master, 1, 2, 3);

        await AwaitHealthyAsync();
        await ExpectKeysAsync(100, LiveNodes);
        await ExpectServingAsync(LiveNodes);
    }

    [Fact]
    public async Task Many_concurrent_clients_observe_a_linearizable_history()
    {
        await StartClusterAsync();
        var load = CreateLoad([.. Enumerable.Range(0, 16).Select(client => RemoteClient(client % 4))]);

        // RunAsync records every operation and fails unless the history is linearizable.
        var result = await load.RunAsync(() => load.BurstAsync(operations: 2000));

        Assert.True(result is { Done: > 1900, Refused: 0 }, $"{result}");
    }

    private async Task ExpectValueAtLiveNodesAsync(string key, string? expected)
    {
        foreach (var node in LiveNodes)
            await ExpectValueAsync(node, key, expected);
    }
}

public sealed class MissionTestsWithFastPath(ITestOutputHelper output) : MissionTests(output, WithControlPlane);

public sealed class MissionTestsWithoutFastPath(ITestOutputHelper output)
    : MissionTests(output, "akka.remote.firecloud-udp.advanced.fast-path = off");

public sealed class MissionTestsWithBlockedControlPort(ITestOutputHelper output) : MissionTests(output, WithControlPlane)
{
    private readonly List<ActorSystem> _controlSystems = [];

    protected override void OnControlSystemCreated(ActorSystem system)
    {
        lock (_controlSystems)
        {
            foreach (var other in _controlSystems)
                _ = Task.WhenAll(BlockAsync(system, other), BlockAsync(other, system));
            _controlSystems.Add(system);
        }

        static Task BlockAsync(ActorSystem from, ActorSystem to) =>
            UdpTransport.Manage(from, new SetLinkFault(((ExtendedActorSystem)to).Provider.DefaultAddress, LinkFault.Partition));
    }
}
