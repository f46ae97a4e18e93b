namespace Firecloud.Lab.Runs;

/// <summary>
/// The timing and outcome of one client operation. Times are in microseconds since the start of the scenario, and are negative
/// during the warm-up.
/// </summary>
/// <param name="Client">
/// The index of the node that the client uses, or the member count for the library client, which can use any node.
/// </param>
/// <param name="CallUs">The time at which the operation started.</param>
/// <param name="ReturnUs">The time at which the operation completed.</param>
/// <param name="Error">A short error category, or null if the operation succeeded.</param>
/// <param name="IsUnknown">True if the outcome is unknown, so the operation may have been applied.</param>
/// <param name="Text">A human-readable description of the operation and its result.</param>
internal sealed record Sample(int Client, long CallUs, long ReturnUs, string? Error, bool IsUnknown, string Text = "")
{
    public bool IsDone => Error is null;
}

/// <summary>A fault and the time interval in which it was applied.</summary>
/// <param name="BeginUs">The time before the first command of the fault, in microseconds.</param>
/// <param name="EndUs">The time after the last command of the fault, in microseconds.</param>
/// <param name="Fault">The fault that was applied.</param>
internal sealed record AppliedFault(long BeginUs, long EndUs, Fault Fault);

/// <summary>A time interval, in microseconds.</summary>
internal readonly record struct Interval(long FromUs, long ToUs)
{
    public long Length => ToUs - FromUs;

    /// <summary>
    /// Returns the intersection with another interval. The length is 0 or negative if the intervals do not overlap.
    /// </summary>
    public Interval Intersect(Interval other) => new(Math.Max(FromUs, other.FromUs), Math.Min(ToUs, other.ToUs));

    public bool Contains(Interval other) => other.FromUs >= FromUs && other.ToUs <= ToUs;
}
