// The simulator program that scripts/sim.sh runs after validating the arguments. The program replays one seed, or runs many new
// seeds in parallel on all cores.
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Simulator.Engine;
using Firecloud.Simulator.Mutation;
using Firecloud.Simulator.Options;
using Firecloud.Simulator.Schedules;

namespace Firecloud.Simulator;

internal static class SimulationProgram
{
    private const int MaxReports = 5;

    private static readonly TimeSpan ProgressInterval = TimeSpan.FromSeconds(10);

    public static int Run(string[] args)
    {
        try
        {
            var mutant = GetOption(args, "--mutant") is { } name ? Mutant.GetByName(name) : Mutant.None;
            var runsManyMutants = args is ["--update"] or ["--measure", _] || args.Contains("--commit-log");
            if ((mutant.IsPatched || runsManyMutants) && !PatchedProtocol.IsCurrent)
                return (int)PatchedProtocol.Invoke(Run, [args])!;
            if (args is ["--update"])
                return Update();
            if (GetNumberOption(args, "--traces") is { } seeds)
                return PrintTraces(seeds);
            var swarm = GetOption(args, "--swarm") is { } swarmName ? Swarms.GetByName(swarmName) : null;
            if (GetNumberOption(args, "--seed") is { } seed)
                return Replay(mutant, swarm, seed, args.Contains("--log"));
            if (GetNumberOption(args, "--measure") is { } maxSeeds)
                return Measure(SelectMutants(mutant, args), swarm, maxSeeds);
            if (GetNumberOption(args, "--scale") is { } cells)
                return ScaleRun.Print((int)Math.Min(cells, int.MaxValue));
            var first = GetNumberOption(args, "--first") ?? (ulong)Stopwatch.GetTimestamp() % 1_000_000_000_000;
            return GetOption(args, "--minutes") is { } minutes
                ? Search(
                    mutant,
                    swarm,
                    first,
                    long.MaxValue,
                    TimeSpan.FromMinutes(double.Parse(minutes, CultureInfo.InvariantCulture))
                )
                : Search(mutant, swarm, first, (long)(GetNumberOption(args, "--runs") ?? 0), TimeSpan.MaxValue);
        }
        catch (ArgumentException e)
        {
            Console.Error.WriteLine(e.Message);
            return 2;
        }
    }

    /// <summary>
    /// Runs the first seeds of each simulation profile, and returns a one-line fingerprint of each run's events.
    /// </summary>
    public static IEnumerable<string> GetTraces(IEnumerable<Swarm> swarms, ulong seeds)
    {
        foreach (var swarm in swarms)
        {
            for (var seed = 0ul; seed < seeds; seed++)
            {
                var result = new Simulation(seed, swarm).Run();
                yield return $"{swarm.Name} {seed} {result.Simulation.TraceHash:x16} {result.Failure}";
            }
        }
    }

    private static int PrintTraces(ulong seeds)
    {
        foreach (var line in GetTraces(Swarms.All, seeds))
            Console.WriteLine(line);
        return 0;
    }

    private static int Update()
    {
        File.WriteAllText(ReferenceDocument.FilePath, ReferenceDocument.Generate());
        return MutantSeeds.Update() ? 0 : 1;
    }

    private static int Replay(Mutant mutant, Swarm? swarm, ulong seed, bool logEvents)
    {
        var log = logEvents ? new List<string>() : null;
        var result = mutant.Run(seed, swarm, log);
        foreach (var line in log ?? [])
            Console.WriteLine(line);
        Console.WriteLine(result.Report());
        Console.WriteLine($"{result.Simulation.EventCount} events, trace {result.Simulation.TraceHash:x16}");
        return result.IsOk ? 0 : 1;
    }

    private static int Search(Mutant mutant, Swarm? swarm, ulong first, long runs, TimeSpan time)
    {
        var stopwatch = Stopwatch.StartNew();
        var (started, finished, failed, events) = (0L, 0L, 0L, 0L);
        var withHeartbeats = 0L;
        var startTimes = new ConcurrentDictionary<ulong, TimeSpan>();
        var (coverage, moves, traces) = (new TransactionCoverage(), 0L, 0ul);
        Console.WriteLine($"Running seeds starting at {first} on {Environment.ProcessorCount} cores.");
        var search = Task.Run(() => Parallel.For(0, Environment.ProcessorCount, _ => RunSeeds()));
        while (!search.Wait(ProgressInterval))
            ReportProgress();
        ReportProgress();
        if (coverage.Counts.Count > 0)
            Console.WriteLine($"Transactions: {coverage}");
        if (moves > 0)
            Console.WriteLine($"Moves of shards: {moves}");
        Console.WriteLine($"Runs with heartbeats: {withHeartbeats}");
        Console.WriteLine($"Sum of traces: {traces:x16}");
        return failed == 0 ? 0 : 1;

        void RunSeeds()
        {
            while (stopwatch.Elapsed < time)
            {
                var number = Interlocked.Increment(ref started) - 1;
                if (number >= runs)
                    break;
                var seed = first + (ulong)number;
                startTimes[seed] = stopwatch.Elapsed;
                var result = mutant.Run(seed, swarm);
                startTimes.TryRemove(seed, out _);
                Interlocked.Increment(ref finished);
                Interlocked.Add(ref events, result.Simulation.EventCount);
                Interlocked.Add(ref traces, result.Simulation.TraceHash);
                if (result.Simulation.Options.ExchangesHeartbeats)
                    Interlocked.Increment(ref withHeartbeats);
                coverage.Add(result.Simulation);
                Interlocked.Add(ref moves, result.Simulation.Cells?.Invariants.MoveCount ?? 0);
                if (!result.IsOk && Interlocked.Increment(ref failed) <= MaxReports)
                    Console.WriteLine(result.Report());
            }
        }

        void ReportProgress()
        {
            Console.WriteLine(
                $"{finished} runs, {finished / stopwatch.Elapsed.TotalSeconds:f0} per second, {events / Math.Max(1, finished)} events each, {failed} failed, {Environment.CpuUsage.TotalTime.TotalMilliseconds / Math.Max(1, finished):f2} ms of CPU time each"
            );
            foreach (var (seed, startTime) in startTimes)
            {
                var duration = stopwatch.Elapsed - startTime;
                if (duration > ProgressInterval)
                    Console.WriteLine($"Seed {seed} has been running for {duration.TotalSeconds:f0} s.");
            }
        }
    }

    private static IReadOnlyList<Mutant> SelectMutants(Mutant named, string[] args) =>
        named != Mutant.None ? [named]
        : args.Contains("--commit-log") ? [.. CommitLogMutants.All, .. CellLogMutants.All]
        : Mutant.All;

    /// <summary>
    /// Prints how many seeds are needed to detect each mutant, separately for wrong client results and for violated state
    /// invariants. If there are several mutants, each search ends at its first detection.
    /// </summary>
    private static int Measure(IReadOnlyList<Mutant> mutants, Swarm? swarm, ulong maxSeeds)
    {
        foreach (var script in Scripts.ByName.Keys.Where(s => mutants.Any(t => t.Name == Scripts.GetMutantName(s))))
        {
            var states = Mutant.GetByName(Scripts.GetMutantName(script)).RunScript(script).Simulation.Invariants!;
            Console.WriteLine(
                $"script {script}: violated invariants: {FormatList(Enum.GetValues<StateInvariant>().Where(i => !states.Holds(i)).ToList())}"
            );
        }
        var options = new ParallelOptions { MaxDegreeOfParallelism = Environment.ProcessorCount };
        Parallel.ForEach(Partitioner.Create(mutants, EnumerablePartitionerOptions.NoBuffering), options, mutant =>
        {
            var (clientDetections, states) = (new List<ulong>(), new List<string>());
            for (var seed = 0ul; seed < maxSeeds && (clientDetections.Count < 5 || states.Count < 5); seed++)
            {
                var result = mutant.Run(seed, swarm ?? mutant.PreferredSwarm);
                if (result.ClientsDetectMutant && clientDetections.Count < 5)
                    clientDetections.Add(seed + 1);
                if (
                    (result.Simulation.Invariants?.FirstViolated?.ToString() ?? result.Simulation.Cells?.Invariants.FirstViolated)
                        is { } violated
                    && states.Count < 5
                )
                    states.Add($"{seed + 1} {violated}");
                if (mutants.Count > 1 && result.DetectsMutant)
                    break;
            }
            Console.WriteLine(
                $"{mutant.Name}: detected by clients: {FormatList(clientDetections)}; detected by invariants: {FormatList(states)}"
            );
        });
        return 0;
    }

    private static string FormatList<T>(List<T> found) => found.Count == 0 ? "never" : string.Join(", ", found);

    private static string? GetOption(string[] args, string name) =>
        Array.IndexOf(args, name) is >= 0 and var i && i + 1 < args.Length ? args[i + 1] : null;

    private static ulong? GetNumberOption(string[] args, string name) =>
        GetOption(args, name) is { } text ? ulong.Parse(text, CultureInfo.InvariantCulture) : null;
}
