// Makes whole cells lose their state, and acts as the operator who forces a recovery or accepts the loss.
//
// The keys of the other cells must stay linearizable throughout. The keys of the affected cell must be linearizable until the
// operator gives up their data, and later writes must still receive higher versions.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Simulator.Options;
using HistoryTransaction = Firecloud.TestSupport.Checker.HistoryTransaction;

namespace Firecloud.Simulator.Engine;

internal sealed class CellLosses(Simulation simulation, SimCells cells, CellOptions options)
{
    private const int StepIntervalMs = 50;

    private readonly SimRandom _random = simulation.Random;
    private readonly Dictionary<int, long> _givenUpAt = []; // Per shard, the history timestamp of its accepted data loss.
    private readonly HashSet<int> _lostShards = [];
    private int? _affectedCell;
    private long? _acceptedAt;

    /// <summary>Gets the number of times that a cell has lost a quorum of its stores.</summary>
    public int Count { get; private set; }

    /// <summary>Gets a value indicating whether a forced recovery has yet to restore a quorum.</summary>
    public bool IsForcing { get; private set; }

    /// <summary>
    /// Gets the history of a run with transactions up to the first accepted loss, or null. A loss can break up a transaction, and
    /// so affects the keys of other cells too.
    /// </summary>
    public List<HistoryTransaction>? HistoryBeforeLoss { get; private set; }

    private int FaultPhaseMs => simulation.Options.Operations * simulation.Options.MeanCallIntervalMs;

    public void Start()
    {
        if (Count < options.Losses)
            Schedule(_random.Next(FaultPhaseMs / 4), Prepare);
    }

    /// <summary>Returns true if an operation completed before the operator accepted any data loss in its key's shard.</summary>
    public bool IsBeforeLoss(ClientOperation operation) => operation.ReturnedAt <= GetGivenUpAt(operation);

    /// <summary>
    /// Returns the operations that must be linearizable. An operation that was in flight when its shard's data loss was accepted
    /// is given an unknown outcome.
    /// </summary>
    public IEnumerable<ClientOperation> SelectLinearizable(IEnumerable<ClientOperation> operations) =>
        operations
            .Where(o => o.CalledAt < GetGivenUpAt(o))
            .Select(o =>
                IsBeforeLoss(o) ? o : new ClientOperation(o.Number, o.Endpoint, o.Key, o.Operation) { CalledAt = o.CalledAt }
            );

    /// <summary>
    /// Marks as lost every shard that the cluster map assigns to the cell that lost its state. A later map can add shards,
    /// because the record of a shard move may have been lost too.
    /// </summary>
    public void OnMapChanged()
    {
        if (_affectedCell is not { } cell)
            return;
        var actual = new Placement(cell, cells.Map);
        _lostShards.UnionWith(
            Enumerable.Range(0, cells.Map.Shards.Count).Where(shard => actual.GetRole(shard) != ShardRole.Absent)
        );
        if (_acceptedAt is not { } time)
            return;
        foreach (var shard in _lostShards)
            _givenUpAt.TryAdd(shard, time);
    }

    private long GetGivenUpAt(ClientOperation operation) =>
        _givenUpAt.GetValueOrDefault(operation.Key.Shard(simulation.Options.Shards), long.MaxValue);

    // Chooses a cell and schedules its data loss. If one member is to keep its store, stops it now so that the store gets stale.
    private void Prepare()
    {
        if (simulation.IsHealed)
            return;
        var cell = _random.Next(cells.Groups.Length);
        var survivor =
            cells.Groups[cell].Nodes is [_, .., var last] && (options.TargetsCommits || !_random.OneIn(3)) ? last : null;
        if (options.TargetsCommits && survivor is not null && !SimCells.StoresLoggedCommit(survivor) && !_random.OneIn(50))
        {
            Schedule(StepIntervalMs / 5, Prepare);
            return;
        }
        if (survivor is not null)
            Stop(survivor);
        Schedule(_random.Next(FaultPhaseMs / 2), () =>
            LoseStores(cell, survivor is { HasCompleteState: true } ? survivor : null)
        );
    }

    private void LoseStores(int cell, SimNode? survivor)
    {
        if (simulation.IsHealed)
            return;
        simulation.Log?.Add($"{simulation.NowMs, 7} cell {cell} loses its stores, survivor: {survivor?.Id}");
        var group = cells.Groups[cell];
        (_affectedCell, _acceptedAt, IsForcing, Count) = (cell, null, survivor is not null, Count + 1);
        _lostShards.Clear();
        OnMapChanged();
        Array.ForEach(group.Nodes, Stop);
        simulation.DiscardMessagesWithin(group);
        group.Reset(survivor is null ? Bootstrap(cell) : survivor.Store.Configuration ?? group.First);
        foreach (var node in group.Nodes)
        {
            if (node != survivor)
                node.ReplaceStore(isInitialMember: survivor is null);
            simulation.ScheduleStart(node, group.First);
        }
        if (_random.OneIn(4))
            cells.Faults.Partition(group);
        cells.OnStateLost();
        Schedule(_random.Next(500), Repair);
    }

    private ConfigurationRecord Bootstrap(int cell)
    {
        var lost = cells.Groups[cell].First.Configuration;
        var initial = new Configuration(lost.Members, lost.Votes, lost.Shards);
        return cell == 0
            ? ConfigurationSuccessors.AfterBootstrap(initial, SimReplica.ClusterId, simulation.Rules) ?? new(initial)
            : new(initial.WithPlacement(Placement.CreateEmpty(cell, initial)));
    }

    private void Repair()
    {
        var cell = _affectedCell!.Value;
        var (group, placement) = (cells.Groups[cell], cells.Groups[cell].Newest.Configuration.Placement);
        IsForcing &= !group.IsQuorum(_ => true) || group.Newest == group.First;
        if (!IsForcing && !placement.IsSuspended)
        {
            _affectedCell = null;
            Start();
            return;
        }
        if (IsForcing || placement.HasLostState)
        {
            _acceptedAt ??= simulation.Workload.NextTimestamp();
            if (simulation.Transactions is not null)
                HistoryBeforeLoss ??= [.. SimHistory.ToTransactions(simulation, simulation.Workload.Operations)];
            OnMapChanged();
        }
        var next = Array.Find(group.Nodes, node => !node.HasCompleteState);
        if (IsForcing && next is { IsUp: true } && next.PausedUntilMs <= simulation.NowMs)
            next.Replica.ForceRecovery();
        else if (placement.HasLostState)
            cells.Operator.Execute(cell, new CellRequest(CellCommand.AcceptLoss) { Cell = cell });
        Schedule(StepIntervalMs, Repair);
    }

    private void Stop(SimNode node)
    {
        node.Crash();
        simulation.Workload.OnEndpointCrashed(node.Id);
        simulation.ScheduleViewUpdates();
    }

    private void Schedule(int delayMs, Action step) =>
        simulation.Schedule(delayMs, new SimEvent(EventKind.CellStep, 0, 0, step, -1));
}
