using Firecloud.Lab.Faults;
using Firecloud.Lab.Report;
using Firecloud.Lab.Runs;

namespace Firecloud.Lab.Cells;

/// <summary>A client in a multi-cell scenario.</summary>
/// <param name="Group">The group of shards that contains all keys of the client. See <see cref="ShardGroups"/>.</param>
/// <param name="Node">The node of a Redis client, or null for a .NET client.</param>
internal sealed record CellClient(int Group, int? Node)
{
    public string Name => $"{(Node is null ? ".NET" : "Redis")} {(Group == ShardGroups.Moving ? "moving" : $"{Group}")}";
}

/// <summary>The faults of one trial.</summary>
/// <param name="Killed">The nodes that are killed.</param>
/// <param name="UnavailableGroups">The groups of shards that depend on a cell without a quorum or on a failed link.</param>
internal sealed record Outage(IReadOnlyList<int> Killed, IReadOnlyList<int> UnavailableGroups)
{
    public static readonly Outage None = new([], []);

    /// <summary>Gets the directed links that fail.</summary>
    public IReadOnlyList<(int From, int To)> Cut { get; init; } = [];

    /// <summary>Returns true if the client's operations are allowed to fail during the outage.</summary>
    public bool Affects(CellClient client) => UnavailableGroups.Contains(client.Group) || KillsNodeOf(client);

    public bool KillsNodeOf(CellClient client) => client.Node is { } node && Killed.Contains(node);
}

/// <summary>One change of the cluster together with its faults. It ends when every client is served again.</summary>
/// <param name="Name">A description of the change and of the faults.</param>
/// <param name="Time">The duration of the trial.</param>
/// <param name="Outage">The faults.</param>
/// <param name="HealedUs">The time at which the killed nodes were started and the links were restored, in microseconds.</param>
internal sealed record Trial(string Name, Interval Time, Outage Outage, long HealedUs);

/// <summary>Collects the results of the multi-cell scenarios.</summary>
internal sealed class CellReport
{
    private const double MaxGapMs = 1000;

    private readonly List<string[]> _rows =
    [
        ["trial", "duration", "longest gap", "unexpected errors", "recovery time", "longest pause", "slowest sync"],
    ];

    /// <summary>Gets the violations of correctness, and the scenarios that could not be completed.</summary>
    public List<string> Failures { get; } = [];

    public List<string> MissedTargets { get; } = [];

    /// <summary>Gets the results as a Markdown table with one row per trial.</summary>
    public string Table => LabTables.FormatTable(_rows);

    /// <summary>
    /// Adds a trial's results: the recovery time of the clients that the outage affects, and any downtime or errors of the other
    /// clients. It also records the longest pause seen by any client whose node was not killed.
    /// </summary>
    /// <param name="trial">The trial.</param>
    /// <param name="clients">The clients, ordered by client index.</param>
    /// <param name="samples">The samples of all clients, ordered by completion time.</param>
    /// <param name="syncs">The start and end times of the syncs that measure the latency of the disk.</param>
    public void Add(Trial trial, IReadOnlyList<CellClient> clients, IReadOnlyList<Sample> samples, IReadOnlyList<Interval> syncs)
    {
        var (from, to) = trial.Time;
        var byClient = samples.Where(s => s.ReturnUs >= from && s.ReturnUs < to).ToLookup(s => s.Client);
        List<(double Ms, string Client)?> gaps = [],
            recoveries = [],
            pauses = [];
        var errors = new List<Sample>();
        foreach (var (index, client) in clients.Index())
        {
            long[] done = [.. byClient[index].Where(s => s.IsDone).Select(s => s.ReturnUs)];
            // Measure downtime from the client's last success, even if that success preceded this trial.
            var previous = samples.LastOrDefault(s => s.Client == index && s.IsDone && s.ReturnUs < from)?.ReturnUs ?? from;
            var gapMs = GapAnalyzer.Between(done, previous, to).Max(gap => gap.Length) / 1000.0;
            if (!trial.Outage.KillsNodeOf(client))
                pauses.Add((gapMs, client.Name));
            if (trial.Outage.Affects(client))
            {
                recoveries.Add(
                    ((done.FirstOrDefault(time => time >= trial.HealedUs, to) - trial.HealedUs) / 1000.0, client.Name)
                );
                continue;
            }
            gaps.Add((gapMs, client.Name));
            errors.AddRange(byClient[index].Where(s => !s.IsDone));
            if (gapMs > MaxGapMs)
                MissedTargets.Add($"{trial.Name}: client {client.Name} had no successful operation for {LabTables.Ms(gapMs)}");
        }
        if (errors is [var first, ..])
            MissedTargets.Add(
                $"{trial.Name}: {errors.Count} unexpected errors; the first one: {clients[first.Client].Name}, {first.Error}, {first.Text}"
            );
        _rows.Add([
            trial.Name,
            LabTables.Ms(trial.Time.Length / 1000.0),
            LabTables.FormatWorst(gaps.Max()),
            errors.Count == 0 ? "none" : $"{errors.Count}",
            LabTables.FormatWorst(recoveries.Max()),
            LabTables.FormatWorst(pauses.Max()),
            LabTables.Ms(syncs.Where(trial.Time.Contains).DefaultIfEmpty().Max(sync => sync.Length) / 1000.0),
        ]);
    }
}
