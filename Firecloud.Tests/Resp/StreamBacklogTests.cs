using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class StreamBacklogTests
{
    private const int Entries = 80;

    private static readonly string[] Streams = ["a", "b"];

    [Fact]
    public async Task Readers_without_a_count_receive_a_backlog_above_the_output_limit_in_parts()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            "",
            "firecloud.advanced.resp.max-output = 2 MiB",
            [1]
        );
        string[] ids = [.. Enumerable.Range(1, Entries).Select(i => $"{i}-0")];
        foreach (var stream in Streams)
        {
            await ExecuteAsync($"XGROUP CREATE {stream} g 0 MKSTREAM");
            foreach (var (index, id) in ids.Index())
                await ExecuteAsync($"XADD {stream} {id} f {new string('v', index < Entries / 2 ? 1 : 60_000)}");
        }

        await AssertReadsAllAsync(last => $"XREAD STREAMS a b {last} {last}");
        await AssertReadsAllAsync(_ => "XREADGROUP GROUP g c BLOCK 1000 STREAMS a b > >");
        await AssertReadsAllAsync(last => $"XREADGROUP GROUP g c STREAMS a b {last} {last}");

        async Task AssertReadsAllAsync(Func<string, string> createCommand)
        {
            List<string> received = [];
            while (received.Count < Entries)
            {
                var entries = (await ExecuteAsync(createCommand(received.LastOrDefault("0")))).Items[0].Items[1].Items;
                Assert.NotEmpty(entries);
                received.AddRange(entries.Select(entry => entry.Items[0].Text!));
            }
            Assert.Equal(ids, received);
        }

        async Task<RespReply> ExecuteAsync(string command)
        {
            var reply = await RespClient.ExecuteOnceAsync(cluster.Resp(0).Address.Port, command.Split(' '));
            Assert.False(reply.IsError, reply.Text);
            return reply;
        }
    }
}
