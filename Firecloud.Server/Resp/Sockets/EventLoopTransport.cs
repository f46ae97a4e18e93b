using System.IO.Pipelines;
using System.Net;
using System.Net.Sockets;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Server.Kestrel.Transport.Sockets;

namespace Firecloud.Server.Resp.Sockets;

/// <summary>A Kestrel transport that distributes the accepted connections over a few event loops.</summary>
/// <param name="readAheadBytes">The number of unexamined input bytes at which a connection stops reading from its socket.</param>
internal sealed class EventLoopTransport(long readAheadBytes) : IConnectionListenerFactory
{
    /// <summary>
    /// The number of connections that the kernel may queue, which it lowers to its own limit. A client whose connection does not
    /// fit waits for seconds before it retransmits.
    /// </summary>
    public const int Backlog = ushort.MaxValue;

    /// <inheritdoc/>
    public ValueTask<IConnectionListener> BindAsync(EndPoint endpoint, CancellationToken cancellationToken = default)
    {
        var socket = SocketTransportOptions.CreateDefaultBoundListenSocket(endpoint);
        try
        {
            socket.Listen(Backlog);
            return new(new Listener(socket, readAheadBytes));
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    private sealed class Listener(Socket socket, long readAheadBytes) : IConnectionListener
    {
        private static readonly TimeSpan AcceptRetryDelay = TimeSpan.FromMilliseconds(10);

        // Use half of the cores, and leave the rest for the UDP transport, the replica and expensive commands.
        private readonly EventLoop[] _loops =
        [
            .. Enumerable.Range(0, Math.Clamp(Environment.ProcessorCount / 2, 1, 8)).Select(_ => new EventLoop()),
        ];

        private readonly PipeOptions _inputOptions = new(
            readerScheduler: PipeScheduler.Inline,
            writerScheduler: PipeScheduler.Inline,
            pauseWriterThreshold: readAheadBytes,
            resumeWriterThreshold: readAheadBytes / 2,
            useSynchronizationContext: false
        );

        private int _nextLoop;

        public EndPoint EndPoint { get; } = socket.LocalEndPoint!;

        public async ValueTask<ConnectionContext?> AcceptAsync(CancellationToken cancellationToken = default)
        {
            while (true)
            {
                Socket? accepted = null;
                try
                {
                    accepted = await socket.AcceptAsync(cancellationToken);
                    _nextLoop = (_nextLoop + 1) % _loops.Length;
                    return new EventLoopConnection(accepted, _loops[_nextLoop], _inputOptions);
                }
                catch (ObjectDisposedException)
                {
                    return null;
                }
                catch (SocketException e)
                {
                    // The client has already reset the connection, the listener is closing, or no file descriptor is free.
                    accepted?.Dispose();
                    if (e.SocketErrorCode == SocketError.TooManyOpenSockets)
                        await Task.Delay(AcceptRetryDelay, cancellationToken);
                }
            }
        }

        public ValueTask UnbindAsync(CancellationToken cancellationToken = default)
        {
            socket.Dispose();
            return default;
        }

        public async ValueTask DisposeAsync()
        {
            socket.Dispose();
            foreach (var loop in _loops)
                await loop.DisposeAsync();
        }
    }
}
