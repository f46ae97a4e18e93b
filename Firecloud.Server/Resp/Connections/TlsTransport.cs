using System.IO.Pipelines;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Server.Kestrel.Core.Features;

namespace Firecloud.Server.Resp.Connections;

/// <summary>
/// Reads whole TLS records. Kestrel reads 4 KiB at a time, which would split a pipeline into many batches, each with its own
/// round trips and sync.
/// </summary>
internal sealed record TlsTransport(PipeReader Input, PipeWriter Output) : IDuplexPipe
{
    private static readonly StreamPipeReaderOptions Options = new(
        bufferSize: 32 * 1024,
        minimumReadSize: 16 * 1024,
        leaveOpen: true,
        useZeroByteReads: true
    );

    /// <summary>Connection middleware that replaces the input of an established TLS session.</summary>
    public static async Task RunAsync(ConnectionContext context, ConnectionDelegate next)
    {
        var input = PipeReader.Create(context.Features.Get<ISslStreamFeature>()!.SslStream, Options);
        context.Transport = new TlsTransport(input, context.Transport.Output);
        await next(context);
        await input.CompleteAsync();
    }
}
