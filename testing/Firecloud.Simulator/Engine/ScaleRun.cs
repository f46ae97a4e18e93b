// Grows a simulated cluster from one cell to many with the balancer's plans, and measures the cost of an operation. The run has
// no faults. The load grows with the number of cells, so that periodic messages have the same weight in every cluster.
using System.Diagnostics;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

/// <summary>The measurements of a cluster that has been grown and balanced.</summary>
/// <param name="Nodes">The number of nodes.</param>
/// <param name="MinShards">The minimum number of shards in any cell.</param>
/// <param name="MaxShards">The maximum number of shards in any cell.</param>
/// <param name="Imbalance">The largest deviation of a cell's number of shards from the mean, as a fraction of the mean.</param>
/// <param name="MessagesPerOperation">All messages that were sent during the load, divided by the number of operations.</param>
internal sealed record ScaleResult(int Nodes, int MinShards, int MaxShards, double Imbalance, double MessagesPerOperation);

/// <summary>A simulation run that grows a cluster and then measures it.</summary>
internal sealed class ScaleRun
{
    private const int Shards = 256;
    private const int MaxCells = 31;
    private const int Operations = 2048;
    private const int CommandIntervalMs = 20;
    private const int TimeLimitMs = 120_000;

    private readonly Simulation _simulation;
    private readonly Key[] _keys = [.. Enumerable.Range(0, 2 * Shards).Select(i => new Key($"key {i}"))];
    private int _pending;

    private ScaleRun(int cells)
    {
        var options = new SimOptions
        {
            Shards = Shards,
            Clients = 1,
            AllowsReconfiguration = true,
            MaxGateways = 1000,
            Gateway = new(10_000, 1000, 20, 1000),
            Cells = new CellOptions
            {
                Votes = [.. Enumerable.Repeat(CellChange.NewCellVotes.ToArray(), cells)],
                AddsCells = true,
            },
        };
        _simulation = new Simulation(seed: 1, options);
        _simulation.Network.BecomeHealthy();
        Array.Fill(_simulation.Workload.Healthy, true);
    }

    /// <summary>Grows a cluster with data to the given number of cells, and measures it.</summary>
    /// <exception cref="InvalidOperationException">An operation failed, a value was lost or the moves did not finish.</exception>
    public static ScaleResult Measure(int cells) => new ScaleRun(cells).Measure();

    /// <summary>Prints the measurements for one cell, three cells and the given number of cells.</summary>
    /// <returns>The exit code of the program.</returns>
    public static int Print(int cells)
    {
        if (cells is < 1 or > MaxCells)
            throw new ArgumentException($"--scale is {cells}, but the number of cells must be between 1 and {MaxCells}.");
        foreach (var count in new[] { 1, 3, cells }.Where(count => count <= cells).Distinct())
        {
            var (stopwatch, result) = (Stopwatch.StartNew(), Measure(count));
            Console.WriteLine(
                $"{result.Nodes} nodes: {result.MessagesPerOperation:f2} messages per operation, {result.MinShards} to "
                    + $"{result.MaxShards} shards per cell, within {100 * result.Imbalance:f1} % of the mean "
                    + $"(simulated in {stopwatch.Elapsed.TotalSeconds:f1} s)"
            );
        }
        return 0;
    }

    private ScaleResult Measure()
    {
        var cells = _simulation.Cells!;
        RunLoad(_keys.Length, i => Operation.Put(_keys[i].Bytes));
        while (cells.Operator.TryAddCell() || cells.Operator.TryBalance() || cells.FindUnfinishedWork() is not null)
            Advance(CommandIntervalMs);
        RunLoad(_keys.Length, _ => Operation.Get);
        RunLoad(_keys.Length, i => Operation.Put(_keys[i].Bytes)); // Warm up, so the client learns each shard's ballot.
        var before = _simulation.Network.SentCount;
        RunLoad(Operations, i => i % 3 == 0 ? Operation.Put(_keys[i % _keys.Length].Bytes) : Operation.Get);
        var messages = (double)(_simulation.Network.SentCount - before) / Operations;
        if (cells.Invariants.Violation is { } violation)
            throw new InvalidOperationException(violation);
        var counts = cells.Map.Cells.Select(cell => cells.Map.GetShards(cell.Id).Count()).ToArray();
        var imbalance = counts.Max(count => Math.Abs(count / counts.Average() - 1));
        return new ScaleResult(_simulation.NodeCount, counts.Min(), counts.Max(), imbalance, messages);
    }

    // Submits one operation per cell and millisecond, and waits for all results.
    private void RunLoad(int count, Func<int, Operation> getOperation)
    {
        for (var i = 0; i < count; i++)
        {
            _pending++;
            _simulation.Endpoints[^1].Submit(new LoadRequest(this, _keys[i % _keys.Length], getOperation(i)));
            if (i % _simulation.Groups.Length == 0)
                Advance(1);
        }
        while (_pending > 0)
            Advance(1);
    }

    private void Advance(int durationMs)
    {
        if (_simulation.NowMs > TimeLimitMs)
            throw new InvalidOperationException($"The cluster was not balanced after {TimeLimitMs} ms of virtual time.");
        var isDue = false;
        _simulation.Schedule(durationMs, new SimEvent(EventKind.CellStep, 0, 0, (Action)(() => isDue = true), -1));
        _simulation.RunUntil(() => isDue);
    }

    // The value of each key is the key itself.
    private sealed class LoadRequest(ScaleRun run, Key key, Operation operation) : PendingRequest(key, operation, TimeLimitMs)
    {
        public override void Complete(in OperationResult result)
        {
            run._pending--;
            if (result.Kind != ResultKind.Done || (Operation.IsGet && !Key.Span.SequenceEqual(result.Value)))
                throw new InvalidOperationException($"An operation on {Key} failed or found a wrong value. {result.Message}");
        }
    }
}
