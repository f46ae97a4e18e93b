// Contains the code samples of docs/guides/transactions.md. ClientTransactionTests runs them.
using System.Globalization;
using Firecloud.Client;

namespace Firecloud.Tests.Docs;

internal static class TransactionGuide
{
    public static async Task<bool> TransferAsync(IFirecloudClient client, string from, string to, long amount)
    {
        // Start of the code sample in transactions.md.
        var transferred = await client.TransactAsync(async tx =>
        {
            var balance = ParseBalance(await tx.GetAsync(from));
            if (balance < amount)
                return false;
            tx.Put(from, $"{balance - amount}");
            tx.Put(to, $"{ParseBalance(await tx.GetAsync(to)) + amount}");
            return true;
        });

        static long ParseBalance(Entry? entry) => long.Parse(entry?.Text ?? "0", CultureInfo.InvariantCulture);
        // End of the code sample in transactions.md.
        return transferred;
    }

    public static async Task<long> GetTotalAsync(IFirecloudClient client, StoreKey[] accounts)
    {
        // Start of the code sample in transactions.md.
        var entries = await client.SnapshotAsync(accounts);
        var total = entries.Sum(entry => long.Parse(entry?.Text ?? "0", CultureInfo.InvariantCulture));
        // End of the code sample in transactions.md.
        return total;
    }

    public static async Task<int> MoveAsync(IFirecloudClient client, int id, string newState)
    {
        // Start of the code sample in transactions.md.
        await client.TransactAsync(async tx =>
        {
            var state = (await tx.GetAsync($"order/{id}"))?.Text;
            if (state is not null)
                tx.Delete($"by-state/{state}/{id}");
            tx.Put($"by-state/{newState}/{id}", "");
            tx.Put($"order/{id}", newState);
        });
        var index = await client.SnapshotAsync(KeyRange.Prefix("by-state/")); // Has exactly one row for each order.
        // End of the code sample in transactions.md.
        return index.Count;
    }

    public static async Task<bool> TakeSeatAsync(IFirecloudClient client, string user)
    {
        // Start of the code sample in transactions.md.
        var hasSeat = await client.TransactAsync(async tx =>
        {
            if (await tx.CountAsync(KeyRange.Prefix("seat/")) >= 5)
                return false;
            tx.Put($"seat/{user}", "taken");
            return true;
        });
        // End of the code sample in transactions.md.
        return hasSeat;
    }

    public static async Task<bool> RenameAsync(IFirecloudClient client, string from, Entry entry, string to)
    {
        // Start of the code sample in transactions.md.
        var rename = new Txn()
            .If(TxnCondition.VersionEquals(from, entry.Version), TxnCondition.Absent(to))
            .Then(TxnOperation.Delete(from), TxnOperation.Put(to, entry.Value));
        var isRenamed = (await client.ExecuteAsync(rename)).Succeeded;
        // End of the code sample in transactions.md.
        return isRenamed;
    }

    public static async Task<bool> PublishAsync(IFirecloudClient client, IFirecloudLock lockHandle)
    {
        // Start of the code sample in transactions.md.
        var isHolder = TxnCondition.LockHeld("report", lockHandle.FencingToken);
        var result = await client.ExecuteAsync(new Txn().If(isHolder).Then(TxnOperation.Put("report/latest", "done")));
        // End of the code sample in transactions.md.
        return result.Succeeded;
    }
}
