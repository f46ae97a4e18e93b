using System.Buffers;
using System.Diagnostics;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands;

/// <summary>A command of a transaction, with its operations and its response.</summary>
internal sealed class PlannedCommand : ITransactionCommand
{
    private const int MinCompactedBytes = 16 * 1024;

    private static readonly OperationResult Skipped = new(ResultKind.Done) { Outcome = Outcome.NotMatched };

    private readonly ResponseWriter _planned;

    /// <param name="call">The command.</param>
    /// <param name="error">The error that the command returns instead of being planned, or null.</param>
    public PlannedCommand(CommandCall call, string? error = null)
    {
        Call = call;
        var planned = error is null
            ? call.Spec.Plan!(call with { TransactionRequests = Requests, CommitActions = CommitActions })
            : null;
        // One invalid key or value fails the whole command.
        if (Requests.Find(request => request.Result.Kind == ResultKind.Refused)?.Failure is { } failure)
        {
            Requests.Clear();
            (error, IsRefused) = (failure, true);
        }
        Response = _planned = error is null ? planned! : Responses.Fail(error);
    }

    public CommandCall Call { get; }

    public List<RespRequest> Requests { get; } = [];

    /// <inheritdoc cref="CommandCall.CommitActions"/>
    public List<Action> CommitActions { get; } = [];

    public ResponseWriter Response { get; private set; }

    /// <summary>Gets a value indicating whether the command was refused because of an invalid key or value.</summary>
    public bool IsRefused { get; }

    /// <inheritdoc/>
    public IEnumerable<(Key Key, bool MayWrite, bool NeedsValue)> KeyUses =>
        Requests.Select(request =>
            (request.Key, !request.Operation.IsGet, !request.Operation.IsBlind && !Call.Spec.IgnoresValues)
        );

    /// <summary>Evaluates the command in one step, for a caller that accounts for the time itself.</summary>
    public void Evaluate(Func<Key, Operation, OperationResult> run) => Requests.ForEach(request => Evaluate(request, run));

    /// <inheritdoc/>
    public async ValueTask<long> EvaluateAsync(Func<Key, Operation, OperationResult> run)
    {
        var (cpu, bytes) = (Call.Connection.Cpu, 0L);
        foreach (var request in Requests)
        {
            var isExpensive = Call.Spec.IsExpensive && request.CreateOperation is not null;
            if ((cpu.IsExhausted || isExpensive) && !await cpu.TakeTurn(canRefuse: false))
                throw new OperationCanceledException();
            var startedAt = Stopwatch.GetTimestamp();
            Evaluate(request, run);
            if (request == Requests[^1])
                bytes = PrepareResponse();
            cpu.Charge(startedAt);
        }
        return bytes;
    }

    private static void Evaluate(RespRequest request, Func<Key, Operation, OperationResult> run)
    {
        var operation = request.CreateOperation is { } create ? create() : request.Operation;
        request.SetResult(operation is null ? Skipped : run(request.Key, operation));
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
