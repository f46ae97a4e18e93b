namespace Firecloud.Transport.Logs;

/// <summary>Limits how often each kind of message is logged, and counts the messages. This class is thread-safe.</summary>
/// <typeparam name="TKind">The type that identifies the messages that share a limit.</typeparam>
/// <param name="intervalMs">The length of an interval in milliseconds. It starts with the first message of its kind.</param>
/// <param name="maxKinds">The number of kinds at which all counts are discarded, which bounds the memory.</param>
internal sealed class LogLimiter<TKind>(long intervalMs, int maxKinds = int.MaxValue)
    where TKind : notnull
{
    // Excess is the number of suppressed messages in the interval. It is negative while further messages may be logged.
    private readonly Dictionary<TKind, (long EndMs, long Excess, long Total, object? Sender)> _kinds = [];

    /// <summary>Counts a message, and decides whether it is logged.</summary>
    /// <param name="kind">The kind of the message.</param>
    /// <param name="nowMs">The monotonic time, in milliseconds.</param>
    /// <param name="limit">The number of messages of this kind that are logged in an interval.</param>
    /// <param name="sender">The origin of the message, for <see cref="Reset"/>.</param>
    /// <returns>Null to suppress the message, or the number of all messages and of those suppressed just before it.</returns>
    public (long Total, long Suppressed)? Admit(TKind kind, long nowMs, int limit = 1, object? sender = null)
    {
        lock (_kinds)
        {
            var isKnown = _kinds.TryGetValue(kind, out var previous);
            if (!isKnown && _kinds.Count >= maxKinds)
                _kinds.Clear();
            var (endMs, excess) =
                isKnown && nowMs < previous.EndMs ? (previous.EndMs, previous.Excess) : (nowMs + intervalMs, -limit);
            _kinds[kind] = (endMs, excess + 1, previous.Total + 1, sender);
            return excess < 0 ? (previous.Total + 1, Math.Max(0, previous.Excess)) : null;
        }
    }

    /// <summary>Discards all counts, and reports each kind with suppressed messages, their number and the last sender.</summary>
    public void Reset(Action<TKind, long, object?> report)
    {
        lock (_kinds)
        {
            foreach (var (kind, counts) in _kinds.Where(pair => pair.Value.Excess > 0))
                report(kind, counts.Excess, counts.Sender);
            _kinds.Clear();
        }
    }
}
