using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Simulator.Engine;

/// <summary>
/// A Redis connection to one incarnation of a node. Like the server's RespBatch, it runs one batch of commands at a time, sends a
/// single operation directly, runs a split pipeline in sequence, and fences a write with an unknown outcome before its next
/// command.
/// </summary>
/// <param name="simulation">The simulation run.</param>
/// <param name="host">The object that runs the node's command groups.</param>
/// <param name="id">The ID of the connection in the history.</param>
/// <param name="mayWrite">True if the user has write rights.</param>
internal sealed class SimConnection(Simulation simulation, SimGroupHost host, int id, bool mayWrite)
{
    /// <summary>The result of the commands that follow a write that could not be fenced.</summary>
    public static readonly OperationResult FenceFailure = OperationResult.Refused(RefusalCode.NoQuorum, "The fence failed.");

    private readonly Queue<Action> _waiting = [];
    private bool _isBusy;
    private bool _isClosed;

    public SimNode Node => host.Node;

    public bool MayWrite => mayWrite;

    public bool IsOpen => !_isClosed && host.IsAlive;

    /// <summary>Gets a value indicating whether the connection is open and its node must make progress.</summary>
    public bool IsHealthy => IsOpen && simulation.Workload.Healthy[Node.Id];

    /// <summary>Gets a value indicating whether a healthy connection has commands without a result.</summary>
    public bool IsPending => _isBusy && IsHealthy;

    /// <summary>
    /// Gets the write with an unknown outcome that must be fenced (stopped from taking effect later) before the next command, or
    /// null.
    /// </summary>
    public UnknownWrite? WriteToFence { get; private set; }

    private GroupWorkload Workload => simulation.Transactions!.Groups!;

    /// <summary>Queues a batch of commands to run after this connection's earlier batches.</summary>
    /// <param name="create">Creates the commands when their turn has come.</param>
    /// <param name="finished">Runs when all commands have a result.</param>
    public void Enqueue(Func<List<SimCommand>> create, Action<List<SimCommand>> finished)
    {
        _waiting.Enqueue(() =>
        {
            var commands = create();
            commands.ForEach(command => command.OnCalled(id));
            Workload.Commands.AddRange(commands);
            // The server also runs some single operations in groups, such as reads of large values. Most connections do so for
            // all pipelined commands, because the simulated pipelines are short and would otherwise rarely commit across cells.
            var maySendDirectly = commands.Count == 1 || id % 3 == 0;
            commands.ForEach(command => command.IsDirect = maySendDirectly && IsOneOperation(command));
            Run(commands, isDirect: commands is [{ IsDirect: true }], () =>
            {
                finished(commands);
                StartNext();
            });
        });
        if (!_isBusy)
            StartNext();
    }

    private static bool IsOneOperation(SimCommand command) =>
        command is { Steps: [var step], Watch: null, AbortsAfter: 0, HasMessage: false }
        && !CollectionOperation.NeedsGroup(step.Operation);

    private void StartNext()
    {
        _isBusy = _waiting.Count > 0;
        if (_isBusy)
            host.Continue(_waiting.Dequeue());
    }

    private void Run(List<SimCommand> commands, bool isDirect, Action finished)
    {
        if (commands.Count == 0)
            finished();
        else if (WriteToFence is { } write)
            Fence(write, commands, isDirect, finished);
        else if (isDirect)
            SendDirect(commands[0], finished);
        else
            Submit(commands, finished);
    }

    private void RunInSequence(List<SimCommand> commands, Action finished)
    {
        var first = commands[0];
        Run([first], isDirect: first is { IsDirect: true, Result: null }, () =>
        {
            if (commands.Count > 1 && first.Result is { Kind: ResultKind.Done })
                RunInSequence(commands[1..], finished);
            else
                Run(commands[1..], isDirect: false, finished);
        });
    }

    private void Fence(UnknownWrite write, List<SimCommand> commands, bool isDirect, Action finished)
    {
        var fence = Phase.CreateFence(write, host.TimeoutMs);
        simulation.Invariants?.FencedRequests.Add(write.Id);
        host.Run([fence], () =>
        {
            Workload.Count(fence.IsDone ? GroupEvent.Fences : GroupEvent.FailedFences);
            if (fence.IsDone)
                WriteToFence = null;
            else
                commands.ForEach(command => command.Return(FenceFailure));
            Run(fence.IsDone ? commands : [], isDirect, finished);
        });
    }

    private void SendDirect(SimCommand command, Action finished)
    {
        var phase = new Phase([(command.Steps[0].Key!.Value, command.Steps[0].Operation)], host.TimeoutMs);
        command.SetDirectResult(OperationResult.Unknown("The operation is in flight."));
        Workload.Count(GroupEvent.DirectCommands);
        host.Run([phase], () =>
        {
            var (result, read) = (phase.Results[0], command.Steps[0].Operation as CollectionOperation);
            if (result.Outcome == Outcome.NeedsTree || (read is not null && ValueKinds.IsTree(result.ValueKind)))
            {
                simulation.Transactions!.Trees!.Count(TreeEvent.EditsThatNeedTrees, read is null ? 1 : 0);
                command.DiscardResults();
                Submit([command], finished);
                return;
            }
            command.SetDirectResult(read?.ReadFlat(result) ?? result);
            command.Return(result);
            WriteToFence = result.UnknownWrite;
            finished();
        });
    }

    private void Submit(List<SimCommand> commands, Action finished)
    {
        var hasFaults =
            simulation.Options.FaultFreeLatencyLimitMs == 0 && !simulation.IsHealed && simulation.Cells?.Outage is null;
        var pipeline = new SimPipeline(commands, host.CreatePriority(), completed => host.Continue(() => OnCompleted(completed)))
        {
            MayLock = mayWrite,
            MaxReadBytes = hasFaults && simulation.Random.OneIn(40) ? 5 : long.MaxValue,
        };
        if (hasFaults && simulation.Random.OneIn(40))
            host.Run([SimPhaseRunner.Stall], () => Close(pipeline));
        host.Submit(pipeline);

        void OnCompleted(Pipeline completed)
        {
            if (_isClosed)
                return;
            foreach (var command in commands[..completed.CompletedCount])
                command.Return(command.Result!.Value);
            var rest = commands[completed.CompletedCount..];
            WriteToFence = completed.WriteToFence;
            if (rest is [{ IsDeferred: true } deferred, ..])
            {
                deferred.NeedsReservation = false;
                Workload.Count(GroupEvent.DeferredCommands);
            }
            if (completed.IsSplit)
            {
                Workload.Count(GroupEvent.SplitPipelines);
                rest.ForEach(command => command.DiscardResults());
                RunInSequence(rest, finished);
                return;
            }
            Run(rest, isDirect: false, finished);
        }
    }

    private void Close(SimPipeline pipeline)
    {
        if (pipeline.HasCompleted || simulation.IsHealed)
            return;
        _isClosed = true;
        pipeline.Cancel();
        Workload.Count(GroupEvent.CanceledPipelines);
    }

    private sealed class SimPipeline(List<SimCommand> commands, long priority, Action<Pipeline> completed)
        : Pipeline(commands, priority)
    {
        public long MaxReadBytes { get; init; }

        public bool HasCompleted { get; private set; }

        public override OperationResult? ChargeReads(long bytes) =>
            bytes > MaxReadBytes ? OperationResult.Refused(RefusalCode.BadRequest, "The values do not fit into memory.") : null;

        public override void Complete()
        {
            if (HasCompleted)
                throw new InvariantViolationException($"The pipeline that starts with {commands[0]} was completed twice.");
            HasCompleted = true;
            completed(this);
        }
    }
}
