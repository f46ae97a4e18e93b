using Firecloud.Server.Resp.Wire;
using Xunit;
using static Firecloud.Tests.Resp.ScriptServerFixture;

namespace Firecloud.Tests.Resp;

/// <summary>Tests which errors are classified as standard Redis errors. In a command, "@" stands for a new key.</summary>
[Collection(nameof(ScriptServers))]
public sealed class ErrorClassificationTests(ScriptServerFixture fixture)
{
    [Theory]
    [InlineData("SET @ x;HGET @ f")]
    [InlineData("SET @ x;INCR @")]
    [InlineData("SET @ x;INCRBYFLOAT @ 1")]
    [InlineData("HSET @ f x;HINCRBYFLOAT @ f 1")]
    [InlineData("INCRBYFLOAT @ nan")]
    [InlineData("INCRBYFLOAT @ inf")]
    [InlineData("HINCRBYFLOAT @ f -inf")]
    [InlineData("HSET @ f inf;HINCRBYFLOAT @ f 1")]
    [InlineData("SETRANGE @ 600000000 x")]
    [InlineData("SET @ x NOSUCH")]
    [InlineData("SET @ x EX 0")]
    [InlineData("SET @ x IFDEQ 1")]
    [InlineData("HSET @ a b c")]
    [InlineData("EXPIRE @ 1 NOSUCH")]
    [InlineData("RENAME @ @2")]
    [InlineData("COPY @ @2 DB 16")]
    [InlineData("ZADD @ 1e999 m")]
    [InlineData("ZCOUNT @ x 1")]
    [InlineData("ZUNION 0 @")]
    [InlineData("MSETEX 2 @ x")]
    [InlineData("HGETEX @ NOSUCH FIELDS 1 f")]
    [InlineData("HGETEX @ PERSIST PERSIST FIELDS 1 f")]
    [InlineData("XDELEX @ IDS 2 1")]
    [InlineData("BITOP DIFF1 @ @2")]
    [InlineData("SET @ x;PFADD @ x")]
    [InlineData("PFADD @ x;APPEND @ x;PFCOUNT @")]
    public async Task Standard_Redis_error_is_recognized_and_can_be_caught_by_a_script(string commands)
    {
        var (error, inScript) = await RunAsync(commands);
        Assert.True(RespErrors.IsRaisedByRedis(error), error);
        Assert.Equal($"\"{error}\"", inScript);
    }

    [Theory]
    [InlineData("INCRBYFLOAT @ 1e29")]
    [InlineData("INCRBYFLOAT @ 0x10")]
    [InlineData("SET @ 1e30;INCRBYFLOAT @ 1")]
    [InlineData("SET @ 1e28;INCRBYFLOAT @ 1e28")]
    [InlineData("HINCRBYFLOAT @ f 1e29")]
    [InlineData("HSET @ f 1e30;HINCRBYFLOAT @ f 1")]
    [InlineData("HSET @ f 1e28;HINCRBYFLOAT @ f 1e28")]
    [InlineData("ZADD @ 0x10 m")]
    [InlineData("ZCOUNT @ 0 (0x10")]
    [InlineData("ZUNION 1 @ WEIGHTS -0x1")]
    [InlineData("SETRANGE @ 2000000 x")]
    [InlineData("SETBIT @ 4000000000 1")]
    [InlineData("HSETEX @ EX 9 FIELDS 1 f x")]
    [InlineData("MEMORY STATS")]
    [InlineData("GEOADD @ x")]
    [InlineData("NOSUCH")]
    public async Task Firecloud_specific_error_is_recognized_and_aborts_a_script(string commands)
    {
        var (error, inScript) = await RunAsync(commands);
        Assert.False(RespErrors.IsRaisedByRedis(error), error);
        Assert.EndsWith("Nothing was written.", inScript, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("")]
    [InlineData("NOSCRIPT No matching script. Please use EVAL.")]
    [InlineData("ERR syntax error. Use FIRECLOUD.RANGE")]
    [InlineData("ERR unknown command 'ERR Unsupported option x'")]
    [InlineData(RespErrors.NoMemory)]
    public void IsRaisedByRedis_returns_false_for_an_unlisted_error(string error) =>
        Assert.False(RespErrors.IsRaisedByRedis(error));

    // Returns the error of the last command, and the response of a script that repeats this command with redis.pcall.
    private async Task<(string Error, string InScript)> RunAsync(string commands)
    {
        await using var client = await fixture.ConnectAsync();
        string[][] calls = [.. commands.Replace("@", NewKey(), StringComparison.Ordinal).Split(';').Select(c => c.Split(' '))];
        var error = (await client.PipelineAsync(calls))[^1];
        Assert.StartsWith("-", error, StringComparison.Ordinal);
        return (error[1..], await client.ExecuteAsync(["EVAL", "return redis.pcall(unpack(ARGV)).err", "0", .. calls[^1]]));
    }
}
