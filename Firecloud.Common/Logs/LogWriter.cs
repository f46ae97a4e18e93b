// Logging must never block or fail, because a node must keep voting and be able to shut down even if the disk is full or the
// reader of a pipe has stalled.
//
// Memory is bounded by MaxBufferedChars and MaxAuditChars, plus the batch being written. Lines that cannot be written are dropped
// and counted. When the stream recovers, a warning reports how many lines were dropped.
//
// Audit entries have their own, larger limit. Long before it is reached, the server delays requests that must be audited (see
// HasAuditBacklog). A slow stream therefore throttles those requests instead of losing their audit entries.
using System.Text;
using Firecloud.Common.Timing;

namespace Firecloud.Common.Logs;

/// <summary>Writes log lines to a stream on a dedicated thread, so that callers never block or fail.</summary>
/// <param name="open">The function that opens the stream when the first line is written.</param>
internal sealed class LogWriter(Func<Stream> open)
{
    /// <summary>The buffer limit for non-audit log lines, in characters. Lines beyond the limit are dropped.</summary>
    public const int MaxBufferedChars = 1 << 19;

    /// <summary>
    /// The size of the audit log backlog, in characters, above which requests that must be audited are delayed.
    /// </summary>
    public const int AuditBacklogChars = 1 << 19;

    /// <summary>
    /// The buffer limit for audit entries, in characters. It is far above the threshold at which new requests are delayed, so
    /// that the entries of requests already in flight still fit.
    /// </summary>
    public const int MaxAuditChars = 1 << 24;

    private static readonly TimeSpan ExitFlushTimeout = TimeSpan.FromMilliseconds(500);

    private readonly object _gate = new();
    private readonly StringBuilder _buffer = new();
    private Thread? _thread;
    private volatile TaskCompletionSource? _auditBacklog; // Completes when the writer thread drains the buffer.
    private int _auditChars; // The number of characters in the buffer that belong to audit entries.
    private long _bufferedLines; // The number of lines in the buffer.
    private long _droppedAfterBuffer; // The number of lines dropped since the buffer became full.
    private long _dropped;
    private bool _isWriting;
    private bool _isFailing;
    private bool _isClosed;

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

    /// <summary>True if audit entries arrive faster than the stream accepts them.</summary>
    public bool HasAuditBacklog => _auditBacklog is not null;

    // Monitor.Wait measures real time, so its deadlines must come from the system clock.
    private static long NowMs => TimeProvider.System.MonotonicMs();

    /// <summary>Queues a line for writing. This method is thread-safe, does not block and does not throw.</summary>
    /// <param name="line">The text without a line terminator. Line breaks and other control characters are escaped.</param>
    /// <param name="isAudit">True if the line is an audit entry.</param>
    public void Write(string line, bool isAudit = false)
    {
        line = Escaping.Line(line);
        lock (_gate)
        {
            if (_isClosed)
                return;
            if (_thread is null)
            {
                _thread = new Thread(Run) { IsBackground = true, Name = "log" };
                _thread.Start();
            }
            var ordinaryChars = _buffer.Length - _auditChars;
            var isFull = isAudit
                ? _auditChars + line.Length > MaxAuditChars
                : _droppedAfterBuffer > 0 || (ordinaryChars > 0 && ordinaryChars + line.Length > MaxBufferedChars);
            if (isFull)
            {
                _droppedAfterBuffer++;
                _dropped++;
                return;
            }
            _buffer.Append(line).Append('\n');
            _bufferedLines++;
            if (isAudit)
            {
                _auditChars += line.Length + 1;
                if (_auditChars > AuditBacklogChars)
                    _auditBacklog ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            }
            Monitor.PulseAll(_gate);
        }
    }

    /// <summary>Waits until <see cref="HasAuditBacklog"/> is false.</summary>
    /// <exception cref="OperationCanceledException">The token was canceled during the wait.</exception>
    public async Task WaitForAuditBacklogAsync(CancellationToken cancellationToken)
    {
        while (_auditBacklog is { } backlog)
            await backlog.Task.WaitAsync(cancellationToken).ConfigureAwait(false);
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

    /// <summary>Writes the queued lines and discards all later ones, so that the process can print a final message.</summary>
    public void Close()
    {
        lock (_gate)
            _isClosed = true;
        Flush(ExitFlushTimeout);
    }

    private static LogWriter FlushOnExit(LogWriter writer)
    {
        AppDomain.CurrentDomain.ProcessExit += (_, _) => writer.Flush(ExitFlushTimeout);
        return writer;
    }

    private void Run()
    {
        Stream? stream = null;
        var dropWarning = ""; // The warning about dropped lines, which is written even if no further line arrives.
        var lost = 0L;
        while (true)
        {
            var (text, lines, droppedAfter) = TakeBatch(waitForLines: dropWarning.Length == 0);
            try
            {
                stream ??= open();
                stream.Write(Encoding.UTF8.GetBytes(dropWarning + text));
                stream.Flush();
                dropWarning = "";
                lost = droppedAfter;
                if (lost > 0)
                    dropWarning = FormatDropWarning(lost, "the output stream was too slow");
                CompleteBatch(failed: false, 0);
            }
            catch (Exception e)
                when (e is IOException or UnauthorizedAccessException or ObjectDisposedException or NotSupportedException)
            {
                lost += lines + droppedAfter;
                // Start on a new line because the failed write may have left a partial line.
                dropWarning = "\n" + FormatDropWarning(lost, e.Message);
                CompleteBatch(failed: true, lines);
            }
        }
    }

    private (string Text, long Lines, long DroppedAfter) TakeBatch(bool waitForLines)
    {
        lock (_gate)
        {
            while (waitForLines && _buffer.Length == 0 && _droppedAfterBuffer == 0)
                Monitor.Wait(_gate);
            var next = (_buffer.ToString(), _bufferedLines, _droppedAfterBuffer);
            _buffer.Clear();
            _bufferedLines = 0;
            _droppedAfterBuffer = 0;
            _auditChars = 0;
            _isWriting = true;
            var backlog = _auditBacklog;
            _auditBacklog = null;
            backlog?.SetResult();
            return next;
        }
    }

    private void CompleteBatch(bool failed, long lines)
    {
        lock (_gate)
        {
            _isWriting = false;
            _isFailing = failed;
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
