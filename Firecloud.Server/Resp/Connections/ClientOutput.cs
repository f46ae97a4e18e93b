using System.IO.Pipelines;
using Firecloud.Server.Listeners;
using Firecloud.Server.Resp.Wire;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;

namespace Firecloud.Server.Resp.Connections;

/// <summary>Sends the output of one connection and waits for the client to read it.</summary>
/// <param name="connection">The connection that is charged for unread output.</param>
/// <param name="context">The transport of the connection.</param>
/// <param name="input">The input, which is still read while the output is waiting.</param>
/// <param name="reader">The reader that accounts for the memory of that input.</param>
/// <param name="writer">The writer that fills the output buffer.</param>
/// <param name="evicted">A token that is canceled when the client is evicted.</param>
internal sealed class ClientOutput(
    RespConnection connection,
    ConnectionContext context,
    ClientInput input,
    CommandReader reader,
    RespWriter writer,
    CancellationToken evicted
)
{
    // The minimum number of bytes that a client must read per output-timeout. Without this minimum, a client that reads one byte
    // at a time could hold max-output bytes indefinitely.
    private const long MinProgressBytes = 64 * 1024;

    // How long a flush must stall before more input is buffered. During shorter stalls, TCP flow control throttles the client.
    private static readonly TimeSpan ReadAheadDelay = TimeSpan.FromMilliseconds(100);

    private long _unflushedBytes;

    /// <summary>True while a flush waits for the client to read.</summary>
    public bool IsStalled { get; private set; }

    /// <summary>Flushes the output if it has reached <see cref="RespWriter.FlushThresholdBytes"/>.</summary>
    /// <exception cref="OperationCanceledException">The client has disconnected, stopped reading or was evicted.</exception>
    public ValueTask FlushIfFullAsync() =>
        writer.BytesWritten < RespWriter.FlushThresholdBytes && ChargeUnflushed(writer.BytesWritten)
            ? default
            : FlushOrThrowAsync();

    /// <summary>Flushes the output. A slow client is tolerated.</summary>
    /// <returns>False if the client has disconnected.</returns>
    /// <exception cref="ConnectionAbortedException">The client stopped reading or was evicted.</exception>
    public async ValueTask<bool> FlushAsync()
    {
        var written = writer.ResetBytesWritten();
        connection.Server.Counters.CountOutput(written);
        var flush = context.Transport.Output.FlushAsync();
        if (!flush.IsCompletedSuccessfully)
        {
            ChargeUnflushed(written);
            connection.Account.Reservation.BeginWaitForClient();
        }
        var result = flush.IsCompletedSuccessfully ? flush.Result : await WaitForFlushAsync(flush.AsTask());
        ChargeUnflushed(0);
        return !result.IsCompleted && !result.IsCanceled;
    }

    private bool ChargeUnflushed(long bytes) => connection.Account.SetUsage(ref _unflushedBytes, bytes);

    private async ValueTask FlushOrThrowAsync()
    {
        if (!await FlushAsync())
            throw new OperationCanceledException();
    }

    // Keeps waiting even if the input has ended, because a client may close its sending side and still read responses.
    private Task<FlushResult> WaitForFlushAsync(Task<FlushResult> flush) =>
        connection.Session.User is null
            ? input.RunWhileReadingAsync(token => WaitWhileClientReadsAsync(flush, token))
            : ReadAheadIfStalledAsync(WaitWhileClientReadsAsync(flush, evicted));

    // Buffers input while a flush is stalled. Otherwise, a client that sends a whole pipeline before reading would deadlock.
    private async Task<FlushResult> ReadAheadIfStalledAsync(Task<FlushResult> flush)
    {
        await ((Task)flush).WaitAsync(ReadAheadDelay).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        IsStalled = true;
        var result = await reader.ReadAheadDuringAsync(flush);
        IsStalled = false;
        return result;
    }

    private async Task<FlushResult> WaitWhileClientReadsAsync(Task<FlushResult> flush, CancellationToken cancellationToken)
    {
        var socket = context.Features.Get<IConnectionSocketFeature>()?.Socket;
        var timeoutMs = connection.Server.Settings.OutputTimeoutMs;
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
                        $"The client stopped reading responses for {timeoutMs} ms (firecloud.advanced.resp.output-timeout)."
                    );
                }
                ackedBefore = ackedNow;
            }
            catch (OperationCanceledException) when (connection.Account.IsEvicted)
            {
                // Abort the connection, because that is the only way to free the unread responses.
                throw new ConnectionAbortedException(RespErrors.Evicted);
            }
        }
    }
}
