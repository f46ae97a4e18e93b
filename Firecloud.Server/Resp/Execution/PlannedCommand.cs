using System.Buffers;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Scripts;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>A command whose operations are evaluated in a group instead of being sent to the owners.</summary>
internal sealed class PlannedCommand : StoreCommand
{
    private const int MinCompactedBytes = 16 * 1024;

    private static readonly OperationResult Skipped = new(ResultKind.Done) { Outcome = Outcome.NotMatched };

    private readonly ResponseWriter _planned;
    private ResponseWriter _response;
    private (Workspace Workspace, int Number)? _evaluation; // Kept only for a client that tracks keys.

    /// <param name="call">The command, which has been planned or rejected.</param>
    public PlannedCommand(CommandCall call)
        : base(call)
    {
        (_planned, _response, Publishes) = (call.Response, call.Response, call.Message is not null);
        Bytes = call.Message?.Message.Size ?? 0;
        for (var request = call.FirstRequest; request is not null; request = request.Next)
            Declare(call.GetUse(request), request.Operation.Value?.Length ?? 0);
    }

    /// <summary>Gets a value indicating whether an error that Redis would not raise aborts the enclosing EXEC.</summary>
    public bool IsInExec { get; init; }

    /// <inheritdoc/>
    public override ResponseWriter Response => _response;

    /// <inheritdoc/>
    public override IEnumerable<PendingMessage> Messages => Call.Message is { } message ? [message] : [];

    /// <inheritdoc/>
    public override OperationKind Kind =>
        Call.FirstRequest is { Next: null, CreateOperation: null, Operation: { IsRead: false } only } ? only.Kind : base.Kind;

    /// <summary>Evaluates the command in one step, for a caller that accounts for the time itself.</summary>
    public void Evaluate(Func<Key, Operation, OperationResult> run)
    {
        for (var request = Call.FirstRequest; request is not null; request = request.Next)
            request.Result = GetOperation(request) is { } operation ? run(request.Key, operation) : Skipped;
    }

    /// <inheritdoc/>
    public override async ValueTask<long> EvaluateAsync(Workspace workspace, RespPipeline pipeline)
    {
        var (cost, valueBytes) = (Call.Spec.IsExpensive ? StepCost.High : StepCost.Normal, 0L);
        for (var request = Call.FirstRequest; request is not null; request = request.Next)
        {
            var step = await Call.Account.BeginStepAsync(request.CreateOperation is null ? StepCost.Normal : cost);
            var processedBefore = workspace.ProcessedBytes;
            request.Result = GetOperation(request) is { } operation ? workspace.Run(request.Key, operation) : Skipped;
            valueBytes += request.Result.Value?.Length ?? 0;
            if (Call.GetStepCost(workspace.ProcessedBytes - processedBefore) != StepCost.Negligible)
                step.End();
        }
        _response = _planned;
        if (!IsInExec && Call.Client.Notifications.Tracking is not null)
            _evaluation = (workspace, workspace.CommandNumber);
        // The response of PUBLISH contains the number of receivers, which is known only after the commit.
        if (Publishes || !(IsInExec || (valueBytes >= MinCompactedBytes && !Call.Spec.IsExpensive)))
            return valueBytes;
        using (await Call.Account.BeginStepAsync(cost))
            return Encode(valueBytes);
    }

    /// <inheritdoc/>
    public override void ReleaseWorkspace()
    {
        // Tracking recognizes the client's own writes by their versions.
        if (Result is { Kind: ResultKind.Done } && _evaluation is var (workspace, number))
        {
            foreach (var request in GetTrackedRequests())
                request.Result = request.Result with { Version = workspace.GetVersionWrittenBy(number, request.Key) };
        }
        _evaluation = null;
    }

    /// <inheritdoc/>
    public override void SetResponse(in OperationResult result)
    {
        base.SetResponse(result);
        if (result.Kind != ResultKind.Done || Call.Client.Notifications.Tracking is not { } tracking)
            return;
        foreach (var request in GetTrackedRequests())
            tracking.OnSubmitted(request);
    }

    private IEnumerable<RespRequest> GetTrackedRequests()
    {
        for (var request = Call.FirstRequest; request is not null; request = request.Next)
        {
            if (request is { CreateOperation: null, Operation.DeletesKey: false })
                yield return request;
        }
    }

    private static Operation? GetOperation(RespRequest request) =>
        request.CreateOperation is { } create ? create() : request.Operation;

    // Encoding the response reveals its errors before the commit. A short response about a large value, such as that of STRLEN,
    // is kept in this form, so that the intermediate value does not stay in memory.
    private long Encode(long valueBytes)
    {
        var buffer = new ArrayBufferWriter<byte>();
        var encoder = new RespWriter(buffer) { Protocol = Call.Session.Protocol };
        _planned(encoder);
        var error = encoder.FirstError;
        if (IsInExec && error is not null && !RespErrors.IsRaisedByRedis(error))
            throw new ScriptStoppedException(OperationResult.Refused(RefusalCode.BadRequest, error));
        if (encoder.HasPending || (buffer.WrittenCount >= MinCompactedBytes && !Call.Spec.IsExpensive))
            return valueBytes;
        var encoded = buffer.WrittenSpan.ToArray();
        _response = writer => writer.Encoded(encoded, error);
        for (var request = Call.FirstRequest; request is not null; request = request.Next)
            request.Result = request.Result with { Value = null };
        return encoded.Length;
    }
}
