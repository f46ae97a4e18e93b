using System.Text;
using Firecloud.Client;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Cells;

/// <summary>Moves shards between cells whose nodes run in the test process and use the real transport.</summary>
public sealed class ShardMoveTests(ITestOutputHelper output)
{
    private const int Keys = 300;

    [Fact]
    public async Task Cluster_stays_linearizable_while_it_grows_to_two_cells_and_shrinks_again()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: TestCells.FastMoves, spares: 4);
        await WriteKeysAsync(cluster);
        var load = new CheckedLoad([cluster.GetEndpoint(0)], keys: 60, Random.Shared.Next(), clients: 2, prefix: "load ")
        {
            ThinkTime = TimeSpan.FromMilliseconds(5),
        };

        var result = await load.RunAsync(async () =>
        {
            await cluster.AddCellAsync(1);
            await cluster.BalanceAsync();
            Assert.Equal(128, cluster.GetMap().GetShards(1).Count());
            await AssertKeysAsync(cluster, node: 1);
            await AssertKeysAsync(cluster, node: 6);
            await AssertCommitsThroughLogAsync(cluster, cell: 0);
            await AssertCommitsThroughLogAsync(cluster, cell: 1);
            await cluster.UntilAsync(3, status => status.Counters["storedKeys"] < 0.7 * Keys + 60);
            await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Drain) { Cell = 1 });
            await cluster.BalanceAsync();
            await cluster.UntilAsync(0, status => status.ScaleOut!.Cells.Count == 1);
            foreach (var node in TestCells.GetNodes(1))
                await cluster.CrashAsync(node);
        });

        output.WriteLine($"{result}");
        Assert.Equal(0, result.Refused);
        await AssertKeysAsync(cluster, node: 2);
        await AssertCommitsThroughLogAsync(cluster, cell: 0);
    }

    [Fact]
    public async Task Shard_move_finishes_when_the_masters_of_both_cells_fail_during_the_move()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: TestCells.FastMoves, spares: 4);
        await WriteKeysAsync(cluster);
        await cluster.AddCellAsync(1);
        await cluster.CrashAsync(4);

        await cluster.StartMoveAsync(ShardBalance.Plan(cluster.GetMap(), _ => true)[0]);
        await cluster.UntilAsync(1, status => status.ScaleOut!.Cells[1].Shards > 0);
        await cluster.CrashAsync(0);
        await cluster.UntilMovesFinishedAsync();

        await AssertKeysAsync(cluster, node: 5);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Move_survives_a_restart_from_disk_and_a_client_forgets_it_when_the_cluster_is_recreated()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: TestCells.FastMoves, onDisk: true, spares: 4);
        var options = new FirecloudClientOptions { OperationTimeout = TimeSpan.FromSeconds(30) };
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)], options);
        await WriteKeysAsync(cluster);
        await cluster.AddCellAsync(1);
        await cluster.StartMoveAsync(ShardBalance.Plan(cluster.GetMap(), _ => true)[0]);

        await Task.WhenAll(cluster.RunningNodes.ToArray().Select(cluster.CrashAsync));
        for (var node = 0; node < 8; node++)
            cluster.StartCellNode(node);
        await cluster.UntilMovesFinishedAsync();
        await AssertKeysAsync(cluster, node: 5);
        await WriteWithClientAsync();

        await Task.WhenAll(cluster.RunningNodes.ToArray().Select(cluster.CrashAsync));
        foreach (var node in TestCells.GetNodes(0))
        {
            cluster.Wipe(node);
            cluster.StartNode(node, "firecloud.cluster-id = \"\"");
        }
        await Polling.UntilAsync(() => !client.Nodes.HasOtherCells, "the client has discarded the map", 30);
        await cluster.UntilAsync(0, status => status.Members.All(member => member.Voting));
        await WriteWithClientAsync();

        Task WriteWithClientAsync() => Task.WhenAll(Enumerable.Range(0, 50).Select(i => client.PutAsync($"key {i}", "v")));
    }

    // Repeats a transaction on two shards until it commits through the log. The first runs can meet a change of the epoch.
    private static async Task AssertCommitsThroughLogAsync(InProcessCluster cluster, int cell)
    {
        var nodes = TestCells.GetNodes(cell);
        var map = cluster.GetMap();
        var keys = Enumerable.Range(0, Keys).Select(i => $"logged {i}").Where(key => map.IsSettledIn(cell, new Key(key)));
        var ordered = keys.OrderBy(key => new Key(key).HashSlot).ToList();
        var transaction = new Txn().Then(TxnOperation.Put(ordered[0], "v"), TxnOperation.Put(ordered[^1], "v"));
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(nodes[0])]);
        var before = CountLoggedCommits();
        for (var attempt = 0; attempt < 20 && CountLoggedCommits() == before; attempt++)
            await client.ExecuteAsync(transaction);
        Assert.NotEqual(before, CountLoggedCommits());

        long CountLoggedCommits() => nodes.Sum(node => cluster.Node(node).Counters.Transactions!.LoggedCommits);
    }

    // Every tenth value is larger than the values that a quorum read returns to another member.
    private static string GetValue(int index) => $"{index}".PadRight(index % 10 == 0 ? 5000 : 0, '.');

    private static async Task WriteKeysAsync(InProcessCluster cluster)
    {
        var results = await Task.WhenAll(
            Enumerable.Range(0, Keys).Select(i => cluster.PutAsync(0, $"key {i}", GetValue(i), 30_000))
        );
        Assert.All(results, result => Assert.Equal(ResultKind.Done, result.Kind));
    }

    private static async Task AssertKeysAsync(InProcessCluster cluster, int node)
    {
        var results = await Task.WhenAll(Enumerable.Range(0, Keys).Select(i => cluster.GetAsync(node, $"key {i}", 30_000)));
        Assert.All(results, (result, i) =>
            Assert.Equal(GetValue(i), result.Value is null ? $"{result}" : Encoding.UTF8.GetString(result.Value))
        );
    }
}
