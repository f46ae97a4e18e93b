using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class AtomicReadTests
{
    [Fact]
    public async Task Pipelined_reads_use_one_snapshot_request_and_fall_back_to_ordinary_reads_when_necessary()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        var counters = cluster.Node(0).Counters;
        await client.PipelineAsync(
            ["SET", "text", "v", "EX", "1000"],
            ["HSET", "hash", "f", "1"],
            ["RPUSH", "list", "x"],
            ["SETRANGE", "large", "600000", "x"]
        );
        string[][] reads =
        [
            ["MGET", "text", "absent", "hash"],
            ["HMGET", "hash", "f"],
            ["GET", "list"],
            ["TYPE", "list"],
            ["TTL", "hash"],
            ["EXPIRETIME", "text"],
            ["EXISTS", "text", "text", "absent"],
        ];
        var expected = (await client.PipelineAsync([.. reads, ["DEL", "absent"]]))[..^1];

        const int Batches = 20;
        var requestsBefore = counters.RequestsSubmitted;
        for (var i = 0; i < Batches; i++)
            Assert.Equal(expected, await client.PipelineAsync(reads));
        Assert.InRange(counters.RequestsSubmitted - requestsBefore, Batches, (2 * Batches) - 1);

        Assert.Equal([":1", ":1"], await client.PipelineAsync(["STRLEN", "text"], ["LLEN", "list"]));
        Assert.Equal(":2", await client.ExecuteAsync("EXISTS", "text", "large"));
    }

    [Fact]
    public async Task Repeated_key_counts_once_toward_the_key_limit_of_a_atomic_read()
    {
        const int Batches = 20;
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("SET", "k1", "v");
        string[] command = ["EXISTS", .. Enumerable.Range(0, 1200).Select(i => $"k{i % 3}")];

        var requestsBefore = cluster.Node(0).Counters.RequestsSubmitted;
        for (var i = 0; i < Batches; i++)
            Assert.Equal(":400", await client.ExecuteAsync(command));

        Assert.InRange(cluster.Node(0).Counters.RequestsSubmitted - requestsBefore, Batches, (2 * Batches) - 1);
    }
}
