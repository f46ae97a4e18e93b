// SslStream asks for input only after it has decrypted all complete records and returned their data. The records are charged at
// that moment, and a client in debt waits before it gets the next ones. This must happen below SslStream, because a read from
// SslStream does not return while records without data keep arriving.
using System.Buffers;
using System.IO.Pipelines;
using System.Runtime.CompilerServices;
using Firecloud.Server.Limits;
using Microsoft.AspNetCore.Connections;

namespace Firecloud.Server.Access;

/// <summary>Passes a client's encrypted input to SslStream, a few records at a time.</summary>
/// <param name="context">The connection, whose current transport is the one below TLS.</param>
/// <param name="onViolation">A callback that closes the connection of a client that has exceeded a limit.</param>
/// <remarks>The records are charged to the connection's <see cref="ClientAccount"/> feature, if it has one.</remarks>
internal sealed class TlsRecordReader(ConnectionContext context, Action<string> onViolation) : PipeReader, IDuplexPipe
{
    private readonly PipeReader _input = context.Transport.Input;
    private ReadOnlySequence<byte> _scanned; // Valid only between a read and the following AdvanceTo.
    private long _scannedBytes; // The size of the input that the meter has counted and SslStream has not consumed.
    private ClientAccount? _account;

    public PipeReader Input => this;

    public PipeWriter Output { get; } = context.Transport.Output;

    public TlsRecordMeter Meter { get; } = new(TimeProvider.System);

    /// <summary>Gets a value indicating whether the latest read has left input for later reads.</summary>
    public bool HasWithheldInput { get; private set; }

    /// <summary>Gets or sets a value indicating whether a read without input throws <see cref="NoInputException"/>.</summary>
    public bool MustNotWaitForClient { get; set; }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public override async ValueTask<ReadResult> ReadAsync(CancellationToken cancellationToken = default)
    {
        if (_scannedBytes == 0)
            await SettleAsync().ConfigureAwait(false);
        ReadResult result;
        if (!MustNotWaitForClient)
            result = await _input.ReadAsync(cancellationToken).ConfigureAwait(false);
        else if (!_input.TryRead(out result))
            throw new NoInputException();
        if (_scannedBytes == 0)
            _scannedBytes = Meter.Scan(result.Buffer);
        _scanned = result.Buffer.Slice(0, _scannedBytes);
        HasWithheldInput = _scannedBytes < result.Buffer.Length;
        return new ReadResult(_scanned, result.IsCanceled, result.IsCompleted && !HasWithheldInput);
    }

    public override bool TryRead(out ReadResult result) => throw new NotSupportedException();

    public override void AdvanceTo(SequencePosition consumed) => AdvanceTo(consumed, consumed);

    public override void AdvanceTo(SequencePosition consumed, SequencePosition examined)
    {
        _scannedBytes = _scanned.Slice(consumed).Length;
        _input.AdvanceTo(consumed, examined);
    }

    public override void CancelPendingRead() => _input.CancelPendingRead();

    public override void Complete(Exception? exception = null) => _input.Complete(exception);

    private Task SettleAsync()
    {
        _account ??= context.Features.Get<ClientAccount>();
        Meter.Settle(_account);
        if (Meter.Violation is not { } violation)
            return _account?.PayDebtAsync() ?? Task.CompletedTask;
        onViolation(violation);
        throw new IOException(violation);
    }

    /// <summary>Ends a read from SslStream, which passes on any <see cref="IOException"/> and remains usable.</summary>
    internal sealed class NoInputException : IOException;
}
