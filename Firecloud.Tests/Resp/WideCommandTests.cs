using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport.Management;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests the commands that may have more keys than a transaction.</summary>
[Trait("Category", "Extended")]
public sealed class WideCommandTests
{
    private const string Memory = "memory = 256 MiB";

    [Fact]
    public async Task Commands_accept_more_keys_than_other_commands_may_have_arguments()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(Memory, 1);
        await using var client = await cluster.ConnectAsync();
        var keys = Keys(33_000);

        Assert.Equal("+OK", await client.ExecuteAsync(["MSET", .. keys.SelectMany(key => new[] { key, key })]));
        Assert.Equal(":0", await client.ExecuteAsync(["MSETNX", "new", "1", .. Pairs(keys[..9000], "1")]));
        Assert.Equal(
            $"[{string.Join(", ", keys.Select(key => $"\"{key}\""))}, nil]",
            await client.ExecuteAsync(["MGET", .. keys, "new"])
        );
        Assert.Equal(":32999", await client.ExecuteAsync(["UNLINK", "new", .. keys[1..]]));
        Assert.Equal(":1", await client.ExecuteAsync(["EXISTS", .. keys]));
    }

    [Fact]
    public async Task MSET_and_DEL_are_never_partially_visible()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            Memory,
            "firecloud.request-timeout = 60 s",
            [1, 1, 1]
        );
        await using var writer = await cluster.ConnectAsync(1);
        await using var reader = await cluster.ConnectAsync(2);
        var keys = Keys(9000);

        var writing = writer.PipelineAsync(["MSET", .. Pairs(keys, "1")], ["DEL", .. keys]);
        while (!writing.IsCompleted)
            Assert.Matches("^:[03]$", await reader.ExecuteAsync("EXISTS", keys[0], keys[5000], keys[^1]));

        Assert.Equal(["+OK", ":9000"], await writing);
    }

    [Fact]
    public async Task Commands_are_refused_before_they_lock_a_key_when_they_exceed_a_limit()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(Memory, "firecloud.limits.transaction = 2 MiB", [1]);
        await using var client = await cluster.ConnectAsync();

        Assert.Matches(
            "^-ERR DEL was called with 131073 keys, but the limit is 131072\\.",
            await client.ExecuteAsync(["DEL", .. Keys(CommitRecord.MaxWideKeys + 1)])
        );
        Assert.Matches(
            "^-ERR MSET: .* the limit is 2097152 .firecloud.limits.transaction",
            await client.ExecuteAsync(["MSET", .. Pairs(Keys(9000), new string('v', 300))])
        );
        var responses = await client.PipelineAsync(["MULTI"], ["DEL", .. Keys(9000)], ["EXEC"]);
        Assert.Matches("^-ERR DEL .* the limit is 8192 inside MULTI or a script", responses[1]);
        Assert.Equal(0, cluster.Node(0).Counters.Keys);
    }

    [Fact]
    public async Task Only_reads_are_wide_while_a_member_has_an_older_protocol_version()
    {
        const int Older = CommitRecord.WideVersion - 1;
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            Memory,
            $"{VersionRange.TestOverridePath} = [{Older}, {Older}]",
            [1, 1, 1]
        );
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("SET", "k0", "v");

        Assert.Matches("^-ERR DEL: .* a member runs an older version", await client.ExecuteAsync(["DEL", .. Keys(9000)]));
        Assert.Equal(":1", await client.ExecuteAsync(["EXISTS", .. Keys(9000)]));
    }

    private static string[] Keys(int count) => [.. Enumerable.Range(0, count).Select(i => $"k{i}")];

    private static IEnumerable<string> Pairs(string[] keys, string value) => keys.SelectMany(key => new[] { key, value });
}
