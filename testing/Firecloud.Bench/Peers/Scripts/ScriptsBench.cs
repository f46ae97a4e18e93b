using System.CommandLine;
using Firecloud.Bench.Fairness;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;
using Firecloud.TestSupport.Clients;

namespace Firecloud.Bench.Peers.Scripts;

/// <summary>
/// Measures the cost of atomicity and program order for Redis clients, as ratios of rates on four nodes on disk.
/// </summary>
internal static class ScriptsBench
{
    public static Command Command()
    {
        var rounds = RunOptions.Rounds(5);
        var seconds = RunOptions.Seconds(2);
        var warm = RunOptions.Warm(20, "Minimum duration of the unmeasured warm-up of each cluster");
        var rows = new Selection<string>([.. new CommandRatios().All.Select(ratio => ratio.Row).Distinct()], row => row);
        var command = new Command("scripts", "Measure scripts on hot keys, pipelined transactions and the cost of program order.")
        {
            rows.Option,
            rounds,
            seconds,
            warm,
        };
        command.SetAction(
            (parsed, stop) =>
                SetupErrorHandler.RunAsync(() =>
                {
                    var time = TimeSpan.FromSeconds(parsed.GetValue(seconds));
                    var plan = new Plan(parsed.GetValue(rounds), time, TimeSpan.FromSeconds(parsed.GetValue(warm)));
                    return RunAsync(plan, rows.GetSelected(parsed), stop);
                })
        );
        return command;
    }

    private static async Task<int> RunAsync(Plan plan, string[] rows, CancellationToken stop)
    {
        var hasBaseline = !string.IsNullOrEmpty(Environment.GetEnvironmentVariable(FirecloudNodes.BaselineHostVariable));
        var table = new Table("ratio", "measured, per second", "reference, per second", "ratio of each round");
        var (targets, failed, counterError) = (new List<MeasuredTarget>(), 0L, 0L);
        // The comparison with the baseline gets its own nodes, so that both builds have the same data and the same JIT profile.
        foreach (var group in rows.GroupBy(row => row == CommandRatios.BeforeRow).TakeWhile(_ => !stop.IsCancellationRequested))
        {
            var definitions = new CommandRatios();
            CommandRatio[] ratios = [.. definitions.All.Where(ratio => group.Contains(ratio.Row))];
            if (group.Key && !hasBaseline)
            {
                await Console.Error.WriteLineAsync("The row 'before' needs a baseline: scripts/bench.sh scripts COMMIT");
                targets.AddRange(ratios.Select(ratio => new MeasuredTarget(ratio.Title, null, ratio.Min, IsUpperBound: false)));
                continue;
            }
            await using var stores = new StoreManager
            {
                FirecloudSettings = group.Contains(CommandRatios.OrderRow) ? CommandRatios.FormatUsers() : "",
            };
            var metrics = ratios.SelectMany(ratio => new[] { ratio.Reference, ratio.Measured });
            var rates = await new MetricRunner(stores) { WarmUp = plan.WarmUp }.RunAsync(metrics, plan.Rounds, plan.Time, stop);
            foreach (var ratio in ratios.Where(ratio => rates[ratio.Measured].Count > 0))
                targets.Add(Report(ratio, rates[ratio.Measured], rates[ratio.Reference], table));
            failed += definitions.Loads.Sum(load => load.Failed);
            counterError += await GetCounterErrorAsync(stores, definitions.Loads);
        }
        targets.Add(new("failed requests", failed, 0));
        targets.Add(new("difference between counters and increments", counterError, 0));
        Console.WriteLine(table.ToText());
        Console.WriteLine(MeasuredTarget.ToTable(targets).ToText());
        Console.WriteLine(
            FormattableString.Invariant($"{plan.Rounds} rounds of {plan.Time.TotalSeconds} s, on disk; {ReportDirectory.Machine}")
        );
        return targets.Exists(target => target.IsMet == false) ? 1 : 0;
    }

    // The machine's speed varies from minute to minute, so the rates are compared within each round.
    private static MeasuredTarget Report(CommandRatio ratio, List<double> measured, List<double> reference, Table table)
    {
        var spread = Spread.FromValues(measured.Zip(reference, (x, y) => y == 0 ? 0 : x / y));
        table.Add(
            ratio.Title,
            Spread.FromValues(measured).DisplayText,
            Spread.FromValues(reference).DisplayText,
            spread.DisplayText
        );
        return new MeasuredTarget(ratio.Title, spread.Median, ratio.Min, IsUpperBound: false);
    }

    private static async Task<long> GetCounterErrorAsync(StoreManager stores, IEnumerable<RequestLoad> loads)
    {
        var port = ((IRespStore)await stores.ActivateAsync(Contender.DiskResp)).Ports[0];
        var error = 0L;
        foreach (var counter in loads.SelectMany(load => load.Counters, (load, key) => (key, load.Done)).GroupBy(c => c.key))
        {
            var stored = await RespClient.ExecuteOnceAsync(port, "GET", counter.Key);
            error += Math.Abs((stored.IsNull ? 0 : stored.Number) - counter.Sum(c => c.Done));
        }
        return error;
    }
}
