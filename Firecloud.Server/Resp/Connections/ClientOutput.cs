using System.IO.Pipelines;
using Firecloud.Server.Resp.Wire;
using Firecloud.Server.Shared;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;

namespace Firecloud.Server.Resp.Connections;

/// <summary>Waits for a client to read its responses.</summary>
internal static class ClientOutput
{
    // The minimum number of bytes that a client must read per output-timeout. Without this minimum, a client that reads one byte
    // at a time could hold max-output bytes indefinitely.
    private const long MinProgressBytes = 64 * 1024;

    /// <summary>Waits for a flush to complete. A slow client is tolerated.</summary>
    /// <exception cref="ConnectionAbortedException">The client stopped reading or was evicted.</exception>
    public static async Task<FlushResult> WaitForFlushAsync(
        RespConnection connection,
        ConnectionContext context,
        Task<FlushResult> flush,
        CancellationToken cancellationToken
    )
    {
        var (socket, timeoutMs) = (
            context.Features.Get<IConnectionSocketFeature>()?.Socket,
            connection.Server.Settings.OutputTimeoutMs
        );
        for (var ackedBefore = TcpProgress.GetAcknowledgedBytes(socket); ; )
        {
            try
            {
                return await flush.WaitAsync(TimeSpan.FromMilliseconds(timeoutMs), cancellationToken);
            }
            catch (TimeoutException)
            {
                var ackedNow = TcpProgress.GetAcknowledgedBytes(socket);
                if (ackedNow - ackedBefore < MinProgressBytes)
                {
                    throw new ConnectionAbortedException(
                        $"The client stopped reading responses for {timeoutMs} ms (firecloud.resp.output-timeout)."
                    );
                }
                ackedBefore = ackedNow;
            }
            catch (OperationCanceledException) when (connection.MemoryAccount.IsEvicted)
            {
                // Abort the connection, because that is the only way to free the unread responses.
                throw new ConnectionAbortedException(RespErrors.Evicted);
            }
        }
    }
}
