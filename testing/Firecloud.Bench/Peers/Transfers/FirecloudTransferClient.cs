using Firecloud.Client;
using static Firecloud.Bench.Peers.Transfers.ITransferClient;

namespace Firecloud.Bench.Peers.Transfers;

/// <summary>Runs each transfer as one call to <see cref="FirecloudClient.TransactAsync"/>.</summary>
internal sealed class FirecloudTransferClient(FirecloudClient client) : ITransferClient
{
    private readonly FirecloudClient _transfers = client.WithTimeout(ITransferClient.Timeout);

    public Task SetAsync(string account, long balance) => client.PutAsync(account, Format(balance));

    public async Task<long> GetAsync(string account) => Parse((await client.GetAsync(account))!.Value.Span);

    public async Task<string?> TransferAsync(string from, string to, long amount)
    {
        try
        {
            await _transfers.TransactAsync(async transaction =>
            {
                var entries = await Task.WhenAll(transaction.GetAsync(from), transaction.GetAsync(to));
                transaction.Put(from, Format(Parse(entries[0]!.Value.Span) - amount));
                transaction.Put(to, Format(Parse(entries[1]!.Value.Span) + amount));
            });
            return null;
        }
        catch (FirecloudException e)
        {
            return e.Message;
        }
    }
}
