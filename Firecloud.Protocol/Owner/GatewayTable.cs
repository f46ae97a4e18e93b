namespace Firecloud.Protocol;

/// <summary>
/// The identity of a request's sender, as authenticated by the transport. The default value represents an untrusted sender.
/// </summary>
/// <param name="Address">
/// The address of the peer. Gateway IDs are scoped to this address, so one peer cannot impersonate another peer's gateway.
/// </param>
/// <param name="Host">The host of the peer. All gateways on one host share one part of the gateway table.</param>
/// <param name="IsTrusted">
/// True if the peer has authenticated with the members' secret, which exempts it from the ballot jump limit for clients.
/// </param>
internal readonly record struct Requester(object? Address, string? Host, bool IsTrusted);

/// <summary>The state that a coordinator keeps for a remote gateway, which belongs to another node or to a client.</summary>
/// <param name="id">The random ID of the gateway.</param>
/// <param name="from">The authenticated peer that runs the gateway.</param>
/// <param name="reply">The opaque address to which the hosting actor sends replies.</param>
/// <param name="knownFrom">
/// The coordinator's version sequence number when this entry was created, or 0 if no gateway had been evicted by then.
/// </param>
internal sealed class GatewayPeer(ulong id, Requester from, object reply, ulong knownFrom)
{
    public ulong Id { get; } = id;

    public Requester From { get; } = from;

    /// <summary>
    /// Gets the coordinator's version sequence number when this entry was created, or 0 if no gateway had been evicted by then.
    /// Requests that the gateway sent before that point may be out of order, because an earlier entry may have been evicted.
    /// </summary>
    public ulong KnownFrom { get; } = knownFrom;

    /// <summary>Gets or sets the reply address from the gateway's latest batch.</summary>
    public object ReplyTo { get; set; } = reply;

    /// <summary>
    /// Gets or sets the sequence number of the last processed batch. Batches with the same or a lower number are discarded to
    /// preserve ordering.
    /// </summary>
    public ulong LastSerial { get; set; }

    public long LastUsedMs { get; set; }

    public List<Reply> Replies { get; } = [];

    /// <summary>
    /// Gets the pending replies with the status <see cref="ReplyStatus.Invalid"/>. They are sent separately, because older
    /// gateways discard any frame that contains this status.
    /// </summary>
    public List<Reply> Refusals { get; } = [];
}

/// <summary>
/// A bounded table that tracks the batch ordering of remote gateways. When the table is full, an entry of the host with the most
/// entries is evicted, so a flooding host evicts only its own gateways.
/// </summary>
/// <param name="limit">The maximum number of tracked gateways.</param>
internal sealed class GatewayTable(int limit)
{
    private readonly Dictionary<Name, LinkedListNode<GatewayPeer>> _byId = [];
    // Each list is ordered from least to most recently used.
    private readonly Dictionary<string, LinkedList<GatewayPeer>> _byHost = [];
    private bool _hasForgotten;

    public int Count => _byId.Count;

    /// <summary>
    /// Returns the gateways that have sent requests since the given time. Hosts with few gateways come first, and each host's
    /// gateways are ordered most recent first.
    /// </summary>
    /// <param name="sinceMs">The earliest time of last use, in monotonic milliseconds.</param>
    /// <param name="most">The maximum number of gateways to return.</param>
    public IEnumerable<GatewayPeer> Recent(long sinceMs, int most)
    {
        foreach (var gateways in _byHost.Values.OrderBy(g => g.Count))
        {
            for (
                var node = gateways.Last;
                node is not null && node.Value.LastUsedMs >= sinceMs && most-- > 0;
                node = node.Previous
            )
            {
                yield return node.Value;
            }
        }
    }

    /// <summary>Finds or adds the entry of a gateway and marks it as most recently used.</summary>
    /// <param name="id">The ID of the gateway.</param>
    /// <param name="from">The authenticated peer that runs the gateway.</param>
    /// <param name="reply">The opaque address to which replies are sent.</param>
    /// <param name="sequence">The highest sequence number that this coordinator has assigned to a version.</param>
    public GatewayPeer Use(ulong id, Requester from, object reply, ulong sequence)
    {
        if (_byId.TryGetValue(new Name(from.Address, id), out var node))
        {
            var gateways = node.List!;
            gateways.Remove(node);
            gateways.AddLast(node);
            node.Value.ReplyTo = reply;
            return node.Value;
        }
        if (_byId.Count >= limit)
            ForgetOne();
        // Use at least 1, because 0 disables the check and queued requests may not have versions yet.
        var peer = new GatewayPeer(id, from, reply, _hasForgotten ? Math.Max(1, sequence) : 0);
        var share = ShareOf(from);
        if (!_byHost.TryGetValue(share, out var own))
            _byHost.Add(share, own = new LinkedList<GatewayPeer>());
        _byId.Add(new Name(from.Address, id), own.AddLast(peer));
        return peer;
    }

    private void ForgetOne()
    {
        var largest = _byHost.Values.MaxBy(g => g.Count)!;
        var oldest = largest.First!.Value;
        largest.RemoveFirst();
        _byId.Remove(new Name(oldest.From.Address, oldest.Id));
        if (largest.Count == 0)
            _byHost.Remove(ShareOf(oldest.From));
        _hasForgotten = true;
    }

    // Members have their own group, so that a client on the same host cannot evict their entries.
    private static string ShareOf(Requester from) => from.IsTrusted ? "" : from.Host ?? "?";

    private readonly record struct Name(object? Address, ulong Id)
    {
        public override int GetHashCode() => FloodProof.HashOf(Id, 0) ^ (Address?.GetHashCode() ?? 0);
    }
}
