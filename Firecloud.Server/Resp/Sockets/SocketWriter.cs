using System.Buffers;
using System.IO.Pipelines;
using System.Net.Sockets;

namespace Firecloud.Server.Resp.Sockets;

/// <summary>
/// Collects the output of a connection and sends it on the flushing thread. A flush completes when the kernel has taken all
/// bytes, after which the writer holds no buffer.
/// </summary>
/// <param name="socket">The socket, which must be in non-blocking mode. Closing it ends a pending flush.</param>
internal sealed class SocketWriter(Socket socket) : PipeWriter
{
    // A buffer grows up to the maximum size. Longer output takes several buffers, so that little of their capacity is unused.
    private const int MinBufferBytes = 4 * 1024;
    private const int MaxBufferBytes = 64 * 1024;

    private static readonly FlushResult Disconnected = new(isCanceled: false, isCompleted: true);

    private byte[] _buffer = [];
    private int _length;
    private List<ArraySegment<byte>>? _fullBuffers; // The output that precedes the current buffer.
    private volatile bool _isCompleted;

    /// <inheritdoc/>
    public override void Advance(int bytes) => _length += bytes;

    /// <inheritdoc/>
    public override Span<byte> GetSpan(int sizeHint = 0) => GetMemory(sizeHint).Span;

    /// <inheritdoc/>
    public override Memory<byte> GetMemory(int sizeHint = 0)
    {
        sizeHint = Math.Max(sizeHint, 1);
        if (_length > 0 && _length + sizeHint > MaxBufferBytes)
        {
            (_fullBuffers ??= []).Add(TakeBuffer());
            _buffer = ArrayPool<byte>.Shared.Rent(Math.Max(sizeHint, MaxBufferBytes));
        }
        else if (_length + sizeHint > _buffer.Length)
        {
            var larger = ArrayPool<byte>.Shared.Rent(Math.Max(_length + sizeHint, MinBufferBytes));
            _buffer.AsSpan(0, _length).CopyTo(larger);
            Return(_buffer);
            _buffer = larger;
        }
        return _buffer.AsMemory(_length);
    }

    /// <inheritdoc/>
    public override ValueTask<FlushResult> FlushAsync(CancellationToken cancellationToken = default)
    {
        // Transfer ownership of the buffers to the send task, which keeps running even if the caller stops waiting for it.
        if (_fullBuffers is not { } buffers)
            return SendAsync(TakeBuffer(), cancellationToken);
        _fullBuffers = null;
        buffers.Add(TakeBuffer());
        return SendAsync(buffers, cancellationToken);
    }

    /// <summary>Discards all further output. This method is thread-safe.</summary>
    public override void Complete(Exception? exception = null) => _isCompleted = true;

    /// <inheritdoc/>
    public override void CancelPendingFlush() => throw new NotSupportedException("Abort the connection instead.");

    private ArraySegment<byte> TakeBuffer()
    {
        var taken = new ArraySegment<byte>(_buffer, 0, _length);
        _buffer = [];
        _length = 0;
        return taken;
    }

    private async ValueTask<FlushResult> SendAsync(List<ArraySegment<byte>> buffers, CancellationToken cancellationToken)
    {
        foreach (var buffer in buffers)
        {
            if ((await SendAsync(buffer, cancellationToken)).IsCompleted)
                return Disconnected;
        }
        return default;
    }

    private async ValueTask<FlushResult> SendAsync(ArraySegment<byte> buffer, CancellationToken cancellationToken)
    {
        try
        {
            if (_isCompleted)
                return Disconnected;
            // The synchronous call is cheaper, and the kernel's buffer is rarely full. The asynchronous call reports any error.
            var sentBytes = buffer.Count == 0 ? 0 : socket.Send(buffer.AsSpan(), SocketFlags.None, out _);
            while (sentBytes < buffer.Count)
                sentBytes += await socket.SendAsync(buffer.AsMemory(sentBytes), SocketFlags.None, cancellationToken);
            return default;
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            return Disconnected;
        }
        finally
        {
            Return(buffer.Array!);
        }
    }

    private static void Return(byte[] buffer)
    {
        if (buffer.Length > 0)
            ArrayPool<byte>.Shared.Return(buffer);
    }
}
