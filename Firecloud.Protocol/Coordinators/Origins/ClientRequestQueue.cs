using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.Coordinators.Origins;

/// <summary>
/// Queues requests from remote clients and other cells to limit how many execute concurrently. Each sender has its own gateway,
/// but the node cannot rely on that gateway's limits. Holding a request is safe, because it is equivalent to network delay.
/// </summary>
/// <param name="limits">The limits of the node's gateway, which apply separately to the remote clients.</param>
/// <param name="start">Executes a request, for which <see cref="Release"/> must be called later.</param>
/// <param name="refuse">Replies that the node is busy to a request that has not started.</param>
internal sealed class ClientRequestQueue(GatewayLimits limits, Action<RemoteRequest> start, Action<RemoteRequest> refuse)
{
    // The approximate memory for one written or read key of a decoded commit, which may have only three bytes in the request.
    private const int BytesPerCommitKey = 128;

    private readonly RequestScheduler<RemoteRequest> _scheduler = limits.CreateScheduler<RemoteRequest>();
    private long _waitingBytes;

    /// <inheritdoc cref="RequestScheduler{T}.IsIdle"/>
    public bool IsIdle => _scheduler.IsIdle;

    public bool HasBacklog => _scheduler.HasBacklog;

    /// <inheritdoc cref="GatewayQueue.Wake"/>
    public void Wake(long nowMs) => _scheduler.NowMs = nowMs;

    /// <summary>Starts, queues or refuses a new request.</summary>
    public void Submit(RemoteRequest request)
    {
        var cannotWait = (request.Request.Mode & RequestMode.NoWait) != 0;
        if (_scheduler.TryStart(request, cannotWait))
        {
            start(request);
            return;
        }
        var maxBytes = limits.MaxPendingBytes / (_scheduler.HasSmallShare(request.Flow.Principal) ? 2 : 4);
        if (cannotWait || _waitingBytes >= maxBytes)
        {
            refuse(request);
            return;
        }
        _waitingBytes += SizeOf(request);
        _scheduler.Enqueue(request);
    }

    /// <summary>
    /// Releases the request's share of the in-flight limit, if any. Call <see cref="StartWaiting"/> afterwards.
    /// </summary>
    public void Release(RemoteRequest request, bool isDone = false) => _scheduler.Release(request, isDone);

    /// <summary>Starts as many queued requests as the in-flight limit allows.</summary>
    public void StartWaiting(long nowMs)
    {
        while (_scheduler.TryStartNext(out var request))
        {
            _waitingBytes -= SizeOf(request);
            (MustNotStart(request, nowMs) ? refuse : start)(request);
        }
    }

    /// <summary>Refuses the requests that have waited too long.</summary>
    public void OnTick(long nowMs)
    {
        if (_scheduler.WaitingCount == 0)
            return;
        foreach (var request in _scheduler.RemoveWaiting(r => MustNotStart(r, nowMs)))
        {
            _waitingBytes -= SizeOf(request);
            refuse(request);
        }
    }

    private static long SizeOf(RemoteRequest request)
    {
        var commitKeys = request.Request.DecodeCommit() is { } commit ? commit.Writes.Count + commit.Reads.Count : 0;
        return request.Operation.SizeInBytes + request.Key.Length + (commitKeys * BytesPerCommitKey);
    }

    // A request that has waited too long is refused. The refusal must arrive before the client's attempt times out, or the client
    // would have to treat the write as possibly applied. Flow.IsClosed means that the sender's state was evicted, so a retry of
    // this request may already have executed.
    private bool MustNotStart(RemoteRequest request, long nowMs) =>
        request.Gateway.Flow.IsClosed || nowMs - request.ArrivedMs >= limits.AttemptTimeoutMs / 3;
}
