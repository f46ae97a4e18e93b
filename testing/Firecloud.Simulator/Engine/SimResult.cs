// The result of a simulation run, and the report that is needed to reproduce it.
using System.Text;
using Firecloud.Protocol.Model;
using Firecloud.Simulator.Options;
using Firecloud.TestSupport.Checker;

namespace Firecloud.Simulator.Engine;

internal enum FailureKind
{
    None,

    /// <summary>The history of client operations is not linearizable, or with transactions, not strictly serializable.</summary>
    NotLinearizable,

    /// <summary>An operation returned a value that had already expired according to every node's clock.</summary>
    ExpiredValueReturned,

    /// <summary>A watcher missed a change, or received changes that are false or out of order.</summary>
    WatchViolation,

    /// <summary>A page of a range read was malformed, for example because it repeated a key or was out of order.</summary>
    RangeViolation,

    /// <summary>An operation returned a lower version of a key than an operation that had completed before it started.</summary>
    VersionDecreased,

    /// <summary>Transactions waited for each other until a lock timed out, although the run had no faults.</summary>
    Deadlock,

    /// <summary>A connection could not fence a write with an unknown outcome, although a quorum was healthy.</summary>
    BlockedConnection,

    /// <summary>Operations did not complete, although a quorum was healthy.</summary>
    LivenessViolation,

    /// <summary>An internal assertion in the production code failed.</summary>
    AssertionFailed,

    /// <summary>The simulator could not continue, for example because the run exceeded its event limit.</summary>
    Aborted,

    /// <summary>A cluster-wide state invariant was violated, although the results that clients received may be correct.</summary>
    StateInvariantViolated,

    /// <summary>
    /// The linearizability checker reached its limit without a verdict. This counts as a failure, because the run proves nothing.
    /// </summary>
    Undecided,
}

internal sealed record SimResult(Simulation Simulation, FailureKind Failure, string? Reason)
{
    // The linearizability check has a step limit but no time limit, so that its verdict does not depend on machine speed.
    private static readonly CheckerOptions NoShrinking = new() { Shrink = false, MaxTime = TimeSpan.MaxValue };

    public IReadOnlyList<ClientOperation> Operations { get; private init; } = Simulation.Workload.Operations;

    public bool IsOk => Failure == FailureKind.None;

    /// <summary>
    /// Gets a value indicating whether this run exposed the injected protocol bug. Liveness failures do not count, because
    /// only a safety violation proves that the disabled protocol rule is necessary.
    /// </summary>
    public bool DetectsMutant =>
        Failure
            is FailureKind.NotLinearizable
                or FailureKind.AssertionFailed
                or FailureKind.StateInvariantViolated
                or FailureKind.ExpiredValueReturned
                or FailureKind.WatchViolation
                or FailureKind.RangeViolation
                or FailureKind.VersionDecreased
                or FailureKind.Deadlock
                or FailureKind.BlockedConnection;

    /// <summary>
    /// Gets a value indicating whether the injected bug caused a failure visible in production: a wrong client result or
    /// a failed assertion. Violations of the simulator's state invariants do not count.
    /// </summary>
    public bool ClientsDetectMutant => DetectsMutant && Failure != FailureKind.StateInvariantViolated;

    /// <summary>Evaluates a completed simulation run for safety and liveness violations.</summary>
    public static SimResult Evaluate(Simulation simulation, bool healed)
    {
        var operations = simulation.Workload.Operations.Concat(simulation.Ranges?.Reads ?? []);
        var result = Evaluate(simulation, [.. simulation.Cells?.Losses.SelectLinearizable(operations) ?? operations]);
        if (simulation.Ranges?.Violation is { } rangeError)
            return result with { Failure = FailureKind.RangeViolation, Reason = rangeError };
        if (result.IsOk && (simulation.Watcher?.Violation ?? simulation.Cells?.Watcher?.Violation) is { } watchError)
            return result with { Failure = FailureKind.WatchViolation, Reason = watchError };
        if (result.IsOk && simulation.Transactions?.FindDeadlock() is { } deadlock)
            return result with { Failure = FailureKind.Deadlock, Reason = deadlock };
        if (result.IsOk && simulation.Cells?.Invariants.FindDecreasedVersion() is { } versionError)
            return result with { Failure = FailureKind.VersionDecreased, Reason = versionError };
        if (result.IsOk && simulation.Cells?.Invariants.Violation is { } moveError)
            return result with { Failure = FailureKind.StateInvariantViolated, Reason = moveError };
        if (!result.IsOk || !healed)
            return result;
        var isBlocked = simulation.Transactions?.Groups is { IsBlockedByFence: true };
        return (simulation.FindLivenessViolation() ?? simulation.FindLeakedCharge()) is { } error
            ? result with
            {
                Failure = isBlocked ? FailureKind.BlockedConnection : FailureKind.LivenessViolation,
                Reason = error,
            }
            : result;
    }

    /// <summary>
    /// Checks the given operations for linearizability and expired reads, and reports any violated state invariant.
    /// </summary>
    public static SimResult Evaluate(Simulation simulation, IReadOnlyList<ClientOperation> operations)
    {
        // The search over all keys of a run with transactions is expensive, so it always uses the reduced history below.
        var verdict = simulation.Transactions is null
            ? SimHistory.Check(simulation, operations, NoShrinking).Verdict
            : Verdict.Undecided;
        if (verdict == Verdict.Undecided)
        {
            // The checker gave up, because operations with an unknown outcome enlarge its search. Some of these operations never
            // reached a replica, so remove them and check again.
            var relevant = operations
                .Where(a => HasKnownOutcome(a) || a.Ids.Any(id => simulation.Invariants?.HasWritten(id) != false))
                .ToList();
            verdict = SimHistory.Check(simulation, relevant, NoShrinking).Verdict;
        }
        var failure = verdict switch
        {
            Verdict.Ok => FailureKind.None,
            Verdict.Violation => FailureKind.NotLinearizable,
            _ => FailureKind.Undecided,
        };
        var error = failure == FailureKind.None ? SimHistory.FindExpiredRead(simulation, operations) : null;
        if (error is not null)
            failure = FailureKind.ExpiredValueReturned;
        var invariantError = simulation.Invariants is { FirstViolated: { } invariant }
            ? $"Invariant {invariant} was first violated at {simulation.FirstViolationMs} ms: {simulation.Invariants.ViolationDetails}"
            : null;
        if (failure == FailureKind.None && invariantError is not null)
            failure = FailureKind.StateInvariantViolated;
        return new SimResult(
            simulation,
            failure,
            error is null || invariantError is null ? error ?? invariantError : $"{error}\n{invariantError}"
        )
        {
            Operations = operations,
        };
    }

    private static bool HasKnownOutcome(ClientOperation clientOperation) =>
        clientOperation.HasReturned && clientOperation.Result.Kind != ResultKind.Unknown;

    /// <summary>
    /// Returns a report with the seed, the run configuration and the history. A non-linearizable history is reduced to a minimal
    /// counterexample.
    /// </summary>
    public string Report()
    {
        var text = new StringBuilder();
        text.AppendLine(
            $"{Failure}, seed {Simulation.Seed}; replay: scripts/sim.sh --seed {Simulation.Seed} (add --log for every event)"
        );
        if (Simulation.Swarm != Swarms.ForSeed(Simulation.Seed))
            text.AppendLine($"  with --swarm {Simulation.Swarm.Name}");
        text.AppendLine($"  {Simulation.Swarm.Name}: {Simulation.Options}");
        if (Reason is not null)
            text.AppendLine(Reason);
        if (Failure is FailureKind.NotLinearizable or FailureKind.Undecided)
        {
            text.AppendLine(SimHistory.Check(Simulation, Operations).Text);
        }
        else
        {
            foreach (var clientOperation in Operations)
                text.AppendLine($"  {clientOperation}");
            foreach (var transaction in Simulation.Transactions?.All ?? [])
                text.AppendLine($"  {transaction}");
            foreach (var command in Simulation.Transactions?.Groups?.Commands ?? [])
                text.AppendLine($"  {command}");
        }
        return text.ToString();
    }
}

internal sealed partial class Simulation
{
    /// <summary>
    /// Returns a description of the liveness violation, or null if the healthy quorum completed all of its work.
    /// </summary>
    public string? FindLivenessViolation()
    {
        if (!_faults.CanMakeProgress || !HasHealthyQuorum)
            return null;
        if (!_hasStartedFinalWork && FindWrongView() is { } node)
            return $"Node {node.Id} in epoch {node.Configuration.Epoch} considers {node.Usable} usable instead of {GetActualView(node.Id)}.";
        if (Cells is { Operator.IsFinished: false })
            return $"{Cells.FindUnfinishedWork()} The cluster had healed {LivenessTimeoutMs} ms earlier.";
        if (_workload.Unfinished is { } call)
            return $"{call.ClientOperation} did not complete within {LivenessTimeoutMs} ms after the cluster healed.";
        if (!_workload.IsFinished)
            return "The simulation ended before all operations were submitted.";
        if (Ranges?.Unfinished is { } scan)
            return $"The {scan} did not complete within {LivenessTimeoutMs} ms after the cluster healed.";
        if (Transactions?.FindLivenessViolation() is { } transactionError)
            return transactionError;
        if (Watcher is { IsDone: false })
            return "The watcher never caught up with the final values of the keys.";
        if (
            Options.FaultFreeLatencyLimitMs > 0
            && _workload.Operations.FirstOrDefault(a => a.DurationMs > Options.FaultFreeLatencyLimitMs) is { } slow
        )
        {
            return $"{slow}: the operation took {slow.DurationMs} ms, which exceeds the latency limit of a fault-free run.";
        }
        var failed = _workload.Operations.FirstOrDefault(a =>
            a is { MustSucceed: true, WasReissued: false } && a.Result.Kind != ResultKind.Done
        );
        return failed is null ? null : $"{failed}: the operation did not succeed, although a quorum is healthy.";
    }
}
