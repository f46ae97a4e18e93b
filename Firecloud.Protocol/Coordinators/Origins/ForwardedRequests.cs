using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Origins;

/// <summary>
/// Tracks the requests that this node has forwarded to shard owners, so that replies can be relayed to the original gateways. A
/// tracked request stays charged to its client's in-flight limit, because the owner does not limit the requests of a member.
/// </summary>
/// <param name="limit">
/// The maximum number of tracked requests. Beyond the limit, the oldest entries are evicted and their gateways retry after a
/// timeout.
/// </param>
/// <param name="maxChargeMs">The maximum time for which a request counts towards the in-flight limit, in milliseconds.</param>
/// <param name="release">Calls <see cref="ClientRequestQueue.Release"/>.</param>
internal sealed class ForwardedRequests(int limit, int maxChargeMs, Action<RemoteRequest, bool> release)
{
    private readonly Dictionary<(RequestId Id, int Attempt), (RemoteRequest Remote, int Owner)> _requests = [];
    private readonly Queue<(RequestId, int)> _insertionOrder = new();
    private readonly Queue<RemoteRequest> _charged = new(); // Oldest first.

    /// <summary>Starts tracking a request, and becomes responsible for releasing its in-flight capacity.</summary>
    /// <returns>
    /// False if the request must be dropped, because a client request with the same ID and attempt number is in flight.
    /// Otherwise, a client could free the capacity that a large request holds by sending a small duplicate.
    /// </returns>
    public bool TryAdd(RemoteRequest remote, int owner, long nowMs)
    {
        var attempt = (remote.Request.Id, remote.Request.Attempt);
        if (!_requests.TryGetValue(attempt, out var earlier))
        {
            _insertionOrder.Enqueue(attempt);
        }
        else if (earlier.Remote.Charge != default)
        {
            release(remote, false);
            return false;
        }
        // Discard the operation, because it may contain a large value that is not needed to relay the reply.
        var request = remote.Request with { Operation = Operation.Get };
        var forwarded = new RemoteRequest(remote.Gateway, request, nowMs) { Charge = remote.Charge };
        remote.Charge = default;
        _requests[attempt] = (forwarded, owner);
        if (forwarded.Charge != default)
            _charged.Enqueue(forwarded);
        while (_insertionOrder.Count > limit)
            Take(_insertionOrder.Dequeue());
        return true;
    }

    /// <summary>
    /// Returns the request to which a reply belongs, or null if it is not tracked. The request stays tracked only if this is an
    /// interim reply.
    /// </summary>
    public RemoteRequest? Take(Reply reply)
    {
        if (reply.Status != ReplyStatus.Waiting || !_requests.TryGetValue((reply.Id, reply.Attempt), out var found))
            return Take((reply.Id, reply.Attempt), isDone: reply.Status == ReplyStatus.Done);
        release(found.Remote, false);
        return found.Remote;
    }

    /// <summary>
    /// Removes and returns the requests that were forwarded to a shard owner that is now unreachable. That owner may have
    /// executed them, but its replies will not arrive.
    /// </summary>
    /// <param name="reachable">The reachable members.</param>
    public IReadOnlyList<RemoteRequest> TakeLost(MemberSet reachable)
    {
        var lost = _requests.Values.Where(r => !reachable.Contains(r.Owner)).Select(r => r.Remote).ToArray();
        foreach (var forwarded in lost)
            Take((forwarded.Request.Id, forwarded.Request.Attempt));
        return lost;
    }

    /// <summary>Stops counting overdue requests towards their clients' in-flight limits. A late reply is still relayed.</summary>
    public void OnTick(long nowMs)
    {
        while (_charged.TryPeek(out var oldest))
        {
            var staysCharged = oldest.Charge != default && nowMs - oldest.ArrivedMs < maxChargeMs;
            if (staysCharged)
                return;
            release(_charged.Dequeue(), false);
        }
    }

    private RemoteRequest? Take((RequestId, int) attempt, bool isDone = false)
    {
        if (!_requests.Remove(attempt, out var found))
            return null;
        release(found.Remote, isDone);
        return found.Remote;
    }
}
