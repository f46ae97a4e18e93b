using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>The kind of a <see cref="WatchEvent"/>.</summary>
public enum WatchEventKind
{
    /// <summary>
    /// A key has been set to the value in the event. The key may have changed again since the event was produced.
    /// </summary>
    Set = 1,

    /// <summary>A key was deleted or has expired. See <see cref="WatchEvent.HasExpired"/>.</summary>
    Deleted = 2,

    /// <summary>
    /// The watch has delivered the existing keys, or the changes since its resume token. All following events are changes. A
    /// watch that sets <see cref="WatchOptions.ResumeAfter"/> also repeats this event to deliver a newer token.
    /// </summary>
    CaughtUp = 3,

    /// <summary>
    /// Changes may have been missed. Unless <see cref="WatchOptions.OnlyChanges"/> is set, the watch lists all existing keys
    /// again, followed by <see cref="CaughtUp"/>. Discard any cached key that is not listed.
    /// </summary>
    Gap = 4,
}

/// <summary>An event that a watch delivers.</summary>
/// <param name="Kind">The kind of the event.</param>
/// <param name="Key">The affected key. The key is empty for CaughtUp and Gap events.</param>
/// <param name="Entry">The value and version of the key for a Set event; otherwise null.</param>
public readonly record struct WatchEvent(WatchEventKind Kind, StoreKey Key, Entry? Entry)
{
    /// <summary>
    /// Gets a token with which a new watch of the same prefix can resume after this event, even after a process restart. Pass the
    /// token as <see cref="WatchOptions.ResumeAfter"/>. The token is null if the watch cannot resume from this event; keep the
    /// previous token in that case.
    /// </summary>
    public string? ResumeToken { get; init; }

    /// <summary>
    /// Gets a value indicating whether a Deleted event was caused by an expiration. The cluster keeps the cause for about five
    /// seconds, so the value is false for an earlier expiration that a resumed watch reports.
    /// </summary>
    public bool HasExpired { get; init; }

    /// <summary>Gets the version of the value or of the deletion, or none if the version is not known.</summary>
    internal RecordVersion Version { get; init; }

    /// <summary>Gets a value indicating whether a CaughtUp event only delivers a newer resume token.</summary>
    internal bool OnlyRenewsToken { get; init; }

    /// <summary>Gets the number of expirations of the key that preceded this event, and that no other event reports.</summary>
    internal int SkippedExpirations { get; init; }

    /// <summary>Gets a value indicating whether a Deleted event was caused by an eviction.</summary>
    internal bool IsEvicted { get; init; }

    /// <summary>
    /// Gets the error message if this Gap event only warns that changes from some cells (replica groups) are delayed; otherwise
    /// null. The watch does not list the keys again after such an event. See <see cref="WatchOptions.ReportsPartialStalls"/>.
    /// </summary>
    internal string? Stall { get; init; }

    /// <summary>
    /// Gets a value indicating whether a Set event has no entry, because <see cref="WatchOptions.NeedsValue"/> returned false.
    /// </summary>
    internal bool IsValueOmitted => Kind == WatchEventKind.Set && Entry is null;
}
