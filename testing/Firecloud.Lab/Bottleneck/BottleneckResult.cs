using Firecloud.Lab.Stores;
using static System.FormattableString;

namespace Firecloud.Lab.Bottleneck;

/// <summary>The measurements of one step of a bottleneck run. Shares range from 0 to 1.</summary>
internal sealed record LoadStep
{
    /// <summary>Gets the offered load as a multiple of the capacity.</summary>
    public double Offered { get; init; }

    /// <summary>Gets the rate of done writes as a share of the capacity.</summary>
    public double Goodput { get; init; }

    /// <summary>Gets the share of packets that the owner's uplink dropped.</summary>
    public double DroppedShare { get; init; }

    /// <summary>Gets the competing TCP connection's share of the owner's uplink.</summary>
    public double CompetitorShare { get; init; }

    /// <summary>Gets the CPU time that the load generator used per second.</summary>
    public double GeneratorCores { get; init; }

    public WriteTally Writes { get; init; } = new();

    public StoreEvents Events { get; init; }

    /// <summary>Returns a percentile of the latencies of the done writes, or NaN if no write was done.</summary>
    public double GetLatencyMs(int percentile) =>
        Writes.LatenciesMs is [] ? double.NaN : Writes.LatenciesMs.Order().ElementAt(Writes.LatenciesMs.Count * percentile / 100);
}

/// <summary>The measurements of one store behind a bottleneck.</summary>
/// <param name="Store">The name of the store.</param>
/// <param name="Steps">The steps, in ascending order of their offered load.</param>
/// <param name="Afterward">The writes that were pending after the last step, and the events during the recovery.</param>
/// <param name="Recovery">The time from the last step until service was normal, or null if it did not become normal.</param>
internal sealed record BottleneckResult(string Store, IReadOnlyList<LoadStep> Steps, LoadStep Afterward, TimeSpan? Recovery)
{
    private const double MinShareOfPeak = 0.8;
    private const double MaxDroppedShare = 0.05;
    private const double MaxRecoverySeconds = 5;

    public string RecoveryText =>
        Recovery is { } time ? Invariant($"service was normal after {time.TotalSeconds:0.0} s") : "service did not become normal";

    public IEnumerable<string> FindMissedTargets()
    {
        var peak = Steps.Max(step => step.Goodput);
        var last = Steps[^1];
        if (peak == 0 || last.Goodput < MinShareOfPeak * peak)
            yield return Invariant(
                $"the goodput at {last.Offered}× was {last.Goodput:P0}, which is under {MinShareOfPeak} of its peak of {peak:P0}"
            );
        foreach (var step in Steps.Where(step => step.DroppedShare >= MaxDroppedShare))
            yield return Invariant(
                $"the uplink dropped {step.DroppedShare:P1} at {step.Offered}×, and the target is under {MaxDroppedShare:P0}"
            );
        var suspicions = Steps.Append(Afterward).Sum(step => step.Events.Suspicions);
        if (suspicions > 0)
            yield return Invariant($"healthy members were suspected {suspicions} times");
        if (Recovery is not { TotalSeconds: <= MaxRecoverySeconds })
            yield return Invariant($"{RecoveryText}, and the target is {MaxRecoverySeconds} s");
    }
}
