namespace Firecloud.Protocol;

/// <summary>A request that may need forwarding, because its gateway may be unable to reach the shard owner.</summary>
/// <param name="Gateway">The gateway that receives the reply.</param>
/// <param name="Request">The request to forward.</param>
internal sealed record Passable(GatewayPeer Gateway, Request Request);

/// <summary>
/// Tracks the requests that this node has forwarded to shard owners, so that replies can be relayed to the original gateways.
/// </summary>
/// <param name="limit">
/// The maximum number of tracked requests. Beyond the limit, the oldest entries are evicted and their gateways retry after a
/// timeout.
/// </param>
internal sealed class PassedOn(int limit)
{
    private readonly Dictionary<(RequestId Id, int Attempt), (Passable Passable, int Holder)> _requests = [];
    private readonly Queue<(RequestId, int)> _oldest = new();

    public void Add(Passable passable, int holder)
    {
        var attempt = (passable.Request.Id, passable.Request.Attempt);
        // Discard the operation, because it may contain a large value that is not needed to relay the reply.
        passable = passable with { Request = passable.Request with { Operation = Operation.Get } };
        if (_requests.TryAdd(attempt, (passable, holder)))
            _oldest.Enqueue(attempt);
        else
            _requests[attempt] = (passable, holder);
        while (_oldest.Count > limit)
            _requests.Remove(_oldest.Dequeue());
    }

    public bool TryTake(Reply reply, out GatewayPeer gateway)
    {
        var taken = _requests.Remove((reply.Id, reply.Attempt), out var found);
        gateway = taken ? found.Passable.Gateway : null!;
        return taken;
    }

    /// <summary>
    /// Removes and returns the requests whose owner is unreachable. The owner may have executed them, but its replies will not
    /// arrive.
    /// </summary>
    /// <param name="reachable">The bit mask of the reachable members.</param>
    public IReadOnlyList<Passable> TakeLost(uint reachable)
    {
        var lost = _requests.Values.Where(r => (reachable >> r.Holder & 1) == 0).Select(r => r.Passable).ToArray();
        foreach (var passable in lost)
            _requests.Remove((passable.Request.Id, passable.Request.Attempt));
        return lost;
    }
}
