using System.Globalization;
using Firecloud.Bench.Load;

namespace Firecloud.Bench.Peers;

/// <summary>A load that some contenders are put under.</summary>
internal sealed record Event(Workload Workload, Contender[] Contenders);

/// <summary>How long contenders are measured.</summary>
/// <param name="Rounds">How often; medians are returned.</param>
/// <param name="Time">Of one run.</param>
/// <param name="Warm">Of the load after a start that counts for nothing.</param>
internal sealed record Plan(int Rounds, TimeSpan Time, TimeSpan Warm)
{
    public Plan(int rounds, TimeSpan time)
        : this(rounds, time, TimeSpan.FromSeconds(3)) { }
}

/// <summary>One contender in one event.</summary>
/// <param name="Workload">The load.</param>
/// <param name="Contender">Who was under it.</param>
/// <param name="Runs">What each round showed.</param>
internal sealed record Result(Workload Workload, Contender Contender, Measured[] Runs)
{
    /// <summary>The medians of all rounds.</summary>
    public Measured Measured { get; } = Measured.Median(Runs);

    public Spread PerSecond => Spread.Of(Runs.Select(r => r.PerSecond));
}

/// <summary>Puts contenders under the same loads by turns: each under all of them in every round, another one first.</summary>
internal static class Contest
{
    /// <summary>Runs all rounds.</summary>
    /// <param name="arena">Where the stores run.</param>
    /// <param name="events">What is measured.</param>
    /// <param name="plan">How often and how long.</param>
    /// <param name="stop">Ends after the round in which it is cancelled.</param>
    public static async Task<List<Result>> RunAsync(
        Arena arena,
        IReadOnlyList<Event> events,
        Plan plan,
        CancellationToken stop = default
    )
    {
        await PrepareAsync(arena, events, plan.Warm);
        var runs = new Dictionary<(Workload, Contender), List<Measured>>();
        Contender[] contenders = [.. events.SelectMany(e => e.Contenders).Distinct()];
        for (var round = 0; round < plan.Rounds && !stop.IsCancellationRequested; round++)
        {
            for (var i = 0; i < contenders.Length; i++)
            {
                var contender = contenders[(round + i) % contenders.Length];
                // Whoever stood still has to find its way back: Firecloud's owners look each key up again. Not every turn begins
                // so, as the last of a round is the first of the next.
                if (!contender.Alone)
                    await FillAsync(await arena.TurnToAsync(contender), contender, events);
                foreach (var (workload, _) in events.Where(e => e.Contenders.Contains(contender)))
                {
                    var measured = await RunAsync(arena, contender, workload, plan.Time, round);
                    if (!runs.TryGetValue((workload, contender), out var list))
                        runs.Add((workload, contender), list = []);
                    list.Add(measured);
                    Say(
                        $"{round + 1}/{plan.Rounds} {workload.Mix, 5} x{workload.Depth, -2} {workload.Clients, 3} clients {contender.Title, -28} {measured.PerSecond, 9:n0}/s  p50 {measured.P50 / 1000, 7:f2}  p99 {measured.P99 / 1000, 7:f2} ms  CPU {measured.Cpu, 6:f0} + {measured.ClientCpu, 3:f0} us{(measured.NotDone > 0 ? $"  {measured.NotDone} NOT DONE" : "")}"
                    );
                }
            }
        }
        return [.. events.SelectMany(e => e.Contenders.Select(c => new Result(e.Workload, c, [.. runs[(e.Workload, c)]])))];
    }

    private static async Task<Measured> RunAsync(Arena arena, Contender contender, Workload workload, TimeSpan time, int round)
    {
        var peer = await arena.TurnToAsync(contender);
        if (contender.Alone && (workload.Gets > 0 || workload.Swaps))
            await Filler.FillAsync(peer, 0, workload.Keys, workload.Bytes);
        var measured = await LoadRun.RunAsync(peer, workload, time / 4, time, seed: 1000 * round);
        if (contender.Alone)
            await arena.StopAsync(contender);
        return measured;
    }

    // Starts everything, puts the keys and runs each kind of load once, which compiles the code and is not counted.
    private static async Task PrepareAsync(Arena arena, IReadOnlyList<Event> events, TimeSpan time)
    {
        foreach (var contender in events.SelectMany(e => e.Contenders).Distinct())
        {
            Say($"starting and filling: {contender.Title}");
            await FillAsync(await arena.TurnToAsync(contender), contender, events);
        }
        foreach (var contender in events.SelectMany(e => e.Contenders).Distinct())
        {
            foreach (var gets in (double[])[0, 1])
            {
                var warm = new Workload { Gets = gets, Clients = 64 };
                await LoadRun.RunAsync(await arena.TurnToAsync(contender), warm, TimeSpan.Zero, time / 2, seed: 1);
            }
            if (contender.Alone)
                await arena.StopAsync(contender);
        }
    }

    private static async Task FillAsync(IPeer peer, Contender contender, IReadOnlyList<Event> events)
    {
        foreach (var size in events.Where(e => e.Contenders.Contains(contender)).GroupBy(e => e.Workload.Bytes))
            await Filler.FillAsync(peer, 0, size.Max(e => e.Workload.Keys), size.Key);
    }

    private static void Say(FormattableString line) => Console.Error.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}
