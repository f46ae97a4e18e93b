using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>Decides when the requests of a gateway start, and bounds the number and size of all its requests.</summary>
/// <param name="limits">The limits of the gateway.</param>
/// <param name="start">Sends the first attempt of a request, for which <see cref="Release"/> must be called later.</param>
/// <param name="refuse">Completes a request that has not started.</param>
internal sealed class GatewayQueue(GatewayLimits limits, Action<PendingRequest> start, RequestCompletedHandler refuse)
{
    // A request starts only if this much time, or half of its timeout if that is less, remains until its deadline. A later start
    // would risk an unknown outcome. On a slow link, a large request needs its estimated duration with a margin instead.
    private const int MaxExecutionReserveMs = 2500;

    // The maximum queue length at which every tick checks all waiting requests for expiry. A longer queue is checked only every
    // SweepIntervalMs, or when a deadline has passed.
    private const int MaxWaitingForSweepPerTick = 1024;
    private const int SweepIntervalMs = 500;

    private readonly List<CellWindow> _windows = [new(limits)];
    private long _bytes;

    /// <summary>Gets the flow control window for requests to the gateway's home cell.</summary>
    public CellWindow HomeWindow => _windows[0];

    /// <summary>Gets the number of requests that are waiting or in flight.</summary>
    public int Count { get; private set; }

    /// <summary>Gets a value indicating whether no request is waiting or in flight, and all capacity is free.</summary>
    public bool IsIdle => Count == 0 && _bytes == 0 && _windows.TrueForAll(window => window.Scheduler.IsIdle);

    /// <summary>Gets a value indicating whether requests to the home cell are waiting for capacity.</summary>
    public bool HasBacklog => HomeWindow.Scheduler.HasBacklog;

    /// <summary>
    /// Creates the flow control window for another cell. It does not pace large requests, because that cell does so itself.
    /// </summary>
    public CellWindow AddWindow()
    {
        var window = new CellWindow(limits with { Pacer = null });
        window.Scheduler.NowMs = HomeWindow.Scheduler.NowMs;
        _windows.Add(window);
        return window;
    }

    /// <summary>Advances the clock by which the windows measure the throughput.</summary>
    public void Wake(long nowMs)
    {
        foreach (var window in _windows)
            window.Scheduler.NowMs = nowMs;
    }

    /// <summary>Starts, queues or refuses a new request.</summary>
    /// <param name="request">The request.</param>
    /// <param name="window">The window of the key's cell. The request stays in this window even if its shard moves.</param>
    public void Submit(PendingRequest request, CellWindow window)
    {
        request.Window = window;
        // Even when the gateway is full, accept requests for cells and principals with a small share of it, up to a hard limit.
        var scheduler = window.Scheduler;
        var fullReason = GetFullReason(HasSmallShare(window) ? 2 : 1);
        var mayTryStart = fullReason is null || scheduler.WaitingCount > 0;
        var canStart = mayTryStart && scheduler.TryStart(request);
        if (!canStart && fullReason is not null && !MayExceedLimits(request))
        {
            refuse(request, FailureResults.Busy(fullReason));
            return;
        }
        AddToTotals(request, 1);
        request.IsWaiting = !canStart;
        if (canStart)
            start(request);
        else
        {
            scheduler.Enqueue(request, request.IsUrgent);
            window.NextSweepMs = Math.Min(window.NextSweepMs, request.DeadlineMs);
        }
    }

    /// <summary>Releases the capacity of a request that has started. The waiting requests must be started afterwards.</summary>
    public void Release(PendingRequest request, bool isDone = false)
    {
        request.Window.Scheduler.Release(request, isDone);
        AddToTotals(request, -1);
    }

    /// <summary>Stops counting a pending request toward the bytes in flight, so that waiting requests can start.</summary>
    public void YieldWindow(PendingRequest request, long nowMs)
    {
        request.Window.Scheduler.Release(request);
        StartWaiting(request.Window, nowMs);
    }

    /// <inheritdoc cref="Fairness.RequestScheduler{T}.EndTransfer"/>
    public void EndTransfer(PendingRequest request, long nowMs)
    {
        request.Window.Scheduler.EndTransfer(request);
        StartWaiting(request.Window, nowMs);
    }

    /// <summary>Starts as many waiting requests as each cell's flow control window allows.</summary>
    public void StartWaiting(long nowMs)
    {
        for (var i = 0; i < _windows.Count; i++)
            StartWaiting(_windows[i], nowMs);
    }

    /// <summary>Starts as many waiting requests as one cell's flow control window allows.</summary>
    public void StartWaiting(CellWindow window, long nowMs)
    {
        // A request can complete while it starts, which calls this method again.
        if (window.IsStarting || window.Scheduler.WaitingCount == 0)
            return;
        window.IsStarting = true;
        while (window.Scheduler.TryStartNext(out var request))
        {
            if (MustNotStart(request, nowMs))
            {
                Discard(request, GetRefusal(request));
                continue;
            }
            request.IsWaiting = false;
            start(request);
        }
        window.IsStarting = false;
    }

    /// <summary>Refuses a request if it is waiting. The request leaves the queue at the next periodic cleanup.</summary>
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
        for (var i = 0; i < _windows.Count; i++)
        {
            var waiting = _windows[i].Scheduler.WaitingCount;
            var isSweepDue = waiting <= MaxWaitingForSweepPerTick || nowMs >= _windows[i].NextSweepMs;
            if (waiting > 0 && isSweepDue)
                Sweep(_windows[i], nowMs);
        }
    }

    /// <summary>Refuses all waiting requests.</summary>
    public void Close(in OperationResult refusal)
    {
        foreach (var request in _windows.SelectMany(window => window.Scheduler.RemoveWaiting(_ => true)))
            Discard(request, refusal);
    }

    private void Sweep(CellWindow window, long nowMs)
    {
        window.NextSweepMs = nowMs + SweepIntervalMs;
        foreach (var request in window.Scheduler.RemoveWaiting(MustRefuse))
            Discard(request, GetRefusal(request));

        bool MustRefuse(PendingRequest request)
        {
            if (MustNotStart(request, nowMs))
                return true;
            window.NextSweepMs = Math.Min(window.NextSweepMs, request.DeadlineMs);
            return false;
        }
    }

    private void AddToTotals(PendingRequest request, int sign)
    {
        var window = request.Window;
        var bytes = sign * request.Operation.SizeInBytes;
        Count += sign;
        _bytes += bytes;
        window.Count += sign;
        window.Bytes += bytes;
    }

    private bool HasSmallShare(CellWindow window) =>
        _windows.Count > 1
        && window.Count < limits.MaxPending / _windows.Count
        && window.Bytes < limits.MaxPendingBytes / _windows.Count;

    private static bool MustNotStart(PendingRequest request, long nowMs)
    {
        var transferMs = request.Window.Scheduler.EstimateMs(request) * 5 / 4;
        var neededMs = Math.Max(transferMs, Math.Min(request.TimeoutMs / 2, MaxExecutionReserveMs));
        return !request.IsWaiting || request.Flow.IsClosed || request.DeadlineMs - nowMs < neededMs;
    }

    private OperationResult GetRefusal(PendingRequest request)
    {
        if (request.Flow.IsClosed)
            return FailureResults.Cancelled;
        var cause = request.Window.Scheduler.IsThroughputLimited
            ? "used all the throughput of the network or the disks"
            : $"filled the window of {limits.WindowBytes} bytes (firecloud.advanced.gateway.window)";
        return FailureResults.Busy(
            $"The request could not start early enough for its timeout of {request.TimeoutMs} ms, because earlier requests {cause}."
        );
    }

    private void Discard(PendingRequest request, in OperationResult refusal)
    {
        Release(request);
        Refuse(request, refusal);
    }

    // Urgent requests may exceed the limits, because they may release the lock for which all other requests are waiting.
    private bool MayExceedLimits(PendingRequest request)
    {
        var hasPriority = request.IsUrgent || request.Window.Scheduler.HasSmallShare(request.Flow.Principal);
        return hasPriority && GetFullReason(2) is null;
    }

    private string? GetFullReason(int factor)
    {
        if (Count / factor >= limits.MaxPending)
        {
            return $"The gateway has reached its limit of {limits.MaxPending} pending requests "
                + "(firecloud.advanced.gateway.max-pending).";
        }
        if (_bytes / factor >= limits.MaxPendingBytes)
        {
            return $"The pending requests use {_bytes} bytes, but the limit is {limits.MaxPendingBytes} "
                + "(firecloud.advanced.gateway.memory).";
        }
        return null;
    }
}
