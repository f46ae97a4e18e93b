using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

[Trait("Category", "Extended")]
public sealed class FollowTests(ITestOutputHelper output) : FollowTestBase(output)
{
    private const string MixedWrites = """
        local i = tonumber(ARGV[1])
        redis.call('SET', 'string:' .. i % 200, i)
        redis.call('DEL', 'string:' .. i * 7 % 200)
        redis.call('SET', 'brief:' .. i % 50, i, 'PX', 20 + i % 300)
        redis.call('HSET', 'session:' .. i % 40, 'field' .. i % 7, i)
        redis.call('EXPIRE', 'session:' .. i % 40, 3600)
        redis.call('ZADD', 'scores', i, string.rep('m', 100) .. i % 500)
        redis.call('LPUSH', 'jobs', string.rep('j', 100) .. i)
        redis.call('LTRIM', 'jobs', 0, 300)
        redis.call('XADD', 'events', 'MAXLEN', 200, '*', 'n', i)
        local read = redis.call('XREADGROUP', 'GROUP', 'workers', 'w' .. i % 3, 'COUNT', 1, 'STREAMS', 'events', '>')
        if i % 10 ~= 0 then redis.call('XACK', 'events', 'workers', read[1][2][1][1]) end
        redis.call('SET', 'moved', i)
        redis.call('MOVE', 'moved', 2)
        redis.call('SELECT', 2)
        redis.call('RENAME', 'moved', 'string:' .. i % 30)
        """;

    [ConditionalFact(Needs.Redis), Trait("Category", "Soak")]
    public async Task Follower_loses_nothing_under_load_although_its_connections_are_cut_and_the_master_is_killed()
    {
        await using var cluster = await ProcessCluster.StartAsync(new ProcessClusterOptions());
        Nodes = cluster.Addresses;
        await SendAsync("XGROUP CREATE events workers 0 MKSTREAM");
        using var stop = new CancellationTokenSource();
        var load = WriteAsync(
            i =>
                [
                    ["EVAL", MixedWrites, "0", $"{i}"],
                ],
            stop.Token
        );
        await StartFollowerAsync();
        await UntilCopiedMoreAsync();

        await Redis.ExecuteAsync("CLIENT", "KILL", "USER", "default");
        await UntilCopiedMoreAsync();
        await cluster.Node(0).KillAsync();
        await UntilCopiedMoreAsync();
        await RunAsync(0, "--follow", "--verify");
        await File.WriteAllTextAsync(SwitchFile, "");
        await UntilPrintedAsync("Redis is still being written");

        await stop.CancelAsync();
        await load;
        await SendAsync("XGROUP CREATECONSUMER events workers last");
        await SwitchAsync();
        await RunAsync(0, "--verify");
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Follower_copies_the_changes_that_Redis_does_not_report()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var firecloud = await cluster.ConnectAsync();
        Nodes = [cluster.GetEndpoint(0)];
        await SendAsync("MSET a 1 b 1 c 1", "XADD events 1 a b", "XGROUP CREATE events workers 0");
        await StartFollowerAsync();

        await Redis.PipelineAsync(["MULTI"], ["CLIENT", "KILL", "TYPE", "normal"], ["DEL", "a"], ["EXEC"]);
        await UntilAsync(firecloud, "EXISTS a", ":0");
        await UntilPrintedAsync("\"reconnecting\"");
        await SendAsync("SELECT 5", "SET swapped 1", "SWAPDB 0 5", "SET later 1");
        await UntilAsync(firecloud, "EXISTS swapped", ":1");
        await UntilPrintedAsync("\"postponedDeletions\":3");
        await SendAsync("SELECT 0", "FLUSHDB", "SET flushed 1");
        await UntilAsync(firecloud, "EXISTS flushed", ":1");

        await Redis.ExecuteAsync("SET", "", "unsupported");
        await File.WriteAllTextAsync(SwitchFile, "");
        await UntilPrintedAsync("1 key cannot be copied");
        Assert.Equal(":2", await firecloud.ExecuteAsync("EXISTS", "b", "swapped"));
        await Redis.ExecuteAsync("DEL", "");
        await SendAsync("XGROUP CREATE new workers $ MKSTREAM", "SELECT 5", "XREADGROUP GROUP workers w STREAMS events >");
        await SwitchAsync();
        Assert.Equal(":0", await firecloud.ExecuteAsync("EXISTS", "b", "swapped"));
        await RunAsync(0, "--verify");

        await firecloud.ExecuteAsync("SET", "a", "foreign");
        await RunAsync(0, "--overwrite", "--delete-extra");
        Assert.Equal("\"foreign\"", await firecloud.ExecuteAsync("GET", "a"));
    }

    [ConditionalTheory(Needs.Redis)]
    [InlineData("SET string new", "SET string old", "GET string")]
    [InlineData("DEL string", "SET string old", "EXISTS string")]
    [InlineData("SET created new", "SET created old", "GET created")]
    [InlineData("LPOP list", "RPUSH list old", "LLEN list")]
    [InlineData("PERSIST session", "PEXPIRE session 1", "TTL session")]
    [InlineData("DEL string", "CLIENT KILL TYPE normal", "EXISTS string")]
    [InlineData("SET created new", "FLUSHALL;SET other old", "DBSIZE")]
    public async Task Follower_that_is_left_running_stops_instead_of_undoing_a_write(string write, string onRedis, string query)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var firecloud = await cluster.ConnectAsync();
        Nodes = [cluster.GetEndpoint(0)];
        await SendAsync("SET string 1", "SET session 1 EX 3600");
        await Redis.ExecuteAsync(["RPUSH", "list", .. Enumerable.Repeat(new string('v', 1000), 100)]);
        await StartFollowerAsync();

        await firecloud.ExecuteAsync(write.Split(' '));
        var expected = await firecloud.ExecuteAsync(query.Split(' '));
        await SendAsync(onRedis.Split(';'));

        await Follower!.WaitForExitAsync();
        Assert.Equal(4, (await Follower.Exited).ExitCode);
        Assert.Contains("\"stopped\",\"message\":\"Another client has written", Follower.Log, StringComparison.Ordinal);
        Assert.Equal(expected, await firecloud.ExecuteAsync(query.Split(' ')));
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Follower_that_is_left_running_deletes_nothing_when_Redis_is_flushed()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var firecloud = await cluster.ConnectAsync();
        Nodes = [cluster.GetEndpoint(0)];
        await SendAsync("SET a 1", "XADD events 1 a b");
        await StartFollowerAsync();

        await SendAsync("FLUSHALL");
        await UntilPrintedAsync("\"paused\"");

        Assert.Equal(":2", await firecloud.ExecuteAsync("DBSIZE"));

        await SendAsync("SET heartbeat 1");
        await UntilPrintedAsync("\"postponedDeletions\":2");
        await Redis.PipelineAsync(["MULTI"], ["CLIENT", "KILL", "TYPE", "normal"], ["DEL", "heartbeat"], ["EXEC"]);
        await UntilAsync(firecloud, "EXISTS heartbeat", ":0");
        await firecloud.ExecuteAsync("SET", "a", "2");
        await Follower!.WaitForExitAsync();
        Assert.Contains("Firecloud still has 2 keys of a flushed", Follower.Log, StringComparison.Ordinal);
        Assert.Equal(":2", await firecloud.ExecuteAsync("EXISTS", "a", "events"));
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Follower_switches_on_standard_input_and_refuses_to_start_again_after_new_writes()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var firecloud = await cluster.ConnectAsync();
        Nodes = [cluster.GetEndpoint(0)];
        await SendAsync("MSET a 1 b 1");

        Assert.Contains("\"safeToSwitch\":true", await RunAsync(0, "--follow"), StringComparison.Ordinal);

        await firecloud.ExecuteAsync("DEL", "a");
        Assert.Contains("--overwrite", await RunAsync(3, "--follow"), StringComparison.Ordinal);
        await firecloud.ExecuteAsync("MSET", "a", "1", "new", "1");
        Assert.Contains("--overwrite", await RunAsync(3, "--follow"), StringComparison.Ordinal);
    }

    [ConditionalTheory(Needs.Redis)]
    [InlineData("SET cart:1 new")]
    [InlineData("SET cart:3 new")]
    [InlineData("SELECT 1;DEL cart:1")]
    public async Task Follower_stops_when_the_application_writes_although_Redis_is_idle(string writes)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var firecloud = await cluster.ConnectAsync();
        Nodes = [cluster.GetEndpoint(0)];
        await firecloud.ExecuteAsync("SET", "config/a", "1");
        await SendAsync("SET cart:1 old", "SELECT 1", "SET cart:1 old");
        await StartFollowerAsync();

        await firecloud.PipelineAsync(Array.ConvertAll(writes.Split(';'), write => write.Split(' ')));

        await Follower!.WaitForExitAsync();
        Assert.Contains("Another client has written the key cart:", Follower.Log, StringComparison.Ordinal);
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Follower_runs_and_restarts_beside_another_application()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var firecloud = await cluster.ConnectAsync();
        Nodes = [cluster.GetEndpoint(0)];
        await firecloud.ExecuteAsync("SET", "config/a", "1");
        await SendAsync("SET cart:1 a");
        await StartFollowerAsync();

        await firecloud.ExecuteAsync("MSET", "config/a", "2", "config/b", "2", "report:1", "2");
        await SendAsync("FLUSHALL", "MSET cart:2 a cart:3 a");
        await UntilAsync(firecloud, "EXISTS cart:2 cart:3", ":2");
        await SwitchAsync();
        Assert.Equal(":0", await firecloud.ExecuteAsync("EXISTS", "cart:1"));
        await SendAsync("DEL cart:2");
        await RunAsync(0, "--follow", "--overwrite", "--delete-extra");

        Assert.Equal(":0", await firecloud.ExecuteAsync("EXISTS", "cart:1", "cart:2"));
        Assert.Equal(":4", await firecloud.ExecuteAsync("EXISTS", "cart:3", "config/a", "config/b", "report:1"));
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Follower_takes_over_an_equal_key_that_it_has_not_written_only_if_the_operator_names_it()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var firecloud = await cluster.ConnectAsync();
        Nodes = [cluster.GetEndpoint(0)];
        await firecloud.ExecuteAsync("MSET", "schema", "1", "shared", "1");
        await SendAsync("MSET cart:1 a schema 1");

        Assert.Matches("(?s)\"schema\".*same names", await RunAsync(3, "--follow", "--overwrite", "--ignore-foreign"));
        await StartFollowerAsync("--overwrite", "--delete-extra", "--delete-foreign", "schema");
        await SendAsync("DEL schema");
        await UntilAsync(firecloud, "EXISTS schema", ":0");

        await SendAsync("SET shared 1");
        await Follower!.WaitForExitAsync();
        Assert.Matches("key shared in Firecloud. Redis has a key of the same name", Follower.Log);
    }

    [ConditionalTheory(Needs.Redis)]
    [InlineData]
    [InlineData("--database", "0")]
    public async Task Follower_refuses_the_switch_while_a_queue_is_emptied_as_fast_as_it_is_filled(params string[] options)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        Nodes = [cluster.GetEndpoint(0)];
        await SendAsync("SET a 1", "SELECT 1", "SET a 1");
        await StartFollowerAsync(options);
        using var stop = new CancellationTokenSource();
        var load = WriteAsync(_ => CreateJob(database: 0), stop.Token);

        await File.WriteAllTextAsync(SwitchFile, "");
        await UntilPrintedAsync("Redis is still being written");

        await stop.CancelAsync();
        await load;
        await SwitchAsync();
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Follower_switches_although_keys_expire_and_another_database_is_written()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        Nodes = [cluster.GetEndpoint(0)];
        await Redis.ExecuteAsync("EVAL", "for i = 1, 500 do redis.call('SET', 'k:' .. i, i, 'PX', 40 * i) end", "0");
        await SendAsync("SET a 1");
        await RunAsync(0, "--follow");

        await SendAsync("FLUSHDB", "SET b 1", "SELECT 1", "SET a 1");
        using var stop = new CancellationTokenSource();
        var load = WriteAsync(_ => CreateJob(database: 1), stop.Token);
        await RunAsync(0, "--follow", "--database", "0", "--overwrite", "--ignore-foreign");
        await stop.CancelAsync();
        await load;
    }

    [ConditionalFact(Needs.Redis), Trait("Category", "Soak")]
    public async Task Verification_while_following_reports_a_key_that_stays_different()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        Nodes = [cluster.GetEndpoint(0)];
        await SendAsync("SET a 1");

        Assert.Contains("\"finding\":\"missing\"", await RunAsync(1, "--follow", "--verify"), StringComparison.Ordinal);
    }

    private static string[][] CreateJob(int database) =>
        [
            ["SELECT", $"{database}"],
            ["EVAL", "redis.call('LPUSH', 'jobs', 'job') redis.call('RPOP', 'jobs')", "0"],
        ];

    private static Task UntilAsync(RespTestClient client, string command, string response) =>
        Polling.UntilAsync(async () => await client.ExecuteAsync(command.Split(' ')) == response, command);
}
