using Firecloud.Client;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>
/// Tests that a user who overloads a node gets delays or refusals, but no unknown outcomes, and that other users are still
/// served.
/// </summary>
[Collection(nameof(RangeServers))]
public sealed class OverloadTests(RangeServerFixture fixture)
{
    private const int ValueBytes = 256 << 10;

    [Fact]
    public async Task Concurrent_large_puts_are_done_or_refused_while_another_user_writes()
    {
        await using var admin = await fixture.ResetAsync();
        await using var first = await FirecloudClient.ConnectAsync(
            $"{fixture.Cluster.GetEndpoint(0)},secret={TestSecrets.Members}"
        );
        await using var second = await FirecloudClient.ConnectAsync(
            $"{fixture.Cluster.GetEndpoint(1)},secret={TestSecrets.Members}"
        );
        var value = new byte[ValueBytes];
        var puts = Task.WhenAll(Enumerable.Range(0, 200).Select(i => PutAsync(i % 2 == 0 ? first : second, $"large:{i}")));
        await RepeatUntilAsync(puts, admin, "+OK", "SET", "small", "v");
        Assert.Contains(true, await puts);

        async Task<bool> PutAsync(FirecloudClient client, string key)
        {
            try
            {
                await client.PutAsync(key, value);
                return true;
            }
            catch (FirecloudRefusedException e) when (e.Reason == RefusalReason.Busy)
            {
                return false;
            }
        }
    }

    [Fact]
    public async Task Concurrent_transactions_that_together_exceed_the_gateway_take_turns()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            "",
            "firecloud.advanced.gateway.max-pending = 600",
            [1]
        );

        await Task.WhenAll(Enumerable.Range(0, 6).Select(WriteAsync));

        async Task WriteAsync(int id)
        {
            await using var client = await cluster.ConnectAsync();
            for (var round = 0; round < 3; round++)
                Assert.Equal(
                    "+OK",
                    await client.ExecuteAsync(["MSET", .. Enumerable.Range(0, 1000).Select(i => $"{id}:{round}:{i}")])
                );
        }
    }

    // Only 8 of these reads fit into the gateway.
    [Fact]
    public async Task Concurrent_reads_of_many_keys_that_together_exceed_the_gateway_take_turns()
    {
        const int Connections = 40;
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            "memory = 8 MiB",
            "firecloud.advanced.gateway { memory = 4 MiB, window = 64 KiB }",
            [1]
        );
        var clients = await Task.WhenAll(Enumerable.Range(0, Connections).Select(_ => cluster.ConnectAsync()));
        string[] command = ["MGET", .. Enumerable.Range(0, 1000).Select(i => $"k{i}")];

        var responses = await Task.WhenAll(clients.Select(client => client.ExecuteAsync(command)));

        Assert.All(responses, response => Assert.StartsWith("[nil, nil", response, StringComparison.Ordinal));
        foreach (var client in clients)
            await client.DisposeAsync();
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Pipelined_SETRANGE_commands_are_done_or_refused_while_another_user_writes()
    {
        await using var admin = await fixture.ResetAsync();
        await using var greedy = await fixture.ConnectAsync("app", node: 1);
        var writes = greedy.PipelineAsync([
            .. Enumerable.Range(0, 200).Select(i => new[] { "SETRANGE", $"u:a:{i}", $"{ValueBytes - 1}", "x" }),
        ]);
        await RepeatUntilAsync(writes, admin, "+OK", "SET", "small", "v");
        Assert.All(await writes, response => Assert.Matches($"^(:{ValueBytes}$|-BUSY)", response));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Concurrent_scans_are_done_or_refused_as_busy_while_another_user_scans()
    {
        await using var admin = await fixture.ResetAsync("k");
        var clients = new List<RespTestClient>();
        try
        {
            while (clients.Count < 150)
                clients.Add(await fixture.ConnectAsync("writer"));
            var scans = Task.WhenAll(clients.Select(client => client.ExecuteAsync("SCAN", "0")));
            do
            {
                Assert.StartsWith("[", await admin.ExecuteAsync("SCAN", "0"), StringComparison.Ordinal);
            } while (!scans.IsCompleted);
            Assert.All(await scans, response => Assert.Matches(@"^(\[|-BUSY)", response));
        }
        finally
        {
            foreach (var client in clients)
                await client.DisposeAsync();
        }
    }

    private static async Task RepeatUntilAsync(Task load, RespTestClient client, string expected, params string[] command)
    {
        do
        {
            Assert.Equal(expected, await client.ExecuteAsync(command));
        } while (!load.IsCompleted);
    }
}
