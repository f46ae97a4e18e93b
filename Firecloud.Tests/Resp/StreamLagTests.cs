using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests a group that has read the first of five entries. The expected values are those of Redis 8.8.</summary>
[Collection(nameof(RangeServers))]
public sealed class StreamLagTests(RangeServerFixture fixture)
{
    private const string Read = "XREADGROUP GROUP g c COUNT 1 STREAMS s >";
    private const string ReadAll = "XREADGROUP GROUP g c STREAMS s >";

    [Theory]
    [InlineData("XTRIM s MAXLEN 0", ":1", ":0")]
    [InlineData("XTRIM s MAXLEN 1", ":1", ":1")]
    [InlineData($"XTRIM s MAXLEN 1;{Read}", ":5", ":0")]
    [InlineData($"XTRIM s MAXLEN 3;{Read}", ":3", ":2")]
    [InlineData("XDEL s 2", ":1", "nil")]
    [InlineData($"XDEL s 2;{Read}", "nil", "nil")]
    [InlineData($"XDEL s 2;{ReadAll}", ":5", ":0")]
    [InlineData("XDEL s 1 2 3", ":1", ":2")]
    [InlineData($"XDEL s 1 2;{Read}", ":3", ":2")]
    [InlineData($"XDEL s 1;{Read};{Read}", ":3", ":2")]
    [InlineData("XGROUP SETID s g 3", "nil", "nil")]
    [InlineData("XGROUP SETID s g $", "nil", ":0")]
    [InlineData($"XGROUP SETID s g 3 ENTRIESREAD 3;{Read}", ":4", ":1")]
    [InlineData("XGROUP SETID s g 5 ENTRIESREAD 9", ":5", ":0")]
    public async Task XINFO_reports_the_lag_of_a_group_that_has_skipped_entries(string commands, string entriesRead, string lag)
    {
        await using var redis = await fixture.ResetAsync("other");
        await redis.PipelineAsync([.. Enumerable.Range(1, 5).Select(id => $"XADD s {id} f v".Split(' '))]);
        await redis.PipelineAsync([.. $"XGROUP CREATE s g 0;{Read};{commands}".Split(';').Select(command => command.Split(' '))]);

        var groups = await redis.ExecuteAsync("XINFO", "GROUPS", "s");

        Assert.EndsWith($"\"entries-read\", {entriesRead}, \"lag\", {lag}]]", groups, StringComparison.Ordinal);
    }
}
