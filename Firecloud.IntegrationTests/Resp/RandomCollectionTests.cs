using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>Sends the same random commands for collections and bit fields to Firecloud and to Redis.</summary>
public sealed class RandomCollectionTests
{
    private const int CommandsPerPipeline = 10;

    // The small value limit makes collections span many B-tree pages, because the page size is a quarter of that limit.
    internal const string Settings = "firecloud { limits.value = 512 B, request-timeout = 60 s, resp.scripts.max-time = 60 s }";

    // Maps each lower-case placeholder in a command template to its possible values. All members of the sorted set "l" have the
    // same score, because Redis defines lexicographic ranges only for such sets.
    private static readonly Dictionary<string, string[]> Choices = new()
    {
        ["s"] = ["s1", "s2", "s3"],
        ["z"] = ["z1", "z2", "z3"],
        ["any"] = ["s1", "s2", "z1", "z2", "z3"],
        ["db"] = ["0", "1", "15"],
        ["h"] = ["h1", "h2"],
        ["q"] = ["q1", "q2", "q3"],
        ["key"] = ["s1", "z1", "h1", "q1", "b1", "copy", "copy"],
        ["bits"] = ["b1", "b2"],
        ["type"] = ["u1", "u7", "i5", "i16", "u63"],
        ["offset"] = ["0", "3", "61", "#2"],
        ["overflow"] = ["WRAP", "SAT", "FAIL"],
        ["operator"] = ["AND", "OR", "XOR"],
        ["side"] = ["LEFT", "RIGHT"],
        ["where"] = ["BEFORE", "AFTER"],
        ["order"] = ["ASC", "DESC"],
        ["m"] = ["a", "aa", "b", "c", "d", "e", "10"],
        ["n"] = ["0", "1", "2", "5", "-1", "-2", "-9", "40", "-70", "250"],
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
            ZINCRBY any score m, ZREM z m m, ZMSCORE z m m, ZRANK z m, ZREVRANK z m, ZCOUNT z bound bound,
            ZRANGE z 0 -1 WITHSCORES, ZRANGE any n n rev scores, ZRANGE z bound bound BYSCORE rev LIMIT n n scores,
            ZREVRANGEBYSCORE z bound bound scores, ZRANGESTORE z z n n rev, ZREMRANGEBYRANK z n n, ZREMRANGEBYSCORE z bound bound,
            ZPOPMIN z, ZPOPMAX z n, ZMPOP 2 z any end COUNT n,
            ZUNION 3 any any any WEIGHTS weight weight weight AGGREGATE aggregate scores,
            ZINTER 2 any any AGGREGATE aggregate scores, ZDIFF 2 any any scores, ZUNIONSTORE z 2 any any,
            ZINTERSTORE z 2 any any WEIGHTS weight weight, ZDIFFSTORE z 2 any any, ZINTERCARD 2 any any, ZADD l 0 m 0 m 0 m,
            ZRANGE l name name BYLEX rev LIMIT n n, ZLEXCOUNT l name name, ZREMRANGEBYLEX l name name, TYPE key, SISMEMBER s m,
            ZSCORE z m, ZCARD z, ZINTERCARD 2 any any LIMIT n, HSET h m n m m, HSET h m m m n, HSETNX h m m, HDEL h m m,
            HINCRBY h m n, HINCRBYFLOAT h m 0.5, HGET key m, HMGET h m m m, HGETALL h, HKEYS h, HVALS h, HLEN key, HEXISTS h m,
            HSTRLEN h m, LPUSH q m m m, RPUSH q m m m, LPUSHX key m, RPUSHX q m m, LPOP q, RPOP key, LPOP q n, RPOP q n,
            LMPOP 3 copy q q side COUNT n, LLEN key, LINDEX q n, LRANGE q n n, LSET q n m, LTRIM q n n, LINSERT q where m m,
            LREM q n m, LPOS q m, LPOS q m RANK n COUNT n, LPOS q m COUNT 0 MAXLEN n, LMOVE q q side side, RPOPLPUSH q copy,
            COPY key copy REPLACE, COPY key copy, RENAME h h, RENAME q q, RENAME z z, RENAMENX s s, DEL copy, GETDEL key,
            MGET key key, EXPIREAT key 4000000000, EXPIRETIME key, PERSIST key, SORT key ALPHA order LIMIT n n, SORT_RO q,
            SORT any ALPHA STORE q, SORT q BY nosort order LIMIT 1 n, BITOP operator bits bits key, BITOP NOT bits bits,
            BITFIELD bits OVERFLOW overflow INCRBY type offset n SET type offset n GET type offset,
            BITFIELD_RO key GET type offset
            """.Split(',', StringSplitOptions.TrimEntries),
    ];

    // For each collection type: its key placeholder, its add command, an element template and the command that reads all
    // elements.
    private static readonly (string Key, string Add, string Element, string Read)[] Types =
    [
        ("h", "HSET", " m n", "HGETALL @"),
        ("q", "RPUSH", " m", "LRANGE @ 0 -1"),
        ("s", "SADD", " m", "SMEMBERS @"),
        ("z", "ZADD", " score m", "ZRANGE @ 0 -1 WITHSCORES"),
        ("l", "ZADD", " 0 m", "ZRANGE @ 0 -1"),
    ];

    internal enum Mode
    {
        Plain,
        Pipeline,
        Multi,
        Script,
    }

    [ConditionalTheory(Needs.Redis)]
    [InlineData(2, 0)]
    [InlineData(3, 0)]
    [InlineData(2, 400)]
    [InlineData(3, 400)]
    [Trait("Category", "Extended")]
    public Task Firecloud_responds_like_Redis_to_random_commands(int protocol, int size) => CompareAsync(protocol, size, 150);

    [ConditionalTheory(Needs.Redis)]
    [Trait("Category", "Soak")]
    [InlineData(2, 0)]
    [InlineData(3, 300)]
    [InlineData(2, 1000)]
    public Task Firecloud_responds_like_Redis_to_many_random_commands(int protocol, int size) =>
        CompareAsync(protocol, size, 2500);

    [ConditionalFact(Needs.Redis), Trait("Category", "Extended")]
    public async Task Firecloud_responds_like_Redis_to_random_commands_in_several_databases()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Settings, [1]);
        await using var server = await RealRedis.StartAsync();
        await using var firecloud = await RespClient.ConnectAsync("127.0.0.1", cluster.RespPort(0));
        await using var redis = await RespClient.ConnectAsync("127.0.0.1", server.Port);
        using var timeout = new CancellationTokenSource(TimeSpan.FromMinutes(3));
        var random = new Random(1);
        string[] moves = ["SELECT db", "SELECT db", "MOVE key db", "MOVE key n", "COPY key copy DB db", "COPY z z DB db REPLACE"];
        for (var i = 1; i <= 160; i++)
        {
            string[] templates = [.. random.GetItems(Templates, CommandsPerPipeline), .. random.GetItems(moves, 4)];
            random.Shuffle(templates);
            await CheckAsync((Mode)(i % 4), templates);
            await CheckAsync(
                Mode.Pipeline,
                "KEYS *",
                i % 70 == 0 ? "FLUSHALL"
                    : i % 25 == 0 ? "FLUSHDB"
                    : "DBSIZE"
            );
        }

        string Choose(string word) => Choices.TryGetValue(word, out var choices) ? choices[random.Next(choices.Length)] : word;

        async Task CheckAsync(Mode mode, params string[] templates)
        {
            var commands = Array.ConvertAll(templates, text =>
                text.Split(' ').Select(Choose).Where(word => word.Length > 0).ToArray()
            );
            var expected = await RunAsync(redis, mode, commands, timeout.Token);
            var actual = await RunAsync(firecloud, mode, commands, timeout.Token);
            foreach (var (command, left, right) in commands.Zip(expected, actual))
                Assert.True(left == right, $"{mode}: {string.Join(' ', command)}\nRedis:     {left}\nFirecloud: {right}");
        }
    }

    // The size parameter is the number of extra elements that are added when a collection is refilled. If it is 0, only the lists
    // grow large enough to be stored as B-trees.
    private static async Task CompareAsync(int protocol, int size, int rounds)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Settings, [2, 1]);
        await using var server = await RealRedis.StartAsync();
        await using var first = await RespClient.ConnectAsync("127.0.0.1", cluster.RespPort(0));
        await using var second = await RespClient.ConnectAsync("127.0.0.1", cluster.RespPort(1));
        await using var redis = await RespClient.ConnectAsync("127.0.0.1", server.Port);
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(rounds));
        foreach (var client in new[] { first, second, redis })
            await client.ExecuteAsync(["HELLO", $"{protocol}"], timeout.Token);
        var (random, deepKinds) = (new Random(protocol + size + rounds), new HashSet<ValueKind>());
        for (var i = 0; i < rounds; i++)
        {
            var (keys, add, element, read) = Types[i % Types.Length];
            var key = Choose(keys);
            if (size > 0 && i % 3 == 0)
                await CheckAsync(
                    Mode.Plain,
                    $"{add} {key}{string.Concat(Enumerable.Repeat(element, 1 + random.Next(2 * size)))}"
                );
            await CheckAsync((Mode)(i % 4), random.GetItems(Templates, CommandsPerPipeline));
            await CheckAsync(Mode.Plain, read.Replace("@", key, StringComparison.Ordinal));
            var stored = await cluster.GetAsync(0, key, timeoutMs: 60_000);
            if (
                ValueKinds.IsTree(stored.ValueKind)
                && TreeRoot.Decode(stored.ValueKind, stored.Value!) is { PageCount: > 10, Indexes: [{ Height: >= 2 }, ..] }
            )
                deepKinds.Add(stored.ValueKind);
        }
        if (size > 0)
            Assert.Equal(Enum.GetValues<ValueKind>().Where(ValueKinds.IsTree).Except([ValueKind.Stream]), deepKinds.Order());

        string Choose(string word) =>
            word == "m" && size > 0 && random.Next(4) > 0 && random.Next(size) is var number
                ? $"{"abcde"[number % 5]}{number}".PadRight(number % 23, '_')
            : Choices.TryGetValue(word, out var choices) ? choices[random.Next(choices.Length)]
            : word;

        // Compares Redis with one of two randomly chosen nodes, so that each node must fetch B-tree pages that the other wrote.
        async Task CheckAsync(Mode mode, params string[] templates)
        {
            var commands = Array.ConvertAll(templates, text =>
                text.Split(' ').Select(Choose).Where(word => word.Length > 0).ToArray()
            );
            var expected = await RunAsync(redis, mode, commands, timeout.Token);
            var actual = await RunAsync(random.Next(2) == 0 ? first : second, mode, commands, timeout.Token);
            foreach (var (command, left, right) in commands.Zip(expected, actual))
                Assert.True(left == right, $"{mode}: {string.Join(' ', command)}\nRedis:     {left}\nFirecloud: {right}");
        }
    }

    internal static async Task<string[]> RunAsync(RespClient client, Mode mode, string[][] commands, CancellationToken token)
    {
        // In script mode, only four keys are declared in KEYS, so that the test also covers access to undeclared keys.
        var sent = mode switch
        {
            Mode.Multi => AtomicCommands.InMulti(commands),
            Mode.Script => [AtomicCommands.InScript(commands, ["h1", "q1", "s1", "z1"])],
            _ => commands,
        };
        List<RespReply> responses = [];
        foreach (var pipeline in sent.Chunk(mode == Mode.Plain ? 1 : sent.Length))
            responses.AddRange(await client.PipelineAsync(pipeline, token));
        var results = sent == commands ? responses : responses[^1].Items;
        Assert.True(results.Count == commands.Length, $"{mode}: {responses[^1]}");
        return [.. commands.Zip(results, (command, result) => Describe(result, command[0]))];
    }

    // Formats a response for comparison, including its RESP type. The element order of sets and hashes is ignored, because Redis
    // does not define it.
    private static string Describe(RespReply response, string command)
    {
        var items = response
            .Items.Select(item => Describe(item, ""))
            .Chunk(command == "HGETALL" ? 2 : 1)
            .Select(pair => string.Join('=', pair));
        if (command is "SMEMBERS" or "SUNION" or "SINTER" or "SDIFF" or "HGETALL" or "HKEYS" or "HVALS" or "KEYS")
            items = items.Order(StringComparer.Ordinal);
        return response.Items.Count == 0 ? $"{response.Kind}{response}" : $"{response.Kind}[{string.Join(' ', items)}]";
    }
}
