using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Sends the largest transactions of many clients to node processes with the heap of a small container.</summary>
[Trait("Category", "Extended")]
public sealed class LargeTransactionLoadTests(ITestOutputHelper output)
{
    private const long ContainerBytes = 512 << 20;
    private const int ValueBytes = 1_000_000;
    private const int Clients = 16;
    private const int TransactionsPerClient = 2;
    private const string Settings = $$"""
        firecloud.advanced.storage.write-buffer = 0
        firecloud.security {
          secrets = ["{{TestSecrets.Members}}"]
          users = ["writer - write"]
          client-secrets = [{ name = writer, secret = "{{TestSecrets.Clients}}" }]
        }
        """;

    [Fact]
    public async Task Nodes_survive_the_largest_transactions_and_refuse_larger_ones()
    {
        var options = new ProcessClusterOptions
        {
            Votes = [1, 1, 1],
            OnDisk = true,
            Settings = Settings,
            ClientSecret = TestSecrets.Clients,
        };
        await using var cluster = ProcessCluster.Create(options);
        for (var node = 0; node < cluster.Count; node++)
            cluster.Start(node, heapLimit: ContainerBytes * 3 / 4);
        await cluster.UntilReadyAsync();
        var client = cluster.Client.WithTimeout(Polling.Timeout);
        var maxValues = (int)((await client.GetLimitsAsync()).MaxTransactionBytes / ValueBytes);
        var value = new byte[ValueBytes];

        await Task.WhenAll(Enumerable.Range(0, Clients).Select(CommitAsync));

        Assert.True(cluster.RunningNodes.Count() == cluster.Count, cluster.Logs);
        Assert.DoesNotContain("OutOfMemory", cluster.Logs, StringComparison.Ordinal);
        var peakBytes = cluster.RunningNodes.Max(node => cluster.Node(node).PeakAnonymousBytes);
        output.WriteLine($"A node had at most {peakBytes >> 20} MiB of anonymous memory.");
        Assert.InRange(peakBytes, 0, ContainerBytes);
        await client.ExecuteAsync(CreateTransaction(Clients, maxValues));
        var refusal = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            client.ExecuteAsync(CreateTransaction(Clients, values: 15))
        );
        Assert.Contains("firecloud.limits.transaction", refusal.Message, StringComparison.Ordinal);

        Txn CreateTransaction(int writer, int values) =>
            new Txn().Then([.. Enumerable.Range(0, values).Select(i => TxnOperation.Put($"{writer}:{i}", value))]);

        // The nodes are overloaded, so any transaction may be refused or time out.
        async Task CommitAsync(int writer)
        {
            var clientOptions = new FirecloudClientOptions { Secret = TestSecrets.Clients };
            await using var writerClient = await FirecloudClient.ConnectAsync(cluster.Addresses, clientOptions);
            for (var i = 0; i < TransactionsPerClient; i++)
                await writerClient.ExecuteAsync(CreateTransaction(writer, maxValues)).AsResult();
        }
    }
}
