using Firecloud.Client;
using Firecloud.Lab.Clients;
using static Firecloud.Lab.Bank.BankChecker;

namespace Firecloud.Lab.Bank;

/// <summary>Transfers with <c>TransactAsync</c> and reads snapshots of keys and of ranges. The caller owns the client.</summary>
internal sealed class LibraryBankClient(IFirecloudClient client) : IBankClient
{
    private int _reads;

    public string Protocol => Library;

    public Task<LabResult> TransferAsync(Transfer transfer) =>
        LabResult.OfAsync(() =>
            client.TransactAsync(transaction =>
                Task.WhenAll(
                    AddAsync(transaction, transfer.From, -transfer.Amount),
                    AddAsync(transaction, transfer.To, transfer.Amount),
                    AddAsync(transaction, transfer.Counter, 1)
                )
            )
        );

    public Task<LabResult> ReadAsync(IReadOnlyList<string> keys, Action<IReadOnlyList<string?>> onRead) =>
        LabResult.OfAsync(async () =>
            onRead(
                ++_reads % 2 == 0
                    ? await ReadRangeAsync(keys)
                    : [.. (await client.SnapshotAsync(keys.Select(key => (StoreKey)key))).Select(e => e?.Text)]
            )
        );

    /// <summary>Writes the current value of each key again in one transaction, which fails if a key remains locked.</summary>
    public Task<LabResult> RewriteAsync(IReadOnlyList<string> keys) =>
        LabResult.OfAsync(() =>
            client.TransactAsync(transaction => Task.WhenAll(keys.Select(key => AddAsync(transaction, key, 0))))
        );

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private async Task<string?[]> ReadRangeAsync(IReadOnlyList<string> keys)
    {
        var range = KeyRange.Between(keys.Min(StringComparer.Ordinal)!, keys.Max(StringComparer.Ordinal) + "\0");
        var values = (await client.SnapshotAsync(range)).ToDictionary(row => row.Key.Text, row => row.Value.Text);
        return [.. keys.Select(values.GetValueOrDefault)];
    }

    private static async Task AddAsync(ITransaction transaction, string key, long amount) =>
        transaction.Put(key, Format(Parse((await transaction.GetAsync(key))?.Text) + amount));
}
