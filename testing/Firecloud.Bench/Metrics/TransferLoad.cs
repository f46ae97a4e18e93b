using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;

namespace Firecloud.Bench.Metrics;

/// <summary>A set of accounts in one store, and the clients that transfer amounts between random pairs of them.</summary>
internal sealed class TransferLoad(IReadOnlyList<ITransferClient> clients, int accounts)
{
    public const string Fewest = "transfers of the slowest client";
    public const string TotalError = "error in the sum of all balances";

    private const int Clients = 64;
    private const long InitialBalance = 1000;
    private const int MaxAmount = 100;

    private readonly string[] _keys = [.. Enumerable.Range(0, accounts).Select(i => $"bank-{accounts}/{i}")];

    /// <summary>
    /// Returns the report rows for the transfer benchmark: the throughput ratio between two stores, and checks that detect
    /// starved clients and lost updates.
    /// </summary>
    public static Row[] Compare(Contender firecloud, Contender other, int accounts, double? minRatio = null)
    {
        var (measured, reference) = (CreateMetric(firecloud, accounts), CreateMetric(other, accounts));
        return
        [
            Row.Ratio("transfers", measured, reference, min: minRatio),
            new("transfers", measured[Fewest]) { Min = 1 },
            Row.Check("transfers", measured[Sample.Failures]),
            Row.Check("transfers", measured[TotalError]),
            Row.Check("transfers", reference[TotalError]),
        ];
    }

    private static Metric CreateMetric(Contender contender, int accounts)
    {
        var title = $"transfer between {Spread.Format(accounts)} accounts, {Clients} clients";
        var metric = new Metric(title, contender, async (store, time) => await (await ConnectAsync(store)).RunAsync(time));
        return metric with { PrepareAsync = async store => await (await ConnectAsync(store)).CreateAccountsAsync() };

        async Task<TransferLoad> ConnectAsync(object store) =>
            new(await ((ITransferStore)store).ConnectTransfersAsync(Clients), accounts);
    }

    private Task CreateAccountsAsync() => ForEachAccountAsync((client, key) => client.SetAsync(key, InitialBalance));

    // Each client has one transfer in flight. The ramp-up period is not measured, because all clients start in one burst.
    private async Task<Sample> RunAsync(TimeSpan time)
    {
        var (clock, rampUp, failures, total) = (Stopwatch.StartNew(), time / 4, 0, 0L);
        var counts = await Task.WhenAll(clients.Select(RunClientAsync));
        await ForEachAccountAsync(async (client, key) => Interlocked.Add(ref total, await client.GetAsync(key)));
        return new Sample
        {
            [Sample.PerSecond] = counts.Sum() / time.TotalSeconds,
            [Sample.Failures] = failures,
            [Fewest] = counts.Min(),
            [TotalError] = Math.Abs(total - accounts * InitialBalance),
        };

        async Task<int> RunClientAsync(ITransferClient client)
        {
            var count = 0;
            while (clock.Elapsed < rampUp + time)
            {
                var from = Random.Shared.Next(accounts);
                var to = (from + Random.Shared.Next(1, accounts)) % accounts;
                var error = await client.TransferAsync(_keys[from], _keys[to], Random.Shared.Next(1, MaxAmount + 1));
                if (error is null && clock.Elapsed >= rampUp && clock.Elapsed < rampUp + time)
                    count++;
                if (error is not null && Interlocked.Increment(ref failures) == 1)
                    await Console.Error.WriteLineAsync($"A transfer failed: {error}");
            }
            return count;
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
