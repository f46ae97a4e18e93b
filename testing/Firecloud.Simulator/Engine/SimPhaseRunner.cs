using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Simulator.Engine;

/// <summary>
/// Runs the state machine of a transaction, a command group or the commit slot cleaner at one endpoint, one batch of requests
/// (phase) at a time. The runner can stall before any request, stop forever, or lose the reply to a write. It also stops when its
/// node crashes.
/// </summary>
/// <param name="simulation">The simulation run.</param>
/// <param name="endpoint">The endpoint whose gateway sends the requests.</param>
/// <param name="phases">The state machine.</param>
/// <param name="stopRate">The probability of stopping forever before each request, or 0 to inject no faults.</param>
internal sealed class SimPhaseRunner(Simulation simulation, ISimEndpoint endpoint, IEnumerator<Phase> phases, double stopRate)
{
    // The probabilities of a stall and of a lost commit reply, as multiples of stopRate.
    private const int StallsPerStop = 5;
    private const int UnknownCommitsPerStop = 8;

    private const int ResponseDelayMs = 100;

    /// <summary>A phase without requests that makes the runner wait for a random time.</summary>
    public static readonly Phase Stall = new([], 0);

    private readonly int _incarnation = endpoint.Incarnation;
    private bool _isFinished;

    /// <summary>Gets the action that runs after the last phase.</summary>
    public Action? Finished { get; init; }

    /// <summary>Gets a value indicating whether the runner may abandon its work even though its node has not crashed.</summary>
    public bool MayStop { get; init; } = true;

    /// <summary>Gets the predicate that selects the writes whose replies may be dropped.</summary>
    public Predicate<PendingRequest> MayLoseReply { get; init; } = _ => true;

    /// <summary>Gets the requests that the runner has submitted or is about to submit.</summary>
    public List<PendingRequest> Requests { get; init; } = [];

    /// <summary>Gets a value indicating whether the runner has abandoned its work before the last phase ended.</summary>
    public bool HasStopped { get; private set; }

    /// <summary>Gets a value indicating whether the state machine is still running at a healthy endpoint.</summary>
    public bool IsPending => !_isFinished && IsAlive && simulation.Workload.Healthy[endpoint.Id];

    private bool IsAlive => !HasStopped && endpoint.Incarnation == _incarnation;

    /// <summary>Starts the next phase.</summary>
    public void Advance()
    {
        _isFinished = !phases.MoveNext();
        if (_isFinished)
        {
            Finished?.Invoke();
            return;
        }
        if (phases.Current == Stall)
        {
            Schedule(NextStallMs(), Advance);
            return;
        }
        if (phases.Current.Range is { } range)
        {
            var phase = phases.Current;
            Schedule(simulation.Random.Chance(StallsPerStop * stopRate) ? NextStallMs() : 0, () => Read(range, phase));
            return;
        }
        // A stall delays either one request, which the others then overtake, or the rest of the phase.
        var delayMs = 0;
        var startEvent = simulation.EventCount;
        phases.Current.Start(Submit, Flow.Local, () =>
        {
            simulation.Transactions?.Trees?.OnPhaseCompleted(phases.Current, startEvent);
            Schedule(0, Advance);
        });

        void Submit(PendingRequest request)
        {
            var random = simulation.Random;
            HasStopped |= MayStop && random.Chance(stopRate);
            if (random.Chance(StallsPerStop * stopRate))
                delayMs = NextStallMs();
            // A request with an unknown outcome can take effect before or after its sender continues.
            var isCommitOrFence = request.Operation.Kind is OperationKind.CompareVersionAndSet or OperationKind.Commit;
            var lossRate = isCommitOrFence ? UnknownCommitsPerStop * stopRate : stopRate;
            if (!request.Operation.IsRead && MayLoseReply(request) && random.Chance(lossRate))
            {
                var original = request;
                Schedule(NextStallMs(), () => original.Complete(OperationResult.Unknown("The simulator lost the reply.")));
                request = new AbandonedRequest(request.Key, request.Operation, phases.Current.TimeoutMs);
                delayMs = random.OneIn(2) ? NextStallMs() : 0;
            }
            Requests.Add(request);
            if (delayMs > 0)
                Schedule(delayMs, () => endpoint.Submit(request));
            else if (IsAlive)
                endpoint.Submit(request);
            if (delayMs > 0 && random.OneIn(2))
                delayMs = 0;
        }
    }

    // A node reads through itself. A client picks any node, and gives up if that node does not respond.
    private void Read(RangeRequest range, Phase phase)
    {
        SimNode[] nodes =
        [
            .. simulation.Nodes.Where(node => node.IsUp && (!simulation.IsHealed || simulation.Workload.Healthy[node.Id])),
        ];
        var node = endpoint as SimNode ?? (nodes.Length == 0 ? null : simulation.Random.Pick(nodes));
        Schedule(range.TimeoutMs + ResponseDelayMs, () =>
            Complete(RangeResponse.Refused(OperationResult.Refused(RefusalCode.TimedOut, "The node did not respond.")))
        );
        if (node?.PausedUntilMs <= simulation.NowMs)
            node.Ranges!.OnRequest(range, Complete);

        void Complete(RangeResponse response)
        {
            if (phase.RangeResult is not null)
                return;
            phase.RangeResult = response;
            Schedule(0, Advance);
        }
    }

    private int NextStallMs() => 1 + simulation.Random.Next(3 * simulation.Options.LockTimeoutMs + 100);

    private void Schedule(long delayMs, Action step) =>
        simulation.Schedule(delayMs, new SimEvent(EventKind.TransactionStep, endpoint.Id, endpoint.Id, () => Run(step), -1));

    private void Run(Action step)
    {
        if (endpoint is SimNode node && node.PausedUntilMs > simulation.NowMs)
            Schedule(node.PausedUntilMs - simulation.NowMs, step);
        else if (IsAlive)
            step();
    }

    private sealed class AbandonedRequest(Key key, Operation operation, int timeoutMs) : PendingRequest(key, operation, timeoutMs)
    {
        public override void Complete(in OperationResult result) { }
    }
}
