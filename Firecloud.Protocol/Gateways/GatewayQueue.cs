using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>Decides when the requests of a gateway start, and bounds the number and size of all its requests.</summary>
/// <param name="limits">The limits of the gateway.</param>
/// <param name="start">Sends the first attempt of a request, for which <see cref="Release"/> must be called later.</param>
/// <param name="refuse">Completes a request that has not started.</param>
internal sealed class GatewayQueue(GatewayLimits limits, Action<PendingRequest> start, RequestCompletedHandler refuse)
{
    // A request starts only while this much of its timeout remains, or half of a shorter timeout. A later start would risk an
    // unknown outcome.
    private const int MaxExecutionReserveMs = 2500;

    // A sweep visits every waiting request, so a longer queue is swept only at this interval, or when a deadline has passed.
    private const int MaxWaitingForSweepPerTick = 1024;
    private const int SweepIntervalMs = 500;

    private readonly RequestScheduler<PendingRequest> _scheduler = limits.CreateScheduler<PendingRequest>();
    private long _bytes;
    private long _nextSweepMs;
    private bool _isStarting;

    /// <summary>Gets the number of requests that are waiting or in flight.</summary>
    public int Count { get; private set; }

    /// <summary>Gets a value indicating whether no request is waiting or in flight, and all capacity is free.</summary>
    public bool IsIdle => Count == 0 && _bytes == 0 && _scheduler.IsIdle;

    public bool HasBacklog => _scheduler.WaitingCount > 0;

    /// <summary>Starts, queues or refuses a new request.</summary>
    public void Submit(PendingRequest request)
    {
        // A full gateway still serves the principals that have not filled it, up to a hard limit.
        var fullReason = GetFullReason(1);
        var canStart = (fullReason is null || _scheduler.WaitingCount > 0) && _scheduler.TryStart(request);
        if (!canStart && fullReason is not null && !MayExceedLimits(request))
        {
            refuse(request, FailureResults.Busy(fullReason));
            return;
        }
        Count++;
        _bytes += request.Operation.SizeInBytes;
        request.IsWaiting = !canStart;
        if (canStart)
            start(request);
        else
        {
            _scheduler.Enqueue(request, request.IsUrgent);
            _nextSweepMs = Math.Min(_nextSweepMs, request.DeadlineMs);
        }
    }

    /// <summary>Releases the capacity of a request that has started. Call <see cref="StartWaiting"/> afterwards.</summary>
    public void Release(PendingRequest request)
    {
        _scheduler.Release(request);
        Count--;
        _bytes -= request.Operation.SizeInBytes;
    }

    /// <summary>Frees the window capacity of a request that waits for a lock, so that the lock's holder can use it.</summary>
    public void ReleaseCharge(PendingRequest request) => _scheduler.Release(request);

    /// <summary>Starts the waiting requests that fit into the window.</summary>
    public void StartWaiting(long nowMs)
    {
        // A request can complete while it starts, which calls this method again.
        if (_isStarting || _scheduler.WaitingCount == 0)
            return;
        _isStarting = true;
        while (_scheduler.TryStartNext(out var request))
        {
            if (MustNotStart(request, nowMs))
            {
                Discard(request, GetRefusal(request));
                continue;
            }
            request.IsWaiting = false;
            start(request);
        }
        _isStarting = false;
    }

    /// <summary>Refuses a request if it is waiting. The request leaves the queue at the next sweep.</summary>
    public void Refuse(PendingRequest request, in OperationResult refusal)
    {
        if (!request.IsWaiting)
            return;
        request.IsWaiting = false;
        refuse(request, refusal);
    }

    /// <summary>Refuses the waiting requests that are too close to their deadline or whose flow has been closed.</summary>
    public void OnTick(long nowMs)
    {
        if (_scheduler.WaitingCount == 0 || (_scheduler.WaitingCount > MaxWaitingForSweepPerTick && nowMs < _nextSweepMs))
            return;
        _nextSweepMs = nowMs + SweepIntervalMs;
        foreach (var request in _scheduler.RemoveWaiting(MustRefuse))
            Discard(request, GetRefusal(request));

        bool MustRefuse(PendingRequest request)
        {
            if (MustNotStart(request, nowMs))
                return true;
            _nextSweepMs = Math.Min(_nextSweepMs, request.DeadlineMs);
            return false;
        }
    }

    /// <summary>Refuses all waiting requests.</summary>
    public void Close(in OperationResult refusal)
    {
        foreach (var request in _scheduler.RemoveWaiting(_ => true))
            Discard(request, refusal);
    }

    private static bool MustNotStart(PendingRequest request, long nowMs) =>
        !request.IsWaiting
        || request.Flow.IsClosed
        || request.DeadlineMs - nowMs < Math.Min(request.TimeoutMs / 2, MaxExecutionReserveMs);

    private OperationResult GetRefusal(PendingRequest request) =>
        request.Flow.IsClosed
            ? FailureResults.Cancelled
            : FailureResults.Busy(
                $"The request could not start early enough for its timeout of {request.TimeoutMs} ms, because earlier requests "
                    + $"filled the window of {limits.WindowBytes} bytes (firecloud.gateway.window)."
            );

    private void Discard(PendingRequest request, in OperationResult refusal)
    {
        Release(request);
        Refuse(request, refusal);
    }

    // An urgent request may remove the lock for which the requests that have filled the gateway are waiting.
    private bool MayExceedLimits(PendingRequest request) =>
        (request.IsUrgent || _scheduler.HasSmallShare(request.Flow.Principal)) && GetFullReason(2) is null;

    private string? GetFullReason(int factor) =>
        Count / factor >= limits.MaxPending
            ? $"The gateway has reached its limit of {limits.MaxPending} pending requests (firecloud.gateway.max-pending)."
        : _bytes / factor >= limits.MaxPendingBytes
            ? $"The pending requests use {_bytes} bytes, but the limit is {limits.MaxPendingBytes} (firecloud.gateway.memory)."
        : null;
}
