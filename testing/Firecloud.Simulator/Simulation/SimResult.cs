// SimResult.cs - how a run ended, and the report that lets somebody else see the same.
using System.Text;
using Firecloud.Protocol;
using Firecloud.Testing.Checker;

namespace Firecloud.Simulator.Simulation;

internal enum FailureKind
{
    None,

    /// <summary>No order of the operations explains the answers.</summary>
    NotLinearizable,

    /// <summary>Somebody was told a value long after it had expired.</summary>
    Late,

    /// <summary>Somebody who watches was not told something, or in the wrong order.</summary>
    Missed,

    /// <summary>The healthy quorum did not finish.</summary>
    NotLive,

    /// <summary>The product found a mistake of its own.</summary>
    BrokenInvariant,

    /// <summary>The cluster was in a state that must never be, though all that callers were told may be right.</summary>
    BrokenState,

    /// <summary>The checker gave up: not evidence for anything, so a failure.</summary>
    Undecided,
}

internal sealed record SimResult(Simulation World, FailureKind Failure, string? Why)
{
    private static readonly CheckerOptions Quick = new() { Shrink = false };

    public IReadOnlyList<Asked> Asked { get; private init; } = World.Workload.Asked;

    public bool IsOk => Failure == FailureKind.None;

    /// <summary>What a planted bug is to be noticed by; that it stops the store would be too cheap.</summary>
    public bool ShowsTrap =>
        Failure
            is FailureKind.NotLinearizable
                or FailureKind.BrokenInvariant
                or FailureKind.BrokenState
                or FailureKind.Late
                or FailureKind.Missed;

    /// <summary>
    /// The same without the invariants of state: some answer is wrong, or the product found the mistake itself.
    /// </summary>
    public bool CallersSeeTrap => ShowsTrap && Failure != FailureKind.BrokenState;

    /// <summary>How a run ended.</summary>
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

    /// <summary>Whether some order explains what these were told.</summary>
    public static SimResult Of(Simulation world, IReadOnlyList<Asked> asked)
    {
        var verdict = LinearizabilityChecker.Check(SimHistory.Of(world, asked), Quick).Verdict;
        if (verdict == Verdict.Undecided)
        {
            // The search grows with the calls of which nobody knows whether they took effect. Of most the world does know that
            // they did not.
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
            ? $"{which} did not hold, first at {world.BrokenAtMs} ms: {world.Invariants.What}"
            : null;
        if (failure == FailureKind.None && state is not null)
            failure = FailureKind.BrokenState;
        return new SimResult(world, failure, late is null || state is null ? late ?? state : $"{late}\n{state}")
        {
            Asked = asked,
        };
    }

    private static bool HasAnswer(Asked asked) => asked.HasReturned && asked.Result.Kind != ResultKind.Unknown;

    /// <summary>Seed, options and the shortest history that shows it.</summary>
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
    /// <summary>What the healthy quorum left undone, or null.</summary>
    public string? NotLive()
    {
        if (!_faults.CanBeLive || !HasHealthyQuorum)
            return null;
        if (_workload.Unfinished is { } call)
            return $"{call.Asked} has no answer {PatienceMs} ms after the healing.";
        if (!_workload.IsFinished)
            return "The world stood still before all was asked.";
        if (Watcher is { IsDone: false })
            return "A watcher never knew what is there.";
        if (Options.HealthyMs > 0 && _workload.Asked.FirstOrDefault(a => a.TookMs > Options.HealthyMs) is { } slow)
        {
            return $"{slow}: it took {slow.TookMs} ms where nothing ever went wrong.";
        }
        var refused = _workload.Asked.FirstOrDefault(a =>
            a is { MustBeDone: true, AskedAgain: false } && a.Result.Kind != ResultKind.Done
        );
        return refused is null ? null : $"{refused}, although a quorum is healthy.";
    }
}
