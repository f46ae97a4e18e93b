// Only the event loop writes to the input pipe and closes the socket, so these steps need no lock. The connection follows the
// contract of Kestrel's socket transport: an abort resets the TCP connection and surfaces as an exception from the input,
// and ConnectionClosed is canceled on the thread pool when the input has ended for any reason.
using System.IO.Pipelines;
using System.Net.Sockets;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;

namespace Firecloud.Server.Resp.Sockets;

/// <summary>A TCP connection whose input is read by an <see cref="EventLoop"/>.</summary>
internal sealed class EventLoopConnection : DefaultConnectionContext, IDuplexPipe, IConnectionSocketFeature
{
    private const int SmallReadBytes = 2048;
    private const int LargeReadBytes = 16 * 1024;

    private readonly EventLoop _loop;
    private readonly Pipe _input;
    private readonly SocketWriter _output;
    private readonly CancellationTokenSource _inputEnded = new();
    private readonly int _maxBytesPerFlush;
    private int _watchId;
    private int _isClosing;

    /// <summary>Creates the connection and starts reading.</summary>
    /// <param name="socket">The accepted socket, which the connection then owns.</param>
    /// <param name="loop">The loop that reads the socket.</param>
    /// <param name="inputOptions">The options of the input pipe, whose threshold limits the bytes that are read ahead.</param>
    public EventLoopConnection(Socket socket, EventLoop loop, PipeOptions inputOptions)
    {
        socket.NoDelay = true;
        socket.Blocking = false;
        Socket = socket;
        _loop = loop;
        _input = new Pipe(inputOptions);
        _maxBytesPerFlush = (int)inputOptions.PauseWriterThreshold;
        _output = new SocketWriter(socket);
        LocalEndPoint = socket.LocalEndPoint;
        RemoteEndPoint = socket.RemoteEndPoint;
        Transport = this;
        ConnectionClosed = _inputEnded.Token;
        Features.Set<IConnectionSocketFeature>(this);
        Features.Set<PipeScheduler>(loop);
        loop.Schedule(_ => StartReading(), null);
    }

    /// <inheritdoc/>
    public Socket Socket { get; }

    /// <inheritdoc/>
    public PipeReader Input => _input.Reader;

    /// <inheritdoc/>
    public PipeWriter Output => _output;

    /// <inheritdoc/>
    public override void Abort(ConnectionAbortedException abortReason) => Close(abortReason);

    /// <inheritdoc/>
    public override async ValueTask DisposeAsync()
    {
        Close(null);
        await _input.Reader.CompleteAsync();
        await base.DisposeAsync();
    }

    private void Close(ConnectionAbortedException? abortReason)
    {
        if (Interlocked.Exchange(ref _isClosing, 1) != 0)
            return;
        _output.Complete();
        _loop.Schedule(_ => CloseSocket(abortReason), null);
    }

    private void CloseSocket(ConnectionAbortedException? abortReason)
    {
        _loop.Unwatch(Socket, _watchId);
        if (abortReason is null)
            Shutdown();
        Socket.Close(timeout: abortReason is null ? -1 : 0);
        EndInput(abortReason);
    }

    // Sends FIN after the last response. Closing a socket that has unread input would only send a reset.
    private void Shutdown()
    {
        try
        {
            Socket.Shutdown(SocketShutdown.Both);
        }
        catch (SocketException)
        {
            // The client has already reset the connection.
        }
    }

    private void StartReading()
    {
        if (Volatile.Read(ref _isClosing) != 0)
            return;
        try
        {
            _watchId = _loop.Watch(Socket, Read);
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException)
        {
            Close(new ConnectionAbortedException(e.Message, e));
        }
    }

    private void Read()
    {
        // The loop may call Read between an abort and CloseSocket. Commands that arrive in that gap must not run.
        if (Volatile.Read(ref _isClosing) != 0)
            return;
        var buffer = _input.Writer.GetSpan(SmallReadBytes);
        var length = Socket.Receive(buffer, SocketFlags.None, out var error);
        if (error == SocketError.WouldBlock)
            return;
        if (error != SocketError.Success || length == 0)
        {
            _loop.Unwatch(Socket, _watchId);
            EndInput(null); // Pass no exception, because that would discard the input received before the reset.
            return;
        }
        _input.Writer.Advance(length);
        if (length == buffer.Length)
            ReadRest(_maxBytesPerFlush - length);
        var flush = _input.Writer.FlushAsync(); // This call runs the connection's commands if it is waiting for input.
        if (flush.IsCompleted)
            return;
        _loop.Unwatch(Socket, _watchId);
        _ = ResumeReadingAsync(flush);
    }

    // Reads the rest of a pipeline, which would otherwise run as several transactions. The next Read reports a closed connection.
    private void ReadRest(int maxBytes)
    {
        while (maxBytes > 0)
        {
            var buffer = _input.Writer.GetSpan(LargeReadBytes);
            buffer = buffer[..Math.Min(buffer.Length, maxBytes)];
            var length = Socket.Receive(buffer, SocketFlags.None, out _);
            _input.Writer.Advance(length);
            maxBytes = length == buffer.Length ? maxBytes - length : 0;
        }
    }

    private async Task ResumeReadingAsync(ValueTask<FlushResult> flush)
    {
        await flush;
        _loop.Schedule(_ => StartReading(), null);
    }

    private void EndInput(Exception? error)
    {
        _ = _inputEnded.CancelAsync();
        _input.Writer.Complete(error);
    }
}
