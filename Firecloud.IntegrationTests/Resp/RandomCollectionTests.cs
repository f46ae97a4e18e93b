using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>Sends the same random commands for sets and sorted sets to Firecloud and to Redis.</summary>
public sealed class RandomCollectionTests
{
    private const int Pipelines = 150;
    private const int CommandsPerPipeline = 10;

    // A word in lower case is replaced with one of these choices. The members of the sorted set "l" all have the same score,
    // because Redis defines ranges of names only for such sorted sets.
    private static readonly Dictionary<string, string[]> Choices = new()
    {
        ["s"] = ["s1", "s2", "s3"],
        ["z"] = ["z1", "z2", "z3"],
        ["any"] = ["s1", "s2", "z1", "z2", "z3"],
        ["m"] = ["a", "aa", "b", "c", "d", "e", "10"],
        ["n"] = ["0", "1", "2", "5", "-1", "-2", "-9"],
        ["score"] = ["0", "1", "2", "2", "0.1", "3e20", "-1.5", "inf", "-inf"],
        ["weight"] = ["1", "2", "0.3"],
        ["bound"] = ["-inf", "(-inf", "0", "(0", "1", "(2", "2", "(inf", "+inf"],
        ["name"] = ["-", "+", "[a", "(a", "[c", "(c", "[e"],
        ["flag"] = ["", "", "NX", "XX", "GT", "LT", "CH"],
        ["rev"] = ["", "REV"],
        ["scores"] = ["", "WITHSCORES"],
        ["aggregate"] = ["SUM", "MIN", "MAX"],
        ["end"] = ["MIN", "MAX"],
    };

    private static readonly string[] Templates =
    [
        .. Enumerable.Repeat("SADD s m m m", 3),
        .. Enumerable.Repeat("ZADD z flag flag score m score m score m", 8),
        .. """
            SREM any m m, SMEMBERS any, SMISMEMBER s m m, SCARD s, SMOVE any any m, SUNION s s, SINTER s any, SDIFF s s s,
            SUNIONSTORE s s s, SINTERSTORE s s s, SDIFFSTORE s s s, SINTERCARD 2 s s LIMIT n, ZADD z flag INCR score m,
            ZINCRBY any score m, ZREM z m m, ZMSCORE z m m, ZRANK z m, ZREVRANK z m, ZCOUNT z bound bound, ZRANGE z 0 -1 WITHSCORES,
            ZRANGE any n n rev scores, ZRANGE z bound bound BYSCORE rev LIMIT n n scores, ZREVRANGEBYSCORE z bound bound scores,
            ZRANGESTORE z z n n rev, ZREMRANGEBYRANK z n n, ZREMRANGEBYSCORE z bound bound, ZPOPMIN z, ZPOPMAX z n,
            ZMPOP 2 z any end COUNT n, ZUNION 3 any any any WEIGHTS weight weight weight AGGREGATE aggregate scores,
            ZINTER 2 any any AGGREGATE aggregate scores, ZDIFF 2 any any scores, ZUNIONSTORE z 2 any any,
            ZINTERSTORE z 2 any any WEIGHTS weight weight, ZDIFFSTORE z 2 any any, ZINTERCARD 2 any any, ZADD l 0 m 0 m 0 m,
            ZRANGE l name name BYLEX rev LIMIT n n, ZLEXCOUNT l name name, ZREMRANGEBYLEX l name name, TYPE any
            """.Split(',', StringSplitOptions.TrimEntries),
    ];

    [ConditionalTheory(Needs.Redis)]
    [InlineData(2)]
    [InlineData(3)]
    public async Task Firecloud_responds_like_Redis_to_random_commands(int protocol)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        await using var server = await RealRedis.StartAsync();
        await using var firecloud = await RespClient.ConnectAsync("127.0.0.1", cluster.RespPort());
        await using var redis = await RespClient.ConnectAsync("127.0.0.1", server.Port);
        using var timeout = new CancellationTokenSource(TimeSpan.FromMinutes(2));
        foreach (var client in new[] { firecloud, redis })
            await client.ExecuteAsync(["HELLO", $"{protocol}"], timeout.Token);
        var random = new Random(protocol);
        for (var i = 0; i < Pipelines; i++)
        {
            var commands = random.GetItems(Templates, CommandsPerPipeline).Select(template => Expand(template, random)).ToList();
            if (i % 4 == 0)
                commands =
                [
                    ["MULTI"],
                    .. commands,
                    ["EXEC"],
                ];
            var expected = await RunAsync(redis, commands, timeout.Token);
            Assert.Equal(expected, await RunAsync(firecloud, commands, timeout.Token));
        }
    }

    private static string[] Expand(string template, Random random) =>
        [
            .. template
                .Split(' ')
                .Select(word => Choices.TryGetValue(word, out var choices) ? choices[random.Next(choices.Length)] : word)
                .Where(word => word.Length > 0),
        ];

    private static async Task<string[]> RunAsync(RespClient client, List<string[]> commands, CancellationToken cancellationToken)
    {
        await client.SendAsync([.. commands.SelectMany(command => RespClient.EncodeCommand(command))], cancellationToken);
        var responses = new List<RespReply>();
        foreach (var _ in commands)
            responses.Add((await client.ReadAsync(cancellationToken))!);
        var results = commands[0] is ["MULTI"] ? commands.Skip(1).Zip(responses[^1].Items) : commands.Zip(responses);
        return [.. results.Select(result => $"{string.Join(' ', result.First)}: {Describe(result.Second, result.First[0])}")];
    }

    // Includes the RESP type, and ignores the order of a set, which Redis does not define.
    private static string Describe(RespReply response, string command)
    {
        var items = response.Items.Select(item => Describe(item, ""));
        var isUnordered = command is "SMEMBERS" or "SUNION" or "SINTER" or "SDIFF";
        return $"{response.Kind}{(response.IsNull ? "nil" : response.Text)}[{string.Join(' ', isUnordered ? items.Order(StringComparer.Ordinal) : items)}]";
    }
}
