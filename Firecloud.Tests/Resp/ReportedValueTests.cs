using System.Text.RegularExpressions;
using Firecloud.Actors.Settings;
using Firecloud.Tests.Cluster;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests that the commands that describe keys and the server return true values, or omit or refuse them.</summary>
public sealed class ReportedValueTests
{
    [Fact]
    public async Task INFO_counts_each_key_in_its_own_database()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        await client.PipelineAsync(["SET", "a", "1"], ["SELECT", "3"], ["SET", "b", "1"], ["SETEX", "c", "600", "1"]);
        Assert.Equal(["db0:keys=1,expires=0,avg_ttl=0", "db3:keys=2,expires=1"], await GetDatabasesAsync("INFO", "keyspace"));

        await client.ExecuteAsync(["MSET", .. Enumerable.Range(0, 5000).SelectMany(i => new[] { $"{i}", "1" })]);
        Assert.Equal(":5002", await client.ExecuteAsync("DBSIZE"));
        string[] all = ["db0:keys=1,expires=0,avg_ttl=0", "db3:keys=5002,expires=1"];
        Assert.Equal(all, await GetDatabasesAsync("INFO", "keyspace"));
        Assert.Equal(all, await GetDatabasesAsync("INFO", "all"));
        Assert.Equal(all, await GetDatabasesAsync("INFO"));

        async Task<string[]> GetDatabasesAsync(params string[] command) =>
            [.. Regex.Matches(await client.ExecuteAsync(command), @"db\d+:[\w=,]+").Select(match => match.Value)];
    }

    [Fact]
    public async Task Values_that_the_node_does_not_know_or_hides_are_refused_or_omitted()
    {
        var hash = PasswordHash.Create("sesame"u8.ToArray(), 1000);
        var users = $"users = [\"root {hash} admin\", \"app {hash} write app:\", \"monitor {hash} status\"]";
        await using var cluster = await InProcessCluster.StartWithRespAsync(users, 1);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("AUTH", "root", "sesame");
        await client.ExecuteAsync("SET", "k", "v");
        Assert.StartsWith("-ERR The idle time", await client.ExecuteAsync("OBJECT", "IDLETIME", "k"), StringComparison.Ordinal);
        Assert.Equal("nil", await client.ExecuteAsync("OBJECT", "IDLETIME", "absent"));
        Assert.Equal("[\"appendonly\", \"no\"]", await client.ExecuteAsync("CONFIG", "GET", "appendonly"));

        await client.ExecuteAsync("AUTH", "monitor", "sesame");
        Assert.Contains("db0:keys=1,", await client.ExecuteAsync("INFO", "keyspace"), StringComparison.Ordinal);

        await client.ExecuteAsync("AUTH", "app", "sesame");
        var info = await client.ExecuteAsync("INFO");
        Assert.Contains("maxmemory_policy:noeviction", info, StringComparison.Ordinal);
        Assert.DoesNotMatch("used_memory:|connected_clients|total_commands_processed", info);
    }

    [Theory]
    [InlineData("XREADGROUP GROUP g c STREAMS s >")]
    [InlineData("XREADGROUP GROUP g c STREAMS s 0")]
    [InlineData("XREADGROUP GROUP g c BLOCK 1 STREAMS s >")]
    [InlineData("XREADGROUP GROUP g c BLOCK 1 STREAMS other s > >")]
    [InlineData("XAUTOCLAIM s g c 0 0")]
    [InlineData("XCLAIM s g c 0 1-1")]
    public async Task Poll_without_a_result_resets_the_idle_time_of_its_consumer(string poll)
    {
        var clock = new ManualWallClock();
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1], clock);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM");
        await client.ExecuteAsync("XGROUP", "CREATE", "other", "g", "$", "MKSTREAM");
        await client.ExecuteAsync("XGROUP", "CREATECONSUMER", "s", "g", "c");
        await client.ExecuteAsync("XGROUP", "CREATECONSUMER", "s", "g", "silent");

        clock.NowMs += 60_000;
        Assert.DoesNotMatch("^-", await client.ExecuteAsync(poll.Split(' ')));

        var consumers = await client.ExecuteAsync("XINFO", "CONSUMERS", "s", "g");
        Assert.Equal(["0", "60000"], Regex.Matches(consumers, "\"idle\", :(\\d+)").Select(match => match.Groups[1].Value));
    }

    [Fact]
    public async Task Blocked_consumer_keeps_waiting_after_it_has_reset_its_idle_time()
    {
        var clock = new ManualWallClock();
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1], clock);
        await using RespTestClient consumer = await cluster.ConnectAsync(),
            other = await cluster.ConnectAsync();
        await other.ExecuteAsync("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM");
        await other.ExecuteAsync("XGROUP", "CREATECONSUMER", "s", "g", "c");
        clock.NowMs += 60_000;

        var read = consumer.ExecuteAsync("XREADGROUP", "GROUP", "g", "c", "BLOCK", "0", "STREAMS", "s", ">");
        await Polling.UntilAsync(async () =>
            Regex.IsMatch(await other.ExecuteAsync("XINFO", "CONSUMERS", "s", "g"), "idle\", :0")
        );
        await other.ExecuteAsync("XADD", "s", "1-1", "f", "v");

        Assert.Contains("1-1", await read, StringComparison.Ordinal);
    }
}
