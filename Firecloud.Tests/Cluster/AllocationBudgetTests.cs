using Firecloud.Client;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Cluster;

/// <summary>Tests the total number of bytes that one put allocates on all nodes and in the client.</summary>
[Collection("Exclusive")]
public sealed class AllocationBudgetTests(ITestOutputHelper output)
{
    private const int Callers = 64;
    private const int Puts = 300;
    private const long BudgetBytes = 4096;

    [Fact]
    public async Task A_put_allocates_no_more_than_its_budget()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await FirecloudClient.ConnectAsync([.. Enumerable.Range(0, 4).Select(cluster.NameOf)]);
        // The warm-up fills the deduplication list of every record, so that the records have their maximum size.
        for (var i = 0; i < Firecloud.Protocol.Record.WritersKept; i++)
            await PutAsync(client);
        var least = long.MaxValue;
        for (var round = 0; round < 5; round++)
        {
            var before = GC.GetTotalAllocatedBytes();
            await PutAsync(client);
            least = Math.Min(least, (GC.GetTotalAllocatedBytes() - before) / (Callers * Puts));
        }
        output.WriteLine($"{least} bytes per put");
        Assert.InRange(least, 1, BudgetBytes);
    }

    private static Task PutAsync(FirecloudClient client) =>
        Task.WhenAll(
            Enumerable
                .Range(0, Callers)
                .Select(async caller =>
                {
                    var value = new byte[100];
                    for (var i = 0; i < Puts; i++)
                        Assert.True((await client.PutAsync($"key-{caller}-{i}", value)).IsDone);
                })
        );
}
