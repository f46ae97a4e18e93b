using System.CommandLine;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;

namespace Firecloud.Bench.Peers.Transfers;

/// <summary>Compares two-key transactions on Firecloud and etcd, with low and with high contention.</summary>
internal static class TransfersBench
{
    private const int Clients = 64;
    private static readonly (int Accounts, double MinRatio)[] Cases = [(10_000, 2), (10, 1)];
    private static readonly Contender[] Contenders = [Contender.DiskLibrary, Contender.Etcd];

    public static Command Command()
    {
        var rounds = RunOptions.Rounds(5);
        var seconds = RunOptions.Seconds(2, "Duration of a round for each store and number of accounts");
        var warm = RunOptions.Warm(7, "Duration of the unmeasured warm-up for each store and number of accounts");
        var command = new Command("transfers", "Compare two-key transactions with etcd.") { rounds, seconds, warm };
        command.SetAction(
            (parsed, stop) =>
                SetupErrorHandler.RunAsync(() =>
                {
                    var time = TimeSpan.FromSeconds(parsed.GetValue(seconds));
                    return RunAsync(new Plan(parsed.GetValue(rounds), time, TimeSpan.FromSeconds(parsed.GetValue(warm))), stop);
                })
        );
        return command;
    }

    private static async Task<int> RunAsync(Plan plan, CancellationToken stop)
    {
        // The comparison needs both stores, so they are checked as one benchmark.
        _ = ExternalProgram.FilterRunnable<Contender[]>([Contenders], pair => pair.Select(c => c.RequiredProgram));
        await using var stores = new StoreManager();
        var series = new List<Series>();
        foreach (var contender in Contenders)
        {
            var clients = await ((ITransferStore)await stores.ActivateAsync(contender)).ConnectTransfersAsync(Clients);
            foreach (var (accounts, _) in Cases)
            {
                series.Add(new Series(contender, accounts, new TransferLoad(clients, accounts)));
                await series[^1].Load.CreateAccountsAsync();
                if (plan.WarmUp > TimeSpan.Zero)
                    PrintRound("warm-up", series[^1], await series[^1].Load.RunAsync(plan.WarmUp, plan.Rounds, stop));
            }
        }
        for (var round = 0; round < plan.Rounds; round++)
        {
            // The store that ran last goes first, which alternates the order.
            foreach (var each in series.OrderBy(s => (Array.IndexOf(Contenders, s.Contender) + round + 1) % Contenders.Length))
            {
                await stores.ActivateAsync(each.Contender);
                each.Rounds.Add(await each.Load.RunAsync(plan.Time, round, stop));
                PrintRound($"{round + 1}/{plan.Rounds}", each, each.Rounds[^1]);
            }
        }
        var results = new Dictionary<(Contender, int), TransferResult>();
        foreach (var each in series)
        {
            await stores.ActivateAsync(each.Contender);
            results.Add((each.Contender, each.Accounts), new TransferResult(each.Rounds, await each.Load.GetTotalErrorAsync()));
        }
        TransferComparison[] comparisons =
        [
            .. Cases.Select(c => new TransferComparison(
                c.Accounts,
                c.MinRatio,
                results[(Contender.DiskLibrary, c.Accounts)],
                results[(Contender.Etcd, c.Accounts)]
            )),
        ];
        MeasuredTarget[] targets = [.. comparisons.SelectMany(TransferReport.Targets)];
        Console.WriteLine(TransferReport.Measurements(comparisons).ToText());
        Console.WriteLine(MeasuredTarget.ToTable(targets).ToText());
        Console.WriteLine(FormattableString.Invariant($"{Clients} clients, {plan.Rounds} rounds; {ReportDirectory.Machine}"));
        return targets.Any(t => t.IsMet == false) ? 1 : 0;
    }

    private static void PrintRound(string label, Series series, TransferRound round) =>
        Console.Error.WriteLine(
            $"{label, -7} {series.Contender.Title, -18} {Spread.Format(series.Accounts), 6} accounts: "
                + $"{Spread.Format(round.Rate)} transfers/s"
                + (round.Errors is [var first, ..] ? $", {round.Errors.Count} failed, for example: {first}" : "")
        );

    private sealed record Series(Contender Contender, int Accounts, TransferLoad Load)
    {
        public List<TransferRound> Rounds { get; } = [];
    }
}
