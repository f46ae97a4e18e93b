using System.Text.RegularExpressions;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

[Collection(nameof(ScriptServers))]
public sealed class ServerProbeTests(ScriptServerFixture fixture)
{
    [Fact]
    public async Task Wait_reports_only_the_copies_that_a_quorum_guarantees()
    {
        await using var client = await fixture.ConnectAsync();
        Assert.Equal([":0", ":1", ":1"], await client.PipelineAsync(["WAIT", "0", "0"], ["WAIT", "1", "0"], ["WAIT", "2", "0"]));
        Assert.Equal(1, new Votes([1, 1, 3]).GetMinQuorumSize());
        Assert.Equal(2, new Votes([2, 1, 1, 1]).GetMinQuorumSize());
    }

    [Fact]
    public async Task WaitAof_reports_no_synced_copy_for_a_store_in_memory()
    {
        await using var client = await fixture.ConnectAsync();
        Assert.Equal("[:0, :0]", await client.ExecuteAsync("WAITAOF", "0", "1", "0"));
        Assert.Matches("^-ERR WAITAOF cannot be used", await client.ExecuteAsync("WAITAOF", "1", "0", "0"));
    }

    [Theory]
    [InlineData("boss", "used_memory_peak_human:[0-9.]+M.*total_net_input_bytes:[1-9]")]
    [InlineData("app", "maxmemory_policy(?!.*total_net_input_bytes)")]
    public async Task Info_has_the_fields_of_monitors_and_hides_the_same_totals_in_a_script(string user, string totals)
    {
        await using var client = await fixture.ConnectAsync(user);
        var expected = $"run_id:[0-9a-f]{{40}}.*{totals}.*role:master";
        Assert.Matches(expected, await client.ExecuteAsync("INFO"));
        Assert.Matches(expected, await client.EvalAsync("return redis.call('INFO')"));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Used_memory_includes_the_writes_that_a_store_on_disk_has_not_flushed()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], "firecloud.resp.listen = \"127.0.0.1:0\"", onDisk: true);
        await cluster.StartRespServerAsync(0);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("MSET", "a", new string('v', 600_000), "b", new string('v', 600_000));

        await Polling.UntilAsync(async () => Regex.IsMatch(await client.ExecuteAsync("INFO", "memory"), @"used_memory:\d{7}"));
    }

    [Fact]
    public void Command_rate_covers_only_the_time_between_the_last_two_samples()
    {
        var counters = new RespCounters();
        counters.CountCommands(500);
        counters.Sample(uptimeMs: 1000, usedBytes: 0);
        counters.CountCommands(60);
        counters.Sample(uptimeMs: 3000, usedBytes: 0);
        Assert.Equal(30, counters.CommandsPerSecond);
    }
}
