namespace Firecloud.Protocol;

/// <summary>
/// Queues and throttles the state transfer requests of recovering members. An idle replica serves them immediately. While clients
/// are active, state transfer is limited to a fraction of the replica's time, so that the rate adapts to the machine without
/// configuration.
/// </summary>
internal sealed class StateQueue
{
    /// <summary>The fraction of the replica's time that state transfer may use while clients are active.</summary>
    public const double Share = 0.1;

    // The time budget is capped, so that a pause is not followed by a burst.
    private const long MostSavedMicros = 5000;

    private readonly List<StateQuestion> _waiting = [];
    private long _leftMicros; // The remaining time budget, which is negative after a slow request.
    private long _tickMs;
    private bool _isShared;

    /// <summary>Gets a value indicating whether any request is queued.</summary>
    public bool IsWaiting => _waiting.Count > 0;

    /// <summary>
    /// Queues a request. It replaces any queued request from the same member for the same shard, so that a retry gets only one
    /// response.
    /// </summary>
    public void Add(StateQuestion question)
    {
        _waiting.RemoveAll(q => q.From == question.From && q.Shard == question.Shard);
        _waiting.Add(question);
    }

    /// <summary>Replenishes the time budget for state transfer.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="isShared">True if the replica has received client requests since the last tick.</param>
    public void OnTick(long nowMs, bool isShared)
    {
        _leftMicros = Math.Min(_leftMicros + (long)((nowMs - _tickMs) * 1000 * Share), MostSavedMicros);
        (_tickMs, _isShared) = (nowMs, isShared);
    }

    /// <summary>Dequeues the next request if the time budget allows it to be served now.</summary>
    public bool TryTake(out StateQuestion question)
    {
        question = null!;
        if (_waiting.Count == 0 || (_isShared && _leftMicros <= 0))
            return false;
        question = _waiting[0];
        _waiting.RemoveAt(0);
        return true;
    }

    /// <summary>Charges the time spent on a request to the budget.</summary>
    /// <param name="tookMicros">The time that the replica spent on the request, in microseconds.</param>
    // Time spent while no client is active is not charged.
    public void Spent(long tookMicros) => _leftMicros -= _isShared ? tookMicros : 0;

    /// <summary>Discards all queued requests.</summary>
    public void Clear() => _waiting.Clear();
}
