using Firecloud.Bench.Load;

namespace Firecloud.Bench.Report;

/// <summary>A result of a benchmark, together with its limit.</summary>
/// <param name="Description">The description of the measured quantity.</param>
/// <param name="Value">The result, or null if the run did not include this measurement.</param>
/// <param name="Threshold">The minimum or maximum acceptable value.</param>
/// <param name="IsUpperBound">True if the threshold is a maximum.</param>
internal sealed record MeasuredTarget(string Description, double? Value, double Threshold, bool IsUpperBound = true)
{
    /// <summary>Gets a value indicating whether the target is met, or null if it was not measured.</summary>
    public bool? IsMet => Value is { } value ? (IsUpperBound ? value <= Threshold : value >= Threshold) : null;

    public static Table ToTable(IEnumerable<MeasuredTarget> targets)
    {
        var table = new Table("target", "limit", "measured", "result");
        foreach (var target in targets)
        {
            table.Add(
                target.Description,
                $"{(target.IsUpperBound ? "at most" : "at least")} {Spread.Format(target.Threshold)}",
                target.Value is { } value ? Spread.Format(value) : "",
                target.IsMet switch
                {
                    true => "met",
                    false => "MISSED",
                    null => "not measured",
                }
            );
        }
        return table;
    }
}
