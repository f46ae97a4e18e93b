namespace Firecloud.Transport.Logs;

/// <summary>Suppresses repeated log messages so that each distinct message is logged at most once per interval.</summary>
internal sealed class Repetitions
{
    /// <summary>The time for which duplicates of a logged message are suppressed, in milliseconds.</summary>
    public const long SilenceMs = 600_000;

    private const int Most = 1000;

    private readonly Dictionary<string, (long SaidMs, long Since)> _said = [];

    /// <summary>
    /// Records an occurrence of a message. Returns null if the message must be suppressed, and otherwise the number of duplicates
    /// suppressed since it was last logged.
    /// </summary>
    /// <param name="sentence">The message text, without variable parts such as the timestamp.</param>
    /// <param name="nowMs">The current time of a monotonic clock in milliseconds.</param>
    public long? Say(string sentence, long nowMs)
    {
        lock (_said)
        {
            if (_said.TryGetValue(sentence, out var last) && nowMs - last.SaidMs < SilenceMs)
            {
                _said[sentence] = last with { Since = last.Since + 1 };
                return null;
            }
            if (_said.Count >= Most)
                _said.Clear();
            _said[sentence] = (nowMs, 0);
            return last.Since;
        }
    }
}
