using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Owner;

/// <summary>A request that may need forwarding, because its gateway may be unable to reach the shard owner.</summary>
/// <param name="Gateway">The gateway that receives the reply.</param>
/// <param name="Request">The request to forward.</param>
internal sealed record ForwardableRequest(GatewayPeer Gateway, Request Request) : IRequestOrigin;

/// <summary>
/// Tracks the requests that this node has forwarded to shard owners, so that replies can be relayed to the original gateways.
/// </summary>
/// <param name="limit">
/// The maximum number of tracked requests. Beyond the limit, the oldest entries are evicted and their gateways retry after a
/// timeout.
/// </param>
internal sealed class ForwardedRequests(int limit)
{
    private readonly Dictionary<(RequestId Id, int Attempt), (ForwardableRequest ForwardableRequest, int Owner)> _requests = [];
    private readonly Queue<(RequestId, int)> _insertionOrder = new();

    public void Add(ForwardableRequest forwardable, int owner)
    {
        var attempt = (forwardable.Request.Id, forwardable.Request.Attempt);
        // Discard the operation, because it may contain a large value that is not needed to relay the reply.
        forwardable = forwardable with { Request = forwardable.Request with { Operation = Operation.Get } };
        if (_requests.TryAdd(attempt, (forwardable, owner)))
            _insertionOrder.Enqueue(attempt);
        else
            _requests[attempt] = (forwardable, owner);
        while (_insertionOrder.Count > limit)
            _requests.Remove(_insertionOrder.Dequeue());
    }

    public bool TryTake(Reply reply, out GatewayPeer gateway)
    {
        var taken = _requests.Remove((reply.Id, reply.Attempt), out var found);
        gateway = taken ? found.ForwardableRequest.Gateway : null!;
        return taken;
    }

    /// <summary>
    /// Removes and returns the requests that were forwarded to a shard owner that is now unreachable. That owner may have
    /// executed them, but its replies will not arrive.
    /// </summary>
    /// <param name="reachable">The reachable members.</param>
    public IReadOnlyList<ForwardableRequest> TakeLost(MemberSet reachable)
    {
        var lost = _requests.Values.Where(r => !reachable.Contains(r.Owner)).Select(r => r.ForwardableRequest).ToArray();
        foreach (var forwardable in lost)
            _requests.Remove((forwardable.Request.Id, forwardable.Request.Attempt));
        return lost;
    }
}
