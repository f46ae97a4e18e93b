using Xunit;
using static Firecloud.Tests.Resp.ScriptServerFixture;

namespace Firecloud.Tests.Resp;

[Collection(nameof(ScriptServers))]
public sealed class SelectTests(ScriptServerFixture fixture)
{
    [Theory]
    [InlineData("1")]
    [InlineData("99")]
    public async Task Connection_refuses_all_key_commands_after_a_failed_SELECT(string database)
    {
        const string Commands = "GET k;SET k b;MSET k b l b;EVAL return 0;SCAN 0;KEYS *;DBSIZE;FLUSHDB;WATCH k;FIRECLOUD.RANGE";
        await using var client = await fixture.ConnectAsync();
        var key = NewKey();

        var responses = await client.PipelineAsync(["SET", key, "a"], ["SELECT", database], ["SET", key, "b"], ["PING"]);

        Assert.Equal(["+OK", "-ERR", "-ERR", "+PONG"], responses.Select(response => response.Split(' ')[0]));
        foreach (var command in Commands.Split(';'))
            Assert.Matches($"^-ERR .* selected database {database}", await client.ExecuteAsync(command.Split(' ')));
        Assert.Matches("^-EXECABORT", (await client.PipelineAsync(["MULTI"], ["SET", key, "b"], ["EXEC"]))[^1]);
        Assert.Equal(":0", await client.ExecuteAsync("PUBLISH", key, "m"));
        Assert.Equal(["+OK", "\"a\""], await client.PipelineAsync(["SELECT", "0"], ["GET", key]));
    }

    [Fact]
    public async Task RESET_selects_database_0()
    {
        await using var client = await fixture.ConnectAsync();
        var responses = await client.PipelineAsync(["SELECT", "1"], ["RESET"], ["AUTH", "boss", Password], ["GET", NewKey()]);
        Assert.Equal("nil", responses[^1]);
    }

    [Fact]
    public async Task SELECT_aborts_a_transaction_or_a_script_and_does_not_affect_the_connection()
    {
        await using var client = await fixture.ConnectAsync();
        var key = NewKey();
        Assert.Matches("^-EXECABORT", (await client.PipelineAsync(["MULTI"], ["SELECT", "1"], ["SET", key, "b"], ["EXEC"]))[^1]);
        Assert.Matches(
            "Nothing was written",
            await client.EvalAsync("redis.pcall('SELECT', 1) redis.call('INCR', KEYS[1])", key)
        );
        Assert.Equal("nil", await client.ExecuteAsync("GET", key));
    }
}
