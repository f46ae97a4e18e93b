using Firecloud.Protocol.Collections;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests that XREAD and XREADGROUP return all requested entries or none.</summary>
public sealed class StreamBacklogTests
{
    [Fact]
    public async Task Readers_receive_a_whole_backlog_below_the_output_limit_and_are_refused_above_it()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("max-output = 2 MiB", 1);
        var ids = CreateIds(25);
        foreach (var stream in (string[])["a", "b"])
        {
            await ExecuteAsync(cluster, $"XGROUP CREATE {stream} g 0 MKSTREAM");
            foreach (var id in ids)
                await ExecuteAsync(cluster, $"XADD {stream} {id} f {new string('v', 60_000)}");
        }

        await AssertRefusedAsync("XREAD STREAMS a b 0 0");
        await AssertRefusedAsync("XREADGROUP GROUP g c BLOCK 1000 STREAMS a b > >");
        Assert.Equal(ids, await ReadIdsAsync(cluster, "XREAD STREAMS a 0"));
        Assert.Equal(ids[..10], await ReadIdsAsync(cluster, "XREAD COUNT 10 STREAMS a b 0 0"));
        Assert.Equal(ids, await ReadIdsAsync(cluster, "XREADGROUP GROUP g c BLOCK 1000 STREAMS a >"));
        Assert.Equal(ids, await ReadIdsAsync(cluster, "XREADGROUP GROUP g c STREAMS b >"));
        await AssertRefusedAsync("XREADGROUP GROUP g c STREAMS a b 0 0");
        Assert.Equal(ids, await ReadIdsAsync(cluster, "XREADGROUP GROUP g c STREAMS a 0"));

        async Task AssertRefusedAsync(string command) =>
            Assert.Matches("the limit .* 2097152 .*Nothing was written.*COUNT", (await ExecuteAsync(cluster, command)).Text);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task XREADGROUP_delivers_more_entries_than_one_step_of_a_consumer_group()
    {
        const int Step = ConsumerGroup.MaxDeliveries;
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        var ids = CreateIds((3 * Step) + 1);
        await client.ExecuteAsync("XGROUP", "CREATE", "s", "g", "0", "MKSTREAM");
        foreach (var chunk in ids.Chunk(1000))
            await client.PipelineAsync([.. chunk.Select(id => new[] { "XADD", "s", id, "f", "v" })]);

        Assert.Equal(ids[..(Step + 1)], await ReadIdsAsync(cluster, $"XREADGROUP GROUP g c COUNT {Step + 1} STREAMS s >"));
        Assert.Equal(ids[(Step + 1)..], await ReadIdsAsync(cluster, "XREADGROUP GROUP g c STREAMS s >"));
        Assert.Equal(ids[1..], await ReadIdsAsync(cluster, "XREADGROUP GROUP g c STREAMS s 1-0"));
        Assert.StartsWith($"[:{ids.Length}, ", await client.ExecuteAsync("XPENDING", "s", "g"), StringComparison.Ordinal);
        Assert.EndsWith(":2]]", await client.ExecuteAsync("XPENDING", "s", "g", ids[^1], "+", "1"), StringComparison.Ordinal);
    }

    private static string[] CreateIds(int count) => [.. Enumerable.Range(1, count).Select(i => $"{i}-0")];

    private static Task<RespReply> ExecuteAsync(InProcessCluster cluster, string command) =>
        RespClient.ExecuteOnceAsync(cluster.RespPort(), command.Split(' '));

    // Returns the IDs that a command has read from its first stream.
    private static async Task<string[]> ReadIdsAsync(InProcessCluster cluster, string command)
    {
        var reply = await ExecuteAsync(cluster, command);
        Assert.False(reply.IsError, reply.Text);
        return [.. reply.Items[0].Items[1].Items.Select(entry => entry.Items[0].Text!)];
    }
}
