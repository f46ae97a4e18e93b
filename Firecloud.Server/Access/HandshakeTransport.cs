using System.IO.Pipelines;
using System.Net;
using System.Runtime.CompilerServices;
using Firecloud.Common.Dispatching;
using Firecloud.Server.Limits;
using Microsoft.AspNetCore.Connections;

namespace Firecloud.Server.Access;

/// <summary>
/// Moves a TLS handshake to dedicated threads by completing its reads there. An unauthenticated client can make a handshake
/// expensive with a long certificate chain, and on the thread pool that work would delay all established connections.
/// </summary>
/// <param name="context">The connection, whose current transport is the one below TLS.</param>
/// <param name="queue">The queue in which the handshake waits for a thread.</param>
internal sealed class HandshakeTransport(ConnectionContext context, HandshakeQueue queue) : PipeReader, IDuplexPipe
{
    /// <summary>The name of the threads that run handshakes.</summary>
    public const string ThreadName = "tls-handshake";

    // Larger inputs are decrypted on the thread pool, because decrypting them on the event loop would delay other clients,
    // especially if the input consists of many tiny TLS records.
    private const int MaxEventLoopBytes = 2048;

    private readonly PipeReader _input = context.Transport.Input;
    private bool _hasBegun;

    /// <summary>Gets the queue whose threads run the handshakes of all listeners of the process.</summary>
    public static HandshakeQueue SharedQueue { get; } = StartThreads();

    public PipeReader Input => this;

    public PipeWriter Output { get; } = context.Transport.Output;

    /// <summary>Gets or sets a value indicating whether the TLS handshake has completed.</summary>
    public bool IsEstablished { get; set; }

    public override ValueTask<ReadResult> ReadAsync(CancellationToken cancellationToken = default) =>
        IsEstablished ? ReadRecordsAsync(cancellationToken) : ReadHandshakeAsync(cancellationToken);

    public override bool TryRead(out ReadResult result) => _input.TryRead(out result);

    public override void AdvanceTo(SequencePosition consumed) => _input.AdvanceTo(consumed);

    public override void AdvanceTo(SequencePosition consumed, SequencePosition examined) => _input.AdvanceTo(consumed, examined);

    public override void CancelPendingRead() => _input.CancelPendingRead();

    public override void Complete(Exception? exception = null) => _input.Complete(exception);

    private static HandshakeQueue StartThreads()
    {
        var shared = new HandshakeQueue();
        for (var i = 0; i < Math.Max(1, Environment.ProcessorCount / 2); i++)
            new Thread(Run) { IsBackground = true, Name = ThreadName }.UnsafeStart();
        return shared;

        void Run()
        {
            while (true)
                shared.RunNext();
        }
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<ReadResult> ReadRecordsAsync(CancellationToken cancellationToken)
    {
        var result = await _input.ReadAsync(cancellationToken).ConfigureAwait(false);
        if (result.Buffer.Length > MaxEventLoopBytes && InlineWorkQueue.IsInlineThread)
            await Task.Yield();
        return result;
    }

    private async ValueTask<ReadResult> ReadHandshakeAsync(CancellationToken cancellationToken)
    {
        var result = await _input.ReadAsync(cancellationToken).ConfigureAwait(false);
        // Do not queue again if this is already a handshake thread, so that each flight of TLS messages waits only once.
        if (Thread.CurrentThread.Name == ThreadName)
            return result;
        _input.AdvanceTo(result.Buffer.Start);
        var address = ConnectionLimiter.NormalizeAddress((context.RemoteEndPoint as IPEndPoint)?.Address);
        var slot = context.Features.Get<ConnectionSlot>();
        slot?.IsWaitingForNode = true;
        // A disconnect cancels the first flight, which saves a signature. After a later flight, it may be only a half-close.
        await queue.WaitAsync(address, _hasBegun, _hasBegun ? default : context.ConnectionClosed).ConfigureAwait(false);
        slot?.IsWaitingForNode = false;
        _hasBegun = true;
        // Read the same bytes again on the handshake thread. This throws if the connection was aborted or timed out while queued.
        return await _input.ReadAsync(cancellationToken).ConfigureAwait(false);
    }
}
