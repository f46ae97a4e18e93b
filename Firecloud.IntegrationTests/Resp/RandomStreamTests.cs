using System.Text.RegularExpressions;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using static Firecloud.IntegrationTests.Resp.RandomCollectionTests;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>Sends the same random stream commands to Firecloud and to Redis.</summary>
public sealed partial class RandomStreamTests
{
    // The idle times are either zero or much longer than the test, so that both servers select the same entries.
    private static readonly Dictionary<string, string[]> Choices = new()
    {
        ["x"] = ["x1", "x1", "x2"],
        ["g"] = ["g1", "g1", "g1", "g11", "STREAMS"],
        ["c"] = ["b", "aa", "a"],
        ["n"] = ["0", "1", "2", "3", "7", "40", "-1"],
        ["length"] = ["0", "5", "30", "60", "90", "200"],
        ["from"] = ["-", "0", "id", "(id"],
        ["to"] = ["+", "+", "id", "(id"],
        ["after"] = ["0", "id", "id", "$"],
        ["idle"] = ["0", "0", "50000000"],
        ["justid"] = ["", "JUSTID"],
        ["option"] = ["", "FORCE", "FORCE", "JUSTID", "IDLE 90000000", "TIME 1000000000000", "RETRYCOUNT n", "LASTID id"],
        ["read"] = ["", "", "ENTRIESREAD n"],
    };

    private static readonly string[] Templates =
    [
        .. Enumerable.Repeat("XADD x next f c", 16),
        .. Enumerable.Repeat("XREADGROUP GROUP g c COUNT n STREAMS x >", 4),
        .. """
            XADD x id f c, XADD x NOMKSTREAM next f c f n, XADD x2 MAXLEN length next f c, XTRIM x MAXLEN = length,
            XTRIM x2 MINID id, XLEN x, XRANGE x from to, XRANGE x from to COUNT n, XREVRANGE x to from COUNT n, XDEL x id id id,
            XSETID x2 id, XSETID x2 id ENTRIESADDED length MAXDELETEDID id, XREAD COUNT n STREAMS x x after after,
            XGROUP CREATE x g after read, XGROUP CREATE x g 0 MKSTREAM, XGROUP SETID x g after read, XGROUP DESTROY x g11,
            XGROUP CREATECONSUMER x g c, XGROUP DELCONSUMER x g c, XREADGROUP GROUP g c COUNT n STREAMS x id,
            XREADGROUP GROUP g c NOACK COUNT 1 STREAMS x >, XREADGROUP GROUP g c COUNT 2 STREAMS x1 x2 > >,
            XREADGROUP GROUP g c COUNT 2 STREAMS x1 x2 id >, XACK x g id id id id, XPENDING x g, XPENDING x g from to n,
            XPENDING x g IDLE idle from to n c, XCLAIM x g c idle id id id option option, XCLAIM x g c 0 id id option,
            XAUTOCLAIM x g c idle from COUNT n justid, XINFO STREAM x, XINFO GROUPS x, XINFO CONSUMERS x g, XINFO STREAM x FULL
            """.Split(',', StringSplitOptions.TrimEntries),
    ];

    [ConditionalTheory(Needs.Redis), Trait("Category", "Extended")]
    [InlineData(2), InlineData(3)]
    public Task Firecloud_responds_like_Redis_to_random_stream_commands(int protocol) => CompareAsync(protocol, 100);

    [ConditionalTheory(Needs.Redis), Trait("Category", "Soak")]
    [InlineData(2), InlineData(3)]
    public Task Firecloud_responds_like_Redis_to_many_random_stream_commands(int protocol) => CompareAsync(protocol, 1500);

    private static async Task CompareAsync(int protocol, int rounds)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", RandomCollectionTests.Settings, [2, 1]);
        await using var server = await RealRedis.StartAsync();
        await using var first = await RespClient.ConnectAsync("127.0.0.1", cluster.RespPort(0));
        await using var second = await RespClient.ConnectAsync("127.0.0.1", cluster.RespPort(1));
        await using var redis = await RespClient.ConnectAsync("127.0.0.1", server.Port);
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(rounds));
        foreach (var client in new[] { first, second, redis })
            await client.ExecuteAsync(["HELLO", $"{protocol}"], timeout.Token);
        var random = new Random(protocol + rounds);
        var timeMs = 0;
        var maxHeight = 0;
        for (var i = 0; i < rounds; i++)
        {
            await CheckAsync((Mode)(i % 4), random.GetItems(Templates, 10));
            await CheckAsync(Mode.Plain, i % 30 == 0 ? "DEL x" : "XINFO STREAM x FULL COUNT 0");
            if ((await cluster.GetAsync(0, "x1", timeoutMs: 60_000)).Value is { } root)
                maxHeight = Math.Max(maxHeight, TreeRoot.Decode(ValueKind.Stream, root).Indexes[0].Height);
        }
        Assert.InRange(maxHeight, 2, 10);

        string Expand(string template) => string.Join(' ', template.Split(' ').Select(Choose));

        string Choose(string word) =>
            word switch
            {
                "next" => $"{timeMs += random.Next(2)}-*",
                "id" or "(id" => $"{word[..^2]}{Math.Max(1, timeMs + 1 - random.Next(15))}{(random.Next(3) == 0 ? "-1" : "")}",
                _ => Choices.TryGetValue(word, out var choices) ? Expand(choices[random.Next(choices.Length)]) : word,
            };

        async Task CheckAsync(Mode mode, params string[] templates)
        {
            string[][] commands = [.. templates.Select(text => Expand(text).Split(' ', StringSplitOptions.RemoveEmptyEntries))];
            var expected = await RunAsync(redis, mode, commands, timeout.Token);
            var actual = await RunAsync(random.Next(2) == 0 ? first : second, mode, commands, timeout.Token);
            foreach (var (command, left, right) in commands.Zip(expected.Select(Mask), actual.Select(Mask)))
                Assert.True(left == right, $"{mode}: {string.Join(' ', command)}\nRedis:     {left}\nFirecloud: {right}");
        }
    }

    private static string Mask(string response) => GroupCounter().Replace(TimeOrPageCount().Replace(response, "?"), "?");

    // Redis 7.0 miscounts after a trim or a deletion. StreamLagTests checks these fields.
    [GeneratedRegex("""(?<="(entries-read|lag)" )[^ \]]+""")]
    private static partial Regex GroupCounter();

    [GeneratedRegex("""(?<=(idle|seen-time|tree-keys|tree-nodes)" ::)\d+|(?<=" ::)\d+(?= ::\d+\])""")]
    private static partial Regex TimeOrPageCount();
}
