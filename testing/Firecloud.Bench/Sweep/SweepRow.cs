using static System.FormattableString;

namespace Firecloud.Bench.Sweep;

/// <summary>The costs of one row in Firecloud and in Redis, by ascending size.</summary>
internal sealed record SweepRow(string Family, string Text, List<(int Size, Cost Firecloud, Cost Redis)> Cells)
{
    private const double MaxGrowth = 5;

    // Smaller costs are too noisy to show growth.
    private const double NoiseMicros = 500;

    // Each run of the command line opens a new session, whose cost does not count toward the ratio.
    private const double SessionMicros = 100_000;

    /// <summary>Returns the reasons for which the row fails.</summary>
    /// <param name="maxRatio">The highest accepted multiple of the CPU time of Redis.</param>
    public IEnumerable<string> FindFaults(double maxRatio)
    {
        var served = Cells.FindAll(cell => cell.Redis.Refusal is null);
        if (served.Select(cell => cell.Firecloud.Refusal).FirstOrDefault(refusal => refusal is not null) is { } error)
            yield return $"REFUSED ({error})";
        var measured = served.FindAll(cell => cell.Firecloud.Refusal is null);
        var allowance = Text.Contains("@cli ", StringComparison.Ordinal) ? SessionMicros : 0;
        if (measured.Exists(cell => cell.Firecloud.Micros - allowance > maxRatio * cell.Redis.Micros))
            yield return "RATIO";
        if (measured is not [var small, .., var large])
            yield break;
        var growth = large.Firecloud.Micros / Math.Max(NoiseMicros, small.Firecloud.Micros);
        if (growth > MaxGrowth * Math.Max(1, large.Redis.Micros / small.Redis.Micros))
            yield return "GROWTH";
    }

    public override string ToString() => $"{Family} | {Text} | {string.Join(" | ", Cells.Select(Describe))}";

    private static string Describe((int Size, Cost Firecloud, Cost Redis) cell) =>
        cell.Redis.Refusal is { } error ? $"{cell.Size}: not served by Redis ({error})"
        : cell.Firecloud.Refusal is not null ? $"{cell.Size}: refused"
        : Invariant($"{cell.Size}: {cell.Firecloud.Micros:N0} µs = {cell.Firecloud.Micros / cell.Redis.Micros:0.#}×");
}
