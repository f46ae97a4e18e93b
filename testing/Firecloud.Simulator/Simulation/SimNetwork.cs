// Simulates the links between nodes and clients. Each direction of a link can fail, and can lose, duplicate, delay and reorder
// messages. A message that is in transit when its link fails still arrives. Nodes have the lowest endpoint indexes, followed by
// clients.
//
// Two faults are never injected, because the real transport excludes them and at-most-once execution depends on that. First, a
// response to a gateway is never duplicated, because a first attempt relies on at most one response per transmission. Second, a
// duplicated request never reaches two incarnations of a coordinator, or a coordinator that has evicted the gateway in between.
// The second incarnation would otherwise report an executed request as not executed.
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;

namespace Firecloud.Simulator.Simulation;

/// <summary>A message in transit in the simulated network.</summary>
/// <param name="From">The index of the sending endpoint.</param>
/// <param name="To">The index of the receiving endpoint.</param>
/// <param name="Message">A protocol message that the wire codec supports.</param>
/// <param name="Epoch">The sender's epoch at the time the message was sent.</param>
internal sealed record Packet(int From, int To, object Message, uint Epoch)
{
    /// <summary>The incarnation value of a packet that is delivered even if the receiver has restarted.</summary>
    public const int AnyLife = -1;

    /// <summary>
    /// Returns true if the message's epoch must be compared with the replica's epoch, or false if it must be compared with the
    /// coordinator's epoch.
    /// </summary>
    public static bool IsForReplica(object message) =>
        message
            is not (
                ReplicaAnswer
                or RequestBatch
                or ReplyBatch
                or RefreshRequest
                or AnnouncementBatch
                or Promises
                or ScanAnswer
                or ConfigurationNews
                or ConfigurationQuestion
            );

    public override string ToString() => $"{From}->{To} {PacketText.Of(Message)}";
}

internal sealed class SimNetwork(Simulation world, SimOptions options, int places)
{
    private readonly bool[,] _cut = new bool[places, places];
    private readonly long[,] _lastDue = new long[places, places];
    private readonly List<Packet> _held = [];
    // The nonce of the latest recovery that each node has announced.
    private readonly Dictionary<int, ulong> _recoveries = [];
    private readonly long[] _stalledUntilMs = new long[places];
    private readonly Dictionary<(int From, Type Type), bool> _isStalled = [];
    private readonly Codec? _codec = options.ThroughCodec ? new Codec(Votes.MaxMembers, options.Shards) : null;

    public int SlowTo { get; set; } = -1;
    public int SlowFrom { get; set; } = -1;
    public long Sent { get; private set; }

    /// <summary>
    /// Gets a value indicating whether the network has stopped losing, duplicating, reordering and excessively delaying messages.
    /// </summary>
    public bool IsHealthy { get; private set; }

    /// <summary>
    /// Gets or sets the list that collects all sent packets when a script controls delivery. Null for random delivery.
    /// </summary>
    public List<Packet>? Manual { get; set; }

    public bool IsUp(int from, int to) => !_cut[from, to];

    public bool IsUpBothWays(int a, int b) => !_cut[a, b] && !_cut[b, a];

    public bool IsIsolated(int place) => Enumerable.Range(0, places).All(other => other == place || _cut[place, other]);

    public void Cut(int from, int to, bool cut) => _cut[from, to] = cut && from != to;

    /// <summary>Gets the virtual time, in milliseconds, at which the last injected stall ends.</summary>
    public long StalledUntilMs => _stalledUntilMs.Max();

    /// <summary>
    /// Delays most types of messages from a node until the given time. Pages of its change log are never delayed, so a
    /// watcher can receive the log entry of a write long before the other members receive its Accept.
    /// </summary>
    public void Stall(int from, long untilMs) => _stalledUntilMs[from] = Math.Max(_stalledUntilMs[from], untilMs);

    /// <summary>Delivers the packets that were buffered on failed links, if those links have been restored.</summary>
    public void ReleaseHeld()
    {
        for (var i = _held.Count - 1; i >= 0; i--)
        {
            if (!IsUp(_held[i].From, _held[i].To))
                continue;
            Enqueue(_held[i]);
            _held.RemoveAt(i);
        }
    }

    /// <summary>Stops losing, duplicating, reordering and excessively delaying messages.</summary>
    public void BecomeHealthy()
    {
        if (IsHealthy)
            return;
        (IsHealthy, SlowTo, SlowFrom) = (true, -1, -1);
        Array.Clear(_lastDue); // Messages that are already delayed must not block new messages on the same link.
    }

    /// <summary>
    /// Returns true if the message registers a recovery that a later recovery of the same node has superseded. The real transport
    /// discards such a message, because it belongs to an old session.
    /// </summary>
    public bool IsOfOldSession(int from, object? message) =>
        message is LifeAnnouncement life && _recoveries.TryGetValue(from, out var newest) && newest != life.Nonce;

    public void Send(int from, int to, object message, uint epoch)
    {
        Sent++;
        if (message is LifeAnnouncement recovery)
            _recoveries[from] = recovery.Nonce;
        world.Invariants?.Sent(message);
        if (_codec is not null && from != to)
            message = _codec.Decode(_codec.Encode(message));
        var packet = new Packet(from, to, message, epoch);
        if (Manual is not null)
        {
            Manual.Add(packet);
            return;
        }
        var r = world.Random;
        if (from == to)
        {
            // A local message uses an in-process mailbox, so it is lost only if the node crashes.
            world.DeliverAfter(options.LocalDelay == 0 ? 0 : r.Next(options.LocalDelay + 1), packet, world.Places[to].Life);
            return;
        }
        if (_cut[from, to])
        {
            if (options.CutLinksHold && r.OneIn(2))
                _held.Add(packet);
            return;
        }
        if (!IsHealthy && r.Chance(options.Loss))
            return;
        var mayRepeat = message is not ReplyBatch && !(message is RequestBatch && options.ForgetsGateways);
        var twice = !IsHealthy && mayRepeat && r.Chance(options.Duplicates);
        // A transport session connects two specific incarnations, so both copies of a duplicated request must reach the same
        // incarnation of the receiver.
        var life = twice && message is RequestBatch ? world.Places[to].Life : Packet.AnyLife;
        Enqueue(packet, life);
        if (twice)
            Enqueue(packet, life);
    }

    private void Enqueue(Packet packet, int life = Packet.AnyLife)
    {
        var (from, to) = (packet.From, packet.To);
        var delay = Delay(from, to);
        if (IsStalled(packet))
            delay += _stalledUntilMs[from] - world.NowMs;
        if (options.Fifo || IsHealthy)
        {
            var due = _lastDue[from, to] = Math.Max(_lastDue[from, to], world.NowMs + delay);
            delay = due - world.NowMs;
        }
        world.DeliverAfter(delay, packet, life);
    }

    private bool IsStalled(Packet packet)
    {
        if (IsHealthy || world.NowMs >= _stalledUntilMs[packet.From])
            return false;
        var stream = (packet.From, packet.Message.GetType());
        if (!_isStalled.TryGetValue(stream, out var isStalled))
            _isStalled[stream] = isStalled = packet.Message is not ChangesAnswer && !world.Random.OneIn(6);
        return isStalled;
    }

    private long Delay(int from, int to)
    {
        var r = world.Random;
        if (IsHealthy)
            return 1 + r.Next(3);
        var delay = 1L + r.Next(options.Delay);
        if (to == SlowTo || from == SlowFrom)
            delay *= 12;
        if (r.Chance(options.Late))
            delay += r.Next(options.LateBy);
        return delay;
    }
}
