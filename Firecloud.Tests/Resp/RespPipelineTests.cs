// Verifies that pipelined commands return the same results as commands that are executed sequentially.
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Resp;

public sealed class RespPipelineTests(ITestOutputHelper output)
{
    [Fact]
    public async Task Pipeline_returns_responses_in_order_and_reads_its_own_writes()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        // Connect to a node that does not own the keys, so that reads bypass the shard owner.
        await using var client = await cluster.ConnectAsync(node: 2);
        for (var round = 0; round < 20; round++)
        {
            var responses = await client.PipelineAsync(
                ["SET", "a", $"{round}"],
                ["GET", "a"],
                ["SET", "b", "x"],
                ["SET", "a", "y"],
                ["GET", "a"],
                ["DEL", "a"],
                ["GET", "a"],
                ["EXISTS", "a", "b"],
                ["INCR", "n"],
                ["INCR", "n"],
                ["INCR", "n"],
                ["GET", "n"],
                ["DEL", "n"],
                ["MSET", "c", "1", "c", "2"],
                ["MGET", "c", "b"]
            );
            Assert.Equal(
                [
                    "+OK",
                    $"\"{round}\"",
                    "+OK",
                    "+OK",
                    "\"y\"",
                    ":1",
                    "nil",
                    ":1",
                    ":1",
                    ":2",
                    ":3",
                    "\"3\"",
                    ":1",
                    "+OK",
                    "[\"2\", \"x\"]",
                ],
                responses
            );
        }
    }

    [Fact]
    public async Task Pipeline_of_reads_and_writes_matches_sequential_execution()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        var seed = Environment.TickCount;
        output.WriteLine($"seed {seed}");
        var random = new Random(seed);
        await using var client = await cluster.ConnectAsync(node: 2);
        var values = new Dictionary<string, string?>();
        for (var round = 0; round < 60; round++)
        {
            var (commands, expected) = (new List<string[]>(), new List<string>());
            for (var i = 0; i < 24; i++)
            {
                var key = $"k{random.Next(3)}";
                var before = values.GetValueOrDefault(key);
                var next = $"{round}.{i}";
                var (arguments, after, response) = random.Next(8) switch
                {
                    < 3 => (new[] { "GET", key }, before, before is null ? "nil" : $"\"{before}\""),
                    < 6 => (["SET", key, next], next, "+OK"),
                    6 => (["SET", key, next, "GET", "EX", "1000"], next, before is null ? "nil" : $"\"{before}\""),
                    _ => (["DEL", key], null, before is null ? ":0" : ":1"),
                };
                commands.Add(arguments);
                expected.Add(response);
                values[key] = after;
            }
            Assert.Equal(expected, await client.PipelineAsync([.. commands]));
        }
        // The SETs and GETs that arrive together share one read and one write. The assertion allows more requests,
        // because the operating system may split the pipeline.
        var submittedBefore = cluster.Node(2).Counters.RequestsSubmitted;
        await client.PipelineAsync([
            .. Enumerable.Range(0, 100).Select(i => new[] { "SET", "k", $"{i}" }),
            .. Enumerable.Repeat(new[] { "GET", "k" }, 100),
        ]);
        Assert.InRange(cluster.Node(2).Counters.RequestsSubmitted - submittedBefore, 2, 50);
    }

    [Fact]
    public async Task Pipeline_of_increments_matches_sequential_execution()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        var seed = Environment.TickCount;
        output.WriteLine($"seed {seed}");
        var random = new Random(seed);
        await using var client = await cluster.ConnectAsync(node: 1);
        const string overflow = "-ERR increment or decrement would overflow";
        for (var round = 0; round < 60; round++)
        {
            var value = random.Next(3) == 0 ? long.MaxValue - random.Next(20) : random.Next(100);
            var (commands, expected) = (new List<string[]> { new[] { "SET", "n", $"{value}" } }, new List<string> { "+OK" });
            for (var i = 0; i < 24; i++)
            {
                var delta = random.Next(6) == 0 ? -random.Next(9) : random.Next(9);
                if (random.Next(9) == 0)
                {
                    commands.Add(["GET", "n"]);
                    expected.Add($"\"{value}\"");
                    continue;
                }
                commands.Add(["INCRBY", "n", $"{delta}"]);
                var fits = delta <= 0 || value <= long.MaxValue - delta;
                value += fits ? delta : 0;
                expected.Add(fits ? $":{value}" : overflow);
            }
            Assert.Equal(expected, await client.PipelineAsync([.. commands]));
        }
        Assert.Equal("+OK", await client.ExecuteAsync("SET", "n", "no number"));
        var responses = await client.PipelineAsync(["INCR", "n"], ["INCR", "n"], ["GET", "n"]);
        Assert.Equal(["-ERR value is not an integer or out of range", responses[0], "\"no number\""], responses);
        var submittedBefore = cluster.Node(1).Counters.RequestsSubmitted;
        await client.PipelineAsync([.. Enumerable.Repeat(new[] { "INCR", "k" }, 1000)]);
        Assert.Equal(":1001", await client.ExecuteAsync("INCR", "k"));
        Assert.InRange(cluster.Node(1).Counters.RequestsSubmitted - submittedBefore, 2, 100);
    }
}
