using Akka.Event;
using Firecloud.Common.Timing;

namespace Firecloud.Common.Logs;

/// <summary>Writes the output of Akka's default logger to standard output (akka.stdout-logger-class).</summary>
/// <remarks>
/// Akka's built-in logger throws or blocks when the output is full. An exception restarts the logger endlessly, and blocking
/// prevents the actor system from terminating.
/// </remarks>
/// <param name="writer">The writer that receives the log lines.</param>
internal class AkkaLog(LogWriter writer) : MinimalLogger
{
    private readonly LogLimiter<string> _duplicates = new(intervalMs: 600_000, maxKinds: 1000);

    /// <summary>Initializes a logger that writes to standard output. Akka calls this constructor.</summary>
    public AkkaLog()
        : this(LogWriter.Output) { }

    /// <inheritdoc/>
    protected override void Log(object message)
    {
        try
        {
            if (message is not LogEvent logEvent)
                writer.Write($"{message}");
            else if (Filter.ShouldTryKeepMessage(logEvent, out _) && GetSuffixOrSuppress(logEvent) is { } suffix)
                Write(logEvent, suffix);
        }
        catch (Exception e)
        {
            // Formatting fails if the arguments do not match the message template. The exception must not reach Akka's logger.
            writer.Write($"[ERROR] Failed to format a log message: {e.Message}");
        }
    }

    /// <summary>Writes a log event to the output.</summary>
    /// <param name="logEvent">The log event to write.</param>
    /// <param name="suffix">A suffix that reports the number of suppressed duplicates, or an empty string.</param>
    protected virtual void Write(LogEvent logEvent, string suffix) => writer.Write($"{logEvent}{suffix}");

    // Suppress duplicate messages from Akka.Remote, which repeats a connection error with every attempt.
    private string? GetSuffixOrSuppress(LogEvent logEvent)
    {
        if (!IsFromAkkaRemote(logEvent))
            return "";
        return _duplicates.Admit($"{logEvent.Message}", TimeProvider.System.MonotonicMs())?.Suppressed switch
        {
            null => null,
            0 => "",
            var suppressedCount => $" ({suppressedCount} duplicate messages suppressed)",
        };
    }

    // The endpoint manager logs under the name "remoting" instead of under its class.
    private static bool IsFromAkkaRemote(LogEvent logEvent) =>
        logEvent.LogSource.StartsWith("remoting", StringComparison.Ordinal)
        || logEvent.LogClass.Namespace?.StartsWith("Akka.Remote", StringComparison.Ordinal) == true;
}

/// <summary>Writes Akka's log to standard error, because the standard output of a client belongs to the application.</summary>
internal sealed class AkkaErrorLog() : AkkaLog(LogWriter.Errors);
