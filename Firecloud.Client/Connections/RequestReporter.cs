// A node cannot count the requests of a remote client exactly. Several nodes may receive attempts or hedged copies of one
// request, and only the client's gateway knows the final outcome and the total latency. The client therefore reports each
// completed request to one node (see "How requests are counted" in docs/reference/metrics.md).
using System.Diagnostics;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Connections;

/// <summary>
/// Collects the outcome and latency of a remote client's requests, and reports them to the nodes in batches. This type is not
/// thread-safe.
/// </summary>
/// <param name="send">A callback that sends a report to a node.</param>
internal sealed class RequestReporter(Action<Member, RequestReport> send)
{
    /// <summary>
    /// The maximum number of completed requests to buffer for reporting while no node is reachable. Each uses 8 bytes.
    /// </summary>
    public const int MaxUnreported = 65536;

    // The key identifies the member that received the last attempt. Its index is -1 if a request completed between two attempts.
    private readonly Dictionary<(CellRoute? Route, int Member), List<CompletedRequest>> _byTarget = [];
    private int _count;

    /// <summary>Gets a value indicating whether enough requests have accumulated to report them without further delay.</summary>
    public bool HasFullReport { get; private set; }

    /// <summary>Records a request that the client's gateway has completed.</summary>
    public void Add(PendingRequest request, in OperationResult result)
    {
        if (!request.IsMetered(result.Outcome))
            return;
        var latency = Stopwatch.GetElapsedTime(request.ReceivedTimestamp);
        Add(CompletedRequest.From(request.Operation.Kind, result, latency), request.Route, request.Target);
    }

    /// <summary>Records a completed request or transaction.</summary>
    /// <param name="request">The outcome and the latency.</param>
    /// <param name="route">The route of the last attempt, or null if there is none.</param>
    /// <param name="target">The member that received the last attempt, or -1 if there is no such member.</param>
    public void Add(CompletedRequest request, CellRoute? route = null, int target = -1)
    {
        if (_count >= MaxUnreported)
            return;
        if (!_byTarget.TryGetValue((route, target), out var requests))
        {
            requests = [];
            _byTarget[(route, target)] = requests;
        }
        requests.Add(request);
        HasFullReport |= requests.Count >= RequestReport.MaxRequests;
        _count++;
    }

    /// <summary>
    /// Reports each recorded request to the member that received its last attempt, or else to the fallback node. A report is
    /// never resent, so no request is counted twice.
    /// </summary>
    /// <param name="fallback">A responsive node. If it is null, the requests are kept.</param>
    public void Flush(Member? fallback)
    {
        if (_count == 0 || fallback is not { } responsive)
            return;
        foreach (var ((route, target), requests) in _byTarget)
        {
            var isResponsive = target >= 0 && route!.Responsive.Contains(target);
            var node = isResponsive ? route!.Configuration.Members[target] : responsive;
            for (var start = 0; start < requests.Count; start += RequestReport.MaxRequests)
            {
                var part = requests.GetRange(start, Math.Min(RequestReport.MaxRequests, requests.Count - start));
                send(node, new RequestReport(part));
            }
            requests.Clear();
        }
        _count = 0;
        HasFullReport = false;
    }
}
