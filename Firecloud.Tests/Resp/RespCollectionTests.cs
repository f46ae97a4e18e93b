// Tests the limits, the permissions and the concurrency of collections, and how the other interfaces show them.
using System.Globalization;
using Firecloud.Client;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

[Collection(nameof(RangeServers))]
public sealed class RespCollectionTests(RangeServerFixture fixture)
{
    [Theory]
    [InlineData("SPOP s")]
    [InlineData("LMPOP 2 none l LEFT")]
    [InlineData("RPOPLPUSH l done")]
    [InlineData("ZPOPMIN z")]
    [InlineData("ZMPOP 2 none z MAX")]
    public async Task Pop_returns_each_member_once_when_clients_of_all_nodes_compete(string pop)
    {
        var members = Enumerable.Range(10, 30).Select(i => $"m{i}").ToArray();
        await using var admin = await fixture.ResetAsync();
        await admin.PipelineAsync(["SADD", "s", .. members], ["ZADD", "z", .. members.SelectMany(m => new[] { "1", m })]);
        await admin.ExecuteAsync(["RPUSH", "l", .. members]);
        var responses = await Task.WhenAll(
            Enumerable
                .Range(0, 3)
                .Select(async node =>
                {
                    await using var client = await fixture.ConnectAsync(node: node);
                    return await client.PipelineAsync([.. Enumerable.Repeat(pop.Split(' '), 10)]);
                })
        );
        var popped = responses.SelectMany(r => r).SelectMany(r => r.Split('"')).Where(word => word.StartsWith('m'));
        Assert.Equal(members, popped.Order(StringComparer.Ordinal));
    }

    [Fact]
    public async Task Commands_change_nothing_when_they_exceed_a_size_limit()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            "",
            "firecloud { limits.value = 512 B, limits.transaction = 64 KiB, request-timeout = 60 s }",
            [1]
        );
        await using var client = await cluster.ConnectAsync(0);
        // The set has 600 KB, but one command may write only 512 KiB.
        foreach (var members in Enumerable.Range(0, 1200).Select(i => $"{i}".PadRight(500, 'x')).Chunk(400))
            Assert.Equal(":400", await client.ExecuteAsync(["SADD", "large", .. members]));
        await RunAsync(client, "RPUSH list a");
        var (tooLong, repeats) = (new string('a', 513), string.Concat(Enumerable.Repeat(" large", 500)));
        string[] commands =
        [
            $"SADD large fits {tooLong}",
            $"RPUSH list fits {tooLong}",
            $"LSET list 0 {tooLong}",
            $"HSET new f {tooLong}",
            "SUNIONSTORE list large",
            "SORT large ALPHA STORE list",
            $"ZUNIONSTORE list 500{repeats}",
        ];
        foreach (var command in commands)
            Assert.Matches(@"^-ERR .* key '\w+' .* the limit is \d+.* Nothing was written\. \w", await RunAsync(client, command));
        Assert.Contains("Request fewer members", await RunAsync(client, "SRANDMEMBER large -2"), StringComparison.Ordinal);
        Assert.Equal(
            [":1200", "[\"a\"]", ":0"],
            await client.PipelineAsync(["SCARD", "large"], ["LRANGE", "list", "0", "-1"], ["EXISTS", "new"])
        );

        // These commands stay within the limits only because they do not read the large set.
        await client.ExecuteAsync("SADD", "small", "7".PadRight(500, 'x'), "other");
        Assert.Equal(":1", await RunAsync(client, $"SINTERSTORE new{repeats} small"));
        Assert.Equal("[\"other\"]", await RunAsync(client, $"SDIFF small{repeats}"));
        Assert.Equal(":3", await RunAsync(client, $"SINTERCARD 500{repeats} LIMIT 3"));
        Assert.Equal(":0", await RunAsync(client, "RENAMENX large list"));

        // A copy does not hold its pages in memory, so the limit does not apply to it.
        Assert.Equal(
            [":1", "+OK", ":1200"],
            await client.PipelineAsync(["COPY", "large", "c"], ["RENAME", "c", "list"], ["SINTERCARD", "2", "large", "list"])
        );
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Large_sorted_set_can_be_stored_renamed_and_trimmed_with_the_default_limits()
    {
        const string Limits = "firecloud { limits.transaction = 16 MiB, request-timeout = 60 s }";
        await using var cluster = await InProcessCluster.StartWithRespAsync("memory = 256 MiB", Limits, [1]);
        await using var client = await cluster.ConnectAsync();
        foreach (var numbers in Enumerable.Range(0, 20_000).Chunk(5000))
            await client.ExecuteAsync(["ZADD", "a", .. numbers.SelectMany(i => new[] { $"{i}", GetMember(i) })]);

        // Each of the two indexes has 20 MB.
        Assert.Equal(":20000", await RunAsync(client, "ZRANGESTORE b a 0 -1"));
        Assert.Equal("+OK", await RunAsync(client, "RENAME b c"));
        Assert.Equal(":8000", await RunAsync(client, "ZREMRANGEBYSCORE c -inf 7999"));
        Assert.Equal("[nil, \"8000\"]", await client.ExecuteAsync("ZMSCORE", "c", GetMember(7999), GetMember(8000)));
        Assert.Equal(":12000", await RunAsync(client, "ZINTERCARD 2 a c"));

        static string GetMember(int number) => $"{number}".PadRight(1000, 'x');
    }

    [Theory]
    [InlineData("HSET", "HDEL", "HSCAN", "HRANDFIELD")]
    [InlineData("SADD", "SREM", "SSCAN", "SRANDMEMBER")]
    [InlineData("ZADD", "ZREM", "ZSCAN", "ZRANDMEMBER")]
    public async Task Scan_of_a_changing_large_collection_misses_no_remaining_element_across_nodes(
        string add,
        string remove,
        string scan,
        string sample
    )
    {
        await using var first = await fixture.ResetAsync();
        await using var second = await fixture.ConnectAsync(node: 1);
        var names = await AddNumbersAsync(first, add);
        var (seen, cursor, calls) = (new HashSet<string>(), "0", 0);
        do
        {
            var page = GetStrings(await RunAsync(calls++ % 2 == 0 ? first : second, $"{scan} k {cursor} COUNT 300 MATCH *[^0]"));
            cursor = page[0];
            seen.UnionWith(page[1..]);
            await first.ExecuteAsync([remove, "k", .. page[1..].Take(50)]);
        } while (cursor != "0");
        Assert.Equal(names.Where(name => name[^1] != '0'), seen.Order(StringComparer.Ordinal));
        Assert.InRange(calls, 5, 11);

        await using var third = await fixture.ConnectAsync(node: 2);
        Assert.Equal(100, GetStrings(await RunAsync(third, $"{sample} k -100")).Count(names.Contains));
        Assert.Equal(100, GetStrings(await RunAsync(third, $"{sample} k 100")).Intersect(names).Count());
    }

    [Theory]
    [InlineData("HSET", "hash", "hashtable", "HKEYS r")]
    [InlineData("RPUSH", "list", "quicklist", "LPOP r 3000")]
    [InlineData("SADD", "set", "hashtable", "SPOP r 3000")]
    [InlineData("ZADD", "zset", "skiplist", "ZRANGE r 0 -1")]
    public async Task Generic_commands_neither_expose_nor_copy_the_BTree_root_of_a_large_collection(
        string add,
        string type,
        string encoding,
        string read
    )
    {
        await using var client = await fixture.ResetAsync();
        await using var other = await fixture.ConnectAsync(node: 1);
        await using var watcher = await fixture.ConnectAsync();
        await watcher.PipelineAsync(["HELLO", "3"], ["FIRECLOUD.WATCH", "k"]);
        var names = await AddNumbersAsync(client, add);

        Assert.Equal($"""["firecloud.watch", "set", "k", [+{type}, :3000]]""", await watcher.ReadAsync());
        Assert.Contains($"[+{type}, :3000]", await RunAsync(client, "FIRECLOUD.RANGE WITHVALUES"), StringComparison.Ordinal);
        Assert.Equal(["0", "k"], GetStrings(await RunAsync(client, $"SCAN 0 MATCH k* TYPE {type}")));
        Assert.Equal([encoding], GetStrings(await RunAsync(client, "OBJECT ENCODING k")));
        Assert.InRange(int.Parse((await RunAsync(client, "MEMORY USAGE k"))[1..], CultureInfo.InvariantCulture), 48_000, 300_000);
        foreach (
            var command in "GET k,GETSET k v,GETDEL k,GETEX k EX 9,SET k v GET,DIGEST k,FIRECLOUD.GET k,BITOP NOT r k".Split(',')
        )
            Assert.StartsWith("-WRONGTYPE", await RunAsync(client, command), StringComparison.Ordinal);

        Assert.Equal("+OK", await RunAsync(client, "RENAME k r"));
        Assert.Equal(names, GetStrings(await RunAsync(other, read)).Order(StringComparer.Ordinal));
    }

    [Theory]
    [InlineData("ZMPOP 8193 # MIN")]
    [InlineData("SINTERCARD 8193 #")]
    [InlineData("ZUNIONSTORE k 8193 #")]
    public async Task Command_is_rejected_before_it_is_planned_when_its_key_count_exceeds_the_limit(string command)
    {
        await using var client = await fixture.ConnectAsync();
        var response = await RunAsync(
            client,
            command.Replace("#", string.Join(' ', Enumerable.Range(0, 8193)), StringComparison.Ordinal)
        );
        Assert.Contains("the limit is 8192", response, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("ZUNION 2 u:a:1 other")]
    [InlineData("ZINTERSTORE other 1 u:a:1")]
    [InlineData("ZDIFFSTORE u:a:1 1 other")]
    [InlineData("ZRANGESTORE u:a:1 other 0 -1")]
    [InlineData("ZMPOP 2 u:a:1 other MIN")]
    [InlineData("SINTERCARD 1 other")]
    [InlineData("LMOVE u:a:1 other LEFT LEFT")]
    [InlineData("LMPOP 2 u:a:1 other LEFT")]
    [InlineData("SORT u:a:1 STORE other")]
    [InlineData("SORT u:a:1 BY LIMIT STORE other")]
    [InlineData("SORT u:a:1 STORE u:a:2 STORE other")]
    [InlineData("BITOP OR u:a:1 other")]
    [InlineData("MSETEX 2 u:a:1 v other v EX 9")]
    [InlineData("SMOVE u:a:1 other m")]
    public async Task Command_is_denied_when_the_user_may_not_access_one_of_its_keys(string command)
    {
        await using var client = await fixture.ConnectAsync("app");
        Assert.Equal("-NOPERM No permissions to access a key", await RunAsync(client, command));
    }

    [Theory]
    [InlineData("SADD k b a", EntryType.Set, "set\",\"members", """["a","b"]""", """["a", "b"]""", "a b")]
    [InlineData(
        "ZADD k inf a 1.5 b",
        EntryType.SortedSet,
        "zset\",\"scores",
        """{"a":"inf","b":1.5}""",
        """{"a": ,inf, "b": ,1.5}""",
        "b a"
    )]
    public async Task Every_client_interface_returns_the_members_of_a_collection(
        string add,
        EntryType type,
        string property,
        string json,
        string resp,
        string members
    )
    {
        await using var writer = await fixture.ResetAsync();
        await using var watcher = await fixture.ConnectAsync();
        await watcher.PipelineAsync(["HELLO", "3"], ["FIRECLOUD.WATCH", "k"]);
        await RunAsync(writer, add);
        Assert.Equal($"""["firecloud.watch", "set", "k", {resp}]""", await watcher.ReadAsync());
        Assert.StartsWith(
            $"""[nil, [["k", {resp}, """,
            await RunAsync(watcher, "FIRECLOUD.RANGE WITHVALUES"),
            StringComparison.Ordinal
        );

        using var browser = fixture.CreateBrowser();
        Assert.Contains(
            $"\"type\":\"{property}\":{json}",
            await browser.GetStringAsync("/api/v1/keys/k"),
            StringComparison.Ordinal
        );

        await using var client = FirecloudClient.For(fixture.Cluster.System(0));
        var entry = (await client.GetAsync("k"))!;
        Assert.Equal((type, json, members), (entry.Type, $"{entry}", string.Join(' ', entry.GetMembers().Select(m => m.Text))));
        Assert.Throws<InvalidOperationException>(entry.GetFields);
        if (type == EntryType.SortedSet)
            Assert.Equal(1.5, entry.GetScores()["b"]);
        else
            Assert.Throws<InvalidOperationException>(entry.GetScores);
    }

    // Adds enough elements that the collection is stored as a B-tree and a full read is streamed in several parts.
    private static async Task<string[]> AddNumbersAsync(RespTestClient client, string add)
    {
        string[] names = [.. Enumerable.Range(0, 3000).Select(i => $"1{i:d15}")];
        var arguments = names.SelectMany(name => Enumerable.Repeat(name, add is "HSET" or "ZADD" ? 2 : 1));
        Assert.Equal(":3000", await client.ExecuteAsync([add, "k", .. arguments]));
        return names;
    }

    private static string[] GetStrings(string response) => [.. response.Split('"').Where((_, i) => i % 2 == 1)];

    private static Task<string> RunAsync(RespTestClient client, string command) => client.ExecuteAsync(command.Split(' '));
}
