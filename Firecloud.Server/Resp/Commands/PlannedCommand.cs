using System.Buffers;
using System.Diagnostics;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands;

/// <summary>A command of a transaction, with its operations and its response.</summary>
internal sealed class PlannedCommand
{
    private const int MinCompactedBytes = 16 * 1024;

    private static readonly OperationResult Skipped = new(ResultKind.Done) { Outcome = Outcome.NotMatched };

    private readonly ResponseWriter _planned;

    public PlannedCommand(CommandCall call)
    {
        Call = call;
        _planned = call.Spec.Plan!(call with { TransactionRequests = Requests, CommitActions = CommitActions });
        // One invalid key or value fails the whole command.
        if (Requests.Find(request => request.Result.Kind == ResultKind.Refused)?.Failure is { } error)
        {
            Requests.Clear();
            _planned = writer => writer.Error(error);
        }
        Response = _planned;
    }

    public CommandCall Call { get; }

    public List<RespRequest> Requests { get; } = [];

    /// <inheritdoc cref="CommandCall.CommitActions"/>
    public List<Action> CommitActions { get; } = [];

    public ResponseWriter Response { get; private set; }

    /// <summary>Evaluates the command against the state of a transaction and sets <see cref="Response"/>.</summary>
    /// <param name="run">Applies an operation to the transaction's copy of a key.</param>
    /// <returns>The number of bytes that the response retains.</returns>
    /// <exception cref="OperationCanceledException">The connection ended while it waited for processor time.</exception>
    public async ValueTask<long> EvaluateAsync(Func<Key, Operation, OperationResult> run)
    {
        var (cpu, bytes) = (Call.Connection.Cpu, 0L);
        foreach (var request in Requests)
        {
            var isExpensive = Call.Spec.IsExpensive && request.CreateOperation is not null;
            if ((cpu.IsExhausted || isExpensive) && !await cpu.TakeTurn(canRefuse: false))
                throw new OperationCanceledException();
            var startedAt = Stopwatch.GetTimestamp();
            var operation = request.CreateOperation is { } create ? create() : request.Operation;
            request.SetResult(operation is null ? Skipped : run(request.Key, operation));
            if (request == Requests[^1])
                bytes = PrepareResponse();
            cpu.Charge(startedAt);
        }
        return bytes;
    }

    // A short response about a large value, such as that of STRLEN, is encoded immediately, so that the intermediate value does
    // not stay in memory until the transaction commits.
    private long PrepareResponse()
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
