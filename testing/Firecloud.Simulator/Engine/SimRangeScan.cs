// A simulated client that reads one interval page by page and continues each page at a random node.
//
// The client knows which keys of the run lie in its interval. A page covers the keys that its cursor has moved past, and its
// entries must be a subsequence of those keys. Each covered key is then added to the history as a get that lasted as long as the
// page request. The get returns the entry's value, or no value if the page omits the key. If that history is linearizable, a key
// that is present throughout the scan is returned exactly once, and a key that is absent throughout is not returned.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

/// <param name="simulation">The simulation run.</param>
/// <param name="workload">The workload that collects the results.</param>
/// <param name="scan">The request for the first page. Later pages differ only in their interval and their timeout.</param>
/// <param name="order">The order in which the keys are read.</param>
internal sealed class SimRangeScan(Simulation simulation, RangeWorkload workload, RangeRequest scan, RangeOrder order)
{
    private const int PollIntervalMs = 200;

    // The keys of the interval that no page has covered yet, in read order.
    private readonly Queue<Key> _uncovered = new(
        simulation.Keys.Where(k => order.Contains(scan.Interval, k)).Order(Comparer<Key>.Create(order.Compare))
    );
    private KeyInterval? _remaining = scan.Interval;
    private SimNode? _node; // The node that serves the current page, or null if a node must be chosen.
    private SimRangeHost? _awaited; // The host whose response is outstanding, or null.
    private long _calledAt;

    public bool IsDone => _remaining is null;

    /// <summary>Requests the next page from a node, or tries again later if no node is available.</summary>
    public void RequestPage()
    {
        // After the cluster has healed, a refused page is retried at the same node, so every healthy node must make progress.
        if (!simulation.IsHealed || _node is null || !IsUsable(_node))
        {
            SimNode[] candidates = [.. simulation.Nodes.Where(n => IsUsable(n) && n.PausedUntilMs <= simulation.NowMs)];
            _node = candidates.Length == 0 ? null : simulation.Random.Pick(candidates);
        }
        if (_node is null)
        {
            Schedule(PollIntervalMs, RequestPage);
            return;
        }
        var timeoutMs = simulation.IsHealed ? SimOptions.HealedTimeoutMs : simulation.Random.Pick(30, 300, 3000);
        var request = scan with { Interval = _remaining!, TimeoutMs = timeoutMs };
        (_awaited, _calledAt) = (_node.Ranges!, simulation.Workload.NextTimestamp());
        simulation.Log?.Add($"{simulation.NowMs, 7} {request} submitted at {_node.Id}");
        PollNode(_calledAt);
        var host = _awaited;
        host.OnRequest(request, response => OnResponse(host, response));
    }

    // Checks a result page and schedules the next request. Ignores nodes that the client no longer waits for.
    private void OnResponse(SimRangeHost host, RangeResponse response)
    {
        if (host != _awaited)
            return;
        _awaited = null;
        simulation.Log?.Add($"{simulation.NowMs, 7} {this} at {_node!.Id} received {PacketFormatter.FormatMessage(response)}");
        if (response.Refusal is not null)
        {
            Schedule(1 + simulation.Random.Next(PollIntervalMs), RequestPage);
            return;
        }
        simulation.Workload.OnEpochProven(response.Statistics?.LowestEpoch ?? 0);
        var cursor = RangeCursor.Format(scan.Interval, scan.IsReverse, response.Remaining);
        _remaining = cursor is null ? null : RangeCursor.Parse(scan.Interval, scan.IsReverse, cursor);
        if (_remaining != response.Remaining)
            Fail($"the cursor continues with {_remaining}, but the node reported {response.Remaining} as remaining");
        if (response.Entries.Count > scan.Limit)
            Fail($"a page has {response.Entries.Count} entries");
        RecordCoveredKeys(response.Entries);
        _node = null;
        if (!IsDone)
            Schedule(simulation.Random.Next(simulation.Options.MeanCallIntervalMs), RequestPage);
    }

    public override string ToString() => $"range read of {scan.Interval} ({order}, values={scan.WithValues}, limit={scan.Limit})";

    private void RecordCoveredKeys(IReadOnlyList<RangeEntry> entries)
    {
        var (next, returnedAt) = (0, simulation.Workload.NextTimestamp());
        while (_uncovered.TryPeek(out var key) && !order.Contains(_remaining, key))
        {
            _uncovered.Dequeue();
            var isReturned = next < entries.Count && entries[next].Key == key;
            var result = isReturned ? ToResult(entries[next++]) : new OperationResult(ResultKind.Done) { ValueKnown = true };
            workload.AddRead(_node!.Id, key, result, _calledAt, returnedAt);
        }
        if (next < entries.Count)
            Fail($"key {entries[next].Key} is repeated, out of order or outside the part of the interval that its page covers");
    }

    // If the entry omits its value, looks the value up by version, so that the entry is checked as strictly as any other.
    private OperationResult ToResult(RangeEntry entry)
    {
        if (scan.WithValues != entry.Value is not null)
            Fail($"the entry of key {entry.Key} has the value {PacketFormatter.FormatValue(entry.Value)}");
        var value = entry.Value
            ?? simulation.Invariants?.FindWrittenValue(entry.Key, entry.Version)
            ?? simulation.Cells?.Invariants.FindWrittenValue(entry.Key, entry.Version);
        if (value is null)
            Fail($"key {entry.Key} was returned with version {entry.Version}, at which no value was written");
        return (entry with { Value = value }).ToResult();
    }

    // The client abandons a request only if its node has failed. A response that a running node never sends violates liveness.
    private void PollNode(long calledAt) => Schedule(PollIntervalMs, () =>
        {
            if (_awaited is null || _calledAt != calledAt)
                return;
            if (IsUsable(_node!) && _node!.Ranges == _awaited)
            {
                PollNode(calledAt);
                return;
            }
            _awaited = null;
            RequestPage();
        });

    private bool IsUsable(SimNode node) => node.IsUp && (!simulation.IsHealed || simulation.Workload.Healthy[node.Id]);

    private void Schedule(long delayMs, Action step) =>
        simulation.Schedule(delayMs, new SimEvent(EventKind.RangeStep, 0, 0, step, -1));

    private void Fail(string reason) => workload.Violation ??= $"In the {this}, {reason}.";
}
