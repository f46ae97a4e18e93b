// Tests the limits, the permissions and the concurrency of sets and sorted sets, and how the other interfaces show them.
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
    [InlineData("ZPOPMIN z")]
    [InlineData("ZMPOP 2 none z MAX")]
    public async Task Pop_returns_each_member_once_when_clients_of_all_nodes_compete(string pop)
    {
        var members = Enumerable.Range(10, 30).Select(i => $"m{i}").ToArray();
        await using var admin = await fixture.ResetAsync();
        await admin.PipelineAsync(["SADD", "s", .. members], ["ZADD", "z", .. members.SelectMany(m => new[] { "1", m })]);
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
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "firecloud.limits.value = 4 KiB", [1]);
        await using var client = await cluster.ConnectAsync(0);
        // The large member leaves room for one more member of 1 byte in a set, and for none in a sorted set.
        await client.PipelineAsync(["SADD", "large", new string('a', 4096 - 17)], ["SADD", "small", "xx"]);
        foreach (var command in new[] { "SADD large xx", "SMOVE small large xx" })
            Assert.Contains("longer than 4096 bytes", await RunAsync(client, command), StringComparison.Ordinal);
        Assert.Contains(
            "but the limit is 16384",
            await RunAsync(client, "ZUNIONSTORE large 5 large large large large large"),
            StringComparison.Ordinal
        );
        Assert.Contains("Request fewer members", await RunAsync(client, "SRANDMEMBER large -2"), StringComparison.Ordinal);
        Assert.Equal([":1", ":1"], await client.PipelineAsync(["SCARD", "large"], ["SCARD", "small"]));
        Assert.Equal(":1", await RunAsync(client, "SADD large x"));
        Assert.Contains("longer than 4096 bytes", await RunAsync(client, "ZUNIONSTORE large 1 large"), StringComparison.Ordinal);
        Assert.Equal("+set", await RunAsync(client, "TYPE large"));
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
    public async Task Every_interface_returns_the_members(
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
        Assert.Equal((type, json, members), (entry.Type, entry.Text, string.Join(' ', entry.GetMembers().Select(m => m.Text))));
        Assert.Throws<InvalidOperationException>(entry.GetFields);
        if (type == EntryType.SortedSet)
            Assert.Equal(1.5, entry.GetScores()["b"]);
        else
            Assert.Throws<InvalidOperationException>(entry.GetScores);
    }

    private static Task<string> RunAsync(RespTestClient client, string command) => client.ExecuteAsync(command.Split(' '));
}
