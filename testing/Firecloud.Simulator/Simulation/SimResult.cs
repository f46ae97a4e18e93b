// The result of a simulation run, and the report that is needed to reproduce it.
using System.Text;
using Firecloud.Protocol;
using Firecloud.Testing.Checker;

namespace Firecloud.Simulator.Simulation;

internal enum FailureKind
{
    None,

    /// <summary>The history of client operations is not linearizable.</summary>
    NotLinearizable,

    /// <summary>An operation returned a value that had already expired according to every node's clock.</summary>
    Late,

    /// <summary>A watcher missed a change or received changes out of order.</summary>
    Missed,

    /// <summary>Operations did not complete, although a quorum was healthy.</summary>
    NotLive,

    /// <summary>An internal assertion in the production code failed.</summary>
    BrokenInvariant,

    /// <summary>A cluster-wide state invariant was violated, although the results that clients received may be correct.</summary>
    BrokenState,

    /// <summary>
    /// The linearizability checker reached its limit without a verdict. This counts as a failure, because the run proves nothing.
    /// </summary>
    Undecided,
}

internal sealed record SimResult(Simulation World, FailureKind Failure, string? Why)
{
    private static readonly CheckerOptions Quick = new() { Shrink = false };

    public IReadOnlyList<Asked> Asked { get; private init; } = World.Workload.Asked;

    public bool IsOk => Failure == FailureKind.None;

    /// <summary>
    /// Gets a value indicating whether the failure counts as the detection of a mutant. Liveness failures do not count, because
    /// only safety violations show that a rule is necessary.
    /// </summary>
    public bool ShowsTrap =>
        Failure
            is FailureKind.NotLinearizable
                or FailureKind.BrokenInvariant
                or FailureKind.BrokenState
                or FailureKind.Late
                or FailureKind.Missed;

    /// <summary>
    /// Gets a value indicating whether a mutant was detected without the cluster-wide state invariants, through a wrong client
    /// result or an assertion in the production code.
    /// </summary>
    public bool CallersSeeTrap => ShowsTrap && Failure != FailureKind.BrokenState;

    /// <summary>Evaluates a completed simulation run for safety and liveness violations.</summary>
    public static SimResult Of(Simulation world, string? broken, bool healed)
    {
        if (broken is not null)
            return new SimResult(world, FailureKind.BrokenInvariant, broken);
        var result = Of(world, world.Workload.Asked);
        if (result.IsOk && world.Watcher?.Wrong is { } wrong)
            return result with { Failure = FailureKind.Missed, Why = wrong };
        if (!result.IsOk || !healed)
            return result;
        return world.NotLive() is { } late ? result with { Failure = FailureKind.NotLive, Why = late } : result;
    }

    /// <summary>
    /// Checks the given operations for linearizability and expired reads, and reports any violated state invariant.
    /// </summary>
    public static SimResult Of(Simulation world, IReadOnlyList<Asked> asked)
    {
        var verdict = LinearizabilityChecker.Check(SimHistory.Of(world, asked), Quick).Verdict;
        if (verdict == Verdict.Undecided)
        {
            // The search grows with the number of operations whose outcome is unknown. Retry without the operations that the
            // simulator knows were never sent to a replica.
            var mayCount = asked.Where(a => HasAnswer(a) || a.Ids.Any(id => world.Invariants?.HasWritten(id) != false)).ToList();
            verdict = LinearizabilityChecker.Check(SimHistory.Of(world, mayCount), Quick).Verdict;
        }
        var failure = verdict switch
        {
            Verdict.Ok => FailureKind.None,
            Verdict.Violation => FailureKind.NotLinearizable,
            _ => FailureKind.Undecided,
        };
        var late = failure == FailureKind.None ? SimHistory.LateAnswer(world, asked) : null;
        if (late is not null)
            failure = FailureKind.Late;
        var state = world.Invariants is { Broken: { } which }
            ? $"Invariant {which} was first violated at {world.BrokenAtMs} ms: {world.Invariants.What}"
            : null;
        if (failure == FailureKind.None && state is not null)
            failure = FailureKind.BrokenState;
        return new SimResult(world, failure, late is null || state is null ? late ?? state : $"{late}\n{state}")
        {
            Asked = asked,
        };
    }

    private static bool HasAnswer(Asked asked) => asked.HasReturned && asked.Result.Kind != ResultKind.Unknown;

    /// <summary>
    /// Returns a report with the seed, the run configuration and the history. A non-linearizable history is reduced to a minimal
    /// counterexample.
    /// </summary>
    public string Report()
    {
        var text = new StringBuilder();
        text.AppendLine($"{Failure}, seed {World.Seed}; replay: scripts/sim.sh --seed {World.Seed} (add --log for every event)");
        if (World.Swarm != Swarm.Of(World.Seed))
            text.AppendLine($"  with --swarm {World.Swarm.Name}");
        text.AppendLine($"  {World.Swarm.Name}: {World.Options}");
        if (Why is not null)
            text.AppendLine(Why);
        var history = SimHistory.Of(World, Asked);
        if (Failure is FailureKind.NotLinearizable or FailureKind.Undecided)
        {
            text.AppendLine(LinearizabilityChecker.Check(history).Text);
        }
        else
        {
            foreach (var asked in Asked)
                text.AppendLine($"  {asked}");
        }
        return text.ToString();
    }
}

internal sealed partial class Simulation
{
    /// <summary>
    /// Returns a description of the liveness violation, or null if the healthy quorum completed all of its work.
    /// </summary>
    public string? NotLive()
    {
        if (!_faults.CanBeLive || !HasHealthyQuorum)
            return null;
        if (_workload.Unfinished is { } call)
            return $"{call.Asked} did not complete within {PatienceMs} ms after the cluster healed.";
        if (!_workload.IsFinished)
            return "The simulation ended before all operations were submitted.";
        if (Watcher is { IsDone: false })
            return "The watcher never caught up with the final values of the keys.";
        if (Options.HealthyMs > 0 && _workload.Asked.FirstOrDefault(a => a.TookMs > Options.HealthyMs) is { } slow)
        {
            return $"{slow}: the operation took {slow.TookMs} ms, which exceeds the latency limit of a fault-free run.";
        }
        var refused = _workload.Asked.FirstOrDefault(a =>
            a is { MustBeDone: true, AskedAgain: false } && a.Result.Kind != ResultKind.Done
        );
        return refused is null ? null : $"{refused}: the operation did not succeed, although a quorum is healthy.";
    }
}
