using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Owner;

/// <summary>A request that this node has forwarded, because its gateway may be unable to reach the shard owner.</summary>
/// <param name="Gateway">The gateway that receives the reply.</param>
/// <param name="Request">The request.</param>
internal sealed record ForwardedRequest(GatewayPeer Gateway, Request Request);

/// <summary>
/// Tracks the requests that this node has forwarded to shard owners, so that replies can be relayed to the original gateways.
/// </summary>
/// <param name="limit">
/// The maximum number of tracked requests. Beyond the limit, the oldest entries are evicted and their gateways retry after a
/// timeout.
/// </param>
internal sealed class ForwardedRequests(int limit)
{
    private readonly Dictionary<(RequestId Id, int Attempt), (ForwardedRequest ForwardedRequest, int Owner)> _requests = [];
    private readonly Queue<(RequestId, int)> _insertionOrder = new();

    public void Add(ForwardedRequest forwarded, int owner)
    {
        var attempt = (forwarded.Request.Id, forwarded.Request.Attempt);
        // Discard the operation, because it may contain a large value that is not needed to relay the reply.
        forwarded = forwarded with { Request = forwarded.Request with { Operation = Operation.Get } };
        if (_requests.TryAdd(attempt, (forwarded, owner)))
            _insertionOrder.Enqueue(attempt);
        else
            _requests[attempt] = (forwarded, owner);
        while (_insertionOrder.Count > limit)
            _requests.Remove(_insertionOrder.Dequeue());
    }

    public bool TryTake(Reply reply, out GatewayPeer gateway)
    {
        var taken = _requests.Remove((reply.Id, reply.Attempt), out var found);
        gateway = taken ? found.ForwardedRequest.Gateway : null!;
        return taken;
    }

    /// <summary>
    /// Removes and returns the requests that were forwarded to a shard owner that is now unreachable. That owner may have
    /// executed them, but its replies will not arrive.
    /// </summary>
    /// <param name="reachable">The reachable members.</param>
    public IReadOnlyList<ForwardedRequest> TakeLost(MemberSet reachable)
    {
        var lost = _requests.Values.Where(r => !reachable.Contains(r.Owner)).Select(r => r.ForwardedRequest).ToArray();
        foreach (var forwarded in lost)
            _requests.Remove((forwarded.Request.Id, forwarded.Request.Attempt));
        return lost;
    }
}
