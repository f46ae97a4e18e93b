using Akka.Event;
using Firecloud.Transport.Timing;

namespace Firecloud.Transport.Logs;

/// <summary>Where Akka's default logger puts its lines, on the standard output (akka.stdout-logger-class).</summary>
/// <remarks>
/// Akka's own one throws when the output is full, and its logger then restarts for ever; or it waits, and with it the system's
/// end.
/// </remarks>
/// <param name="writer">Takes the lines.</param>
public class AkkaLog(LogWriter writer) : MinimalLogger
{
    private readonly Repetitions _repetitions = new();

    /// <summary>Called by Akka.</summary>
    public AkkaLog()
        : this(LogWriter.Output) { }

    /// <inheritdoc/>
    protected override void Log(object message)
    {
        try
        {
            if (message is not LogEvent line)
                writer.Write($"{message}");
            else if (Filter.ShouldTryKeepMessage(line, out _) && Again(line) is { } again)
                Write(line, again);
        }
        catch (Exception e)
        {
            // A line whose arguments don't fit its text. Akka's logger must not fail here.
            writer.Write($"[ERROR] A line of the log can't be written: {e.Message}");
        }
    }

    /// <summary>Puts a line where it belongs.</summary>
    /// <param name="line">The line.</param>
    /// <param name="again">What follows it: that it was left out some times, or nothing.</param>
    protected virtual void Write(LogEvent line, string again) => writer.Write($"{line}{again}");

    // Akka.Remote says four times in three seconds that a member is down, as long as it is.
    private string? Again(LogEvent line)
    {
        if (line.LogClass.Namespace?.StartsWith("Akka.Remote", StringComparison.Ordinal) != true)
            return "";
        return _repetitions.Say($"{line.Message}", TimeProvider.System.MonotonicMs()) switch
        {
            null => null,
            0 => "",
            var times => $" (said {times} times more since the last time)",
        };
    }
}

/// <summary>The same on the error stream: a client's standard output is its user's.</summary>
public sealed class AkkaErrorLog() : AkkaLog(LogWriter.Errors);
