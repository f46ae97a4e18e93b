using Firecloud.Protocol;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Buffers requests that arrive before a newly started node has connected to a quorum, so that the requests are not refused. No
/// request waits longer than its own timeout.
/// </summary>
/// <param name="startedMs">The monotonic time at which the node started, in milliseconds.</param>
internal sealed class EarlyRequests(long startedMs)
{
    /// <summary>
    /// The time after startup during which requests are buffered, in milliseconds. After this time a node without a quorum
    /// refuses requests immediately, because a quorum may not exist.
    /// </summary>
    public const int PatienceMs = 2000;

    private const int MostBytes = 1 << 20; // The limit applies to the total size of all buffered requests.

    private readonly Queue<(PendingRequest Request, long SinceMs)> _waiting = new();
    private long _bytes;
    private bool _isOver;

    /// <summary>Buffers a request if the startup period has not ended and the buffer is not full.</summary>
    /// <returns>True if the request was buffered; false if the caller must execute or refuse the request now.</returns>
    public bool Hold(PendingRequest request, long nowMs)
    {
        if (_isOver || nowMs >= startedMs + PatienceMs || _bytes >= MostBytes)
            return false;
        _bytes += BytesOf(request);
        _waiting.Enqueue((request, nowMs));
        return true;
    }

    /// <summary>Removes and returns the buffered requests that must be executed or refused now.</summary>
    /// <param name="hasQuorum">
    /// True if the node can reach a quorum. Once the value has been true, no more requests are buffered.
    /// </param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public IReadOnlyList<PendingRequest> Take(bool hasQuorum, long nowMs)
    {
        _isOver |= hasQuorum;
        if (_waiting.Count == 0)
            return [];
        var due = new List<PendingRequest>();
        Keep(waiting =>
        {
            var waitedMs = nowMs - waiting.SinceMs;
            if (!_isOver && nowMs < startedMs + PatienceMs && waitedMs < waiting.Request.TimeoutMs)
                return true;
            waiting.Request.WaitedMs = Math.Min(waitedMs, waiting.Request.TimeoutMs);
            due.Add(waiting.Request);
            return false;
        });
        return due;
    }

    /// <summary>Removes a request that its caller has cancelled.</summary>
    /// <returns>True if the request was in the buffer.</returns>
    public bool Remove(PendingRequest request)
    {
        var count = _waiting.Count;
        Keep(w => w.Request != request);
        return _waiting.Count < count;
    }

    private static long BytesOf(PendingRequest request) => 1024 + request.Operation.BytesHeld;

    private void Keep(Func<(PendingRequest Request, long SinceMs), bool> isKept)
    {
        for (var i = _waiting.Count; i > 0; i--)
        {
            var waiting = _waiting.Dequeue();
            if (isKept(waiting))
                _waiting.Enqueue(waiting);
            else
                _bytes -= BytesOf(waiting.Request);
        }
    }
}
