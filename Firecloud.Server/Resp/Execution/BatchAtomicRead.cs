using System.Diagnostics;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Server.Limits;

namespace Firecloud.Server.Resp.Execution;

/// <summary>Executes all read commands of a batch as a single <see cref="AtomicRead"/>.</summary>
/// <param name="client">The connection.</param>
/// <param name="requests">The operations of the batch.</param>
/// <param name="indexes">The index of each operation's key in the atomic read's deduplicated key list.</param>
/// <param name="read">The atomic read.</param>
internal sealed class BatchAtomicRead(IClientContext client, List<RespRequest> requests, int[] indexes, Operation read)
    : PendingRequest(requests[0].Key, read, client.Server.Node.Settings.RequestTimeoutMs)
{
    private OperationResult _result;

    /// <summary>
    /// Creates an atomic read for the keys of the given commands. Returns null if the keys cannot be read in a single request.
    /// </summary>
    public static BatchAtomicRead? TryCreate(IClientContext client, List<CommandCall> calls)
    {
        List<RespRequest> requests = [.. calls.SelectMany(call => call.Requests)];
        var keys = new OrderedDictionary<Key, bool>(requests.Count);
        var indexes = new int[requests.Count];
        for (var i = 0; i < requests.Count; i++)
            keys.TryAdd(requests[i].Key, true, out indexes[i]);
        var read = AtomicRead.TryCreate([.. keys.Keys], client.Server.Node.Cells.Placement.Map);
        return read is null ? null : new(client, requests, indexes, read) { Flow = client.Account.Flow, IsInternal = true };
    }

    /// <inheritdoc/>
    public override void Complete(in OperationResult result)
    {
        _result = result;
        client.Batch.OnCompleted(result);
    }

    /// <summary>
    /// Sets the result of every command from the atomic read. Sets no results if the commands must run in a transaction instead,
    /// or if the values exceed the available memory.
    /// </summary>
    public void SetResults(List<CommandCall> calls, long maxBytes)
    {
        var bytes = _result.Records is { } records ? indexes.Sum(index => (long)(records[index].Value?.Length ?? 0)) : 0;
        var fits = bytes <= maxBytes && (bytes < MemoryReservation.MinBytes || client.Account.Reservation.TryGrowTo(bytes));
        if (!fits || AtomicRead.IsDeclined(_result))
            return;
        for (var i = 0; i < requests.Count; i++)
            requests[i].Result = AtomicRead.GetResult(_result, indexes[i]);
        if (requests.Exists(request => CollectionOperation.NeedsTree(request.Operation, request.Result)))
        {
            requests.ForEach(request => request.Result = default);
            return;
        }
        client.Batch.TryCharge(bytes);
        calls.ForEach(_result.Kind == ResultKind.Done ? call => call.Result = ResultKind.Done : call => call.Fail(_result));
        var completed = CompletedRequest.From(OperationKind.Get, _result, Stopwatch.GetElapsedTime(ReceivedTimestamp));
        client.Server.Node.Report(new RequestReport([.. Enumerable.Repeat(completed, calls.Count)]));
    }
}
