using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Cells;

public sealed class CellPipelineTests
{
    private const int Connections = 4;
    private const int Rounds = 10;

    [Fact, Trait("Category", "Extended")]
    public async Task Contended_pipelines_across_cells_run_each_command_once_and_in_order()
    {
        var settings = $"{TestCells.FastMoves}\nfirecloud.resp.listen = \"127.0.0.1:0\"";
        await using var cluster = await InProcessCluster.StartAsync(settings: settings, spares: 4);
        await cluster.AddCellAsync(1);
        await cluster.BalanceAsync();
        var map = cluster.GetMap();
        var keysByCell = Enumerable.Range(0, 24).Select(i => $"k{i}").ToLookup(key => map.Locate(new Key(key)).Cell);
        string[] counters = [.. keysByCell[0], .. keysByCell[1]];
        int[] nodes = [.. Enumerable.Range(0, Connections).Select(i => 2 * i)];
        foreach (var node in nodes)
            await cluster.StartRespServerAsync(node);

        await Task.WhenAll(nodes.Select(RunPipelinesAsync));

        await using var reader = await cluster.ConnectAsync(0);
        foreach (var key in counters)
            Assert.Equal($"\"{Connections * Rounds}\"", await reader.ExecuteAsync("GET", key));
        Assert.Equal(
            ["+OK", ":1", "\"v\""],
            await reader.PipelineAsync(["SET", counters[0], "v"], ["DEL", counters[^1]], ["GET", counters[0]])
        );

        async Task RunPipelinesAsync(int node)
        {
            await using var client = await cluster.ConnectAsync(node);
            for (var round = 1; round <= Rounds; round++)
            {
                var replies = await client.PipelineAsync([
                    ["RPUSH", $"list{node}", "x"],
                    ["MSET", $"a{node}", $"{round}", $"b{node}", "0"],
                    .. counters.Select(key => new[] { "INCR", key }),
                    ["LLEN", $"list{node}"],
                    ["GET", $"a{node}"],
                ]);
                Assert.DoesNotContain(replies, reply => reply[0] == '-');
                Assert.Equal([$":{round}", $"\"{round}\""], replies.TakeLast(2));
            }
        }
    }
}
