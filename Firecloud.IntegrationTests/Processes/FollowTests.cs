using System.Diagnostics;
using System.Text.Json.Nodes;
using Firecloud.IntegrationTests.Resp;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Runs <c>import --follow</c> against a real redis-server.</summary>
[Trait("Category", "Extended")]
public sealed class FollowTests(ITestOutputHelper output) : IAsyncLifetime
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

    private const string Fill = "for i = ARGV[1], ARGV[2] do redis.call('SET', 'k:' .. i, redis.sha1hex(i)) end";

    private readonly string _switchFile = Path.Combine(Path.GetTempPath(), $"firecloud-switch-{Guid.NewGuid():N}");
    private RealRedis _server = null!;
    private RespTestClient _redis = null!;
    private ServerProcess? _follower;
    private string[] _nodes = [];

    private string[] Import =>
        ["import", $"redis://127.0.0.1:{_server.Port}", "--json", .. _nodes.Select(node => $"--node={node}")];

    public async Task InitializeAsync()
    {
        _server = await RealRedis.StartAsync();
        _redis = await RespTestClient.ConnectAsync(_server.Port);
    }

    public async Task DisposeAsync()
    {
        if (_follower is not null)
            await _follower.DisposeAsync();
        await _redis.DisposeAsync();
        await _server.DisposeAsync();
        File.Delete(_switchFile);
    }

    [ConditionalFact(Needs.Redis), Trait("Category", "Soak")]
    public async Task Follower_loses_nothing_under_load_although_its_connections_are_cut_and_the_master_is_killed()
    {
        await using var cluster = await ProcessCluster.StartAsync(new ProcessClusterOptions());
        _nodes = cluster.Addresses;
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

        await _redis.ExecuteAsync("CLIENT", "KILL", "USER", "default");
        await UntilCopiedMoreAsync();
        await cluster.Node(0).KillAsync();
        await UntilCopiedMoreAsync();
        await RunAsync(0, "--follow", "--verify");
        await File.WriteAllTextAsync(_switchFile, "");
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
        _nodes = [cluster.GetEndpoint(0)];
        await SendAsync("MSET a 1 b 1 c 1", "XADD events 1 a b", "XGROUP CREATE events workers 0");
        await StartFollowerAsync();

        await _redis.PipelineAsync(["MULTI"], ["CLIENT", "KILL", "TYPE", "normal"], ["DEL", "a"], ["EXEC"]);
        await UntilAsync(firecloud, "EXISTS a", ":0");
        await SendAsync("SELECT 5", "SET swapped 1", "SWAPDB 0 5", "SET later 1");
        await UntilAsync(firecloud, "EXISTS swapped", ":1");
        await UntilAsync(firecloud, "EXISTS b", ":0");
        await SendAsync("SELECT 0", "FLUSHDB", "SET flushed 1");
        await UntilAsync(firecloud, "EXISTS swapped", ":0");

        await _redis.ExecuteAsync("SET", "", "unsupported");
        await File.WriteAllTextAsync(_switchFile, "");
        await UntilPrintedAsync("1 key cannot be copied");
        await _redis.ExecuteAsync("DEL", "");
        await SendAsync("XGROUP CREATE new workers $ MKSTREAM", "SELECT 5", "XREADGROUP GROUP workers w STREAMS events >");
        await SwitchAsync();
        await RunAsync(0, "--verify");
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
        _nodes = [cluster.GetEndpoint(0)];
        await SendAsync("SET string 1", "SET session 1 EX 3600");
        await _redis.ExecuteAsync(["RPUSH", "list", .. Enumerable.Repeat(new string('v', 1000), 100)]);
        await StartFollowerAsync();

        await firecloud.ExecuteAsync(write.Split(' '));
        var expected = await firecloud.ExecuteAsync(query.Split(' '));
        await SendAsync(onRedis.Split(';'));

        await _follower!.WaitForExitAsync();
        Assert.Equal(4, (await _follower.Exited).ExitCode);
        Assert.Contains("Another client has written", _follower.Log, StringComparison.Ordinal);
        Assert.Equal(expected, await firecloud.ExecuteAsync(query.Split(' ')));
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Follower_that_is_left_running_deletes_nothing_when_Redis_is_flushed()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var firecloud = await cluster.ConnectAsync();
        _nodes = [cluster.GetEndpoint(0)];
        await SendAsync("SET a 1", "XADD events 1 a b");
        await StartFollowerAsync();

        await SendAsync("FLUSHALL");
        await UntilPrintedAsync("\"paused\"");

        Assert.Equal(":2", await firecloud.ExecuteAsync("DBSIZE"));
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Follower_switches_on_standard_input_and_refuses_to_start_again_after_new_writes()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var firecloud = await cluster.ConnectAsync();
        _nodes = [cluster.GetEndpoint(0)];
        await SendAsync("MSET a 1 b 1");

        Assert.Contains("\"safeToSwitch\":true", await RunAsync(0, "--follow"), StringComparison.Ordinal);

        await firecloud.ExecuteAsync("DEL", "a");
        Assert.Contains("--overwrite", await RunAsync(3, "--follow"), StringComparison.Ordinal);
        await firecloud.ExecuteAsync("MSET", "a", "1", "new", "1");
        Assert.Contains("--delete-extra", await RunAsync(3, "--follow"), StringComparison.Ordinal);
    }

    [ConditionalFact(Needs.Redis), Trait("Category", "Soak")]
    public async Task Verification_while_following_reports_a_key_that_stays_different()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        _nodes = [cluster.GetEndpoint(0)];
        await SendAsync("SET a 1");

        Assert.Contains("\"finding\":\"missing\"", await RunAsync(1, "--follow", "--verify"), StringComparison.Ordinal);
    }

    [ConditionalTheory(Needs.Redis), Trait("Category", "Soak")]
    [InlineData(100_000)]
    [InlineData(1_000_000)]
    public async Task Switch_is_safe_within_two_seconds_of_the_last_write(int keys)
    {
        const int Step = 10_000;
        await using var cluster = await ProcessCluster.StartAsync(new ProcessClusterOptions { Votes = [1], OnDisk = true });
        _nodes = cluster.Addresses;
        for (var done = 0; done < keys; done += Step)
            await _redis.ExecuteAsync("EVAL", Fill, "0", $"{done + 1}", $"{done + Step}");
        using var stop = new CancellationTokenSource();
        var load = WriteAsync(i => [.. Enumerable.Range(10 * i, 10).Select(CreateWrite)], stop.Token);
        await StartFollowerAsync();
        await UntilCopiedMoreAsync();
        await UntilCopiedMoreAsync();

        await stop.CancelAsync();
        await load;
        var clock = Stopwatch.StartNew();
        await SwitchAsync();

        output.WriteLine($"The switch of {keys} keys took {clock.ElapsedMilliseconds} ms.");
        Assert.InRange(clock.Elapsed.TotalSeconds, 0, 2 * Polling.TimeFactor);

        string[] CreateWrite(int i) => ["SET", $"k:{i * 7919L % keys}", $"{i}"];
    }

    private static Task UntilAsync(RespTestClient client, string command, string response) =>
        Polling.UntilAsync(async () => await client.ExecuteAsync(command.Split(' ')) == response, command);

    // Sends 100 pipelines per second, as a user whose connection the tests do not cut.
    private async Task WriteAsync(Func<int, string[][]> createCommands, CancellationToken stop)
    {
        await using var client = await RespTestClient.ConnectAsync(_server.Port);
        await client.PipelineAsync(["ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all"], ["AUTH", "app", "secret"]);
        using var timer = new PeriodicTimer(TimeSpan.FromMilliseconds(10));
        for (var i = 0; await timer.WaitForNextTickAsync(CancellationToken.None) && !stop.IsCancellationRequested; i++)
            Assert.All(await client.PipelineAsync(createCommands(i)), response => Assert.DoesNotMatch("^-", response));
    }

    private async Task SendAsync(params string[] commands)
    {
        var responses = await _redis.PipelineAsync(Array.ConvertAll(commands, command => command.Split(' ')));
        Assert.All(responses, response => Assert.DoesNotMatch("^-", response));
    }

    private Task StartFollowerAsync()
    {
        _follower = ServerProcess.StartHost([.. Import, "--follow", "--switch-file", _switchFile]);
        return UntilPrintedAsync("\"following\"");
    }

    private Task UntilPrintedAsync(string text) =>
        UntilFollowerAsync(() => _follower!.Log.Contains(text, StringComparison.Ordinal));

    // Waits until the follower has copied further changes and has caught up.
    private Task UntilCopiedMoreAsync()
    {
        var before = (long?)GetStatus()["changes"] ?? 0;
        return UntilFollowerAsync(() =>
            GetStatus() is var now && (long?)now["changes"] > before + 1000 && (long?)now["lagMs"] < 1000
        );

        JsonNode GetStatus() => JsonNode.Parse(_follower!.LogTail.Split('\n')[^1])!;
    }

    private Task UntilFollowerAsync(Func<bool> condition) =>
        Polling.UntilAsync(
            () =>
            {
                Assert.True(_follower!.IsRunning, _follower.LogTail);
                return condition();
            },
            () => _follower!.LogTail,
            Polling.LongTimeout.TotalSeconds
        );

    private async Task SwitchAsync()
    {
        await File.WriteAllTextAsync(_switchFile, "");
        await _follower!.WaitForExitAsync();
        output.WriteLine(_follower.LogTail);
        Assert.Equal(0, (await _follower.Exited).ExitCode);
        Assert.Contains("\"safeToSwitch\":true", _follower.LogTail, StringComparison.Ordinal);
    }

    private async Task<string> RunAsync(int exitCode, params string[] options)
    {
        var result = await Command.RunAsync(Command.Host([.. Import, .. options]), "switch\n", Polling.LongTimeout);
        Assert.True(result.ExitCode == exitCode, $"{result}");
        return result.Output;
    }
}
