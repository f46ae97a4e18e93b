using System.Diagnostics;

namespace Firecloud.Bench.Peers.Transfers;

/// <summary>The result of one round of transfers on one store.</summary>
/// <param name="Rate">The committed transfers per second.</param>
/// <param name="Counts">The number of transfers that each client committed in the measured interval.</param>
/// <param name="LatenciesMs">
/// The latencies, including those of failed transfers and of those that ended after the interval.
/// </param>
/// <param name="Errors">The error of each failed transfer.</param>
internal sealed record TransferRound(
    double Rate,
    IReadOnlyList<int> Counts,
    IReadOnlyList<double> LatenciesMs,
    IReadOnlyList<string> Errors
);

/// <summary>A set of accounts in one store, and the clients that transfer amounts between random pairs of them.</summary>
internal sealed class TransferLoad(IReadOnlyList<ITransferClient> clients, int accounts)
{
    private const long InitialBalance = 1000;
    private const int MaxAmount = 100;

    // The start of a round is not measured, because all clients begin at once and the store may just have been resumed.
    private static readonly TimeSpan RampUp = TimeSpan.FromMilliseconds(300);

    private readonly string[] _keys = [.. Enumerable.Range(0, accounts).Select(i => $"bank-{accounts}/{i}")];

    public Task CreateAccountsAsync() => ForEachAccountAsync((client, key) => client.SetAsync(key, InitialBalance));

    /// <summary>Returns the sum of all balances minus the initial sum. No round may be running.</summary>
    public async Task<long> GetTotalErrorAsync()
    {
        var total = 0L;
        await ForEachAccountAsync(async (client, key) => Interlocked.Add(ref total, await client.GetAsync(key)));
        return total - accounts * InitialBalance;
    }

    /// <summary>Runs one round, in which each client has one transfer in flight.</summary>
    public async Task<TransferRound> RunAsync(TimeSpan time, int seed, CancellationToken stop)
    {
        var clock = Stopwatch.StartNew();
        var results = await Task.WhenAll(clients.Select((client, i) => RunClientAsync(client, seed * clients.Count + i)));
        return new TransferRound(
            results.Sum(r => r.Count) / time.TotalSeconds,
            [.. results.Select(r => r.Count)],
            [.. results.SelectMany(r => r.Latencies)],
            [.. results.SelectMany(r => r.Errors)]
        );

        async Task<(int Count, List<double> Latencies, List<string> Errors)> RunClientAsync(ITransferClient client, int own)
        {
            var (random, count, latencies, errors) = (new Random(own), 0, new List<double>(), new List<string>());
            while (clock.Elapsed is var start && start < RampUp + time)
            {
                stop.ThrowIfCancellationRequested();
                var from = random.Next(accounts);
                var to = (from + random.Next(1, accounts)) % accounts;
                var error = await client.TransferAsync(_keys[from], _keys[to], random.Next(1, MaxAmount + 1));
                var end = clock.Elapsed;
                if (end >= RampUp)
                    latencies.Add((end - start).TotalMilliseconds);
                if (error is not null)
                    errors.Add(error);
                else if (end >= RampUp && end < RampUp + time)
                    count++;
            }
            return (count, latencies, errors);
        }
    }

    private Task ForEachAccountAsync(Func<ITransferClient, string, Task> action) =>
        Task.WhenAll(
            clients.Select(
                async (client, first) =>
                {
                    for (var i = first; i < accounts; i += clients.Count)
                        await action(client, _keys[i]);
                }
            )
        );
}
