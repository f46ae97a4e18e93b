using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>Holds the requests that were submitted before any node responded. Only the client's actor uses this class.</summary>
/// <param name="remedy">The text that tells the user what to check if no node responds.</param>
internal sealed class UnsentRequests(string remedy)
{
    private const int MaxWaiting = 16384;

    private readonly List<(PendingRequest Request, long DeadlineMs)> _waiting = [];

    public void Add(PendingRequest request, long nowMs)
    {
        if (_waiting.Count < MaxWaiting)
            _waiting.Add((request, nowMs + request.TimeoutMs));
        else
            request.Complete(
                OperationResult.Refused(
                    RefusalCode.Busy,
                    $"{MaxWaiting} requests are already waiting for the client to connect to a node. Nothing was written. Try again later."
                )
            );
    }

    public void Cancel(PendingRequest request)
    {
        if (_waiting.RemoveAll(w => w.Request == request) > 0)
            request.Complete(OperationResult.Refused(RefusalCode.Cancelled, "The operation was cancelled. Nothing was written."));
    }

    public void RefuseOverdue(long nowMs, SeedNodes seeds)
    {
        foreach (var (request, _) in _waiting.Where(w => w.DeadlineMs <= nowMs))
        {
            var message = $"None of the nodes {seeds} responded within {request.TimeoutMs} ms. Nothing was written. {remedy}";
            request.Complete(OperationResult.Refused(RefusalCode.TimedOut, message));
        }
        _waiting.RemoveAll(w => w.DeadlineMs <= nowMs);
    }

    public PendingRequest[] TakeAll()
    {
        PendingRequest[] requests = [.. _waiting.Select(w => w.Request)];
        _waiting.Clear();
        return requests;
    }

    public void Close()
    {
        foreach (var request in TakeAll())
            request.Complete(OperationResult.Refused(RefusalCode.NotReady, "The client was closed. Nothing was written."));
    }
}
