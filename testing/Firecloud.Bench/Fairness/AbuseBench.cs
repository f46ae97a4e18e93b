using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Fairness;

/// <summary>Measures how each <see cref="Attack"/> by one user affects the requests of another user, the victim.</summary>
internal static class AbuseBench
{
    public static readonly Suite Suite = new(
        "abuse",
        "Measure the latency of a second user without and with each attack.",
        new Plan(Rounds: 1, Seconds: 6, WarmSeconds: 0),
        _ => Attack.All.SelectMany(CreateRows)
    );

    private const string Unclear = "UNKNOWN or LOADING for the attacker";
    private const string Guesses = "effective guesses per second";
    private const string PeakMemory = "peak resident memory of a node, MiB";
    private const double MaxLatencyRatio = 10;
    private const double MaxResidentMiB = 1024; // Half of the container that has the nodes' heap limit.
    private const double MaxGuessesPerSecond = 20;
    private const int PreloadBatchSize = 200;

    private static readonly TimeSpan MaxSettleTime = TimeSpan.FromSeconds(2);
    private static readonly Contender Nodes = new("Firecloud", async _ =>
        await MultiUserCluster.StartAsync(PreloadAsync, FrameAttacks.Settings)
    );
    private static readonly Contender TlsNodes = new("Firecloud, TLS", async _ =>
        await MultiUserCluster.StartAsync(PreloadAsync, usesTls: true)
    );

    // Each attack has its own stage number, so that all its runs finish before the next attack starts.
    private static IEnumerable<Row> CreateRows(Attack attack, int stage)
    {
        var nodes = attack.UsesTls ? TlsNodes : Nodes;
        var metric = Metric.Create<MultiUserCluster>(attack.Name, nodes, (cluster, time) => MeasureAsync(cluster, attack, time));
        metric = metric with { Stage = stage };
        foreach (var probe in attack.Probes)
            yield return new Row(attack.Name, metric[Attacked(probe)], metric[Quiet(probe)]) { Max = MaxLatencyRatio };
        if (attack.GuessesPasswords)
            yield return new Row(attack.Name, metric[Guesses]) { Max = MaxGuessesPerSecond, AppliesToEveryRound = true };
        yield return new Row(attack.Name, metric[PeakMemory]) { Max = MaxResidentMiB, AppliesToEveryRound = true };
        yield return Row.Check(attack.Name, metric[Sample.Failures]);
        yield return Row.Check(attack.Name, metric[Unclear]);
        yield return Row.Check(attack.Name, metric[MultiUserCluster.Exits]);
    }

    private static string Attacked(Probe probe) => $"p99 of {probe.Name}, ms";

    private static string Quiet(Probe probe) => $"{probe.Name} without the attack";

    private static async Task<Sample> MeasureAsync(MultiUserCluster cluster, Attack attack, TimeSpan time)
    {
        // Log in as each user first, so that the node has cached the verified passwords, as it would have for active users.
        foreach (var user in User.All)
            await Readiness.WaitAsync("Firecloud", cluster.Servers, () => CanLogInAsync(cluster, user));
        Victim[] victims = [.. attack.Probes.Select((probe, index) => new Victim(cluster, probe, index))];
        await MeasureVictimsAsync(time / 12); // Open the connections and warm up.
        var without = await MeasureVictimsAsync(time / 2);

        foreach (var server in cluster.Servers)
            server.ResetPeakResidentBytes();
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

        Console.WriteLine($"{attack.Name}: attacker: {attacker.Outcomes}");
        var sample = new Sample
        {
            [Sample.Failures] = with.Concat(without).Sum(run => run.Failures.Total),
            [Unclear] = attacker.Outcomes[OutcomeCounts.Unknown] + attacker.Outcomes[OutcomeCounts.NoQuorum],
            [PeakMemory] = cluster.Servers.Max(server => server.IsRunning ? server.PeakResidentBytes >> 20 : 0),
            [MultiUserCluster.Exits] = await cluster.RestartExitedNodesAsync(),
        };
        if (attacker.RuledOutPasswords is { } ruledOut)
            sample[Guesses] = ruledOut / seconds;
        var hasSucceeded = sample[Sample.Failures] + sample[Unclear] > 0;
        foreach (var (probe, attacked, quiet) in attack.Probes.Zip(with, without))
        {
            sample.Add(Attacked(probe), attacked.P99);
            sample.Add(Quiet(probe), quiet.P99);
            hasSucceeded |= attacked.P99 > MaxLatencyRatio * quiet.P99;
            if (attacked.Failures.Total + quiet.Failures.Total > 0)
                Console.WriteLine($"  {probe.Name} failed: {attacked.Failures} (without the attack: {quiet.Failures})");
        }
        // Wait for leftover work from the attack, which would slow the next baseline run and make the next result look better.
        if (!await cluster.WaitUntilIdleAsync(MaxSettleTime) && hasSucceeded)
        {
            Console.WriteLine("  The nodes are still busy after the attack, so they are restarted.");
            await cluster.RestartAllAsync();
        }
        return sample;

        Task<(double P99, OutcomeCounts Failures)[]> MeasureVictimsAsync(TimeSpan duration) =>
            Task.WhenAll(victims.Select(victim => victim.MeasureAsync(duration)));
    }

    private static async Task<bool> CanLogInAsync(MultiUserCluster cluster, User user)
    {
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(10));
        await using var client = await cluster.LogInAsync(Attacker.Node, user, timeout.Token);
        return true;
    }

    private static async Task PreloadAsync(MultiUserCluster cluster)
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
