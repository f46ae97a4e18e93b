using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Peers;
using Firecloud.Bench.Report;
using Firecloud.TestSupport.Processes;
using static System.FormattableString;
using Command = System.CommandLine.Command;

namespace Firecloud.Bench.Fairness;

/// <summary>Measures the requests of a second user without and with each <see cref="Attack"/>.</summary>
internal static class AbuseBench
{
    private const double MaxLatencyRatio = 10;
    private const double MaxGuessesPerSecond = 20;
    private const int PreloadBatchSize = 200;

    private static readonly TimeSpan MaxSettleTime = TimeSpan.FromSeconds(2);

    public static Command Command()
    {
        var only = new Selection<Attack>(Attack.All, attack => attack.Name);
        var seconds = RunOptions.Seconds(6, "Duration of each attack, and twice that of the run without it", 0.5, 600);
        var command = new Command("abuse", "Measure the latency of a second user without and with each attack.")
        {
            only.Option,
            seconds,
        };
        command.SetAction(
            (parsed, _) =>
                SetupErrorHandler.RunAsync(() =>
                    RunAsync(only.GetSelected(parsed), TimeSpan.FromSeconds(parsed.GetValue(seconds)))
                )
        );
        return command;
    }

    private static async Task<int> RunAsync(Attack[] attacks, TimeSpan time)
    {
        await using var cluster = await SharedCluster.StartAsync();
        await PreloadAsync(cluster);
        var table = new Table("", "request", "p99 without, ms", "p99 with, ms", "ratio", "failures");
        var targets = new List<MeasuredTarget>();
        foreach (var attack in attacks)
        {
            var results = await MeasureAsync(cluster, attack, time, table);
            var exits = await cluster.RestartExitedNodesAsync();
            Console.WriteLine(exits == 0 ? "  all nodes are alive" : $"  nodes that exited: {exits}");
            targets.AddRange([.. results, new($"{attack.Name}: nodes that exited", exits, 0)]);
            // Work that outlives a successful attack would slow the next run without an attack, and so improve the next ratio.
            var hasMissed = results.Any(target => target.IsMet == false);
            if (attack != attacks[^1] && !await cluster.WaitUntilIdleAsync(MaxSettleTime) && hasMissed)
            {
                Console.WriteLine("  The nodes are still busy after the attack, so they are restarted.");
                await cluster.RestartAllAsync();
            }
        }
        MeasuredTarget[] missed = [.. targets.Where(target => target.IsMet == false)];
        Console.WriteLine($"\n{table.ToText()}");
        if (missed.Length > 0)
            Console.WriteLine(MeasuredTarget.ToTable(missed).ToText());
        Console.WriteLine(
            Invariant($"{targets.Count - missed.Length} of {targets.Count} targets met; attacks of {time.TotalSeconds:0.##} s; ")
                + ReportDirectory.Machine
        );
        return missed.Length > 0 ? 1 : 0;
    }

    private static async Task<List<MeasuredTarget>> MeasureAsync(SharedCluster cluster, Attack attack, TimeSpan time, Table table)
    {
        Console.WriteLine(attack.Name);
        // The node caches each password that it has verified, as it would have done for users who are at work.
        foreach (var user in User.All)
            await Readiness.WaitAsync("Firecloud", cluster.Servers, () => CanLogInAsync(cluster, user));
        Victim[] victims = [.. attack.Probes.Select((probe, index) => new Victim(cluster, probe, index))];
        await MeasureVictimsAsync(time / 12); // Open the connections and warm up.
        var without = await MeasureVictimsAsync(time / 2);

        using var stop = new CancellationTokenSource();
        var attacker = new Attacker(cluster, stop.Token);
        var attacking = attack.RunAsync(attacker);
        var clock = Stopwatch.StartNew();
        var with = await MeasureVictimsAsync(time);
        await stop.CancelAsync();
        var seconds = clock.Elapsed.TotalSeconds;
        await attacking;
        foreach (var victim in victims)
            await victim.DisposeAsync();

        double[] ratios = [.. with.Zip(without, (attacked, quiet) => attacked.P99 / quiet.P99)];
        foreach (var (i, probe) in attack.Probes.Index())
        {
            string[] cells = [Spread.Format(without[i].P99), Spread.Format(with[i].P99), Spread.Format(ratios[i])];
            var failures = $"{with[i].Failures}" + (without[i].Failures.Total > 0 ? $" (without: {without[i].Failures})" : "");
            table.Add([attack.Name, probe.Name, .. cells, failures]);
            Console.WriteLine($"  {probe.Name}: p99 {cells[0]} ms without, {cells[1]} ms with; failures: {failures}");
        }
        Console.WriteLine($"  attacker: {attacker.Outcomes}");
        var unclear = attacker.Outcomes[OutcomeCounts.Unknown] + attacker.Outcomes[OutcomeCounts.NoQuorum];
        List<MeasuredTarget> targets =
        [
            new($"{attack.Name}: highest p99 ratio", ratios.Max(), MaxLatencyRatio),
            new($"{attack.Name}: failures of the second user", with.Concat(without).Sum(run => run.Failures.Total), 0),
            new($"{attack.Name}: UNKNOWN or NOQUORUM for the attacker", unclear, 0),
        ];
        if (attacker.RuledOutPasswords is { } ruledOut)
        {
            var completed = attacker.Outcomes.Total / seconds;
            Console.WriteLine(Invariant($"  guesses per second: {completed:n0} completed, {ruledOut / seconds:n1} effective"));
            targets.Add(new($"{attack.Name}: effective guesses per second", ruledOut / seconds, MaxGuessesPerSecond));
        }
        return targets;

        Task<(double P99, OutcomeCounts Failures)[]> MeasureVictimsAsync(TimeSpan duration) =>
            Task.WhenAll(victims.Select(victim => victim.MeasureAsync(duration)));
    }

    private static async Task<bool> CanLogInAsync(SharedCluster cluster, User user)
    {
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(10));
        await using var client = await cluster.LogInAsync(Attacker.Node, user, timeout.Token);
        return true;
    }

    private static async Task PreloadAsync(SharedCluster cluster)
    {
        var loader = new Attacker(cluster, CancellationToken.None);
        await using var client = await loader.LogInAsync(User.Victim);
        var commands = Attack.Preload.Concat(Victim.Preload(Attack.All.Max(attack => attack.Probes.Length)));
        foreach (var batch in commands.Chunk(PreloadBatchSize))
            await loader.SendAsync(client, new Pipeline(batch), CancellationToken.None);
        if (loader.Outcomes[OutcomeCounts.Ok] < loader.Outcomes.Total)
            throw new SetupException($"Cannot preload the store. The outcomes were: {loader.Outcomes}.");
    }
}
