using Firecloud.Bench.Load;
using Firecloud.Bench.Report;

namespace Firecloud.Bench.Peers.Transfers;

/// <summary>The measured rounds of one store with one number of accounts.</summary>
/// <param name="Rounds">The rounds, in chronological order.</param>
/// <param name="TotalError">The final sum of all balances minus the initial sum.</param>
internal sealed record TransferResult(IReadOnlyList<TransferRound> Rounds, long TotalError)
{
    public int Failures => Rounds.Sum(round => round.Errors.Count);

    /// <summary>Gets the number of transfers of each client over all rounds.</summary>
    public int[] Counts => [.. Rounds[0].Counts.Select((_, client) => Rounds.Sum(round => round.Counts[client]))];
}

/// <summary>The results of both stores with one number of accounts, and the minimum ratio of their rates.</summary>
internal sealed record TransferComparison(int Accounts, double MinRatio, TransferResult Firecloud, TransferResult Etcd);

/// <summary>Turns the results of the transfer benchmark into a table and a list of targets.</summary>
internal static class TransferReport
{
    public static Table Measurements(IEnumerable<TransferComparison> comparisons)
    {
        var table = new Table("store", "accounts", "transfers/s", "p99 ms", "max ms", "failures", "fewest : mean", "total");
        foreach (var comparison in comparisons)
        {
            Add("Firecloud", comparison.Accounts, comparison.Firecloud);
            Add("etcd", comparison.Accounts, comparison.Etcd);
        }
        return table;

        void Add(string store, int accounts, TransferResult result)
        {
            double[] latencies = [.. result.Rounds.SelectMany(round => round.LatenciesMs).DefaultIfEmpty().Order()];
            var counts = result.Counts;
            table.Add(
                store,
                Spread.Format(accounts),
                Spread.FromValues(result.Rounds.Select(round => round.Rate)).DisplayText,
                Spread.Format(latencies[(int)Math.Ceiling(latencies.Length * 0.99) - 1]),
                Spread.Format(latencies[^1]),
                Spread.Format(result.Failures),
                Spread.Format(counts.Min() == 0 ? 0 : counts.Min() / counts.Average()),
                result.TotalError == 0 ? "correct" : $"WRONG by {Spread.Format(result.TotalError)}"
            );
        }
    }

    public static IEnumerable<MeasuredTarget> Targets(TransferComparison comparison)
    {
        var (name, firecloud, etcd) = ($"{Spread.Format(comparison.Accounts)} accounts", comparison.Firecloud, comparison.Etcd);
        // A round in which neither store committed a transfer has the ratio 0.
        var ratios = firecloud.Rounds.Zip(etcd.Rounds, (own, other) => own.Rate == 0 ? 0 : own.Rate / other.Rate);
        return
        [
            new($"{name}: transfers/s, Firecloud : etcd", Spread.FromValues(ratios).Median, comparison.MinRatio, false),
            new($"{name}: fewest transfers of a Firecloud client", firecloud.Counts.Min(), 1, IsUpperBound: false),
            new($"{name}: failed Firecloud transfers", firecloud.Failures, 0),
            new($"{name}: stores with a wrong total", new[] { firecloud, etcd }.Count(result => result.TotalError != 0), 0),
        ];
    }
}
