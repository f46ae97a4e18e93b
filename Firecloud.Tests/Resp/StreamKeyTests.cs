using Firecloud.Client;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests streams with the commands and client methods that accept several types.</summary>
[Collection(nameof(RangeServers))]
public sealed class StreamKeyTests(RangeServerFixture fixture)
{
    private static readonly string[][] Setup =
    [
        .. "XADD s 1 a b;XADD s 2 c d;XGROUP CREATE s g 0;XREADGROUP GROUP g c STREAMS s >;XDEL s 2"
            .Split(';')
            .Select(command => command.Split(' ')),
    ];

    [Fact]
    public async Task Key_commands_copy_and_describe_a_stream_but_do_not_read_it_as_a_set()
    {
        await using var redis = await fixture.ResetAsync("string");
        await redis.PipelineAsync(Setup);

        Assert.Equal("+stream", await redis.ExecuteAsync("TYPE", "s"));
        Assert.Equal("\"stream\"", await redis.ExecuteAsync("OBJECT", "ENCODING", "s"));
        Assert.Matches(@"^:\d{3}$", await redis.ExecuteAsync("MEMORY", "USAGE", "s"));
        Assert.Equal("[\"0\", [\"s\"]]", await redis.ExecuteAsync("SCAN", "0", "MATCH", "s*", "TYPE", "stream", "COUNT", "1000"));
        foreach (var command in "SORT s;SORT s BY nosort;ZUNION 1 s;SUNION s;ZINTERSTORE d 1 s;HLEN s;LLEN s;GET s".Split(';'))
            Assert.Matches("^-WRONGTYPE", await redis.ExecuteAsync(command.Split(' ')));
        await redis.PipelineAsync(["COPY", "s", "copy"], ["RENAME", "copy", "renamed"]);
        Assert.Equal(
            await redis.ExecuteAsync("XINFO", "STREAM", "s", "FULL"),
            await redis.ExecuteAsync("XINFO", "STREAM", "renamed", "FULL")
        );
    }

    [Fact]
    public async Task Client_reads_and_watches_the_entries_of_a_stream()
    {
        await using var redis = await fixture.ResetAsync("other");
        await using var client = FirecloudClient.For(fixture.Cluster.System(0));
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(60));
        await redis.PipelineAsync(Setup);

        var entry = (await client.GetAsync("s"))!;
        Assert.Equal((EntryType.Stream, "(stream, count 1)"), (entry.Type, $"{entry}"));
        Assert.Equal("""{"id":"1-0","fields":["a","b"]}""", (await client.ElementsAsync("s").SingleAsync()).Value.Text);
        await foreach (var change in client.WatchAsync("s", cancellationToken: timeout.Token))
        {
            if (change.Entry is { Type: EntryType.Stream, Count: 2 })
                break;
            await redis.ExecuteAsync("XADD", "s", "3", "e", "f");
        }
        Assert.Equal(2, (await client.GetAndDeleteAsync("s")).PreviousElements!.Count);
    }
}
