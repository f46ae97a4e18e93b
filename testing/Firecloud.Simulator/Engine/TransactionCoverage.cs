using Firecloud.Protocol.Model;

namespace Firecloud.Simulator.Engine;

/// <summary>Sums up what happened in simulation runs with transactions, to show what the runs have tested.</summary>
internal sealed class TransactionCoverage
{
    private readonly Lock _lock = new();
    private readonly OrderedDictionary<string, long> _counts = [];

    /// <summary>Gets the total of each kind of event. It is empty if no run had transactions.</summary>
    public IReadOnlyDictionary<string, long> Counts => _counts;

    /// <summary>Adds a finished run. The method is thread-safe.</summary>
    public void Add(Simulation simulation)
    {
        if (simulation.Transactions is not { All: var all, Counters: var counters })
            return;
        lock (_lock)
        {
            Add("commits", all.Count(t => t is { Result.Kind: ResultKind.Done, HasWrites: true }));
            Add("read-only", all.Count(t => t is { Result.Kind: ResultKind.Done, HasWrites: false }));
            Add("refused", all.Count(t => t.Result is { Kind: ResultKind.Refused }));
            Add("unknown commits", all.Count(t => t.Result is { Kind: ResultKind.Unknown }));
            Add("abandoned", all.Count(t => t.Result is null));
            Add("conflicts", counters.Sum(c => c.Conflicts));
            Add("lock waits", counters.Sum(c => c.LockWaits));
            Add("resolved locks", counters.Sum(c => c.Resolved));
            Add("lost disks", simulation.LostDisks);
            Add("planned stops", simulation.CompletedStops);
            Add("logged commits outside cell 0", simulation.Cells?.Invariants.LoggedCommitsOutsideCellZero ?? 0);
            Add("pauses with commits", simulation.Cells?.PausesWithCommits.Count ?? 0);
            Add("lost cells", simulation.Cells?.Losses.Count ?? 0);
            Add("new epochs", simulation.Group.Newest.Configuration.Epoch - simulation.Configuration.Epoch);
            foreach (var (kind, count) in simulation.Transactions.Groups?.Counts.Index() ?? [])
                Add($"{(GroupEvent)kind}", count);
            foreach (var (kind, count) in simulation.Transactions.Trees?.Counts.Index() ?? [])
                Add($"{(TreeEvent)kind}", count);
        }
    }

    public override string ToString()
    {
        lock (_lock)
            return string.Join(", ", _counts.Select(count => $"{count.Value} {count.Key}"));
    }

    private void Add(string name, long count) => _counts[name] = _counts.GetValueOrDefault(name) + count;
}
