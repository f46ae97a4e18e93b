using System.CommandLine;
using Firecloud.Client;
using Firecloud.Host.Commands;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Commands;

// Run these tests serially, because all command trees share option objects that are not thread-safe.
[Collection(nameof(CommandTree))]
public sealed class PrefixWildcardsTests
{
    private static readonly RootCommand Root = CommandTree.Create();

    [Theory]
    [InlineData("scan old:*", true)]
    [InlineData("watch old:*", true)]
    [InlineData("locks old:*", true)]
    [InlineData("export file --prefix old:*", true)]
    [InlineData("restore file --prefix old:*", true)]
    [InlineData("scan user:*:name", true)]
    [InlineData("scan ^old:", true)]
    [InlineData("export file --prefix a:,b:", true)]
    [InlineData("usage old:[0-9]*", true)]
    [InlineData("scan {hangfire}:", false)]
    [InlineData("scan", false)]
    [InlineData("scan old:", false)]
    [InlineData("usage old:*", false)]
    [InlineData("get old:*", false)]
    public void GetWarning_reports_a_prefix_that_looks_like_a_pattern_or_a_list(string line, bool warns) =>
        Assert.Equal(warns, PrefixWildcards.GetWarning(Parse(line)) is not null);

    [Fact]
    public async Task Delete_prefix_takes_an_asterisk_literally_and_fails_if_no_key_matches()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)], new FirecloudClientOptions());
        await client.PutAsync("old:1", "kept");
        await client.PutAsync("old:*1", "deleted");
        var line = $"delete-prefix old:* --json --node {cluster.GetEndpoint(0)}";

        Assert.Equal(ExitCodes.Success, await Parse(line).InvokeAsync());
        Assert.Equal(ExitCodes.BadInput, await Parse(line).InvokeAsync());
        Assert.Equal(ExitCodes.BadInput, await Parse($"{line} --dry-run").InvokeAsync());
        Assert.Equal(ExitCodes.BadInput, await Parse(line.Replace("old:*", "old:,new:", StringComparison.Ordinal)).InvokeAsync());

        Assert.Equal([null, "kept"], (await client.GetManyAsync(["old:*1", "old:1"])).Select(entry => entry?.Text));
    }

    private static ParseResult Parse(string line) => CommandLine.Parse(Root, line.Split(' '));
}
