using System.Collections.Concurrent;
using System.IO.Pipelines;

namespace Firecloud.Server.Access;

/// <summary>
/// Moves a TLS handshake to dedicated threads by completing its reads there. An unauthenticated client can make a handshake
/// expensive with a long certificate chain, and on the thread pool that work would delay all established connections.
/// </summary>
/// <param name="transport">The transport below TLS.</param>
internal sealed class HandshakeTransport(IDuplexPipe transport) : PipeReader, IDuplexPipe
{
    /// <summary>The name of the threads that run handshakes.</summary>
    public const string ThreadName = "tls-handshake";

    private static readonly BlockingCollection<TaskCompletionSource> Turns = StartThreads();

    private readonly PipeReader _input = transport.Input;

    public PipeReader Input => this;

    public PipeWriter Output { get; } = transport.Output;

    /// <summary>Gets or sets a value indicating whether the handshake has ended, after which reads pass through.</summary>
    public bool IsEstablished { get; set; }

    public override ValueTask<ReadResult> ReadAsync(CancellationToken cancellationToken = default) =>
        IsEstablished ? _input.ReadAsync(cancellationToken) : ReadHandshakeAsync(cancellationToken);

    public override bool TryRead(out ReadResult result) => _input.TryRead(out result);

    public override void AdvanceTo(SequencePosition consumed) => _input.AdvanceTo(consumed);

    public override void AdvanceTo(SequencePosition consumed, SequencePosition examined) => _input.AdvanceTo(consumed, examined);

    public override void CancelPendingRead() => _input.CancelPendingRead();

    public override void Complete(Exception? exception = null) => _input.Complete(exception);

    private static BlockingCollection<TaskCompletionSource> StartThreads()
    {
        var turns = new BlockingCollection<TaskCompletionSource>();
        for (var i = 0; i < Math.Max(1, Environment.ProcessorCount / 2); i++)
            new Thread(Run) { IsBackground = true, Name = ThreadName }.UnsafeStart();
        return turns;

        void Run()
        {
            // SetResult resumes the handshake synchronously on this thread, until the handshake next awaits I/O.
            foreach (var turn in turns.GetConsumingEnumerable())
                turn.SetResult();
        }
    }

    private async ValueTask<ReadResult> ReadHandshakeAsync(CancellationToken cancellationToken)
    {
        var result = await _input.ReadAsync(cancellationToken).ConfigureAwait(false);
        // Do not queue again if this is already a handshake thread, so that each flight of TLS messages waits only once.
        if (Thread.CurrentThread.Name == ThreadName)
            return result;
        _input.AdvanceTo(result.Buffer.Start);
        var turn = new TaskCompletionSource();
        Turns.Add(turn, cancellationToken);
        await turn.Task.ConfigureAwait(false);
        // Read the same bytes again on the handshake thread. This throws if the connection was aborted or timed out while queued.
        return await _input.ReadAsync(cancellationToken).ConfigureAwait(false);
    }
}
