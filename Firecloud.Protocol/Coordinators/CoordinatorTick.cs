using Firecloud.Protocol.Coordinators.Quorums;

namespace Firecloud.Protocol.Coordinators;

/// <summary>
/// The measurements that a coordinator receives with each timer tick. All members are required, so that the actor and the
/// simulator must supply the same inputs.
/// </summary>
internal readonly record struct CoordinatorTick
{
    /// <summary>Gets the current monotonic time, in milliseconds.</summary>
    public required long NowMs { get; init; }

    /// <summary>Gets the state of the links to the members.</summary>
    public required LinkDelays Links { get; init; }

    /// <summary>Gets the factor by which timeouts are extended under CPU starvation. It is at least 1.</summary>
    public required int TimeoutMultiplier { get; init; }

    /// <summary>Gets a value indicating whether the writers of B+-tree pages must be throttled.</summary>
    public required bool IsPageCollectorBehind { get; init; }
}
