using Firecloud.Common.Primitives;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Simulator.Engine;

/// <summary>
/// Simulates a Redis connection to one incarnation of a node. It routes commands with the same state machine as the real server.
/// </summary>
/// <param name="simulation">The simulation run.</param>
/// <param name="host">The object that runs the node's command groups.</param>
/// <param name="id">The ID of the connection in the history.</param>
/// <param name="mayWrite">True if the user has write rights.</param>
internal sealed class SimConnection(Simulation simulation, SimGroupHost host, int id, bool mayWrite) : IBatchHost<SimCommand>
{
    /// <summary>The result of the commands that follow a write that could not be fenced.</summary>
    public static readonly OperationResult FenceFailure = OperationResult.Refused(RefusalCode.NoQuorum, "The fence failed.");

    private readonly Queue<Action> _waiting = [];
    private List<SimCommand> _batch = [];
    private bool _isBusy;
    private bool _isClosed;

    public SimNode Node => host.Node;

    public bool MayWrite => mayWrite;

    public bool IsOpen => !_isClosed && host.IsAlive;

    /// <summary>Gets a value indicating whether the connection is open and its node must make progress.</summary>
    public bool IsHealthy => IsOpen && simulation.Workload.Healthy[Node.Id];

    /// <summary>Gets a value indicating whether a healthy connection has commands without a result.</summary>
    public bool IsPending => _isBusy && IsHealthy;

    /// <inheritdoc cref="ConnectionOrder{T}.WriteToFence"/>
    public UnknownWrite? WriteToFence => Order.WriteToFence;

    public bool IsOrdered { get; init; } = true;

    private ConnectionOrder<SimCommand> Order => field ??= new(this);

    private GroupWorkload Workload => simulation.Transactions!.Groups!;

    /// <summary>Queues a batch of commands to run after this connection's earlier batches.</summary>
    /// <param name="create">Creates the commands when their turn has come.</param>
    /// <param name="finished">Runs when all commands have a result.</param>
    public void Enqueue(Func<List<SimCommand>> create, Action<List<SimCommand>> finished)
    {
        _waiting.Enqueue(() =>
        {
            var commands = create();
            _batch = commands;
            // The history checker requires commands with the same connection ID to take effect in order. If the user has disabled
            // ordering, assign a new ID to each pipeline and to each independent command.
            var batchId = IsOrdered ? id : Workload.NextConnectionId();
            commands.ForEach(command =>
                command.OnCalled(
                    IsOrdered || !IsOneOperation(command) || !IsIndependent(command) ? batchId : Workload.NextConnectionId()
                )
            );
            Workload.Commands.AddRange(commands);
            // The server also runs some single operations in groups, such as reads of large values. Most connections do so for
            // all pipelined commands, because the simulated pipelines are short and would otherwise rarely commit across cells.
            var maySendDirectly = commands.Count == 1 || id % 3 == 0 || !IsOrdered;
            commands.ForEach(command => command.IsDirect = maySendDirectly && IsOneOperation(command));
            Run(Order.Run(commands).GetEnumerator(), () =>
            {
                finished(commands);
                StartNext();
            });
        });
        if (!_isBusy)
            StartNext();
    }

    public bool IsDirect(SimCommand command) => command is { IsDirect: true, Result: null };

    public bool IsPlainRead(SimCommand command) =>
        command is { MayUseAnyKey: false, Watch: null, AbortsAfter: 0, HasMessage: false }
        && command.Steps.All(step => step is { Operation.IsGet: true, Recreate: null });

    public bool IsIndependent(SimCommand command) =>
        _batch.SelectMany(each => each.Keys).Count(use => use.Key == command.Steps[0].Key) == 1;

    public ResultKind? GetResult(SimCommand command) => command.ReturnedAt is null ? null : command.Result!.Value.Kind;

    private static bool IsOneOperation(SimCommand command) =>
        command is { Steps: [var step], Watch: null, AbortsAfter: 0, HasMessage: false }
        && !CollectionOperation.NeedsGroup(step.Operation);

    private void StartNext()
    {
        _isBusy = _waiting.Count > 0;
        if (_isBusy)
            host.Continue(_waiting.Dequeue());
    }

    private void Run(IEnumerator<(BatchRoute Route, List<SimCommand> Commands)> steps, Action finished)
    {
        if (!steps.MoveNext())
        {
            finished();
            return;
        }
        Action<List<SimCommand>, Action> execute = steps.Current.Route switch
        {
            BatchRoute.Fence => Fence,
            BatchRoute.AtomicRead => ReadAtomically,
            BatchRoute.Direct => SendDirect,
            _ => Submit,
        };
        execute(steps.Current.Commands, () => Run(steps, finished));
    }

    private void Fence(List<SimCommand> commands, Action finished)
    {
        var fence = Phase.CreateFence(WriteToFence!, host.TimeoutMs);
        simulation.Invariants?.FencedRequests.Add(WriteToFence!.Id);
        host.Run([fence], () =>
        {
            Workload.Count(fence.IsDone ? GroupEvent.Fences : GroupEvent.FailedFences);
            Order.OnFenceCompleted(fence);
            if (!fence.IsDone)
                commands.ForEach(command => command.Return(FenceFailure));
            finished();
        });
    }

    private void ReadAtomically(List<SimCommand> commands, Action finished)
    {
        var reads = commands.SelectMany(command => command.Operations).ToArray();
        // Sometimes omit the cluster map to simulate a client with a stale map, so that the owner also receives keys that belong
        // to other cells.
        var map =
            simulation.Options.ReadOnlyBatchRate > 0 && simulation.Random.OneIn(2) ? null : Node.Gateway!.Router.Placement.Map;
        if (AtomicRead.TryCreate(Array.ConvertAll(reads, read => read.Key), map) is not { } operation)
        {
            finished();
            return;
        }
        var phase = new Phase([(reads[0].Key, operation)], host.TimeoutMs);
        host.Run([phase], () =>
        {
            var results = new Queue<OperationResult>(reads.Select((_, i) => AtomicRead.GetResult(phase.Results[0], i)));
            var isDeclined =
                AtomicRead.IsDeclined(phase.Results[0])
                || reads.Zip(results).Any(pair => CollectionOperation.NeedsTree(pair.First.Operation, pair.Second));
            Workload.Count(isDeclined ? GroupEvent.DeclinedAtomicReads : GroupEvent.AtomicReads, phase.IsDone);
            foreach (var command in isDeclined ? [] : commands)
            {
                command.SetDirectResults([.. command.Steps.Select(_ => results.Dequeue())]);
                command.Return(phase.Results[0]);
            }
            finished();
        });
    }

    private void SendDirect(List<SimCommand> commands, Action finished)
    {
        var phase = new Phase(
            [.. commands.Select(command => (command.Steps[0].Key!.Value, command.Steps[0].Operation))],
            host.TimeoutMs
        );
        commands.ForEach(command => command.SetDirectResults(OperationResult.Unknown("The operation is in flight.")));
        Workload.Count(commands.Count == 1 ? GroupEvent.DirectCommands : GroupEvent.ConcurrentCommands);
        List<PendingRequest> requests = [];
        commands.ForEach(command => command.Requests = requests);
        host.Run(
            [phase],
            () =>
            {
                foreach (var (command, result) in commands.Zip(phase.Results))
                    OnDirectCompleted(command, result);
                finished();
            },
            requests
        );
    }

    private void OnDirectCompleted(SimCommand command, in OperationResult result)
    {
        Order.OnDirectCompleted(result);
        if (CollectionOperation.NeedsTree(command.Steps[0].Operation, result))
        {
            simulation.Transactions!.Trees!.Count(TreeEvent.EditsThatNeedTrees, result.Outcome == Outcome.NeedsTree ? 1 : 0);
            command.DiscardResults();
            command.IsDirect = false;
            return;
        }
        command.SetDirectResults(result);
        command.Return(result);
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
            Order.OnPipelineCompleted(completed);
            if (rest is [{ IsDeferred: true } deferred, ..])
            {
                deferred.NeedsReservation = false;
                Workload.Count(GroupEvent.DeferredCommands);
            }
            if (completed.IsSplit)
            {
                Workload.Count(GroupEvent.SplitPipelines);
                rest.ForEach(command => command.DiscardResults());
            }
            finished();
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
