using Akka.Actor;
using Firecloud.Client.Connections;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Transport.Remoting;

namespace Firecloud.Client.Calls;

/// <summary>Executes the range requests of a client, and holds the state that they share. This class is thread-safe.</summary>
/// <param name="connection">The connection that knows the nodes.</param>
/// <param name="options">The options of the client.</param>
/// <param name="log">The log that observes each result.</param>
internal sealed class RangeCalls(IClusterConnection connection, FirecloudClientOptions options, ClientLog log)
{
    private const int HedgeDelayMs = 250;
    private const int BulkHedgeDelayMs = 1000; // Long, because replicas throttle bulk reads and hedging doubles their work.
    private const int LargeHedgeDelayMs = 3000;
    private const int RetryDelayMs = 100;
    private const int PollIntervalMs = 25; // The interval at which a waiting call checks the nodes and its deadlines.

    // The time after which a request is presumed lost. The time doubles after each timeout, so that a slow read can complete.
    private const long FirstAttemptTimeoutMs = 2000;
    private const int MaxIdleChannels = 256;
    private const int PreferenceMs = 5000;
    private const long Never = long.MaxValue;

    // A quorum outage is considered over if OnNoQuorum is not called for this time. Waiting reads call it far more often.
    private const int NoQuorumExpiryMs = 1000;

    private readonly List<ReplyChannel> _idleChannels = [];
    private readonly Lock _noQuorumLock = new();
    private volatile Preference? _preference;
    private volatile bool _isClosed;
    private long _noQuorumSinceMs = Never;
    private long _noQuorumExpiresMs;

    public static long NowMs => TimeProvider.System.MonotonicMs();

    /// <summary>Reads the first keys of an interval. The task never faults, because the response describes any failure.</summary>
    /// <param name="request">The request, whose timeout covers all attempts.</param>
    /// <param name="cancellationToken">A token that cancels the request.</param>
    public async Task<RangeResponse> ReadAsync(RangeRequest request, CancellationToken cancellationToken)
    {
        var response =
            connection.Outage?.Refusal is { } outage && !cancellationToken.IsCancellationRequested
                ? RangeResponse.Refused(outage)
                : await CallAsync(request, cancellationToken).ConfigureAwait(false);
        var result = response.Refusal ?? new OperationResult(ResultKind.Done);
        if (result.Kind == ResultKind.Done)
            Volatile.Write(ref _noQuorumSinceMs, Never);
        else
            connection.Outage?.OnResult(result);
        log.OnResult(result);
        return response;
    }

    /// <summary>Records that no node has a quorum, and returns true if this outage has outlasted the grace period.</summary>
    public bool OnNoQuorum(long nowMs)
    {
        lock (_noQuorumLock)
        {
            if (nowMs >= _noQuorumExpiresMs)
                Volatile.Write(ref _noQuorumSinceMs, Never);
            _noQuorumExpiresMs = nowMs + NoQuorumExpiryMs;
            var sinceMs = Math.Min(nowMs, Interlocked.CompareExchange(ref _noQuorumSinceMs, nowMs, Never));
            return nowMs - sinceMs >= options.QuorumGrace.TotalMilliseconds;
        }
    }

    /// <summary>Refuses all pending and future requests, and unregisters the reply channels from the actor system.</summary>
    public void Close()
    {
        lock (_idleChannels)
        {
            _isClosed = true;
            TrimChannels();
        }
    }

    private async Task<RangeResponse> CallAsync(RangeRequest request, CancellationToken cancellationToken)
    {
        var deadlineMs = NowMs + request.TimeoutMs;
        // A large snapshot would never complete in parts, and a second node would repeat all of its work.
        var isLarge = request.Extent is RangeExtent.Large or RangeExtent.Whole;
        var attemptTimeoutMs = isLarge ? request.TimeoutMs : FirstAttemptTimeoutMs;
        var hedgeDelayMs = Math.Min(
            isLarge ? LargeHedgeDelayMs
                : request.IsBulk ? BulkHedgeDelayMs
                : HedgeDelayMs,
            request.TimeoutMs / 4
        );
        var call = new MemberCall<string>(hedgeDelayMs, hedgeDelayMs);
        var pending = new List<Attempt>();
        try
        {
            while (true)
            {
                if (GetAbortReason(cancellationToken) is { } reason)
                    return RangeResponse.Refused(reason);
                var now = NowMs;
                while (pending.Find(a => a.Response.IsCompleted || now >= a.DeadlineMs || (isLarge && IsLost(a))) is { } ended)
                {
                    pending.Remove(ended);
                    var response = End(ended);
                    if (response.Refusal is null && call.Asked[0] != ended.Channel.Node)
                        _preference = new Preference(ended.Channel.Node, now + PreferenceMs);
                    if (response.Refusal?.Reason is null or RefusalCode.BadRequest or RefusalCode.PermissionDenied)
                        return request.Extent == RangeExtent.Whole ? RequireSnapshot(response) : response;
                    // Report an earlier refusal in preference to a timeout, which often means only that the last attempt ran out
                    // of time.
                    var isTimeout = response.Refusal.Value.Reason == RefusalCode.TimedOut;
                    call.OnFailure(ended.Channel.Node, isTimeout ? null : response.Refusal, now + RetryDelayMs);
                    if (isTimeout || response.Refusal.Value.Reason == RefusalCode.Busy)
                        attemptTimeoutMs = Math.Min(2 * attemptTimeoutMs, request.TimeoutMs);
                }
                var members = connection.Membership;
                var nodes = GetUsableNodes(members);
                if (
                    now >= deadlineMs
                    || (call.Refusals.Count > 0 && nodes.Count > 0 && nodes.All(HasNoQuorum) && OnNoQuorum(now))
                )
                    return RangeResponse.Refused(call.Refusal ?? GetTimeoutReason(call.Asked, request.TimeoutMs));
                if (call.TakeNext(nodes, call.IsPending, now) is { } node)
                    pending.Add(Send(node, request, members.ClusterId, Math.Min(attemptTimeoutMs, deadlineMs - now)));
                await WaitAsync(pending, TimeSpan.FromMilliseconds(Math.Min(PollIntervalMs, deadlineMs - now)), cancellationToken)
                    .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
        finally
        {
            pending.ForEach(attempt => attempt.Channel.Close());
        }

        bool IsLost(Attempt attempt) => connection.Membership.Unreachable.Contains(attempt.Channel.Node);

        bool HasNoQuorum(string node) => call.Refusals.GetValueOrDefault(node).Reason == RefusalCode.NoQuorum;
    }

    private static RangeResponse RequireSnapshot(RangeResponse response) =>
        response is { Refusal: null, IsSnapshot: false } ? RangeResponse.Refused(RangeResponse.NeedsUpgrade) : response;

    private static Task WaitAsync(List<Attempt> pending, TimeSpan time, CancellationToken cancellationToken) =>
        pending switch
        {
            [] => Task.Delay(time, cancellationToken),
            [var only] => only.Response.WaitAsync(time, cancellationToken),
            _ => Task.WhenAny(pending.Select(a => a.Response)).WaitAsync(time, cancellationToken),
        };

    private OperationResult? GetAbortReason(CancellationToken cancellationToken) =>
        cancellationToken.IsCancellationRequested ? OperationResult.Refused(RefusalCode.Cancelled, "The read was cancelled.")
        : _isClosed ? OperationResult.Refused(RefusalCode.NotReady, "The client was closed.")
        : connection.SystemTask.Exception?.InnerException is { } e ? OperationResult.Refused(RefusalCode.NotReady, e.Message)
        : null;

    private OperationResult GetTimeoutReason(IReadOnlyList<string> asked, int timeoutMs) =>
        OperationResult.Refused(
            RefusalCode.TimedOut,
            asked.Count == 0 && connection.Outage is { } outage
                ? outage.DescribeTimeout(timeoutMs)
                : $"The range was not read within {timeoutMs} ms by {string.Join(", ", asked.Distinct())}. It is safe to retry."
        );

    // Returns the nodes that may receive a request now, in the order in which to try them.
    private List<string> GetUsableNodes(Membership members)
    {
        // The client of an embedded node uses only that node, as it does for all other operations.
        if (connection is LocalConnection)
            return [members.Nodes[0]];
        if (!members.IsAnyNodeReachable || !connection.SystemTask.IsCompletedSuccessfully)
            return [];
        var nodes = members.Nodes.Where(n => !members.Unreachable.Contains(n) && !members.Unverified.Contains(n)).ToList();
        if (_preference is { } preference && NowMs < preference.UntilMs && nodes.Remove(preference.Node))
            nodes.Insert(0, preference.Node);
        return nodes;
    }

    private Attempt Send(string node, RangeRequest request, ulong clusterId, long timeoutMs)
    {
        // The node gets a shorter timeout than the client, so that a partial result arrives before the client times out.
        request = request with { TimeoutMs = (int)Math.Max(1, timeoutMs * 3 / 4) };
        var channel = RentChannel(node);
        var bytes = Codec.AnyCluster.EncodeToSpan(request, clusterId, channel.Version).ToArray();
        return new Attempt(channel, channel.SendAsync(new Frame(bytes)), NowMs + timeoutMs);
    }

    // Ends an attempt that has received a response or timed out, and releases its reply channel.
    private RangeResponse End(Attempt attempt)
    {
        var (channel, frame, _) = attempt;
        if (!frame.IsCompleted)
        {
            channel.Close();
            return RangeResponse.Refused(OperationResult.Refused(RefusalCode.TimedOut, $"{channel.Node} did not respond."));
        }
        lock (_idleChannels)
        {
            _idleChannels.Add(channel);
            TrimChannels();
        }
#pragma warning disable RS0030 // The task has completed.
        var message = Codec.AnyCluster.DecodeOrNull(frame.Result.Bytes.Span);
        frame.Result.Release();
#pragma warning restore RS0030
        if (message is RangeResponse response)
            return response;
        var error = $"{channel.Node} sent an unexpected response. Check that the node runs a compatible version.";
        return RangeResponse.Refused(OperationResult.Refused(RefusalCode.NotReady, error));
    }

    private ReplyChannel RentChannel(string node)
    {
        lock (_idleChannels)
        {
            // Reuse the most recently used reply channel, because the transport caches only a few actor paths.
            if (_idleChannels.FindLastIndex(c => c.Node == node) is >= 0 and var index)
            {
                var channel = _idleChannels[index];
                _idleChannels.RemoveAt(index);
                return channel;
            }
        }
#pragma warning disable RS0030 // The actor system has started, because a node is known.
        return new ReplyChannel((ExtendedActorSystem)connection.SystemTask.Result, options.NodeSystemName, node);
#pragma warning restore RS0030
    }

    private void TrimChannels()
    {
        for (; _idleChannels.Count > (_isClosed ? 0 : MaxIdleChannels); _idleChannels.RemoveAt(0))
            _idleChannels[0].Close();
    }

    private sealed record Attempt(ReplyChannel Channel, Task<Frame> Response, long DeadlineMs);

    // A node to try first for the next few seconds, so that later range requests do not wait for a failed node again.
    private sealed record Preference(string Node, long UntilMs);
}
