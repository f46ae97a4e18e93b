using System.Buffers;
using System.IO.Pipelines;
using System.Runtime.CompilerServices;
using Firecloud.Server.Limits;
using Microsoft.AspNetCore.Connections;

namespace Firecloud.Server.Web;

/// <summary>
/// Charges the input of an HTTP connection before Kestrel parses it. The cost depends on the number of lines, of which a body in
/// tiny chunks has hundreds of thousands. Kestrel parses such a body even if it belongs to a probe or a rejected request.
/// </summary>
/// <param name="transport">The transport above TLS.</param>
/// <param name="account">The account of the connection.</param>
internal sealed class HttpInput(IDuplexPipe transport, ClientAccount account) : PipeReader, IDuplexPipe
{
    private readonly PipeReader _input = transport.Input;
    private ReadOnlySequence<byte> _buffer; // Valid only between a read and the following AdvanceTo.
    private long _chargedBytes; // The size of the input that has been charged and not consumed.

    public PipeReader Input => this;

    public PipeWriter Output => transport.Output;

    /// <summary>Connection middleware that charges the input to the connection's account, if it has one.</summary>
    public static Task RunAsync(ConnectionContext context, ConnectionDelegate next)
    {
        if (context.Features.Get<ClientAccount>() is { } own)
            context.Transport = new HttpInput(context.Transport, own);
        return next(context);
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public override async ValueTask<ReadResult> ReadAsync(CancellationToken cancellationToken = default)
    {
        var result = await _input.ReadAsync(cancellationToken).ConfigureAwait(false);
        Charge(result.Buffer);
        await account.PayDebtAsync().ConfigureAwait(false);
        return result;
    }

    public override bool TryRead(out ReadResult result)
    {
        result = default;
        if (account.IsInDebt || !_input.TryRead(out result))
            return false;
        Charge(result.Buffer);
        return true;
    }

    public override void AdvanceTo(SequencePosition consumed) => AdvanceTo(consumed, consumed);

    public override void AdvanceTo(SequencePosition consumed, SequencePosition examined)
    {
        _chargedBytes = _buffer.Slice(consumed).Length;
        _input.AdvanceTo(consumed, examined);
    }

    public override void CancelPendingRead() => _input.CancelPendingRead();

    public override void Complete(Exception? exception = null) => _input.Complete(exception);

    private void Charge(in ReadOnlySequence<byte> buffer)
    {
        foreach (var segment in buffer.Slice(_chargedBytes))
            account.ChargeLines(segment.Span.Count((byte)'\n'));
        _buffer = buffer;
    }
}
