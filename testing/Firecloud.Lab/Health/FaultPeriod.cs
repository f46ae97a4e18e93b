using Firecloud.Lab.Faults;

namespace Firecloud.Lab.Health;

/// <summary>A part of a scenario in which one node is unhealthy but running. Times are in milliseconds.</summary>
/// <param name="Node">The index of the unhealthy node.</param>
/// <param name="FromMs">The time at which the fault begins.</param>
/// <param name="ToMs">The time at which the fault ends.</param>
/// <param name="NextMs">The time at which the next period begins or the scenario ends.</param>
internal sealed record FaultPeriod(int Node, long FromMs, long ToMs, long NextMs)
{
    /// <summary>The time after which a fault must no longer affect the clients of other nodes.</summary>
    public const long GraceMs = 5000;

    /// <summary>Gets the interval in which the clients of the other nodes must be unaffected.</summary>
    public Interval Faulty => new((FromMs + GraceMs) * 1000, ToMs * 1000);

    /// <summary>Gets the interval in which the cluster must be healthy again. It is as long as <see cref="Faulty"/>.</summary>
    public Interval Recovered => new((NextMs * 1000) - Faulty.Length, NextMs * 1000);

    public static List<FaultPeriod> FindAll(Scenario scenario)
    {
        var starts = scenario.Steps.Where(step => step.Fault.MakesUnhealthy).ToList();
        return [.. starts.Select((start, i) => Create(start, i + 1 < starts.Count ? starts[i + 1].AtMs : scenario.EndMs))];

        FaultPeriod Create(Step start, long nextMs)
        {
            var node = start.Fault.Nodes[0];
            var end = scenario.Steps.First(step => step.AtMs > start.AtMs && step.Fault.Nodes.Contains(node));
            return new FaultPeriod(node, start.AtMs, end.AtMs, nextMs);
        }
    }
}
