// Tests that floods of cheap commands and large push messages are scheduled through the fair work queue.
using System.Text;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Xunit;
using static Firecloud.Tests.Resp.RespFairnessTests;

namespace Firecloud.Tests.Resp;

public sealed class RespFloodTests
{
    [Theory]
    [InlineData("GET\r\n", 1000, "-ERR wrong number")]
    [InlineData("PING\r\n", 1000, "+PONG")]
    [InlineData("GET k\r\n", 4000, "nil")]
    [InlineData("SET k v\r\n", 4000, "+OK")]
    [InlineData("MULTI\r\nGET k\r\nDISCARD\r\n", 400, "+OK")]
    [InlineData("\r\n", 150_000, ":0")]
    public async Task Server_makes_a_flood_of_cheap_commands_wait_in_the_work_queue(
        string commands,
        int count,
        string firstResponse
    )
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("GET", "k");
        var work = cluster.Resp(0).Context.Work;
        Task sending;
        using (await OccupyAsync(work))
        {
            sending = client.SendAsync(
                Encoding.ASCII.GetBytes(string.Concat(Enumerable.Repeat(commands, count)) + "DEL end\r\n")
            );
            await Polling.UntilAsync(() => work.Count == 1);
        }
        await sending;
        var response = await client.ReadAsync();
        Assert.StartsWith(firstResponse, response, StringComparison.Ordinal);
        while (response != ":0")
            response = await client.ReadAsync();
    }

    [Fact]
    public async Task Server_runs_pipelines_of_store_operations_while_the_work_queue_is_blocked()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        using var occupation = await OccupyAsync(cluster.Resp(0).Context.Work);
        var pipeline = client.PipelineAsync([.. Enumerable.Range(0, 3000).Select(i => new[] { "SET", $"k{i}", "v" })]);
        Assert.All(await pipeline.WaitAsync(TimeSpan.FromSeconds(20)), response => Assert.Equal("+OK", response));
        for (var i = 0; i < 100; i++)
        {
            pipeline = client.PipelineAsync([.. Enumerable.Repeat<string[]>(["GET", "missing"], 16)]);
            Assert.All(await pipeline.WaitAsync(TimeSpan.FromSeconds(20)), response => Assert.Equal("nil", response));
        }
    }

    [Fact]
    public async Task Server_encodes_a_large_push_message_in_the_work_queue_on_behalf_of_the_watcher()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var watcher = await cluster.ConnectAsync();
        await watcher.ExecuteAsync("HELLO", "3");
        Assert.Equal("+OK", await watcher.ExecuteAsync("FIRECLOUD.WATCH", "h"));
        var (server, value) = (cluster.Resp(0), new string('v', 5000));
        var change = new WatchEvent(WatchEventKind.Set, "h", await PutAndGetAsync());
        using (await OccupyAsync(server.Context.Work))
        {
            server.Clients.Active.Single().Notifications.OnWatchEvent("h", change);
            await Polling.UntilAsync(() => server.Context.Work.Count == 1);
        }
        Assert.Contains(value, await watcher.ReadAsync(), StringComparison.Ordinal);

        async Task<Entry?> PutAndGetAsync()
        {
            await using var client = FirecloudClient.For(cluster.System(0));
            await client.HashSetAsync("unwatched", "a", value);
            return await client.GetAsync("unwatched");
        }
    }
}
