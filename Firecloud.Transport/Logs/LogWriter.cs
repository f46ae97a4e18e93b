// Logging must never block or fail, because a node must keep voting and be able to shut down even if the disk is full or the
// reader of a pipe has stalled.
//
// Memory is bounded by MaxBufferedChars plus the batch being written. Lines that cannot be written are dropped and counted. When
// the stream recovers, a warning reports how many lines were dropped.
using System.Text;
using Firecloud.Transport.Timing;

namespace Firecloud.Transport.Logs;

/// <summary>Writes log lines to a stream on a dedicated thread, so that callers never block or fail.</summary>
/// <param name="open">The function that opens the stream when the first line is written.</param>
internal sealed class LogWriter(Func<Stream> open)
{
    /// <summary>The maximum number of buffered characters. Further lines are dropped.</summary>
    public const int MaxBufferedChars = 1 << 19;

    private static readonly TimeSpan ExitFlushTimeout = TimeSpan.FromMilliseconds(500);

    private readonly object _gate = new();
    private readonly StringBuilder _buffer = new();
    private Thread? _thread;
    private long _bufferedLines; // The number of lines in the buffer.
    private long _droppedAfterBuffer; // The number of lines dropped since the buffer became full.
    private long _dropped;
    private bool _isWriting;
    private bool _isFailing;

    /// <summary>Gets the writer for standard output.</summary>
    public static LogWriter Output { get; } = FlushOnExit(new LogWriter(Console.OpenStandardOutput));

    /// <summary>Gets the writer for standard error.</summary>
    public static LogWriter Errors { get; } = FlushOnExit(new LogWriter(Console.OpenStandardError));

    /// <summary>Gets the delay before the next write attempt after the stream has failed.</summary>
    public TimeSpan RetryDelay { get; init; } = TimeSpan.FromSeconds(1);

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
            if (_droppedAfterBuffer > 0 || (_buffer.Length > 0 && _buffer.Length + line.Length > MaxBufferedChars))
            {
                _droppedAfterBuffer++;
                _dropped++;
                return;
            }
            _buffer.Append(line).Append('\n');
            _bufferedLines++;
            Monitor.PulseAll(_gate);
        }
    }

    /// <summary>Waits until all queued lines are written, the stream fails or the timeout expires.</summary>
    /// <param name="timeout">The maximum time to wait.</param>
    public void Flush(TimeSpan timeout)
    {
        var deadlineMs = NowMs + (long)timeout.TotalMilliseconds;
        lock (_gate)
        {
            while ((_isWriting || _buffer.Length > 0) && !_isFailing && deadlineMs - NowMs is > 0 and var remainingMs)
            {
                Monitor.Wait(_gate, (int)remainingMs);
            }
        }
    }

    private static LogWriter FlushOnExit(LogWriter writer)
    {
        AppDomain.CurrentDomain.ProcessExit += (_, _) => writer.Flush(ExitFlushTimeout);
        return writer;
    }

    private void Run()
    {
        Stream? stream = null;
        var dropWarning = ""; // The warning about dropped lines, which is written before the next batch.
        var lost = 0L;
        while (true)
        {
            var (text, lines, droppedAfter) = TakeBatch();
            try
            {
                stream ??= open();
                stream.Write(Encoding.UTF8.GetBytes(dropWarning + text));
                stream.Flush();
                (dropWarning, lost) = ("", 0);
                if (droppedAfter > 0)
                    dropWarning = FormatDropWarning(lost = droppedAfter, "the output stream was too slow");
                CompleteBatch(failed: false, 0);
            }
            catch (Exception e)
                when (e is IOException or UnauthorizedAccessException or ObjectDisposedException or NotSupportedException)
            {
                // Start on a new line because the failed write may have left a partial line.
                dropWarning = "\n" + FormatDropWarning(lost += lines + droppedAfter, e.Message);
                CompleteBatch(failed: true, lines);
            }
        }
    }

    private (string Text, long Lines, long DroppedAfter) TakeBatch()
    {
        lock (_gate)
        {
            while (_buffer.Length == 0 && _droppedAfterBuffer == 0)
                Monitor.Wait(_gate);
            var next = (_buffer.ToString(), _bufferedLines, _droppedAfterBuffer);
            _buffer.Clear();
            (_bufferedLines, _droppedAfterBuffer, _isWriting) = (0, 0, true);
            return next;
        }
    }

    private void CompleteBatch(bool failed, long lines)
    {
        lock (_gate)
        {
            (_isWriting, _isFailing) = (false, failed);
            _dropped += lines;
            Monitor.PulseAll(_gate);
            // Wait for the full delay even if more lines arrive. Otherwise, each line would trigger another failing write.
            for (
                var deadlineMs = NowMs + (long)RetryDelay.TotalMilliseconds;
                failed && deadlineMs - NowMs is > 0 and var remainingMs;

            )
            {
                Monitor.Wait(_gate, (int)remainingMs);
            }
            _isFailing = false;
        }
    }

    private static string FormatDropWarning(long lines, string reason) =>
        string.Create(
            System.Globalization.CultureInfo.InvariantCulture,
            $"[WARNING][{TimeProvider.System.GetUtcNow():MM/dd/yyyy HH:mm:ss.fff}Z] {lines} log lines were dropped: {reason}\n"
        );
}
