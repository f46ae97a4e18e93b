// Tests that a script has exactly the rights of its user, and that its writes are audited.
using Akka.Actor;
using Akka.Event;
using Firecloud.TestSupport.Clusters;
using Xunit;
using static Firecloud.Tests.Resp.ScriptServerFixture;

namespace Firecloud.Tests.Resp;

[Collection(nameof(ScriptServers))]
public sealed class ScriptRightsTests(ScriptServerFixture fixture)
{
    private static readonly string[] ScriptCalls = ["EVAL x 0", "EVAL_RO x 0", "EVALSHA x 0", "EVALSHA_RO x 0", "SCRIPT LOAD x"];

    [Fact]
    public async Task Script_is_denied_the_keys_outside_the_prefixes_of_its_user()
    {
        await using var boss = await fixture.ConnectAsync();
        await using var app = await fixture.ConnectAsync("app");
        var own = NewKey();
        await boss.ExecuteAsync("SET", "other", "secret");
        Assert.Matches("^-NOPERM ", await app.EvalAsync("return 1", own, "other"));
        foreach (var call in new[] { "'GET', 'other'", "'DEL', KEYS[1], 'other'", "'COPY', 'other', KEYS[1]" })
        {
            Assert.Matches("^-NOPERM ", await app.EvalAsync($"return redis.call({call})", own));
            var responses = await app.PipelineAsync(["MULTI"], ["EVAL", $"return redis.pcall({call})", "1", own], ["EXEC"]);
            Assert.Matches("^\\[-NOPERM ", responses[^1]);
        }
        Assert.Equal("+OK", await app.EvalAsync($"return redis.call('SET', '{own}', 1)"));
        Assert.Equal("[\"secret\", \"1\"]", await boss.ExecuteAsync("MGET", "other", own));
    }

    [Theory]
    [InlineData("reader", "EVAL", "", "^-NOPERM User reader has no permissions to run the 'set' command")]
    [InlineData("boss", "EVAL_RO", "", "^-ERR Write commands are not allowed")]
    [InlineData("boss", "EVAL", "#!lua flags=no-writes\n", "^-ERR Write commands are not allowed")]
    public async Task Script_can_only_read_when_its_user_command_or_flag_excludes_writes(
        string user,
        string command,
        string header,
        string error
    )
    {
        await using var client = await fixture.ConnectAsync(user);
        var (key, other) = (NewKey(), NewKey());
        foreach (var keys in new string[][] { ["0"], ["1", key], ["2", key, other] })
        {
            Assert.Matches(error, await client.ExecuteAsync([command, $"{header}redis.call('SET', '{key}', 1)", .. keys]));
            Assert.Equal(":0", await client.ExecuteAsync([command, $"{header}return redis.call('EXISTS', '{key}')", .. keys]));
        }
    }

    [Fact]
    public async Task Script_runs_with_the_rights_that_the_connection_had_when_it_sent_the_script()
    {
        await using var client = await fixture.ConnectAsync("app");
        string[] read = ["EVAL", "return redis.pcall('EXISTS', 'missing')", "0"];
        var responses = await client.PipelineAsync(read, ["AUTH", "boss", Password], read, ["RESET"], read);
        Assert.Equal(["-NOPERM", "+OK", ":0", "+RESET", "-NOAUTH"], responses.Select(response => response.Split(' ')[0]));
    }

    [Fact]
    public async Task Script_cannot_use_reserved_keys_or_commands_that_change_the_connection_or_the_node()
    {
        const string Calls =
            "FLUSHALL;CONFIG GET *;CLIENT LIST;CLIENT TRACKING ON;AUTH boss sesame;HELLO 3;RESET;QUIT;MULTI;WATCH k;SUBSCRIBE c;"
            + "EVAL x 0;SCRIPT FLUSH;SCAN 0;FIRECLOUD.LOCK job me 1000;FIRECLOUD.DELPREFIX app:;FIRECLOUD.MEMBER ABORT";
        const string Forward = "return redis.pcall(unpack(ARGV))";
        const string Reserved = "\0firecloud\0k";
        await using var client = await fixture.ConnectAsync();
        foreach (var call in Calls.Split(';'))
            Assert.Matches(
                "^-ERR This Redis command is not allowed from script",
                await client.ExecuteAsync(["EVAL", Forward, "0", .. call.Split(' ')])
            );
        Assert.Matches("^-ERR .* are reserved", await client.ExecuteAsync("EVAL", Forward, "0", "GET", Reserved));
        Assert.Matches("^-ERR .* are reserved", await client.ExecuteAsync("EVAL", Forward, "1", Reserved, "SET", Reserved, "v"));
        Assert.Matches("^-ERR .* are reserved", await client.ExecuteAsync("EVAL", Forward, "0", "RENAME", NewKey(), Reserved));
    }

    [Fact]
    public async Task Script_commands_are_denied_when_the_user_or_the_node_excludes_scripts()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("scripts.enabled = off", 1);
        await using var anonymous = await cluster.ConnectAsync();
        await using var plain = await fixture.ConnectAsync("plain");
        foreach (var client in new[] { anonymous, plain })
        {
            foreach (var call in ScriptCalls)
                Assert.Matches("^-NOPERM .*scripts.enabled .*/no-scripts", await client.ExecuteAsync(call.Split(' ')));
            Assert.Matches("^-EXECABORT ", (await client.PipelineAsync(["MULTI"], ["EVAL", "return 1", "0"], ["EXEC"]))[^1]);
            Assert.Equal("+OK", await client.ExecuteAsync("SET", NewKey(), "v"));
        }
    }

    [Fact]
    public async Task EVALSHA_returns_NOSCRIPT_when_another_node_or_user_has_loaded_the_script()
    {
        await using var loader = await fixture.ConnectAsync("app");
        await using var sameUser = await fixture.ConnectAsync("app");
        await using var otherNode = await fixture.ConnectAsync("app", node: 1);
        await using var otherUser = await fixture.ConnectAsync();
        var hash = (await loader.ExecuteAsync("SCRIPT", "LOAD", $"return 7 -- {NewKey()}")).Trim('"');
        foreach (var client in new[] { otherNode, otherUser })
        {
            Assert.Matches("^-NOSCRIPT ", await client.ExecuteAsync("EVALSHA", hash, "0"));
            Assert.Equal(["[:0]", "+OK"], await client.PipelineAsync(["SCRIPT", "EXISTS", hash], ["SCRIPT", "FLUSH"]));
        }
        Assert.Equal(":7", await sameUser.ExecuteAsync("EVALSHA", hash, "0"));

        // Overflow the script cache, which makes the node clear it.
        for (var i = 0; i < 70; i++)
            await loader.ExecuteAsync("SCRIPT", "LOAD", $"--{i}{new string(' ', 65_000)}");
        Assert.Matches("^-NOSCRIPT ", await sameUser.ExecuteAsync("EVALSHA", hash, "0"));
    }

    [Fact]
    public async Task Audit_log_records_the_keys_that_a_script_has_written()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            "audit = writes",
            "akka.loglevel = INFO\nakka.stdout-loglevel = OFF\nakka.loggers = []",
            [1]
        );
        using var inbox = Inbox.Create(cluster.System(0));
        cluster.System(0).EventStream.Subscribe(inbox.Receiver, typeof(Info));
        await using var client = await cluster.ConnectAsync();
        await client.EvalAsync("return redis.call('GET', KEYS[1])", "read");
        await client.EvalAsync("redis.call('SET', KEYS[1], 'hidden') redis.call('INCR', 'undeclared')", "declared", "unused");
        await client.EvalAsync("redis.call('SET', KEYS[1], 'hidden') error('x')", "failed");
        await client.EvalAsync("redis.call('SET', KEYS[1], 'hidden') string.rep('x', 2^40)", "stopped");
        await client.PipelineAsync(["MULTI"], ["EVAL", "redis.call('SET', KEYS[1], 'hidden')", "1", "queued"], ["EXEC"]);
        // Audit entries are written after the response, so send one more command to wait for the last entry.
        await client.ExecuteAsync("PING");
        cluster.Resp(0).Context.Log.Info("the end");

        var entries = new List<string>();
        while (inbox.Receive(TimeSpan.FromSeconds(20)) is Info line && $"{line.Message}" is var text && text != "the end")
        {
            if (text.Split($"{client.Socket.LocalEndPoint}".Split(':')[^1] + " ") is [_, var entry])
                entries.Add(entry);
        }
        Assert.Equal(["ran EVAL declared undeclared", "ran EVAL failed", "ran EVAL queued"], entries);
    }
}
