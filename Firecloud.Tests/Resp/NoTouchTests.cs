using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class NoTouchTests
{
    [Fact]
    public async Task Reads_do_not_count_as_use_of_a_cache_entry_while_NoTouch_is_on()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "firecloud.storage.caches = [\"cache:*\"]", [1]);
        await using var client = await cluster.ConnectAsync();

        Assert.Equal("+OK", await client.ExecuteAsync("CLIENT", "NO-TOUCH", "ON"));
        Assert.Empty(await ReadAndGetUsedKeysAsync("cache:on"));

        Assert.Equal("+OK", await client.ExecuteAsync("CLIENT", "NO-TOUCH", "OFF"));
        Assert.Equal(4, (await ReadAndGetUsedKeysAsync("cache:off")).Length);

        await client.PipelineAsync(["CLIENT", "NO-TOUCH", "ON"], ["RESET"]);
        Assert.Equal(4, (await ReadAndGetUsedKeysAsync("cache:reset")).Length);

        async Task<string[]> ReadAndGetUsedKeysAsync(string prefix)
        {
            string[] keys = [$"{prefix}:1", $"{prefix}:2", $"{prefix}:3", $"{prefix}:4"];
            await client.ExecuteAsync("STRLEN", keys[0]);
            await client.ExecuteAsync("MGET", keys[1], keys[2]);
            await client.PipelineAsync(["MULTI"], ["TTL", keys[3]], ["TYPE", keys[0]], ["EXEC"]);
            return Array.FindAll(keys, key => cluster.Node(0).Recency!.GetLastUseMs(new Key(key)) > long.MinValue);
        }
    }
}
