using System.Buffers;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands;

/// <summary>A command of a transaction, with its operations and the response that EXEC returns for it.</summary>
internal sealed class PlannedCommand
{
    private const int MinCompactedBytes = 16 * 1024;

    private readonly ResponseWriter _planned;

    public PlannedCommand(CommandCall call)
    {
        Call = call;
        Response = _planned = call.Spec.Plan!(call with { TransactionRequests = Requests });
    }

    public CommandCall Call { get; }

    public List<RespRequest> Requests { get; } = [];

    public ResponseWriter Response { get; private set; }

    /// <summary>
    /// Prepares the response after all requests have received their results. A short response about a large value, such as that
    /// of STRLEN, is encoded immediately, so that the intermediate value does not stay in memory until the transaction commits.
    /// </summary>
    /// <returns>The number of bytes that the response retains.</returns>
    public long PrepareResponse()
    {
        Response = _planned;
        var valueBytes = Requests.Sum(request => (long)(request.Result.Value?.Length ?? 0));
        if (valueBytes < MinCompactedBytes || Call.Spec.IsExpensive)
            return valueBytes;
        var buffer = new ArrayBufferWriter<byte>();
        var encoder = new RespWriter(buffer) { Protocol = Call.Session.Protocol };
        _planned(encoder);
        if (encoder.HasPending || buffer.WrittenCount >= MinCompactedBytes)
            return valueBytes;
        var (encoded, error) = (buffer.WrittenSpan.ToArray(), encoder.FirstError);
        Response = writer => writer.Encoded(encoded, error);
        foreach (var request in Requests)
            request.SetResult(request.Result with { Value = null });
        return encoded.Length;
    }
}
