using System.Diagnostics;
using System.Net.Sockets;
using Firecloud.Server.Listeners;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core.Features;

namespace Firecloud.Server.Resp.Connections;

/// <summary>
/// Closes a connection in the stages of RFC 9112, section 9.6. Input that arrives at a closed socket causes a TCP reset, which
/// discards the responses that the client has not received.
/// </summary>
internal static class LingeringClose
{
    private static readonly TimeSpan QuietPeriod = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan MaxDuration = TimeSpan.FromSeconds(5);

    /// <summary>Sends the remaining output and the end of the stream, and then discards the client's input.</summary>
    public static async Task RunAsync(ConnectionContext context, ClientOutput output)
    {
        var socket = context.Features.Get<IConnectionSocketFeature>()?.Socket;
        // The last response and the end of the stream share a segment. A connection pool therefore notices the end before it
        // sends another command, and reconnects without an error.
        TcpProgress.SetCork(socket, true);
        if (!await output.FlushAsync())
            return;
        try
        {
            if (context.Features.Get<ISslStreamFeature>() is { } tls)
                await tls.SslStream.ShutdownAsync().WaitAsync(MaxDuration);
            else
                socket?.Shutdown(SocketShutdown.Send);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException or TimeoutException)
        {
            return; // The connection is already closed, or the client does not read.
        }
        TcpProgress.SetCork(socket, false);
        await DiscardInputAsync(context, socket);
    }

    // An idle client never closes its side, so the wait also ends when the client is silent and has received all output.
    private static async Task DiscardInputAsync(ConnectionContext context, Socket? socket)
    {
        var input = context.Transport.Input;
        for (var startedAt = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(startedAt) < MaxDuration; )
        {
            using var quiet = new CancellationTokenSource(QuietPeriod);
            await using var wake = quiet.Token.Register(input.CancelPendingRead);
            var read = await input.ReadAsync();
            var isSilent = read.Buffer.IsEmpty && quiet.IsCancellationRequested;
            input.AdvanceTo(read.Buffer.End);
            if (read.IsCompleted || (isSilent && !TcpProgress.HasUnacknowledgedOutput(socket)))
                return;
        }
    }
}
