using System.Buffers;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Scripts;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>A command whose operations run on a transaction's local copy of the keys instead of on the keys' owners.</summary>
internal sealed class PlannedCommand : StoreCommand
{
    private const int MinCompactedBytes = 16 * 1024;

    // Divides the processed byte count of a B-tree collection when estimating processor time. The raw count overstates the work,
    // because it includes each page repeatedly and in full, although the page is only searched.
    private const int TreeCostDivisor = 8;

    private readonly ResponseWriter _planned;
    private ResponseWriter _response;

    /// <param name="call">The command, which has been planned or rejected.</param>
    public PlannedCommand(CommandCall call)
        : base(call)
    {
        _planned = call.Response;
        _response = call.Response;
        Publishes = call.Message is not null;
        NeedsLock = call.FirstRequest is { NeedsTree: true, Operation.IsRead: false };
        Bytes = call.Message?.Message.Size ?? 0;
        for (var request = call.FirstRequest; request is not null; request = request.Next)
            Declare(call.GetUse(request) with { Scope = CommandScopes.Get(call, request) }, request.Operation.Value?.Length ?? 0);
        // Client-side caching recognizes the client's own writes by their versions.
        IsBlind = Keys.Count > 0 && call.Client.Notifications.Tracking is null && OnlyPuts(call);
        IsWide = call.Spec.MayBeWide && Keys.Count > Transaction.MaxKeys;
    }

    /// <summary>
    /// Gets a value indicating whether the command is part of an EXEC, which any Firecloud-specific error aborts.
    /// </summary>
    public bool IsInExec => Call.IsInExec;

    /// <inheritdoc/>
    public override ResponseWriter Response => _response;

    /// <inheritdoc/>
    public override IEnumerable<PendingMessage> Messages => Call.Message is { } message ? [message] : [];

    /// <inheritdoc/>
    public override OperationKind Kind =>
        Call.FirstRequest is { Next: null, CreateOperation: null, Operation: { IsRead: false } only } ? only.Kind : base.Kind;

    /// <inheritdoc/>
    public override IEnumerable<(Key Key, Operation Operation)> Operations =>
        Call.Requests.Select(request => (request.Key, request.Operation));

    /// <summary>
    /// True for a read-only command outside EXEC that processes many elements. It runs in a transaction of its own, so that no
    /// writer waits or holds a lock while the command fetches B-tree pages.
    /// </summary>
    public bool IsLongRead => Call.IsLong && !IsInExec && !Keys.Exists(use => use.MayWrite);

    /// <inheritdoc/>
    public override async ValueTask<long> EvaluateAsync(Workspace workspace, RespPipeline pipeline)
    {
        var valueBytes = 0L;
        var selectedBefore = workspace.SelectedBytes;
        var pagesBefore = workspace.PageBytes;
        var hasDependentWrite = false;
        Operation? interrupted = null;
        for (var request = Call.FirstRequest; request is not null; )
        {
            if (IsLongRead && !pipeline.RunsAlone)
            {
                pipeline.DeferLongRead(this);
                return 0;
            }
            var step = await Call.Account.BeginStepAsync(
                GetCost(request.CreateOperation is not null || request.Operation is CollectionOperation)
            );
            var processedBefore = workspace.ProcessedBytes;
            var phase = Call.TryRun(request, workspace, ref interrupted, out _);
            var kind = workspace.GetKind(request.Key);
            var processedBytes = (workspace.ProcessedBytes - processedBefore) / (ValueKinds.IsTree(kind) ? TreeCostDivisor : 1);
            if (Call.GetStepCost(processedBytes) != StepCost.Negligible)
                step.End();
            if (phase is not null)
            {
                await Call.FetchAsync(phase);
                continue;
            }
            if (request.Result.Kind == ResultKind.Refused)
                return 0; // The transaction has already recorded the refusal and will abort the command.
            Call.Server.Node.LargeValues.Trees.Set(request.Key, kind);
            valueBytes += request.Result.Value?.Length ?? 0;
            hasDependentWrite |= request.CreateOperation is not null;
            // Reserve memory for the results so far, because they are retained while the command waits to continue.
            var heldBytes = (Call.IsLong ? valueBytes : 0) + workspace.SelectedBytes - selectedBefore;
            if (heldBytes >= MemoryReservation.MinBytes && !pipeline.AdmitIntermediate(heldBytes))
                return 0;
            request = request.Next;
        }
        // Count whole B-tree pages, because each element that the command has read keeps its entire page in memory.
        var selectedBytes = workspace.SelectedBytes - selectedBefore;
        valueBytes += selectedBytes == 0 ? 0 : Math.Max(selectedBytes, workspace.PageBytes - pagesBefore);
        _response = _planned;
        var isLarge = selectedBytes >= MinCompactedBytes;
        var storesElements = isLarge && hasDependentWrite; // Such a command, like SUNIONSTORE, usually returns a count.
        // PUBLISH is never encoded early, because its number of receivers is known only after the commit.
        if (Publishes)
            return valueBytes;
        var encodesEarly = IsInExec || storesElements || (IsLargeAndCheapToEncode(valueBytes) && !isLarge);
        if (!encodesEarly)
            return valueBytes;
        using (await Call.Account.BeginStepAsync(GetCost(runsHandler: true)))
            return Encode(valueBytes, findsOnlyErrors: isLarge && !storesElements && !Call.Spec.IsExpensive);
    }

    /// <inheritdoc/>
    public override void ReleaseResults()
    {
        Call.ReleaseElements?.Invoke();
        for (var request = Call.FirstRequest; request is not null; request = request.Next)
        {
            request.Result = request.Result with { Value = null };
            // Rerun the read on an empty collection, so that its callback drops the elements that it has captured.
            if (request.Operation is CollectionOperation { IsRead: true } read)
                read.ReadFlat(OperationResult.Applied);
        }
    }

    /// <inheritdoc/>
    public override IEnumerable<Key> GetOwnWrites(bool isNoLoop)
    {
        for (var request = Call.FirstRequest; request is not null; request = request.Next)
        {
            if (isNoLoop ? request.ReplacesValue : request is { CreateOperation: null, Applied: true, Operation.IsRead: false })
                yield return request.Key;
        }
    }

    private static bool OnlyPuts(CommandCall call)
    {
        var request = call.FirstRequest;
        while (request is { CreateOperation: null, Operation.IsPlainPut: true })
            request = request.Next;
        return request is null;
    }

    private StepCost GetCost(bool runsHandler)
    {
        var runsExpensiveHandler = runsHandler && Call.Spec.IsExpensive;
        return runsExpensiveHandler || Call.IsLong ? StepCost.High : StepCost.Normal;
    }

    private bool IsLargeAndCheapToEncode(long bytes) => bytes >= MinCompactedBytes && !Call.Spec.IsExpensive;

    // Encodes the response before the commit to detect errors early. If a large value yields a short response, as with STRLEN,
    // only the encoded response is kept, so that the value can be freed.
    private long Encode(long valueBytes, bool findsOnlyErrors)
    {
        var buffer = new ArrayBufferWriter<byte>();
        var encoder = new RespWriter(buffer) { Protocol = Call.Session.Protocol, IsMuted = findsOnlyErrors };
        _planned(encoder);
        var error = encoder.FirstError;
        if (IsInExec && error is not null && !RespErrors.IsRaisedByRedis(error))
            throw new ScriptStoppedException(OperationResult.Refused(RefusalCode.BadRequest, error));
        var encodesAgain = findsOnlyErrors || encoder.HasPending || IsLargeAndCheapToEncode(buffer.WrittenCount);
        if (encodesAgain)
            return valueBytes;
        var encoded = buffer.WrittenSpan.ToArray();
        _response = writer => writer.Encoded(encoded, error);
        ReleaseResults();
        return encoded.Length;
    }
}
