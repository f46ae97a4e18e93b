using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Remoting;

namespace Firecloud.Client;

/// <summary>
/// Obtains the response to one range request. If a node refuses or is slow, the request is also sent to the next node, and the
/// first successful response wins. Repeating the request is safe, because it changes nothing.
/// </summary>
/// <param name="calls">The state that the client's range requests share.</param>
/// <param name="request">The request, whose timeout covers all attempts.</param>
internal sealed class RangeCall(RangeCalls calls, RangeRequest request) : IDisposable
{
    private const int HedgeDelayMs = 250;
    private const int RetryDelayMs = 100;
    private const int PollIntervalMs = 25; // The interval at which a waiting call checks the nodes and its deadlines.

    private readonly long _deadlineMs = RangeCalls.NowMs + request.TimeoutMs;
    private readonly List<Attempt> _pending = [];
    private readonly List<string> _tried = []; // The nodes that have received the request, with the most recent one last.
    private readonly Dictionary<string, OperationResult> _refusals = [];

    // The time after which a request is presumed lost. The time doubles after each timeout, so that a slow read can complete.
    private long _attemptTimeoutMs = 2000;
    private long _nextSendMs;

    /// <summary>Returns the response of a node, or a refusal.</summary>
    public async Task<RangeResponse> RunAsync(CancellationToken cancellationToken)
    {
        if (calls.Connection.Outage?.Refusal is { } outage && !cancellationToken.IsCancellationRequested)
            return RangeResponse.Refused(outage);
        while (true)
        {
            if (GetAbortReason(cancellationToken) is { } reason)
                return RangeResponse.Refused(reason);
            var (now, members) = (RangeCalls.NowMs, calls.Connection.Membership);
            var nodes = calls.GetUsableNodes(members);
            if (TakeResponse(nodes.Count, now) is { } response)
                return response;
            if (_refusals.Count > 0 && nodes.Count > 0 && nodes.All(HasNoQuorum) && calls.OnNoQuorum(now))
                return RangeResponse.Refused(_refusals[nodes[0]]);
            if (now >= _deadlineMs)
                return RangeResponse.Refused(GetTimeoutReason());
            if (now >= _nextSendMs && SelectNode(nodes) is { } node)
                Send(node, members.ClusterId, now);
            await WaitAsync(TimeSpan.FromMilliseconds(Math.Min(PollIntervalMs, _deadlineMs - now)), cancellationToken)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    public void Dispose() => _pending.ForEach(attempt => attempt.Channel.Close());

    private OperationResult? GetAbortReason(CancellationToken cancellationToken) =>
        cancellationToken.IsCancellationRequested ? OperationResult.Refused(RefusalCode.Cancelled, "The read was cancelled.")
        : calls.PermanentError is { } error ? OperationResult.Refused(RefusalCode.NotReady, error)
        : null;

    private bool HasNoQuorum(string node) => _refusals.TryGetValue(node, out var r) && r.Reason == RefusalCode.NoQuorum;

    // Selects the node that has waited longest for its turn, among the nodes that are not working on the request.
    private string? SelectNode(IReadOnlyList<string> nodes) =>
        nodes.Where(node => !_pending.Exists(a => a.Channel.Node == node)).MinBy(_tried.IndexOf);

    private void Send(string node, ulong clusterId, long now)
    {
        // The node stops before the client does, so that the keys that the node has found by then still arrive in time.
        var timeoutMs = Math.Min(_attemptTimeoutMs, _deadlineMs - now);
        var message = request with { TimeoutMs = (int)Math.Max(1, timeoutMs * 3 / 4) };
        var channel = calls.RentChannel(node);
        var response = channel.SendAsync(new Frame(NodeCalls.AnyClusterCodec.Encode(message, clusterId)));
        _pending.Add(new Attempt(channel, response, now + timeoutMs));
        _tried.Remove(node);
        _tried.Add(node);
        _nextSendMs = now + Math.Min(HedgeDelayMs, request.TimeoutMs / 4);
    }

    private Task WaitAsync(TimeSpan time, CancellationToken cancellationToken) =>
        _pending switch
        {
            [] => Task.Delay(time, cancellationToken),
            [var only] => only.Response.WaitAsync(time, cancellationToken),
            _ => Task.WhenAny(_pending.Select(a => a.Response)).WaitAsync(time, cancellationToken),
        };

    // Removes the attempts that have ended, and returns the response that completes the call, if there is one.
    private RangeResponse? TakeResponse(int nodeCount, long now)
    {
        while (_pending.Find(a => a.Response.IsCompleted || now >= a.DeadlineMs) is { } attempt)
        {
            var (channel, frame, _) = attempt;
            _pending.Remove(attempt);
            if (!frame.IsCompleted)
            {
                channel.Close();
                ExtendAttemptTimeout();
                continue;
            }
            calls.ReturnChannel(channel);
            var response = Decode(frame.Result, channel.Node);
            if (response.Refusal is null && _tried.Count > 1)
                calls.Prefer(channel.Node);
            if (response.Refusal is not { Reason: not (RefusalCode.BadRequest or RefusalCode.PermissionDenied) } refusal)
                return response;
            // A timeout does not replace an earlier refusal, because the last attempt before the deadline often times out.
            if (refusal.Reason == RefusalCode.TimedOut)
                ExtendAttemptTimeout();
            else
                _refusals[channel.Node] = refusal;
            _nextSendMs = _tried.Count < nodeCount ? now : now + RetryDelayMs;
        }
        return null;
    }

    private void ExtendAttemptTimeout() => _attemptTimeoutMs = Math.Min(2 * _attemptTimeoutMs, request.TimeoutMs);

    private OperationResult GetTimeoutReason()
    {
        if (_refusals.Count > 0)
            return _refusals.Values.MaxBy(r => r.Reason == RefusalCode.NoQuorum);
        var message =
            _tried.Count > 0
                ? $"The range was not read within {request.TimeoutMs} ms by {string.Join(", ", _tried)}. It is safe to retry."
                : RemoteConnection
                    .CreateConnectTimeoutError(calls.Connection, TimeSpan.FromMilliseconds(request.TimeoutMs))
                    .Message;
        return OperationResult.Refused(RefusalCode.TimedOut, message);
    }

    private static RangeResponse Decode(Frame frame, string node)
    {
        try
        {
            if (NodeCalls.AnyClusterCodec.Decode(frame.Bytes.Span) is RangeResponse response)
                return response;
        }
        catch (MalformedBytesException)
        {
            // A malformed response is reported like a response of another kind.
        }
        finally
        {
            frame.Release();
        }
        var message = $"{node} sent an unexpected response. Check that the node runs a compatible version.";
        return RangeResponse.Refused(OperationResult.Refused(RefusalCode.NotReady, message));
    }

    private sealed record Attempt(ReplyChannel Channel, Task<Frame> Response, long DeadlineMs);
}
