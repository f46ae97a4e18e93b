using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Cluster;

/// <summary>Tests the total number of bytes that one put allocates on all nodes and in the client.</summary>
[Collection("Exclusive")]
public sealed class AllocationBudgetTests(ITestOutputHelper output)
{
    private const int Callers = 64;
    private const int PutsPerCaller = 300;
    private const long BudgetBytes = 4096;

    [Fact, Trait("Category", "Extended")]
    public async Task Put_allocates_no_more_than_its_budget()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await FirecloudClient.ConnectAsync([.. Enumerable.Range(0, 4).Select(cluster.GetEndpoint)]);
        // Each record stores a bounded list of recent requests for deduplication. Fill these lists first, so that records do not
        // grow during the measurement.
        for (var i = 0; i < Firecloud.Protocol.Model.Record.MaxRecentRequests; i++)
            await PutAsync(client);
        var minBytesPerPut = long.MaxValue;
        for (var round = 0; round < 5; round++)
        {
            var before = GC.GetTotalAllocatedBytes();
            await PutAsync(client);
            minBytesPerPut = Math.Min(minBytesPerPut, (GC.GetTotalAllocatedBytes() - before) / (Callers * PutsPerCaller));
        }
        output.WriteLine($"{minBytesPerPut} bytes per put");
        Assert.InRange(minBytesPerPut, 1, BudgetBytes);
    }

    private static Task PutAsync(FirecloudClient client) =>
        Task.WhenAll(
            Enumerable
                .Range(0, Callers)
                .Select(async caller =>
                {
                    var value = new byte[100];
                    for (var i = 0; i < PutsPerCaller; i++)
                        await client.PutAsync($"key-{caller}-{i}", value);
                })
        );
}
