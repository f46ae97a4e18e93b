using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>
/// Holds back the results of writes that a shard owner has throttled. The writes are already applied and hold no capacity, so the
/// delay can neither fail them nor block other requests.
/// </summary>
/// <remarks>
/// The owner determines how many results are due, but the gateway selects them in fair order. A connection that rarely writes
/// therefore overtakes the connections that have caused the backlog.
/// </remarks>
/// <param name="deliver">Passes a result to its caller.</param>
internal sealed class DelayedResults(RequestCompletedHandler deliver)
{
    /// <summary>
    /// The minimum time until a request's deadline for its result to be delayed, in milliseconds. The margin is needed because
    /// delayed results are delivered only on timer ticks.
    /// </summary>
    public const int MinRemainingMs = 200;

    // The maximum number of delayed results. Only callers that keep writing without awaiting their results can reach it.
    private const int MaxCount = 65_536;

    private readonly FairQueue<Held> _results = new();
    private readonly PriorityQueue<long, long> _dueMs = new();

    public int Count => _results.Count;

    public void Add(PendingRequest request, Reply reply, long nowMs)
    {
        // A transaction may have acquired an application's lock, which would expire during the delay. Its client receives the
        // result now, and delays the next transaction instead.
        var isTransaction = request.Operation.Kind is OperationKind.Commit or OperationKind.Finish;
        var backpressure = isTransaction ? new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously) : null;
        // Deliver the result while at least half of the timeout remains, because the caller may have further steps.
        var maxDelayMs = isTransaction ? reply.DelayMs : Reply.MaxDelayMs;
        request.RetryAtMs = Math.Min(request.DeadlineMs - (request.TimeoutMs / 2), nowMs + maxDelayMs);
        _results.Enqueue(request.Flow, new Held(request, reply, backpressure), cost: 1);
        _dueMs.Enqueue(nowMs + reply.DelayMs, nowMs + reply.DelayMs);
        if (backpressure is not null)
            deliver(request, reply.ToResult() with { Backpressure = backpressure.Task });
    }

    /// <summary>Delivers the results that are due.</summary>
    public void Release(long nowMs)
    {
        if (Count == 0)
            return;
        _results.RemoveAll(held => held.Request.RetryAtMs <= nowMs).ForEach(Deliver);
        while (Count > 0)
        {
            var isDue = _dueMs.Peek() <= nowMs || Count > MaxCount;
            if (!isDue || !_results.TryDequeue(out var next))
                return;
            Deliver(next);
        }
    }

    private void Deliver(Held held)
    {
        _dueMs.Dequeue();
        if (held.Backpressure is { } backpressure)
            backpressure.SetResult();
        else
            deliver(held.Request, held.Reply.ToResult());
    }

    private sealed record Held(PendingRequest Request, Reply Reply, TaskCompletionSource? Backpressure);
}
