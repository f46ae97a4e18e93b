// Tests the atomicity and the order of scripts, alone and together with other commands.
using System.Globalization;
using System.Text.RegularExpressions;
using Firecloud.TestSupport.Clusters;
using Xunit;
using static Firecloud.Tests.Resp.ScriptServerFixture;

namespace Firecloud.Tests.Resp;

[Collection(nameof(ScriptServers))]
public sealed class ScriptTransactionTests(ScriptServerFixture fixture)
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Script_never_loses_or_repeats_an_increment_when_all_nodes_run_it(bool declaresKey)
    {
        var key = NewKey();
        var script = $"local n = (redis.call('GET', '{key}') or 0) + 1 redis.call('SET', '{key}', n) return n";
        var responses = await RunClientsAsync(9, 20, id => id == 0 ? ["INCR", key]
            : declaresKey ? ["EVAL", script, "1", key]
            : ["EVAL", script, "0"]);
        Assert.Equal(Enumerable.Range(1, 180), responses.Select(ParseInteger).Order());
    }

    [Fact]
    public async Task Script_that_lists_keys_sees_its_own_writes_and_those_of_every_earlier_script()
    {
        const string Insert =
            "redis.call('SET', ARGV[1] .. redis.call('INCR', ARGV[2]), 1) return #redis.call('KEYS', ARGV[1] .. '*')";
        const string Append =
            "local n = #redis.call('KEYS', ARGV[1] .. '*') + 1 redis.call('SET', ARGV[1] .. 'n' .. n, 1) return n";
        const string Clear = "return redis.call('DEL', unpack(redis.call('KEYS', ARGV[1] .. '*')))";
        var prefix = NewKey() + ":";
        var counter = NewKey();
        var responses = await RunClientsAsync(6, 5, id => ["EVAL", id % 2 == 0 ? Insert : Append, "0", prefix, counter]);
        Assert.Equal(Enumerable.Range(1, 30), responses.Select(ParseInteger).Order());
        await using var client = await fixture.ConnectAsync();
        Assert.Equal(30, ParseInteger(await client.ExecuteAsync("EVAL", Clear, "0", prefix)));
        const string Expired = "redis.call('SET', ARGV[1], 1, 'PXAT', 1) return #redis.call('KEYS', ARGV[1])";
        Assert.Equal(0, ParseInteger(await client.ExecuteAsync("EVAL", Expired, "0", prefix)));
    }

    [Theory]
    [InlineData("redis.call('INCR', KEYS[1]) redis.call('HSET', KEYS[2], 'state', 'done')", 2)]
    [InlineData("redis.call('HSET', KEYS[1], 'state', 'done')", 1)]
    public async Task Script_is_not_rerun_when_its_undeclared_key_was_declared_and_written_by_another_script(
        string complete,
        int keys
    )
    {
        const string Remove = "redis.call('INCR', KEYS[1]) redis.call('DEL', ARGV[1])";
        await using var client = await fixture.ConnectAsync();
        var (queue, job) = (NewKey(), NewKey());
        // Run the script once, so that the node learns that it uses undeclared keys.
        await client.ExecuteAsync("EVAL", Remove, "1", queue, job);
        await client.ExecuteAsync(
            "EVAL",
            "redis.call('INCR', KEYS[1]) redis.call('HSET', ARGV[1], 'state', 'new')",
            "1",
            queue,
            job
        );
        await client.EvalAsync(complete, keys == 2 ? [queue, job] : [job]);
        var runsBefore = await GetRunsAsync();

        await client.ExecuteAsync("EVAL", Remove, "1", queue, job);

        Assert.Equal(runsBefore + 1, await GetRunsAsync());

        async Task<int> GetRunsAsync() =>
            int.Parse(Regex.Match(await client.ExecuteAsync("INFO", "stats"), @"script_runs:(\d+)").Groups[1].Value, null);
    }

    [Fact]
    public async Task Script_that_follows_a_changing_pointer_never_fails_on_a_state_that_did_not_exist()
    {
        var head = NewKey();
        // The error arises only after the missing node has been read, so it does not depend on a guess.
        var follow = $"""
            redis.call('INCR', KEYS[1])
            local node = redis.call('GET', '{head}')
            if not node then return end
            local target = redis.call('GET', node)
            return redis.call('GET', '{head}target') and redis.call('GET', target or '')
            """;
        // The reads cross the network, so that the writer can commit between them.
        await using var reader = await fixture.ConnectAsync(node: 1);
        await using var writer = await fixture.ConnectAsync();
        await writer.ExecuteAsync("MSET", head, $"{head}0", $"{head}0", $"{head}target", $"{head}target", "value");

        var reading = FollowAsync();
        for (var node = 1; !reading.IsCompleted; node++)
        {
            var next = $"{head}{node}";
            await writer.PipelineAsync(
                ["MULTI"],
                ["MSET", head, next, next, $"{head}target"],
                ["DEL", $"{head}{node - 1}"],
                ["EXEC"]
            );
        }
        await reading;

        async Task FollowAsync()
        {
            for (var i = 0; i < 60; i++)
                Assert.Equal("\"value\"", await reader.EvalAsync(follow, $"{head}runs"));
        }
    }

    [Theory]
    [InlineData("2")]
    [InlineData("1")]
    [InlineData("0")]
    public async Task Scripts_see_a_constant_total_when_other_scripts_transfer_between_keys(string declaredKeys)
    {
        const string Transfer = """
            local keys = {unpack(KEYS)}
            for _, key in ipairs(ARGV) do table.insert(keys, key) end
            local total = (redis.call('GET', keys[1]) or 0) + (redis.call('GET', keys[2]) or 0)
            redis.call('DECR', keys[1])
            redis.call('INCR', keys[2])
            return total
            """;
        var (from, to) = (NewKey(), NewKey());
        var sum = $"return (redis.call('GET', '{from}') or 0) + (redis.call('GET', '{to}') or 0)";
        var responses = await RunClientsAsync(6, 8, id =>
            id < 4 ? ["EVAL", Transfer, declaredKeys, from, to] : ["EVAL_RO", sum, declaredKeys, from, to]
        );
        Assert.All(responses, response => Assert.Equal(":0", response));
        await using var client = await fixture.ConnectAsync();
        Assert.Equal("[\"-32\", \"32\"]", await client.ExecuteAsync("MGET", from, to));
    }

    [Fact]
    public async Task Script_writes_each_key_once_when_the_names_of_its_keys_depend_on_a_contended_value()
    {
        const string Create = "local id = redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[1] .. ':' .. id)";
        var counter = NewKey();
        Assert.All(await RunClientsAsync(6, 5, _ => ["EVAL", Create, "1", counter]), n => Assert.Equal(":1", n));
        await using var client = await fixture.ConnectAsync();
        Assert.Equal("\"30\"", await client.ExecuteAsync("GET", counter));
        Assert.Equal(":30", await client.ExecuteAsync(["EXISTS", .. Enumerable.Range(1, 40).Select(id => $"{counter}:{id}")]));
    }

    [Fact]
    public async Task Pipeline_keeps_the_order_of_scripts_and_commands_that_share_a_key()
    {
        var (a, b) = (NewKey(), NewKey());
        const string Increment = "return redis.call('INCR', KEYS[1])";
        // Each step returns the value of the first key, and all but the reads increment it.
        (string[] Command, int Increment)[] kinds =
        [
            (["INCR", a], 1),
            (["EVAL", Increment, "1", a], 1),
            (["EVAL", Increment, "1", a], 1),
            (["EVAL", Increment, "2", a, a], 1),
            (["EVAL", Increment, "2", a, b], 1),
            (["EVAL", $"return redis.call('INCR', '{a}')", "0"], 1),
            (["EVAL", $"return redis.call('INCR', '{a}') -- other key", "1", b], 1),
            (["EVAL_RO", "return redis.call('GET', KEYS[1]) + 0", "1", a], 0),
            (["MGET", a, b], 0),
        ];
        var steps = kinds.SelectMany(first => kinds.SelectMany(second => new[] { first, second })).ToArray();
        await using var client = await fixture.ConnectAsync();
        var (responses, value) = (await client.PipelineAsync([.. steps.Select(step => step.Command)]), 0);
        Assert.Equal(steps.Select(step => value += step.Increment).ToArray(), responses.Select(ParseInteger));

        responses = await client.PipelineAsync([.. Enumerable.Repeat<string[]>(["EVAL", Increment, "1", b], 600)]);
        Assert.Equal(Enumerable.Range(1, 600), responses.Select(ParseInteger));
    }

    [Fact]
    public async Task Stopped_script_is_rolled_back_without_affecting_the_rest_of_its_pipeline()
    {
        const string Append = "local n = redis.call('APPEND', KEYS[1], ARGV[1]) while ARGV[1] == 'x' do end return n";
        await using var client = await fixture.ConnectAsync();
        var key = NewKey();
        var responses = await client.PipelineAsync([
            .. "abcxd".Select(letter => new[] { "EVAL", Append, "1", key, $"{letter}" }),
        ]);
        Assert.Equal([":1", ":2", ":3", "-ERR", ":4"], responses.Select(response => response.Split(' ')[0]));
        Assert.Equal("\"abcd\"", await client.ExecuteAsync("GET", key));
    }

    [Theory]
    [InlineData("while true do end", "instructions")]
    [InlineData("redis.pcall('SET', 'undeclared', 1) os.clock()", "os.clock")]
    public async Task EXEC_writes_nothing_when_one_of_its_scripts_is_stopped(string script, string reason)
    {
        await using var client = await fixture.ConnectAsync();
        var key = NewKey();
        foreach (var declared in new[] { key, NewKey() })
        {
            var responses = await client.PipelineAsync(["MULTI"], ["SET", key, "1"], ["EVAL", script, "1", declared], ["EXEC"]);
            Assert.Matches($"^-EXECABORT .*{reason}.* Nothing was written", responses[^1]);
            Assert.Equal("nil", await client.ExecuteAsync("GET", key));
        }
    }

    [Fact]
    public async Task Tracking_invalidates_the_keys_that_scripts_read_and_write()
    {
        await using var client = await fixture.ConnectAsync(protocol: 3);
        await using var other = await fixture.ConnectAsync(node: 1);
        var (read, written) = (NewKey(), NewKey());
        Assert.Equal(["+OK", "nil"], await client.PipelineAsync(["CLIENT", "TRACKING", "ON"], ["GET", written]));
        Assert.Equal("nil", await client.EvalAsync("return redis.call('GET', KEYS[1])", read));
        Assert.Equal(":1", await other.EvalAsync("return redis.call('INCR', KEYS[1])", read));
        Assert.Equal($"[\"invalidate\", [\"{read}\"]]", await client.ReadAsync());
        // The script writes a tracked key that is not listed in KEYS. The invalidation must still arrive before the response.
        Assert.Equal($"[\"invalidate\", [\"{written}\"]]", await client.EvalAsync($"return redis.call('INCR', '{written}')"));
        Assert.Equal(":1", await client.ReadAsync());
    }

    [Fact]
    public async Task Script_is_refused_when_it_needs_a_key_and_its_node_has_no_quorum()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "firecloud.request-timeout = 500 ms", [1, 1, 1]);
        await using var client = await cluster.ConnectAsync();
        await Task.WhenAll(cluster.CrashAsync(1), cluster.CrashAsync(2));
        const string Write = "redis.pcall('SET', 'a', 1) return 'ran'";
        Assert.All(
            await client.PipelineAsync(["EVAL", Write, "0"], ["EVAL", Write, "1", "a"], ["EVAL", Write, "2", "a", "b"]),
            response => Assert.Matches("^-(LOADING|TIMEDOUT) EVAL: ", response)
        );
        Assert.Equal(":1", await client.EvalAsync("return 1"));
    }

    // Returns the first integer in a response.
    private static int ParseInteger(string response) =>
        int.Parse(response.Split(',')[0].Trim(':', '[', '"'), CultureInfo.InvariantCulture);

    // Runs concurrent clients of two users on all nodes, and returns all their responses.
    private async Task<IEnumerable<string>> RunClientsAsync(int clients, int rounds, Func<int, string[]> createCommand)
    {
        return (await Task.WhenAll(Enumerable.Range(0, clients).Select(RunAsync))).SelectMany(responses => responses);

        async Task<List<string>> RunAsync(int id)
        {
            await using var client = await fixture.ConnectAsync(id % 2 == 0 ? "boss" : "app", id % 3);
            var responses = new List<string>();
            for (var round = 0; round < rounds; round++)
                responses.Add(await client.ExecuteAsync(createCommand(id)));
            return responses;
        }
    }
}
