using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;

namespace Firecloud.Bench.Peers;

/// <summary>Measures figures by turns: in each round every one once, another contender first.</summary>
/// <param name="arena">Where the stores run.</param>
internal sealed class Rounds(Arena arena)
{
    private readonly Dictionary<Figure, List<double>> _measured = [];

    /// <summary>
    /// How long a store is under its loads before the first round: code is compiled again while it is in use.
    /// </summary>
    public TimeSpan WarmUp { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>Runs all rounds; what is not installed is left out.</summary>
    /// <param name="figures">What is measured.</param>
    /// <param name="rounds">How many.</param>
    /// <param name="time">Of one run.</param>
    /// <param name="stop">Ends after the round in which it is cancelled.</param>
    /// <returns>What each figure was in each round.</returns>
    public async Task<IReadOnlyDictionary<Figure, List<double>>> RunAsync(
        IEnumerable<Figure> figures,
        int rounds,
        TimeSpan time,
        CancellationToken stop
    )
    {
        foreach (var figure in Installed.Choose([.. figures.Distinct()], f => [f.Needs, f.Contender.Needs]))
            _measured.Add(figure, []);
        // The load's own clients are to be warm too when they ask a store that has just been started.
        var contenders = _measured.Keys.Select(f => f.Contender).Distinct().ToList();
        foreach (var contender in contenders.Select(c => c == Contender.FreshEtcd ? Contender.Etcd : c).Distinct())
        {
            if (!contender.Alone)
                await WarmAsync(contender, time);
        }
        for (var round = 0; round < rounds && !stop.IsCancellationRequested; round++)
        {
            for (var i = 0; i < contenders.Count; i++)
                await MeasureAsync(contenders[(round + i) % contenders.Count], once: false, time, $"{round + 1}/{rounds}");
        }
        foreach (var contender in contenders)
            await MeasureAsync(contender, once: true, time, "once");
        return _measured;
    }

    /// <summary>Medians with lowest and highest.</summary>
    public static Table Table(IReadOnlyDictionary<Figure, List<double>> measured)
    {
        var table = new Table("figure", "of", "measured");
        foreach (var (figure, runs) in measured)
            table.Add(figure.Title, figure.Contender.Title, Spread.Of(runs).Shown);
        return table;
    }

    private async Task WarmAsync(Contender contender, TimeSpan time)
    {
        Say($"starting and warming: {contender.Title}");
        var peer = await arena.TurnToAsync(contender);
        await FillAsync(peer);
        var loads = _measured.Keys.Where(f => f.Contender == contender && !f.Once).ToList();
        if (loads.Count == 0)
            loads = [Figure.PerSecond(contender, new Workload { Clients = 64 })];
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < WarmUp; )
        {
            foreach (var figure in loads)
                await figure.MeasureAsync(peer, time);
        }
    }

    private async Task MeasureAsync(Contender contender, bool once, TimeSpan time, string round)
    {
        var due = _measured.Where(m => m.Key.Contender == contender && m.Key.Once == once).ToList();
        if (due.Count == 0)
            return;
        var peer = await arena.TurnToAsync(contender);
        // An owner that stood still looks each key up again. Without this every round would measure the seconds after a failure.
        if (!contender.Alone)
            await FillAsync(peer);
        foreach (var (figure, runs) in due)
        {
            runs.Add(await figure.MeasureAsync(peer, time));
            Say($"{round} {contender.Title, -36} {Spread.Text(runs[^1]), 9}  {figure.Title}");
        }
        if (contender.Alone)
            await arena.StopAsync(contender);
    }

    private static Task<double> FillAsync(IPeer peer) => Filler.FillAsync(peer, 0, new Workload().Keys, new Workload().Bytes);

    private static void Say(FormattableString line) => Console.Error.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}
