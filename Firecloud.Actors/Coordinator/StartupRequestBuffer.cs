using Firecloud.Protocol.Gateways;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Buffers requests that arrive before a newly started node has connected to a quorum, so that the requests are not refused. No
/// request waits longer than its own timeout.
/// </summary>
/// <param name="startedMs">The monotonic time at which the node started, in milliseconds.</param>
internal sealed class StartupRequestBuffer(long startedMs)
{
    /// <summary>
    /// The length of the startup period during which requests are buffered, in milliseconds. After this period, a node that
    /// cannot reach a quorum refuses requests immediately.
    /// </summary>
    public const int StartupPeriodMs = 2000;

    private const int MaxBytes = 1 << 20; // The limit applies to the total size of all buffered requests.

    private readonly Queue<(PendingRequest Request, long BufferedAtMs)> _buffered = new();
    private long _bytes;
    private bool _hasReachedQuorum;

    /// <summary>Buffers a request if the startup period has not ended and the buffer is not full.</summary>
    /// <returns>True if the request was buffered; false if the caller must execute or refuse the request now.</returns>
    public bool TryAdd(PendingRequest request, long nowMs)
    {
        if (_hasReachedQuorum || nowMs >= startedMs + StartupPeriodMs || _bytes >= MaxBytes)
            return false;
        _bytes += EstimateBytes(request);
        _buffered.Enqueue((request, nowMs));
        return true;
    }

    /// <summary>Removes and returns the buffered requests that must be executed or refused now.</summary>
    /// <param name="hasQuorum">True if the node can reach a quorum. Passing true ends buffering permanently.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public IReadOnlyList<PendingRequest> TakeDue(bool hasQuorum, long nowMs)
    {
        _hasReachedQuorum |= hasQuorum;
        if (_buffered.Count == 0)
            return [];
        var due = new List<PendingRequest>();
        RetainWhere(entry =>
        {
            var waitedMs = nowMs - entry.BufferedAtMs;
            if (!_hasReachedQuorum && nowMs < startedMs + StartupPeriodMs && waitedMs < entry.Request.TimeoutMs)
                return true;
            entry.Request.QueuedMs = Math.Min(waitedMs, entry.Request.TimeoutMs);
            due.Add(entry.Request);
            return false;
        });
        return due;
    }

    /// <summary>Removes a request that its caller has cancelled.</summary>
    /// <returns>True if the request was in the buffer.</returns>
    public bool Remove(PendingRequest request)
    {
        var count = _buffered.Count;
        RetainWhere(w => w.Request != request);
        return _buffered.Count < count;
    }

    private static long EstimateBytes(PendingRequest request) => 1024 + request.Operation.SizeInBytes;

    private void RetainWhere(Func<(PendingRequest Request, long BufferedAtMs), bool> predicate)
    {
        for (var i = _buffered.Count; i > 0; i--)
        {
            var entry = _buffered.Dequeue();
            if (predicate(entry))
                _buffered.Enqueue(entry);
            else
                _bytes -= EstimateBytes(entry.Request);
        }
    }
}
