namespace Firecloud.Lab.Faults;

/// <summary>
/// The timing and outcome of one client operation. Times are in microseconds since the start of the scenario, and are negative
/// during the warm-up.
/// </summary>
/// <param name="Client">
/// The client index. A single-node client has the index of its node. For the client that can use any node, the index equals the
/// number of members.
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
/// <param name="BeginUs">The time at which injection of the fault began, in microseconds.</param>
/// <param name="EndUs">The time at which injection of the fault completed, in microseconds.</param>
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

    /// <summary>
    /// Returns the length of this interval, excluding the parts covered by the given intervals, which may overlap.
    /// </summary>
    public long LengthWithout(IEnumerable<Interval> others)
    {
        var (length, rest) = (Length, this);
        foreach (var other in others.OrderBy(other => other.FromUs))
        {
            if (rest.Intersect(other) is not { Length: > 0 } covered)
                continue;
            length -= covered.Length;
            rest = rest with { FromUs = covered.ToUs };
        }
        return length;
    }
}
