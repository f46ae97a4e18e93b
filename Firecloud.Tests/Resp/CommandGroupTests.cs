// Verifies the behavior of pipelines, EXECs and scripts that applications written for Redis depend on.
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Execution;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

[Collection(nameof(ScriptServers))]
public sealed class CommandGroupTests(ScriptServerFixture fixture)
{
    private readonly string _key = ScriptServerFixture.NewKey();

    [Fact]
    public async Task Pipeline_that_writes_and_then_releases_a_lock_loses_no_update()
    {
        await RunClientsAsync(4, async client =>
        {
            for (var done = 0; done < 10; )
            {
                if (await client.ExecuteAsync("SET", $"{_key}:lock", "1", "NX") != "+OK")
                    continue;
                var read = await client.ExecuteAsync("HGET", _key, "c");
                var next = $"{(read == "nil" ? 0 : int.Parse(read.Trim('"'), null)) + 1}";
                await client.PipelineAsync([.. "abc".Select(f => new[] { "HSET", _key, $"{f}", next }), ["DEL", $"{_key}:lock"]]);
                done++;
            }
        });
        await using var reader = await fixture.ConnectAsync();
        Assert.Equal("\"40\"", await reader.ExecuteAsync("HGET", _key, "c"));
    }

    [Fact]
    public async Task EXEC_writes_nothing_when_a_command_exceeds_a_limit_but_a_pipeline_runs_its_other_commands()
    {
        await using var client = await fixture.ConnectAsync();
        var offset = $"{fixture.Cluster.Node(0).Limits.MaxValueBytes - 1}";
        string[][] commands =
        [
            ["INCR", $"{_key}:n"],
            ["APPEND", _key, "xx"],
            ["INCR", $"{_key}:n"],
        ];
        await client.ExecuteAsync("SETRANGE", _key, offset, "x");
        Assert.Matches(
            "^-EXECABORT .*firecloud.limits.value",
            (
                await client.PipelineAsync([
                    ["MULTI"],
                    .. commands,
                    ["EXEC"],
                ])
            )[^1]
        );
        Assert.Equal("nil", await client.ExecuteAsync("GET", $"{_key}:n"));
        Assert.Matches("^:1 -ERR .* :2$", string.Join(' ', await client.PipelineAsync(commands)));
    }

    [Fact]
    public async Task EXEC_writes_nothing_when_the_node_does_not_have_a_script()
    {
        await using var client = await fixture.ConnectAsync();
        var responses = await client.PipelineAsync(
            ["MULTI"],
            ["INCR", _key],
            ["EVALSHA", new('0', 40), "0"],
            ["EXEC"],
            ["GET", _key]
        );
        Assert.Matches("^-EXECABORT .*NOSCRIPT", responses[^2]);
        Assert.Equal("nil", responses[^1]);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task EXEC_aborts_when_another_client_has_created_and_deleted_the_watched_key(bool isPipelined)
    {
        await using var client = await fixture.ConnectAsync();
        await using var other = await fixture.ConnectAsync(node: 1);
        string[][] changes =
        [
            ["SET", _key, "1"],
            ["DEL", _key],
        ];
        foreach (var written in new[] { _key, $"{_key}:other" })
        {
            await client.ExecuteAsync("WATCH", _key);
            foreach (var commands in changes.Chunk(isPipelined ? 2 : 1))
                await other.PipelineAsync(commands);
            Assert.Equal("nil", (await client.PipelineAsync(["MULTI"], ["SET", written, "2"], ["EXEC"]))[^1]);
        }
        Assert.Equal("[+OK]", (await client.PipelineAsync(["WATCH", _key], ["MULTI"], ["SET", _key, "2"], ["EXEC"]))[^1]);
    }

    [Fact]
    public async Task EXEC_aborts_when_an_earlier_command_in_the_same_command_group_has_written_the_watched_key()
    {
        await using var client = await fixture.ConnectAsync();
        await client.PipelineAsync(["SET", _key, "a"], ["WATCH", _key]);
        var responses = await client.PipelineAsync(
            ["APPEND", _key, "b"],
            ["MULTI"],
            ["APPEND", _key, "x"],
            ["EXEC"],
            ["GET", _key]
        );
        Assert.Equal(["nil", "\"ab\""], responses.TakeLast(2));
    }

    [Theory]
    [InlineData("1", "KEYS[1]")]
    [InlineData("0", "ARGV[1]")]
    public async Task Script_that_derives_a_key_from_a_counter_never_fails_under_contention(string keyCount, string counter)
    {
        var script = $"local id = redis.call('INCR', {counter}) return redis.call('HSET', {counter} .. ':' .. id, 'f', 1)";
        await RunClientsAsync(24, async client =>
        {
            for (var i = 0; i < 5; i++)
                Assert.Equal(":1", await client.ExecuteAsync("EVAL", script, keyCount, _key));
        });
        await using var reader = await fixture.ConnectAsync();
        Assert.Equal(":120", await reader.ExecuteAsync(["EXISTS", .. Enumerable.Range(0, 200).Select(i => $"{_key}:{i}")]));
    }

    [Fact]
    public async Task Script_can_read_a_key_whose_name_is_a_randomly_popped_set_member()
    {
        await using var client = await fixture.ConnectAsync();
        string[] members = [.. Enumerable.Range(0, 300).Select(i => $"{_key}:{i}")];
        await client.PipelineAsync([
            ["SADD", _key, .. members],
            .. members.Select(member => new[] { "SET", member, member }),
        ]);
        const string Script = "local name = redis.call('SPOP', KEYS[1]) return redis.call('GETDEL', name) == name";
        Assert.Equal(":1", await client.EvalAsync(Script, _key));
        Assert.Equal("[:1]", (await client.PipelineAsync(["MULTI"], ["EVAL", Script, "1", _key], ["EXEC"]))[^1]);
        Assert.Equal([":298", ":298"], await client.PipelineAsync(["SCARD", _key], ["EXISTS", .. members]));
    }

    [Fact]
    public async Task Subscriber_receives_the_messages_of_transactions_on_one_key_in_commit_order()
    {
        await using var subscriber = await fixture.ConnectAsync(node: 2);
        await subscriber.ExecuteAsync("SUBSCRIBE", _key);
        const string Script = "return redis.call('PUBLISH', KEYS[1], redis.call('INCR', KEYS[1]))";
        await RunClientsAsync(6, async client =>
        {
            for (var i = 0; i < 5; i++)
                Assert.StartsWith(":", await client.EvalAsync(Script, _key), StringComparison.Ordinal);
        });
        for (var i = 1; i <= 30; i++)
            Assert.EndsWith($"\"{i}\"]", await subscriber.ReadAsync(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Pipeline_of_a_read_only_user_completes_while_its_keys_are_written_without_a_pause()
    {
        await using var writer = await fixture.ConnectAsync();
        await using var reader = await fixture.ConnectAsync("reader", node: 1);
        var reading = reader.PipelineAsync([.. Enumerable.Range(0, 64).Select(i => new[] { "GET", $"{_key}:{i % 2}" })]);
        while (!reading.IsCompleted)
            await writer.ExecuteAsync("INCR", $"{_key}:0");
        Assert.DoesNotContain(await reading, response => response.StartsWith('-'));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Commands_and_transactions_accept_the_maximum_number_of_keys()
    {
        await using var client = await fixture.ConnectAsync(node: 1);
        string[] keys = [.. Enumerable.Range(0, Transaction.MaxKeys).Select(i => $"{_key}:{i}")];
        var exec = (
            await client.PipelineAsync([
                ["MULTI"],
                .. keys.Select(key => new[] { "SET", key, "v" }),
                ["EXEC"],
            ])
        )[^1];
        Assert.Equal($"[{string.Join(", ", keys.Select(_ => "+OK"))}]", exec);
        Assert.Equal($"[{string.Join(", ", keys.Select(_ => "\"v\""))}]", await client.ExecuteAsync(["MGET", .. keys]));
        Assert.Equal($":{keys.Length}", await client.ExecuteAsync(["DEL", .. keys]));
    }

    [Fact]
    public async Task Pipeline_of_a_user_with_the_unordered_option_avoids_transactions_but_keeps_per_key_order()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            $"users = [\"default {ScriptServerFixture.Hash} write/unordered\"]",
            1
        );
        await using var client = await cluster.ConnectAsync(0);
        await client.ExecuteAsync("AUTH", ScriptServerFixture.Password);
        await client.PipelineAsync([.. Enumerable.Range(0, 20).Select(i => new[] { "SET", $"{i}", "1" })]);
        Assert.Equal(0, cluster.Node(0).Counters.Transactions!.Commits);
        Assert.Equal(
            [":2", "\"1\"", ":3", "[\"3\", \"1\"]", ":4"],
            await client.PipelineAsync(["INCR", "0"], ["GET", "1"], ["INCR", "0"], ["MGET", "0", "2"], ["INCR", "0"])
        );
    }

    [Fact]
    public async Task Connection_runs_no_command_until_its_write_with_an_unknown_outcome_can_no_longer_take_effect()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "firecloud.request-timeout = 1 s", [1, 1, 1]);
        await using var client = await cluster.ConnectAsync(node: 1);
        // Repeat until the outcome is unknown, because the node refuses the write if it detects the partition first.
        do
        {
            await cluster.PartitionAsync([1], [0, 2], heal: true);
            await Polling.UntilAsync(async () => await client.ExecuteAsync("SET", "data", "old") == "+OK");
            await cluster.PartitionAsync([1], [0, 2]);
        } while (!(await client.ExecuteAsync("SET", "data", "new")).StartsWith("-UNKNOWN", StringComparison.Ordinal));
        Assert.All(await client.PipelineAsync(["PUBLISH", "ready", "1"], ["SET", "ready", "1"], ["SCAN", "0"]), response =>
            Assert.Contains("An earlier write of this connection", response, StringComparison.Ordinal)
        );
        await cluster.PartitionAsync([1], [0, 2], heal: true);
        await Polling.UntilAsync(async () => await client.ExecuteAsync("SET", "ready", "1") == "+OK");
        Assert.Equal("\"1\"", await client.ExecuteAsync("GET", "ready"));
    }

    [Theory]
    [InlineData(Transaction.MaxKeys)]
    [InlineData(CommandRules.MaxArguments)]
    public async Task EXEC_aborts_after_a_WATCH_that_exceeded_a_limit(int limit)
    {
        await using var client = await fixture.ConnectAsync();
        Assert.Matches(
            "^-ERR .*limit",
            await client.ExecuteAsync(["WATCH", .. Enumerable.Range(0, limit + 1).Select(i => $"{i}")])
        );
        Assert.Matches("^-EXECABORT", (await client.PipelineAsync(["MULTI"], ["INCR", _key], ["EXEC"]))[^1]);
        Assert.Equal("[:1]", (await client.PipelineAsync(["MULTI"], ["INCR", _key], ["EXEC"]))[^1]);
    }

    [Theory]
    [InlineData("WATCH", "^-EXECABORT")]
    [InlineData("DISCARD now", "^-EXECABORT")]
    [InlineData("EXEC now", "^-ERR EXEC without MULTI")]
    public async Task Transaction_writes_nothing_after_a_malformed_WATCH_DISCARD_or_EXEC(string command, string expected)
    {
        await using var client = await fixture.ConnectAsync();
        Assert.Matches(expected, (await client.PipelineAsync(["MULTI"], ["INCR", _key], command.Split(' '), ["EXEC"]))[^1]);
        Assert.Equal("nil", await client.ExecuteAsync("GET", _key));
    }

    [Fact]
    public async Task Values_that_scripts_write_do_not_count_toward_the_limit_for_responses()
    {
        await using var client = await fixture.ConnectAsync();
        await client.ExecuteAsync("HSET", _key, "padding", new string('x', 900_000));
        string[] script = ["EVAL", "return redis.call('HINCRBY', ARGV[1], 'n', 1)", "0", _key];
        await client.PipelineAsync([
            ["MULTI"],
            .. Enumerable.Repeat(script, 80),
            ["EXEC"],
        ]);
        Assert.Equal(":160", (await client.PipelineAsync([.. Enumerable.Repeat(script, 80)]))[^1]);
    }

    [Fact]
    public async Task Pipelined_TIME_reads_the_clock_between_the_adjacent_commands()
    {
        await using var client = await fixture.ConnectAsync();
        string[] script = ["EVAL", "return redis.call('TIME')", "1", _key];
        var times = (await client.PipelineAsync(script, ["TIME"], script))
            .Select(response => response.Split('"'))
            .Select(parts => (long.Parse(parts[1], null), long.Parse(parts[3], null)))
            .ToList();
        Assert.Equal(times.Order(), times);
    }

    // The commands and the responses both exceed the socket buffers.
    [Fact]
    public async Task Client_can_send_a_long_pipeline_before_it_reads_any_response()
    {
        await using var client = await fixture.ConnectAsync();
        (client.Socket.SendBufferSize, client.Socket.ReceiveBufferSize) = (128 * 1024, 128 * 1024);
        string[] texts = [.. Enumerable.Range(0, 800).Select(i => $"{i}".PadRight(30_000, 'x'))];
        var responses = await client.PipelineAsync([.. texts.Select(text => new[] { "ECHO", text })]);
        Assert.Equal(texts, responses.Select(response => response.Trim('"')));
    }

    private Task RunClientsAsync(int count, Func<RespTestClient, Task> run) =>
        Task.WhenAll(
            Enumerable
                .Range(0, count)
                .Select(async i =>
                {
                    await using var client = await fixture.ConnectAsync(node: i % 3);
                    await run(client);
                })
        );
}
