// Logging must never block or fail, because a node must keep voting and be able to shut down even if the disk is full or the
// reader of a pipe has stalled.
//
// Memory is bounded by MaxBufferedChars plus the batch being written. Lines that cannot be written are dropped and counted. When
// the stream recovers, a warning line marks the gap.
using System.Text;
using Firecloud.Transport.Timing;

namespace Firecloud.Transport.Logs;

/// <summary>Writes log lines to a stream on a dedicated thread, so that callers never block or fail.</summary>
/// <param name="open">The function that opens the stream when the first line is written.</param>
public sealed class LogWriter(Func<Stream> open)
{
    /// <summary>The maximum number of buffered characters. Further lines are dropped.</summary>
    public const int MostWaiting = 1 << 19;

    private static readonly TimeSpan LastWords = TimeSpan.FromMilliseconds(500);

    private readonly object _gate = new();
    private readonly StringBuilder _waiting = new();
    private Thread? _thread;
    private long _lines; // The number of lines in the buffer.
    private long _droppedNow; // The number of lines dropped after the last buffered line.
    private long _dropped;
    private bool _isWriting;
    private bool _isFailing;

    /// <summary>Gets the writer for standard output.</summary>
    public static LogWriter Output { get; } = UntilExit(new LogWriter(Console.OpenStandardOutput));

    /// <summary>Gets the writer for standard error.</summary>
    public static LogWriter Errors { get; } = UntilExit(new LogWriter(Console.OpenStandardError));

    /// <summary>Gets the delay before the next write attempt after the stream has failed.</summary>
    public TimeSpan Pause { get; init; } = TimeSpan.FromSeconds(1);

    /// <summary>Gets the total number of dropped lines.</summary>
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

    /// <summary>Queues a line for writing. This method is thread-safe, does not block and does not throw.</summary>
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

    /// <summary>Waits until all queued lines are written, the stream fails or the timeout expires.</summary>
    /// <param name="patience">The maximum time to wait.</param>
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
        var gap = ""; // The warning about dropped lines, which is written before the next batch.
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
                    gap = Gap(lost = droppedAfter, "the output stream was too slow");
                Done(failed: false, 0);
            }
            catch (Exception e)
                when (e is IOException or UnauthorizedAccessException or ObjectDisposedException or NotSupportedException)
            {
                // Start on a new line because the failed write may have left a partial line.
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
            // New lines must not end the retry delay early, because each line would then trigger another failing write.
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
            $"[WARNING][{TimeProvider.System.GetUtcNow():MM/dd/yyyy HH:mm:ss.fff}Z] {lines} log lines were dropped: {why}\n"
        );
}
