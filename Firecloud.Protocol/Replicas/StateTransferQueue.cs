using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Queues and throttles the state transfer requests of recovering members. An idle replica serves them immediately. While clients
/// are active, state transfer is limited to a fraction of the replica's time, so that the rate adapts to the machine without
/// configuration.
/// </summary>
internal sealed class StateTransferQueue
{
    /// <summary>The fraction of the replica's time that state transfer may use while clients are active.</summary>
    public const double TimeFraction = 0.1;

    // The maximum time budget that can accumulate, so that an idle period is not followed by a burst of transfers.
    private const long MaxBudgetMicros = 5000;

    private readonly List<StateTransferRequest> _pending = [];
    private long _budgetMicros; // The remaining time budget, which is negative after a slow request.
    private long _lastTickMs;
    private bool _hasClientLoad;

    /// <summary>Gets a value indicating whether any request is queued.</summary>
    public bool HasPendingRequests => _pending.Count > 0;

    /// <summary>
    /// Queues a request. It replaces any queued request from the same member for the same shard, so that a retry gets only one
    /// response.
    /// </summary>
    public void Add(StateTransferRequest request)
    {
        _pending.RemoveAll(q => q.From == request.From && q.Shard == request.Shard);
        _pending.Add(request);
    }

    /// <summary>Replenishes the time budget for state transfer.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="hasClientLoad">True if the replica has received client requests since the last tick.</param>
    public void OnTick(long nowMs, bool hasClientLoad)
    {
        _budgetMicros = Math.Min(_budgetMicros + (long)((nowMs - _lastTickMs) * 1000 * TimeFraction), MaxBudgetMicros);
        (_lastTickMs, _hasClientLoad) = (nowMs, hasClientLoad);
    }

    /// <summary>Dequeues the next state transfer request, unless transfers are being throttled to favor client traffic.</summary>
    public bool TryDequeue(out StateTransferRequest request)
    {
        request = null!;
        if (_pending.Count == 0 || (_hasClientLoad && _budgetMicros <= 0))
            return false;
        request = _pending[0];
        _pending.RemoveAt(0);
        return true;
    }

    /// <summary>Deducts the time spent serving a request from the time budget for state transfer.</summary>
    /// <param name="elapsedMicros">The time that the replica spent on the request, in microseconds.</param>
    // Time spent while no client is active is not charged.
    public void ChargeTime(long elapsedMicros) => _budgetMicros -= _hasClientLoad ? elapsedMicros : 0;

    /// <summary>Discards all queued requests.</summary>
    public void Clear() => _pending.Clear();
}
