using Akka.Event;
using Firecloud.Common.Logs;
using Firecloud.Common.Timing;

namespace Firecloud.Server.Access;

/// <summary>Logs the warnings that clients can cause, so that a client can neither flood the log nor forge a line.</summary>
internal sealed class ClientWarnings(ILoggingAdapter log, TimeProvider time)
{
    private readonly LogLimiter<int> _limiter = new(intervalMs: 10_000);

    /// <summary>
    /// Sanitizes untrusted text for the log. Control characters are replaced so that the text cannot forge a log line, and long
    /// text is truncated.
    /// </summary>
    /// <param name="text">The text to sanitize.</param>
    /// <param name="maxLength">The maximum number of characters to keep.</param>
    public static string Sanitize(string text, int maxLength = 2048)
    {
        if (text.Length > maxLength)
            text = $"{text.AsSpan(0, maxLength)}…";
        return text.Any(char.IsControl) ? string.Concat(text.Select(c => char.IsControl(c) ? ' ' : c)) : text;
    }

    /// <summary>Logs a warning unless one with the same event ID was logged recently. This method is thread-safe.</summary>
    public void LogWarning(int id, string message)
    {
        if (_limiter.Admit(id, time.MonotonicMs()) is { Total: var count })
            log.Warning("F{EventNumber} {Warning} (occurrences so far: {Count})", id, Sanitize(message), count);
    }
}
