// LogWriter.cs - the way of every line of the log to its stream. A disk may be full, a pipe may have a reader that stands still:
// a node has to go on voting, and to end in order, all the same.
//
// MEMORY   MostWaiting characters, and what the stream is taking.
// FAILURE  what the stream does not take is dropped and counted; a line says so where the gap is, once the stream takes lines
//          again.
using System.Text;
using Firecloud.Transport.Timing;

namespace Firecloud.Transport.Logs;

/// <summary>Writes lines to a stream from a thread of its own. Whoever logs never waits and never fails.</summary>
/// <param name="open">Opens the stream, at the first line.</param>
public sealed class LogWriter(Func<Stream> open)
{
    /// <summary>Characters that wait for the stream at most; further lines are dropped.</summary>
    public const int MostWaiting = 1 << 19;

    private static readonly TimeSpan LastWords = TimeSpan.FromMilliseconds(500);

    private readonly object _gate = new();
    private readonly StringBuilder _waiting = new();
    private Thread? _thread;
    private long _lines; // in _waiting
    private long _droppedNow; // since the last of _waiting
    private long _dropped;
    private bool _isWriting;
    private bool _isFailing;

    /// <summary>The standard output.</summary>
    public static LogWriter Output { get; } = UntilExit(new LogWriter(Console.OpenStandardOutput));

    /// <summary>The error stream.</summary>
    public static LogWriter Errors { get; } = UntilExit(new LogWriter(Console.OpenStandardError));

    /// <summary>How long a stream that failed is left alone.</summary>
    public TimeSpan Pause { get; init; } = TimeSpan.FromSeconds(1);

    /// <summary>Lines that the stream did not take, so far.</summary>
    public long Dropped
    {
        get
        {
            lock (_gate)
                return _dropped;
        }
    }

    // Monitor.Wait measures real time, so its deadlines must come from the system clock.
    private static long NowMs => TimeProvider.System.MonotonicMs();

    /// <summary>Adds a line. Any thread; never waits, never throws.</summary>
    /// <param name="line">The text without a line terminator. Line breaks and other control characters are escaped.</param>
    public void Write(string line)
    {
        line = Escaping.Line(line);
        lock (_gate)
        {
            if (_thread is null)
                (_thread = new Thread(Run) { IsBackground = true, Name = "log" }).Start();
            if (_droppedNow > 0 || (_waiting.Length > 0 && _waiting.Length + line.Length > MostWaiting))
            {
                _droppedNow++;
                _dropped++;
                return;
            }
            _waiting.Append(line).Append('\n');
            _lines++;
            Monitor.PulseAll(_gate);
        }
    }

    /// <summary>Waits until all lines are written, unless the stream fails.</summary>
    /// <param name="patience">At most so long.</param>
    public void Flush(TimeSpan patience)
    {
        var end = NowMs + (long)patience.TotalMilliseconds;
        lock (_gate)
        {
            while ((_isWriting || _waiting.Length > 0) && !_isFailing && end - NowMs is > 0 and var left)
            {
                Monitor.Wait(_gate, (int)left);
            }
        }
    }

    private static LogWriter UntilExit(LogWriter writer)
    {
        AppDomain.CurrentDomain.ProcessExit += (_, _) => writer.Flush(LastWords);
        return writer;
    }

    private void Run()
    {
        Stream? stream = null;
        var gap = ""; // what to say of lines that are lost, before the next ones
        var lost = 0L;
        while (true)
        {
            var (text, lines, droppedAfter) = Next();
            try
            {
                stream ??= open();
                stream.Write(Encoding.UTF8.GetBytes(gap + text));
                stream.Flush();
                (gap, lost) = ("", 0);
                if (droppedAfter > 0)
                    gap = Gap(lost = droppedAfter, "the output did not take them in time");
                Done(failed: false, 0);
            }
            catch (Exception e)
                when (e is IOException or UnauthorizedAccessException or ObjectDisposedException or NotSupportedException)
            {
                // Part of a line may have been taken.
                gap = "\n" + Gap(lost += lines + droppedAfter, e.Message);
                Done(failed: true, lines);
            }
        }
    }

    private (string Text, long Lines, long DroppedAfter) Next()
    {
        lock (_gate)
        {
            while (_waiting.Length == 0 && _droppedNow == 0)
                Monitor.Wait(_gate);
            var next = (_waiting.ToString(), _lines, _droppedNow);
            _waiting.Clear();
            (_lines, _droppedNow, _isWriting) = (0, 0, true);
            return next;
        }
    }

    private void Done(bool failed, long lines)
    {
        lock (_gate)
        {
            (_isWriting, _isFailing) = (false, failed);
            _dropped += lines;
            Monitor.PulseAll(_gate);
            // Lines that come meanwhile don't end the pause: else each would be another try.
            for (var end = NowMs + (long)Pause.TotalMilliseconds; failed && end - NowMs is > 0 and var left; )
            {
                Monitor.Wait(_gate, (int)left);
            }
            _isFailing = false;
        }
    }

    private static string Gap(long lines, string why) =>
        string.Create(
            System.Globalization.CultureInfo.InvariantCulture,
            $"[WARNING][{TimeProvider.System.GetUtcNow():MM/dd/yyyy HH:mm:ss.fff}Z] {lines} lines of the log are missing here: {why}\n"
        );
}
