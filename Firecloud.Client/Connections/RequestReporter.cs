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
/// <param name="send">A callback that sends a report to the member with the given index.</param>
internal sealed class RequestReporter(Action<int, RequestReport> send)
{
    /// <summary>
    /// The maximum number of completed requests to buffer for reporting while no node is reachable. Each uses 8 bytes.
    /// </summary>
    public const int MaxUnreported = 65536;

    // List i + 1 holds the requests whose last attempt went to member i. List 0 holds those that completed between two attempts.
    private readonly List<CompletedRequest>[] _byTarget =
    [
        .. Enumerable.Range(0, Votes.MaxMembers + 1).Select(_ => new List<CompletedRequest>()),
    ];
    private int _count;

    /// <summary>Gets a value indicating whether enough requests have accumulated to report them without further delay.</summary>
    public bool HasFullReport => _count >= RequestReport.MaxRequests;

    /// <summary>Records a request that the client's gateway has completed.</summary>
    public void Add(PendingRequest request, in OperationResult result)
    {
        if (!request.IsMetered(result.Outcome))
            return;
        var latency = Stopwatch.GetElapsedTime(request.ReceivedTimestamp);
        Add(CompletedRequest.From(request.Operation.Kind, result, latency), request.Target);
    }

    /// <summary>Records a completed request or transaction.</summary>
    /// <param name="request">The outcome and the latency.</param>
    /// <param name="target">The member that received the last attempt, or -1 if there is no such member.</param>
    public void Add(CompletedRequest request, int target = -1)
    {
        if (_count >= MaxUnreported)
            return;
        _byTarget[target + 1].Add(request);
        _count++;
    }

    /// <summary>
    /// Reports each recorded request to the member that received its last attempt, or else to another responsive member. A report
    /// is never resent, so no request is counted twice.
    /// </summary>
    /// <param name="responsive">The members that can receive a report. If there are none, the requests are kept.</param>
    public void Flush(MemberSet responsive)
    {
        if (_count == 0 || responsive.IsEmpty)
            return;
        for (var target = -1; target < Votes.MaxMembers; target++)
        {
            var requests = _byTarget[target + 1];
            for (var start = 0; start < requests.Count; start += RequestReport.MaxRequests)
            {
                var part = requests.GetRange(start, Math.Min(RequestReport.MaxRequests, requests.Count - start));
                send(target >= 0 && responsive.Contains(target) ? target : responsive.First(), new RequestReport(part));
            }
            requests.Clear();
        }
        _count = 0;
    }
}
