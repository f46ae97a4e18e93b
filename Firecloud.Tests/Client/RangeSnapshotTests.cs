using System.Globalization;
using Firecloud.Client;
using Firecloud.Tests.Docs;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Reads ranges while other clients write into them.</summary>
public sealed class RangeSnapshotTests
{
    private const int Rows = 300;

    private static readonly KeyRange Index = KeyRange.Prefix("index/");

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
        await WhileWritingAsync(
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
        await WhileWritingAsync(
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
        await client.PutManyAsync(Enumerable.Range(0, Rows).Select(row => KeyValuePair.Create($"index/new/{row:d4}", "x")));
        await WhileWritingAsync(
            4,
            () => MoveAsync(client, Random.Shared.Next(Rows)),
            async () =>
            {
                await AssertExactAsync(client);
                var change = DisturbAsync(cluster, disturbance);
                do await AssertExactAsync(client);
                while (!change.IsCompleted);
                await change;
                await AssertExactAsync(client);
            }
        );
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

    private static async Task AssertExactAsync(FirecloudClient client)
    {
        for (var round = 0; round < 5; round++)
        {
            Assert.Equal(Enumerable.Range(0, Rows), GetRows(await client.SnapshotAsync(Index)));
            Assert.Equal(Rows, await client.CountAsync(Index));
            // The tombstones of moved rows count toward the work of a page, but are too few to end it.
            Assert.Equal(Enumerable.Range(0, Rows), GetRows((await client.GetPageAsync(Index, 5000)).Entries));
        }

        static IEnumerable<int> GetRows(IEnumerable<KeyValuePair<StoreKey, Entry>> entries) =>
            entries.Select(entry => int.Parse(entry.Key.Text[^4..], CultureInfo.InvariantCulture)).Order();
    }

    private static async Task MoveAsync(FirecloudClient client, int row)
    {
        try
        {
            await client.TransactAsync(async tx =>
            {
                var isNew = await tx.GetAsync($"index/new/{row:d4}") is not null;
                tx.Delete($"index/{(isNew ? "new" : "paid")}/{row:d4}");
                tx.Put($"index/{(isNew ? "paid" : "new")}/{row:d4}", "x");
            });
        }
        catch (FirecloudOutcomeUnknownException)
        {
            // Either outcome keeps the index exact.
        }
    }

    private static async Task WhileWritingAsync(int writers, Func<Task> write, Func<Task> read)
    {
        var reading = Task.Run(read);
        await Task.WhenAll(Enumerable.Range(0, writers).Select(_ => Task.Run(WriteAsync)).Append(reading));

        async Task WriteAsync()
        {
            while (!reading.IsCompleted)
                await write();
        }
    }

    private static Task<FirecloudClient> ConnectAsync(InProcessCluster cluster) =>
        FirecloudClient.ConnectAsync(
            [.. cluster.RunningNodes.Take(4).Select(cluster.GetEndpoint)],
            new FirecloudClientOptions { OperationTimeout = Polling.Timeout }
        );
}
