using System.Text;
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Checked = Firecloud.TestSupport.Checker;

namespace Firecloud.Simulator.Engine;

/// <summary>
/// Takes a backup snapshot, acting as a client that shares a random node's network links. The replicas pause for the snapshot,
/// and a restore returns to the state at the end of that pause. The snapshot must therefore be a valid read-only transaction in
/// the history up to that moment.
/// </summary>
internal sealed class SimSnapshot(Simulation simulation, int timeoutMs)
{
    private readonly SimNode _home = simulation.Random.Pick(simulation.Nodes);
    private readonly long _calledAt = simulation.Workload.NextTimestamp();
    private readonly Dictionary<Key, Record> _records = [];
    private List<Checked.HistoryTransaction> _history = [];

    public bool IsFinished { get; private set; }

    public bool IsComplete { get; private set; }

    public void Start()
    {
        simulation.Transactions!.Snapshots.Add(this);
        Advance(Run().GetEnumerator());
    }

    public Record Get(Key key) => _records.GetValueOrDefault(key, Record.None);

    /// <summary>
    /// Throws unless the snapshot's string values and the given collection reads reflect a single point in time.
    /// </summary>
    public void Check(IEnumerable<Checked.Operation> collections)
    {
        // A backup omits locks, so their absence says nothing about its instant.
        var strings = simulation
            .Keys.Where(key => !LockNames.IsLockKey(key.Span))
            .Select(key => CollectionSteps.ToGet(key, Get(key).Value is { } value ? Encoding.ASCII.GetString(value) : null));
        var now = simulation.Workload.NextTimestamp();
        var read = new Checked.HistoryTransaction([.. strings, .. collections], Checked.Outcome.Done, _calledAt, now);
        if (Checked.SerializabilityChecker.Check([.. _history, read]) is { Verdict: Checked.Verdict.Violation } result)
            throw new InvariantViolationException($"The backup that started at {_calledAt} is not a snapshot. {result.Text}");
    }

    private IEnumerable<SnapshotRound> Run()
    {
        var snapshot = new ClusterSnapshot(simulation.Random.NextUInt64(), _home.Configuration, default);
        foreach (var round in snapshot.Take(timeoutMs))
        {
            yield return round;
            if (round.Request.Step == SnapshotStep.Pause)
                _history = [.. SimHistory.ToTransactions(simulation, simulation.Workload.Operations)];
        }
        foreach (var round in snapshot.Read(_records.Add))
            yield return round;
        (IsFinished, IsComplete) = (true, snapshot.Failure is null);
        simulation.Log?.Add($"{simulation.NowMs, 7} backup {_calledAt} ends. {snapshot.Failure}");
        if (IsComplete)
            Check([]);
        yield return snapshot.CreateRound(SnapshotStep.Release, timeoutMs);
    }

    private void Advance(IEnumerator<SnapshotRound> rounds)
    {
        if (!rounds.MoveNext())
            return;
        var (round, isOver) = (rounds.Current, false);
        var responses = new SnapshotResponse?[round.Members.Length];
        // Simulate a stalled client, which notices its timeout late and accepts responses after other replicas have resumed.
        Schedule(
            round.Request.Step == SnapshotStep.Pause ? simulation.Random.Pick(1, 6) * timeoutMs : Math.Min(round.TimeoutMs, 120),
            End
        );
        foreach (var (index, member) in round.Members.Index())
        {
            var node = simulation.Nodes[SimGroup.NodeOf(member)];
            Transmit(round, node, () =>
                node.Replica.OnSnapshotRequest(round.GetRequest(member), response => Transmit(round, node, () => Add(response)))
            );

            void Add(SnapshotResponse response)
            {
                responses[index] = response;
                if (!responses.Contains(null))
                    End();
            }
        }

        void End()
        {
            if (isOver)
                return;
            (isOver, round.Responses) = (true, [.. responses]);
            Advance(rounds);
        }
    }

    // Delays mainly Pause messages, because delaying other steps would only postpone the snapshot until after the workload.
    private void Transmit(SnapshotRound round, SimNode node, Action deliver)
    {
        var isSlow = simulation.Random.OneIn(round.Request.Step == SnapshotStep.Pause ? 3 : 30);
        var delayMs = simulation.Random.Next(isSlow ? simulation.Random.Pick(1, 1, 4) * timeoutMs : 2);
        Schedule(delayMs, () =>
        {
            var isConnected = node == _home || simulation.Network.IsUpBothWays(_home.Id, node.Id);
            if (node.IsUp && node.PausedUntilMs <= simulation.NowMs && isConnected)
                deliver();
        });
    }

    private void Schedule(long delayMs, Action step) =>
        simulation.Schedule(delayMs, new SimEvent(EventKind.TransactionStep, 0, 0, step, -1));
}
