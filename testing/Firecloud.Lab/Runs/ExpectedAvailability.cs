// Computes the intervals in which each client's operations are expected to succeed, based on the votes and the injected faults.
//
// A single-node client must be served while its node is running and can reach a quorum, directly or through other running nodes.
// The library client can use any node, so it must be served whenever any other client must.
//
// Applying a fault takes time. During that time, success is required only if it is required both before and after the fault. A
// restarted node counts as running once its own client has completed an operation.
using Firecloud.Lab.Faults;

namespace Firecloud.Lab.Runs;

/// <summary>The intervals in which each client's operations are expected to succeed.</summary>
internal sealed class ExpectedAvailability
{
    private readonly List<Interval>[] _served;

    private ExpectedAvailability(List<Interval>[] served, List<(long AtUs, FaultState Now)> states, List<long> starts, long endUs)
    {
        (_served, FaultStates, StartupTimesUs) = (served, states, starts);
        HealthyFromUs =
            states.FindLastIndex(s => !s.Now.IsHealthy) is var last && last < 0 ? 0
            : last + 1 < states.Count ? states[last + 1].AtUs
            : endUs;
        UnhealthyIntervals =
        [
            .. states
                .Select((s, i) => (s.Now, Span: new Interval(s.AtUs, i + 1 < states.Count ? states[i + 1].AtUs : endUs)))
                .Where(s => !s.Now.IsHealthy && s.Span.Length > 0)
                .Select(s => s.Span),
        ];
    }

    /// <summary>Gets the successive fault states of the cluster and their start times.</summary>
    public IReadOnlyList<(long AtUs, FaultState Now)> FaultStates { get; }

    /// <summary>
    /// Gets the time from each node start to the first successful operation of that node's client, in microseconds.
    /// </summary>
    public IReadOnlyList<long> StartupTimesUs { get; }

    /// <summary>Gets the intervals in which at least one fault was active.</summary>
    public IReadOnlyList<Interval> UnhealthyIntervals { get; }

    /// <summary>
    /// Gets the time after which the cluster stayed healthy until the end of the scenario. If the cluster did not recover, this
    /// is the end time of the scenario.
    /// </summary>
    public long HealthyFromUs { get; }

    /// <summary>Returns the intervals in which the given client's operations are expected to succeed.</summary>
    public IReadOnlyList<Interval> RequiredIntervals(int client) => _served[client];

    /// <summary>Returns the names of the nodes that are expected to serve their clients throughout the scenario.</summary>
    public string AlwaysServed(int members, long endUs) =>
        string.Concat(
            Enumerable
                .Range(0, members)
                .Where(n => _served[n] is [var only] && only.FromUs <= 0 && only.ToUs >= endUs)
                .Select(n => Scenario.NodeNames[n])
        );

    /// <summary>Computes the expected availability from the injected faults and the client samples.</summary>
    /// <param name="votes">The number of votes of each node.</param>
    /// <param name="changes">The applied faults, in chronological order.</param>
    /// <param name="samples">The client samples, ordered by completion time.</param>
    /// <param name="beginUs">The time at which the load started, in microseconds. The cluster is healthy at that time.</param>
    /// <param name="endUs">The time at which the load ended, in microseconds.</param>
    public static ExpectedAvailability Compute(
        IReadOnlyList<int> votes,
        IReadOnlyList<AppliedFault> changes,
        IReadOnlyList<Sample> samples,
        long beginUs,
        long endUs
    )
    {
        var now = FaultState.Healthy(votes.Count);
        var served = Enumerable.Range(0, votes.Count + 1).Select(_ => new List<Interval>()).ToArray();
        var states = new List<(long, FaultState)> { (beginUs, now) };
        var starts = new List<long>();
        var (at, started) = (beginUs, new long[votes.Count]);
        foreach (var change in changes)
        {
            MarkStartedNodesReady(change.BeginUs);
            AdvanceTo(change.BeginUs, now, now);
            var next = now.With(change.Fault);
            AdvanceTo(change.EndUs, now, next);
            now = next;
            states.Add((change.EndUs, now));
            foreach (var node in change.Fault.Nodes.Where(n => now.Node(n) == NodeState.Starting))
                started[node] = change.EndUs;
        }
        MarkStartedNodesReady(endUs);
        AdvanceTo(endUs, now, now);
        return new ExpectedAvailability(served, states, starts, endUs);

        void AdvanceTo(long untilUs, FaultState before, FaultState after)
        {
            if (untilUs <= at)
                return;
            var serves = Enumerable
                .Range(0, votes.Count)
                .Select(n => before.CanServe(n, votes) && after.CanServe(n, votes))
                .ToArray();
            for (var client = 0; client <= votes.Count; client++)
            {
                if (client < votes.Count ? serves[client] : serves.Any(s => s))
                    Add(served[client], new Interval(at, untilUs));
            }
            at = untilUs;
        }

        void MarkStartedNodesReady(long untilUs)
        {
            while (true)
            {
                var first = Enumerable
                    .Range(0, votes.Count)
                    .Where(n => now.Node(n) == NodeState.Starting)
                    .Select(n => (Node: n, AtUs: FirstSuccessUs(samples, n, started[n])))
                    .Where(r => r.AtUs < untilUs)
                    .OrderBy(r => r.AtUs)
                    .FirstOrDefault((-1, 0));
                if (first.Node < 0)
                    return;
                AdvanceTo(first.AtUs, now, now);
                now = now.WithNodeReady(first.Node);
                states.Add((Math.Max(at, first.AtUs), now));
                starts.Add(first.AtUs - started[first.Node]);
            }
        }
    }

    private static void Add(List<Interval> spans, Interval span)
    {
        if (spans is [.., var last] && last.ToUs == span.FromUs)
            spans[^1] = last with { ToUs = span.ToUs };
        else
            spans.Add(span);
    }

    private static long FirstSuccessUs(IReadOnlyList<Sample> samples, int client, long afterUs) =>
        samples.FirstOrDefault(s => s.Client == client && s.IsDone && s.CallUs >= afterUs)?.ReturnUs ?? long.MaxValue;
}
