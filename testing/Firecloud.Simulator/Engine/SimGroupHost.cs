using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

/// <summary>Hosts the command groups of one incarnation of a node, like the server's GroupExecutor.</summary>
/// <param name="simulation">The simulation run.</param>
/// <param name="node">The node.</param>
/// <param name="timeoutMs">The request timeout during the fault phase, in milliseconds.</param>
internal sealed class SimGroupHost(Simulation simulation, SimNode node, int timeoutMs)
{
    private readonly int _incarnation = node.Incarnation;
    private readonly TransactionContext _context = simulation.Transactions!.GetContext(node);

    // The server has one queue per user. The timeout is part of the key here, because a queue's timeout is fixed and the
    // simulator uses a different timeout after the cluster has healed.
    private readonly Dictionary<(bool MayLock, int TimeoutMs), GroupQueue> _queues = [];

    public SimNode Node => node;

    public bool IsAlive => node.Incarnation == _incarnation;

    public int TimeoutMs => simulation.IsHealed ? SimOptions.HealedTimeoutMs : timeoutMs;

    private GroupWorkload Workload => simulation.Transactions!.Groups!;

    private double FaultRate => simulation.IsHealed ? 0 : simulation.Options.TransactionStopRate;

    public long CreatePriority() => _context.CreatePriority(node.ClusterTime.LatestMs);

    public void Submit(Pipeline pipeline)
    {
        if (!_queues.TryGetValue((pipeline.MayLock, TimeoutMs), out var queue))
            _queues[(pipeline.MayLock, TimeoutMs)] = queue = new GroupQueue(_context, TimeoutMs);
        if (queue.Add(pipeline) is { } group)
            Start(queue, group);
    }

    /// <summary>Runs an action in a later event, unless the node crashes first.</summary>
    public void Continue(Action action) => Run([new Phase([], 0)], action);

    /// <summary>
    /// Runs phases and then an action. Only a node crash stops the phases early, because an abandoned command group would block
    /// its queue. The requests are added to the given list.
    /// </summary>
    public void Run(IEnumerable<Phase> phases, Action finished, List<PendingRequest>? requests = null) =>
        simulation.Transactions!.Start(
            new SimPhaseRunner(simulation, node, phases.GetEnumerator(), FaultRate)
            {
                Finished = finished,
                Requests = requests ?? [],
                MayStop = false,
                // Drop replies only for transaction steps, commit slots and B-tree pages. Any other write, or a Commit, would
                // have to be fenced afterwards, which needs an UnknownWrite that a simulated loss does not create.
                MayLoseReply = request =>
                    request.Operation.Step is not null
                    || (TransactionKeys.IsSlot(request.Key.Span) && request.Operation.Kind != OperationKind.Commit)
                    || PageKeys.Contains(request.Key.Span),
            }
        );

    private void Start(GroupQueue queue, CommandGroup group)
    {
        Workload.Count(GroupEvent.SharedGroups, group.Pipelines.Count > 1);
        List<PendingRequest> requests = [];
        Run(RunGroup(group, requests), () => queue.Remove(group).ForEach(next => Continue(() => Start(queue, next))), requests);
        if (group.NeedsRenewals)
            ScheduleRenewal(group);
    }

    private void ScheduleRenewal(CommandGroup group)
    {
        var renewal = new SimEvent(EventKind.TransactionStep, node.Id, node.Id, (Action)Renew, -1);
        simulation.Schedule(CommandGroup.RenewalIntervalMs, renewal);

        void Renew()
        {
            if (IsAlive && group.Pipelines.Count > 0)
                Run([group.CreateRenewal()], () => ScheduleRenewal(group));
        }
    }

    private IEnumerable<Phase> RunGroup(CommandGroup group, List<PendingRequest> requests)
    {
        foreach (var phase in group.Run(Finish))
        {
            if (phase == Phase.Evaluation)
            {
                var (pipeline, command) = group.Current;
                ((SimCommand)command).Requests = requests;
                command.IsDeferred = pipeline.Commands.Count == 0; // An empty pipeline means that its connection has closed.
                foreach (var wait in command.IsDeferred ? [] : ((SimCommand)command).Evaluate(group.Workspace, TimeoutMs))
                    yield return wait;
            }
            else if (phase == Phase.Publication)
            {
                foreach (var command in group.Publishers)
                    Workload.Publish((SimCommand)command);
            }
            else
            {
                yield return simulation.Transactions!.TrackSlot(phase);
                Count(phase);
            }
        }
    }

    private void Count(Phase phase)
    {
        if (phase.Requests is not [var (key, operation)])
            return;
        var result = phase.Results[0];
        var isApplied = result is { Kind: ResultKind.Done, Outcome: Outcome.Applied };
        Workload.Count(
            GroupEvent.SlotCommits,
            isApplied && TransactionKeys.IsSlot(key.Span) && CommitRecord.IsCommit(operation.Value)
        );
        if (operation.Kind != OperationKind.Update)
            return;
        Workload.Count(GroupEvent.OneKeyCommits, isApplied);
        Workload.Count(GroupEvent.OneKeyConflicts, result is { Kind: ResultKind.Done, Outcome: Outcome.NotMatched });
        Workload.Count(GroupEvent.UnknownOneKeyCommits, result.Kind == ResultKind.Unknown);
    }

    private void Finish(IEnumerator<Phase> phases)
    {
        simulation.Transactions!.Start(new SimPhaseRunner(simulation, node, Resume(), FaultRate));

        IEnumerator<Phase> Resume()
        {
            do yield return phases.Current;
            while (phases.MoveNext());
        }
    }
}
