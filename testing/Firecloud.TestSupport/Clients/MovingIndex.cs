using System.Globalization;
using Firecloud.Client;
using Xunit;

namespace Firecloud.TestSupport.Clients;

/// <summary>An index that transactions keep exact while they move its rows between two prefixes.</summary>
internal static class MovingIndex
{
    private const int Rows = 300;

    public static KeyRange Range { get; } = KeyRange.Prefix("index/");

    /// <summary>Asserts that each listing and each count has every row once, before, during and after a disturbance.</summary>
    public static async Task AssertExactDuringAsync(FirecloudClient client, Func<Task> disturb)
    {
        await client.PutManyAsync(Enumerable.Range(0, Rows).Select(row => KeyValuePair.Create($"index/new/{row:d4}", "x")));
        await WhileWritingAsync(
            4,
            () => MoveAsync(client, Random.Shared.Next(Rows)),
            async () =>
            {
                await AssertExactAsync(client);
                var change = disturb();
                do await AssertExactAsync(client);
                while (!change.IsCompleted);
                await change;
                await AssertExactAsync(client);
            }
        );
    }

    public static async Task WhileWritingAsync(int writers, Func<Task> write, Func<Task> read)
    {
        var reading = Task.Run(read);
        await Task.WhenAll(Enumerable.Range(0, writers).Select(_ => Task.Run(WriteAsync)).Append(reading));

        async Task WriteAsync()
        {
            while (!reading.IsCompleted)
                await write();
        }
    }

    private static async Task AssertExactAsync(FirecloudClient client)
    {
        for (var round = 0; round < 5; round++)
        {
            Assert.Equal(Enumerable.Range(0, Rows), GetRows(await client.SnapshotAsync(Range)));
            Assert.Equal(Rows, await client.CountAsync(Range));
            // The tombstones of moved rows count toward the work of a page, but are too few to end it.
            Assert.Equal(Enumerable.Range(0, Rows), GetRows((await client.GetPageAsync(Range, 5000)).Entries));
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
}
