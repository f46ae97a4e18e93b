using Firecloud.Client;
using Firecloud.Tests.Docs;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Reads ranges while other clients write into them.</summary>
public sealed class RangeSnapshotTests
{
    private static readonly KeyRange Index = MovingIndex.Range;

    public enum Disturbance
    {
        None,
        SecondCell,
        KilledOwner,
        Horseshoe,
    }

    [Theory, Trait("Category", "Extended")]
    [InlineData(Disturbance.None), InlineData(Disturbance.SecondCell)]
    [InlineData(Disturbance.KilledOwner), InlineData(Disturbance.Horseshoe)]
    public Task Listings_and_quotas_are_exact_while_transactions_move_rows(Disturbance disturbance) => RunAsync(disturbance);

    [Fact, Trait("Category", "Extended")]
    public async Task Snapshot_of_100000_keys_completes_while_64_clients_write_into_it()
    {
        const int Keys = 100_000;
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await ConnectAsync(cluster);
        await client.PutManyAsync(Enumerable.Range(0, Keys).Select(key => KeyValuePair.Create($"index/{key}", "old")));
        await MovingIndex.WhileWritingAsync(
            64,
            () => client.PutAsync($"index/{Random.Shared.Next(Keys)}", "new"),
            async () =>
            {
                Assert.Equal(Keys, (await client.SnapshotAsync(Index)).Count);
                Assert.Equal(Keys, await client.CountAsync(Index));
            }
        );
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Range_above_the_limit_is_refused_as_a_snapshot_but_can_be_scanned()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = await ConnectAsync(cluster);
        for (var key = 0; key < 40; key++)
            await client.PutAsync($"index/{key}", new byte[1 << 20]);
        var refusal = await Assert.ThrowsAsync<FirecloudRefusedException>(() => client.SnapshotAsync(Index));
        Assert.Contains("limit of a snapshot", refusal.Message, StringComparison.Ordinal);
        Assert.Equal(40, await client.EntriesAsync(Index).CountAsync());
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Deletion_of_a_range_commits_while_other_clients_keep_inserting()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await ConnectAsync(cluster);
        var inserted = 0;
        var deleted = 0L;
        await MovingIndex.WhileWritingAsync(
            2,
            () => client.PutAsync($"index/{Interlocked.Increment(ref inserted)}", "x"),
            async () =>
            {
                for (var round = 0; round < 5; round++)
                {
                    deleted += await client.TransactAsync(tx => tx.DeleteRangeAsync(Index));
                    deleted += (await client.ExecuteAsync(new Txn().Then(TxnOperation.DeleteRange(Index)))).Ranges[0].Count;
                }
            }
        );
        Assert.Equal(inserted, deleted + await client.CountAsync(Index));
    }

    private static async Task RunAsync(Disturbance disturbance)
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: TestCells.FastMoves, spares: 4);
        if (disturbance == Disturbance.SecondCell)
            await cluster.AddCellAsync(1);
        await using var client = await ConnectAsync(cluster);
        await MovingIndex.AssertExactDuringAsync(client, () => DisturbAsync(cluster, disturbance));
        var seats = await Task.WhenAll(Enumerable.Range(0, 12).Select(user => TransactionGuide.TakeSeatAsync(client, $"{user}")));
        Assert.Equal(5, seats.Count(hasSeat => hasSeat));
        Assert.Equal(5, await client.CountAsync("seat/"));
        Assert.Equal(1, await TransactionGuide.MoveAsync(client, 7, "new"));
        Assert.Equal(1, await TransactionGuide.MoveAsync(client, 7, "paid"));
    }

    private static async Task DisturbAsync(InProcessCluster cluster, Disturbance disturbance)
    {
        if (disturbance == Disturbance.SecondCell)
            await cluster.BalanceAsync();
        else if (disturbance == Disturbance.KilledOwner)
            await cluster.CrashAsync(0);
        else if (disturbance == Disturbance.Horseshoe)
        {
            await cluster.PartitionAsync([0], [2, 3]);
            await cluster.PartitionAsync([1], [3]);
        }
    }

    private static Task<FirecloudClient> ConnectAsync(InProcessCluster cluster) =>
        FirecloudClient.ConnectAsync(
            [.. cluster.RunningNodes.Take(4).Select(cluster.GetEndpoint)],
            new FirecloudClientOptions { OperationTimeout = Polling.Timeout }
        );
}
