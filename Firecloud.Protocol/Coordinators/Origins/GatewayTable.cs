using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Coordinators.Origins;

/// <summary>The state that a coordinator keeps for a remote gateway, which belongs to another node or to a client.</summary>
/// <param name="id">The random ID of the gateway.</param>
/// <param name="from">The authenticated peer that runs the gateway.</param>
/// <param name="replyTo">The destination of the replies to the gateway.</param>
/// <param name="trackedSinceSequence">
/// The coordinator's version counter when it started tracking this gateway, used to detect delayed requests. It is 0 if no
/// gateway had been evicted from the table by then.
/// </param>
internal sealed class GatewayPeer(ulong id, Requester from, ReplyTarget replyTo, ulong trackedSinceSequence) : IBatchSender
{
    public ulong Id { get; } = id;

    public Requester From { get; } = from;

    /// <summary>
    /// Gets the fair-queuing flow for the gateway's requests. The flow is closed when the gateway is evicted from the table.
    /// </summary>
    public Flow Flow { get; } = new(from.Principal ?? "");

    /// <summary>
    /// Gets the value of the coordinator's version counter at the time when it started tracking this gateway. Requests sent
    /// before that point may be out of order, because an earlier entry for this gateway may have been evicted. The value is 0 if
    /// no gateway had been evicted by then.
    /// </summary>
    public ulong TrackedSinceSequence { get; } = trackedSinceSequence;

    /// <summary>Gets or sets the destination for replies, taken from the gateway's latest request batch.</summary>
    public ReplyTarget ReplyTo { get; set; } = replyTo;

    /// <summary>
    /// Gets or sets the sequence number of the last processed batch. A batch that does not have a higher number is out of order
    /// and is discarded.
    /// </summary>
    public ulong LastSerial { get; set; }

    public long LastUsedMs { get; set; }

    /// <summary>Gets or sets the number of the challenge that the gateway has not met yet, or 0 if there is none.</summary>
    public ulong Challenge { get; set; }

    /// <summary>Returns true if a request is a write that the gateway may have given up during an interruption.</summary>
    public bool MayHaveAbandoned(Request request) => Challenge != 0 && request.Operation is { IsRead: false, IsFence: false };
}

/// <summary>
/// A bounded table that tracks the order of the batches from remote gateways. When the table is full, it evicts an entry from the
/// principal that has the most entries. A principal that floods the table therefore displaces only its own gateways.
/// </summary>
/// <param name="limit">The maximum number of tracked gateways.</param>
internal sealed class GatewayTable(int limit)
{
    private readonly Dictionary<GatewayKey, LinkedListNode<GatewayPeer>> _byId = [];

    // Each list is ordered from least to most recently used.
    private readonly Dictionary<string, LinkedList<GatewayPeer>> _byGroup = [];
    private bool _hasEvicted;

    public int Count => _byId.Count;

    public IEnumerable<GatewayPeer> All => _byId.Values.Select(node => node.Value);

    /// <summary>
    /// Returns the gateways that have sent requests since the given time, grouped by principal. The groups with the fewest
    /// gateways come first. Within a group, the most recently used gateway comes first.
    /// </summary>
    /// <param name="sinceMs">The earliest time of last use, in monotonic milliseconds.</param>
    /// <param name="maxCount">The maximum number of gateways to return.</param>
    public IEnumerable<GatewayPeer> GetRecent(long sinceMs, int maxCount)
    {
        foreach (var gateways in _byGroup.Values.OrderBy(g => g.Count))
        {
            for (var node = gateways.Last; node is not null && node.Value.LastUsedMs >= sinceMs; node = node.Previous)
            {
                if (maxCount <= 0)
                    yield break;
                maxCount--;
                yield return node.Value;
            }
        }
    }

    /// <summary>Finds or adds the entry of a gateway and marks it as most recently used.</summary>
    /// <param name="id">The ID of the gateway.</param>
    /// <param name="from">The authenticated peer that runs the gateway.</param>
    /// <param name="replyTo">The destination of the replies to the gateway.</param>
    /// <param name="sequence">The highest sequence number that this coordinator has assigned to a version.</param>
    public GatewayPeer GetOrAdd(ulong id, Requester from, ReplyTarget replyTo, ulong sequence)
    {
        if (_byId.TryGetValue(new GatewayKey(from.Address, id), out var node))
        {
            var gateways = node.List!;
            gateways.Remove(node);
            gateways.AddLast(node);
            node.Value.ReplyTo = replyTo;
            return node.Value;
        }
        if (_byId.Count >= limit)
            EvictOne();
        // If the table has ever evicted an entry, that entry may have belonged to this gateway. In that case, enable the check
        // for delayed, out-of-order requests by passing a nonzero sequence number.
        var peer = new GatewayPeer(id, from, replyTo, _hasEvicted ? Math.Max(1, sequence) : 0);
        var group = GetGroup(from);
        if (!_byGroup.TryGetValue(group, out var groupEntries))
        {
            groupEntries = new LinkedList<GatewayPeer>();
            _byGroup.Add(group, groupEntries);
        }
        _byId.Add(new GatewayKey(from.Address, id), groupEntries.AddLast(peer));
        return peer;
    }

    private void EvictOne()
    {
        var largest = _byGroup.Values.MaxBy(g => g.Count)!;
        var oldest = largest.First!.Value;
        largest.RemoveFirst();
        oldest.Flow.Close();
        _byId.Remove(new GatewayKey(oldest.From.Address, oldest.Id));
        if (largest.Count == 0)
            _byGroup.Remove(GetGroup(oldest.From));
        _hasEvicted = true;
    }

    // Cluster members form a separate group, so that a client cannot evict their entries.
    private static string GetGroup(Requester from) => from.Principal ?? (from.IsTrusted ? "" : "?");

    private readonly record struct GatewayKey(object? Address, ulong Id)
    {
        public override int GetHashCode() => KeyedHash.Compute(Id, 0) ^ (Address?.GetHashCode() ?? 0);
    }
}
