namespace Firecloud.Common.Logs;

/// <summary>Limits how often each kind of message is logged, and counts the messages. This class is thread-safe.</summary>
/// <typeparam name="TKind">The key by which messages are grouped. Each kind has its own rate limit.</typeparam>
/// <param name="intervalMs">The rate limit interval in milliseconds, measured from the first message of a kind.</param>
/// <param name="maxKinds">The maximum number of message kinds to track. Exceeding it resets all counts.</param>
internal sealed class LogLimiter<TKind>(long intervalMs, int maxKinds = int.MaxValue)
    where TKind : notnull
{
    // Excess is the message count of the current interval minus the limit. If positive, it is the number of suppressed messages.
    private readonly Dictionary<TKind, (long EndMs, long Excess, long Total, object? Sender)> _kinds = [];

    /// <summary>Counts a message, and decides whether it is logged.</summary>
    /// <param name="kind">The kind of the message.</param>
    /// <param name="nowMs">The monotonic time, in milliseconds.</param>
    /// <param name="limit">The maximum number of messages of this kind to log per interval.</param>
    /// <param name="sender">The origin of the message, which <see cref="Reset"/> passes to its callback.</param>
    /// <returns>
    /// Null if the message must be suppressed. Otherwise, the total number of messages of this kind, and the number suppressed
    /// since the last one was logged.
    /// </returns>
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

    /// <summary>
    /// Invokes the callback for each kind that has suppressed messages, passing the suppressed count and the last sender. Then
    /// clears all counts.
    /// </summary>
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
