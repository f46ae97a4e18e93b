// The entry point of scripts/sim.sh, which validates the arguments. Replays one seed, or runs many new seeds in parallel on all
// cores.
using System.Diagnostics;
using System.Globalization;

namespace Firecloud.Simulator.Simulation;

internal static class SimulationProgram
{
    private const int ReportsShown = 5;

    public static int Run(string[] args)
    {
        try
        {
            var trap = Text(args, "--trap") is { } name ? Trap.Named(name) : Trap.None;
            var worlds = Text(args, "--swarm") is { } swarm ? Swarm.Named(swarm) : null;
            if (Number(args, "--seed") is { } seed)
                return Replay(trap, worlds, seed, args.Contains("--log"));
            if (Number(args, "--measure") is { } most)
                return Measure(trap, most);
            var first = Number(args, "--first") ?? (ulong)Stopwatch.GetTimestamp() % 1_000_000_000_000;
            return Text(args, "--minutes") is { } minutes
                ? Search(
                    trap,
                    worlds,
                    first,
                    long.MaxValue,
                    TimeSpan.FromMinutes(double.Parse(minutes, CultureInfo.InvariantCulture))
                )
                : Search(trap, worlds, first, (long)(Number(args, "--runs") ?? 0), TimeSpan.MaxValue);
        }
        catch (ArgumentException e)
        {
            Console.Error.WriteLine(e.Message);
            return 2;
        }
    }

    private static int Replay(Trap trap, Swarm? worlds, ulong seed, bool logs)
    {
        var log = logs ? new List<string>() : null;
        var result = trap.Run(seed, worlds, log);
        foreach (var line in log ?? [])
            Console.WriteLine(line);
        Console.WriteLine(result.Report());
        Console.WriteLine($"{result.World.Events} events, trace {result.World.TraceHash:x16}");
        return result.IsOk ? 0 : 1;
    }

    private static int Search(Trap trap, Swarm? worlds, ulong first, long runs, TimeSpan time)
    {
        var watch = Stopwatch.StartNew();
        var (begun, failed, events, told) = (0L, 0L, 0L, TimeSpan.Zero);
        Console.WriteLine($"Running seeds starting at {first} on {Environment.ProcessorCount} cores.");
        Parallel.For(0, Environment.ProcessorCount, core =>
        {
            while (watch.Elapsed < time)
            {
                var number = Interlocked.Increment(ref begun) - 1;
                if (number >= runs)
                    break;
                var result = trap.Run(first + (ulong)number, worlds);
                Interlocked.Add(ref events, result.World.Events);
                if (!result.IsOk && Interlocked.Increment(ref failed) <= ReportsShown)
                    Console.WriteLine(result.Report());
                if (core != 0 || watch.Elapsed - told < TimeSpan.FromSeconds(10))
                    continue;
                told = watch.Elapsed;
                Tell(number + 1);
            }
        });
        Tell(Math.Min(begun, runs));
        return failed == 0 ? 0 : 1;

        void Tell(long done) =>
            Console.WriteLine(
                $"{done} runs, {done / watch.Elapsed.TotalSeconds:f0} per second, {events / Math.Max(1, done)} events each, {failed} failed"
            );
    }

    /// <summary>
    /// Prints, for each mutant, after how many seeds it is detected by a wrong client result and by a violated state invariant.
    /// </summary>
    private static int Measure(Trap only, ulong most)
    {
        var traps = only == Trap.None ? Trap.All : [only];
        foreach (var script in Scripts.ByName.Keys.Where(s => traps.Any(t => t.Name == Scripts.TrapOf(s))))
        {
            var states = Scripts.Play(script, Trap.Named(Scripts.TrapOf(script)).Make()).World.Invariants!;
            Console.WriteLine(
                $"script {script}: violated invariants: {Listed(Enum.GetValues<StateInvariant>().Where(i => !states.Holds(i)).ToList())}"
            );
        }
        Parallel.ForEach(traps, trap =>
        {
            var (told, states) = (new List<ulong>(), new List<string>());
            for (var seed = 0ul; seed < most && (told.Count < 5 || states.Count < 5); seed++)
            {
                var result = trap.RunFocused(seed);
                if (result.CallersSeeTrap && told.Count < 5)
                    told.Add(seed + 1);
                if (result.World.Invariants!.Broken is { } broken && states.Count < 5)
                    states.Add($"{seed + 1} {broken}");
            }
            Console.WriteLine($"{trap.Name}: detected by clients: {Listed(told)}; detected by invariants: {Listed(states)}");
        });
        return 0;
    }

    private static string Listed<T>(List<T> found) => found.Count == 0 ? "never" : string.Join(", ", found);

    private static string? Text(string[] args, string name) =>
        Array.IndexOf(args, name) is >= 0 and var i && i + 1 < args.Length ? args[i + 1] : null;

    private static ulong? Number(string[] args, string name) =>
        Text(args, name) is { } text ? ulong.Parse(text, CultureInfo.InvariantCulture) : null;
}
