// Kestrel stops reading from a socket when its read-ahead buffer is full. To enforce the input limit for unauthenticated clients
// and to detect a disconnect, this class keeps reading while an unauthenticated client waits for a result.
using System.Buffers;
using System.IO.Pipelines;

namespace Firecloud.Server.Resp.Connections;

/// <summary>Reads the input of one client and limits how much the client can send before it authenticates.</summary>
/// <param name="pipe">The input pipe of the connection.</param>
internal sealed class ClientInput(PipeReader pipe)
{
    /// <summary>The maximum number of bytes that a client may send before it authenticates.</summary>
    public const int MaxUnauthenticatedBytes = 16 * 1024;

    private long _consumedBytes; // The number of bytes that the parser consumed while the client was unauthenticated.

    // The number of buffered bytes that ReadAheadAsync has marked as examined and that the parser has not consumed yet. Each
    // subsequent AdvanceTo call must mark at least these bytes as examined.
    private long _examinedBytes;

    /// <summary>Gets the size of the input that has been read ahead and not yet parsed, in bytes.</summary>
    public long ReadAheadBytes => _examinedBytes;

    /// <summary>True if reading ahead has reached the end of the input.</summary>
    public bool HasEnded { get; private set; }

    /// <summary>
    /// Waits for new input from the client. A canceled result means that the caller must parse the bytes that are already
    /// buffered.
    /// </summary>
    public ValueTask<ReadResult> ReadAsync() => pipe.ReadAsync();

    /// <summary>Cancels the pending read, or the next read if none is pending. This method is thread-safe.</summary>
    public void Wake() => pipe.CancelPendingRead();

    /// <summary>Advances the pipe past the bytes that the parser consumed.</summary>
    /// <param name="buffer">The buffer that the read returned.</param>
    /// <param name="remaining">The part of the buffer that the parser did not consume.</param>
    /// <param name="hasMore">
    /// True if the remainder may contain complete commands. If false, the next read waits for new input.
    /// </param>
    /// <param name="isUnauthenticated">
    /// True if the client is unauthenticated, so that the consumed bytes count toward its limit.
    /// </param>
    public void Advance(
        in ReadOnlySequence<byte> buffer,
        in ReadOnlySequence<byte> remaining,
        bool hasMore,
        bool isUnauthenticated
    )
    {
        var examined = 0L;
        if (isUnauthenticated || _examinedBytes > 0)
        {
            var consumed = buffer.Length - remaining.Length;
            _consumedBytes += consumed;
            _examinedBytes = Math.Max(0, _examinedBytes - consumed);
            examined = _examinedBytes;
        }
        pipe.AdvanceTo(
            remaining.Start,
            !hasMore ? remaining.End
                : examined == 0 ? remaining.Start
                : remaining.GetPosition(Math.Min(examined, remaining.Length))
        );
        if (hasMore && examined > 0)
            pipe.CancelPendingRead();
    }

    /// <summary>Returns true if an unauthenticated client has sent more bytes than it is allowed to.</summary>
    /// <param name="bufferedBytes">The number of buffered bytes that the parser has not consumed yet.</param>
    public bool ExceedsUnauthenticatedLimit(long bufferedBytes) => _consumedBytes + bufferedBytes > MaxUnauthenticatedBytes;

    /// <summary>
    /// Resets the count of bytes received while the client was unauthenticated. Called when the client logs in or out.
    /// </summary>
    public void ResetUnauthenticatedBytes() => _consumedBytes = 0;

    /// <summary>Awaits an operation for an unauthenticated client while continuing to read the client's input.</summary>
    /// <param name="operation">
    /// The operation to await. Its token is canceled if the client disconnects or exceeds the input limit.
    /// </param>
    public async Task<T> RunWhileReadingAsync<T>(Func<CancellationToken, Task<T>> operation)
    {
        using var cancellation = new CancellationTokenSource();
        return await ReadAheadDuringAsync(
            operation(cancellation.Token),
            bytes => !ExceedsUnauthenticatedLimit(bytes),
            cancellation
        );
    }

    /// <summary>Awaits a task while buffering the client's input.</summary>
    /// <param name="pending">The task to await.</param>
    /// <param name="mayContinue">Receives the number of buffered bytes, and returns false to stop reading.</param>
    /// <param name="stopped">A source that is canceled if the input ends or reaches its limit, or null.</param>
    public async Task<T> ReadAheadDuringAsync<T>(Task<T> pending, Func<long, bool> mayContinue, CancellationTokenSource? stopped)
    {
        if (pending.IsCompleted)
            return await pending;
        var reading = ReadAheadAsync(pending, mayContinue, stopped);
        try
        {
            return await pending;
        }
        finally
        {
            pipe.CancelPendingRead();
            await reading;
            // Make the next read return immediately, so that input that arrived in the meantime is parsed.
            pipe.CancelPendingRead();
        }
    }

    /// <summary>
    /// Waits for new input or for <see cref="Wake"/>, and buffers the input. Before the buffered input can be parsed, the caller
    /// must call <see cref="Wake"/>.
    /// </summary>
    public async Task ReadAheadAsync()
    {
        var read = await pipe.ReadAsync();
        _examinedBytes = read.Buffer.Length;
        HasEnded = read.IsCompleted;
        pipe.AdvanceTo(read.Buffer.Start, read.Buffer.End);
    }

    private async Task ReadAheadAsync(Task pending, Func<long, bool> mayContinue, CancellationTokenSource? stopped)
    {
        while (true)
        {
            await ReadAheadAsync();
            if (pending.IsCompleted)
                return;
            if (mayContinue(_examinedBytes) && !HasEnded)
                continue;
            if (stopped is not null)
                await stopped.CancelAsync();
            return;
        }
    }
}
