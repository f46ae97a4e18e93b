namespace Firecloud.Transport.Logs;

/// <summary>Suppresses repeated log messages so that each distinct message is logged at most once per interval.</summary>
internal sealed class LogDeduplicator
{
    /// <summary>The time for which duplicates of a logged message are suppressed, in milliseconds.</summary>
    public const long SuppressionIntervalMs = 600_000;

    private const int MaxEntries = 1000;

    private readonly Dictionary<string, (long LoggedAtMs, long SuppressedCount)> _entries = [];

    /// <summary>
    /// Records an occurrence of a message. Returns null if the message must be suppressed, and otherwise the number of duplicates
    /// suppressed since it was last logged.
    /// </summary>
    /// <param name="message">The message text, without variable parts such as the timestamp.</param>
    /// <param name="nowMs">The current time of a monotonic clock in milliseconds.</param>
    public long? RecordOccurrence(string message, long nowMs)
    {
        lock (_entries)
        {
            if (_entries.TryGetValue(message, out var last) && nowMs - last.LoggedAtMs < SuppressionIntervalMs)
            {
                _entries[message] = last with { SuppressedCount = last.SuppressedCount + 1 };
                return null;
            }
            if (_entries.Count >= MaxEntries)
                _entries.Clear();
            _entries[message] = (nowMs, 0);
            return last.SuppressedCount;
        }
    }
}
