using Xunit;
using static Firecloud.Tests.Resp.ScriptServerFixture;

namespace Firecloud.Tests.Resp;

[Collection(nameof(ScriptServers))]
public sealed class SelectTests(ScriptServerFixture fixture)
{
    [Theory]
    [InlineData("-1")]
    [InlineData("16")]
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
        var key = NewKey();
        var responses = await client.PipelineAsync(
            ["SELECT", "1"],
            ["SET", key, "a"],
            ["SELECT", "16"],
            ["RESET"],
            ["AUTH", "boss", Password],
            ["GET", key]
        );
        Assert.Equal("nil", responses[^1]);
    }

    [Fact]
    public async Task Rights_apply_to_the_names_in_every_database()
    {
        await using var boss = await fixture.ConnectAsync();
        await using var app = await fixture.ConnectAsync("app");
        await using var reader = await fixture.ConnectAsync("reader");
        await boss.PipelineAsync(["SELECT", "9"], ["SET", "other", "v"]);

        Assert.Matches("^-NOPERM .*Give the cache its own database", await app.ExecuteAsync("FLUSHDB"));
        Assert.Matches("^-NOPERM", (await reader.PipelineAsync(["SELECT", "9"], ["FLUSHDB"]))[^1]);
        Assert.Matches("^-NOPERM", (await app.PipelineAsync(["SELECT", "9"], ["GET", "other"]))[^1]);
        await app.PipelineAsync(["WATCH", "app:a"], ["MULTI"], ["SET", "app:a", "v"], ["EXEC"]);
        Assert.Equal(["[\"app:a\"]", ":1", "+OK"], await app.PipelineAsync(["KEYS", "*"], ["DBSIZE"], ["FLUSHDB"]));
        Assert.Equal("[\"other\"]", await boss.ExecuteAsync("KEYS", "*"));
    }
}
