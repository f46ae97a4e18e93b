using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;

namespace Firecloud.Client;

/// <summary>The options that control how a watch starts.</summary>
public sealed record WatchOptions
{
    /// <summary>
    /// Gets a value indicating whether the watch skips the listing of existing keys, both at the start and after a
    /// <see cref="WatchEventKind.Gap"/>. Use this option for cache invalidation.
    /// </summary>
    public bool OnlyChanges { get; init; }

    /// <summary>
    /// Gets the <see cref="WatchEvent.ResumeToken"/> from which to resume, or null to start a new watch. A resumed watch delivers
    /// the changes since that event and then <see cref="WatchEventKind.CaughtUp"/>. It delivers a
    /// <see cref="WatchEventKind.Gap"/> if those changes are no longer available.
    /// </summary>
    /// <remarks>
    /// Set this property even while you have no token yet. The watch then repeats <see cref="WatchEventKind.CaughtUp"/> with a
    /// new token whenever the writes of other keys have outdated the last one.
    /// </remarks>
    public string? ResumeAfter
    {
        get;
        init
        {
            field = value;
            IsResumable = true;
        }
    }

    /// <summary>
    /// Gets a value indicating whether the application uses resume tokens. Other applications receive no events that only renew
    /// the token, because they may take every CaughtUp event for the end of a listing.
    /// </summary>
    internal bool IsResumable { get; private init; }

    /// <summary>
    /// Gets a callback that receives an error message every 6 s while no node serves the watch. If the callback throws, the watch
    /// ends.
    /// </summary>
    internal Action<string>? OnStall { get; init; }

    /// <summary>
    /// Gets a value indicating whether an outage of only some cells is reported as a <see cref="WatchEvent.Stall"/> event instead
    /// of through <see cref="OnStall"/>. With <see cref="OnlyChanges"/>, the watch can then also start during such an outage.
    /// </summary>
    internal bool ReportsPartialStalls { get; init; }

    /// <summary>
    /// Gets a callback that is invoked after each response from a node. A response arrives at least every 3 s, even if no key has
    /// changed.
    /// </summary>
    internal Func<Task>? OnProgress { get; init; }

    /// <summary>
    /// Gets a value indicating whether the watch accepts a node's offer to poll less often. A watch whose owner reacts to stalls
    /// does not, because a lost request would be noticed too late.
    /// </summary>
    internal bool MayWaitLonger { get; init; }

    /// <summary>Gets the keys that a watch of a prefix may read and report, or null if the watch is not restricted.</summary>
    internal RangeScope? Scope { get; init; }

    /// <summary>
    /// Gets a predicate that decides whether to fetch a key's new value when the value was too large to include in the change
    /// notification. If the predicate is null, all such values are fetched.
    /// </summary>
    internal Func<Key, bool>? NeedsValue { get; init; }

    /// <summary>Gets the maximum number of changed keys whose values the watch fetches in one batch.</summary>
    internal int ReadBatchSize { get; init; } = 256;

    /// <summary>An <see cref="OnStall"/> handler that ends the watch with a <see cref="FirecloudException"/>.</summary>
    internal static void FailOnStall(string message) => throw new FirecloudRefusedException(message);
}
