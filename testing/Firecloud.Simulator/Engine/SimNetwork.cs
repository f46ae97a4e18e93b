// Simulates the links between nodes and clients. Each direction of a link can fail, and can lose, duplicate, delay and reorder
// messages. A message that is in transit when its link fails still arrives. Nodes have the lowest endpoint indexes, followed by
// clients.
//
// At-most-once execution relies on two guarantees of the real transport, so this network provides them too. First, a response to
// a gateway is never duplicated. Second, both copies of a duplicated request reach the same coordinator process while it still
// remembers the gateway. Otherwise, the coordinator could report an executed request as not executed.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

/// <summary>A message in transit in the simulated network.</summary>
/// <param name="From">The index of the sending endpoint.</param>
/// <param name="To">The index of the receiving endpoint.</param>
/// <param name="Message">A protocol message that the wire codec supports.</param>
/// <param name="Epoch">The sender's epoch at the time the message was sent.</param>
internal sealed record Packet(int From, int To, object Message, uint Epoch)
{
    /// <summary>
    /// A wildcard that matches every incarnation of the receiver, so that the packet is delivered even after a restart.
    /// </summary>
    public const int AnyIncarnation = -1;

    /// <summary>Gets the position of the packet among all packets of the run, in the order in which they were sent.</summary>
    public int Sequence { get; init; }

    /// <summary>
    /// Returns true if the message is addressed to the replica, or false if it is addressed to the coordinator.
    /// </summary>
    public static bool IsForReplica(object message) =>
        message
            is not (
                ReplicaResponse
                or RequestBatch
                or ReplyBatch
                or RefreshRequest
                or AnnouncementBatch
                or HandOverBatch
                or PromisedBallots
                or AgreementResponse
                or ConfigurationUpdate
                or ConfigurationUpdateRequest
                or Heartbeat
                or HeartbeatResponse
            );

    public override string ToString() => $"{From}->{To} {PacketFormatter.FormatMessage(Message)}";
}

internal sealed class SimNetwork(Simulation simulation, SimOptions options, int endpointCount)
{
    private readonly bool[,] _cut = new bool[endpointCount, endpointCount];
    private readonly long[,] _lastDue = new long[endpointCount, endpointCount];
    private readonly Dictionary<(int From, int To, Type Type), int> _lastHeartbeatSequence = [];
    private readonly long[] _startSequence = new long[endpointCount]; // The SentCount at the latest start of each node.
    private readonly List<Packet> _buffered = [];

    // The nonce of the latest recovery that each node has announced.
    private readonly Dictionary<int, ulong> _recoveryNonces = [];
    private readonly long[] _stalledUntilMs = new long[endpointCount];
    private readonly Dictionary<(int From, Type Type), bool> _isStalled = [];
    private readonly Codec? _codec = options.SerializesMessages ? new Codec(Votes.MaxMembers, options.Shards) : null;

    public int SlowTo { get; set; } = -1;
    public int SlowFrom { get; set; } = -1;
    public long SentCount { get; private set; }

    /// <summary>
    /// Gets or sets a value indicating whether the network delivers every message once, in order and without long delays.
    /// </summary>
    public bool IsHealthy { get; set; }

    /// <summary>
    /// Gets or sets the list that collects all sent packets when a script controls delivery. Null for random delivery.
    /// </summary>
    public List<Packet>? ScriptedPackets { get; set; }

    public bool IsUp(int from, int to) => !_cut[from, to];

    public bool IsUpBothWays(int a, int b) => !_cut[a, b] && !_cut[b, a];

    public bool IsIsolated(int endpoint) =>
        Enumerable.Range(0, endpointCount).All(other => other == endpoint || _cut[endpoint, other]);

    public void Cut(int from, int to, bool cut) => _cut[from, to] = cut && from != to;

    /// <summary>Gets the virtual time, in milliseconds, at which the last injected stall ends.</summary>
    public long StalledUntilMs => _stalledUntilMs.Max();

    /// <summary>
    /// Delays most types of messages from a node until the given time. Change log responses are never delayed. A watcher can
    /// therefore learn of a write long before the other members receive the Accept for that write.
    /// </summary>
    public void Stall(int from, long untilMs) => _stalledUntilMs[from] = Math.Max(_stalledUntilMs[from], untilMs);

    /// <summary>Delivers the packets that were buffered on failed links, if those links have been restored.</summary>
    public void ReleaseBuffered()
    {
        for (var i = _buffered.Count - 1; i >= 0; i--)
        {
            if (!IsUp(_buffered[i].From, _buffered[i].To))
                continue;
            Enqueue(_buffered[i]);
            _buffered.RemoveAt(i);
        }
    }

    public void DiscardBuffered(Predicate<Packet> match) => _buffered.RemoveAll(match);

    /// <summary>Stops losing, duplicating, reordering and excessively delaying messages.</summary>
    public void BecomeHealthy()
    {
        if (IsHealthy)
            return;
        (IsHealthy, SlowTo, SlowFrom) = (true, -1, -1);
        Array.Clear(_lastDue); // Messages that are already delayed must not block new messages on the same link.
    }

    /// <summary>
    /// Returns true if the sender has started a new recovery since it sent this message. The real transport discards such a
    /// message, because its session has ended.
    /// </summary>
    public bool IsFromOldSession(int from, object? message) =>
        message is RegisterIncarnation registration
        && _recoveryNonces.TryGetValue(from, out var newest)
        && newest != registration.Nonce;

    public void OnProcessStarted(int node) => _startSequence[node] = SentCount;

    /// <summary>
    /// Records the arrival of a message. Returns false for a heartbeat or a response that the real transport would not deliver,
    /// because either process has been replaced or a later message of its kind has arrived.
    /// </summary>
    public bool ArrivesInOrder(in SimEvent delivery)
    {
        if (delivery.Payload is not (Heartbeat or HeartbeatResponse))
            return true;
        var stream = (delivery.From, delivery.To, delivery.Payload.GetType());
        var isOfOldSession = delivery.Number <= Math.Max(_startSequence[delivery.From], _startSequence[delivery.To]);
        if (isOfOldSession || delivery.Number < _lastHeartbeatSequence.GetValueOrDefault(stream))
            return false;
        _lastHeartbeatSequence[stream] = delivery.Number;
        return true;
    }

    /// <summary>Encodes and decodes a message if the run serializes messages, and otherwise returns it unchanged.</summary>
    public object PassThroughCodec(object message) => _codec is null ? message : _codec.Decode(_codec.Encode(message));

    /// <summary>Sends a message, or its delta form if one is given. The invariant checks see the complete message.</summary>
    public void Send(int from, int to, object message, uint epoch, ReplicaRequest? deltas = null)
    {
        SentCount++;
        if (message is RegisterIncarnation recovery)
            _recoveryNonces[from] = recovery.Nonce;
        simulation.Invariants?.OnMessageSent(message);
        simulation.Cells?.Invariants.OnMessageSent(from, message);
        simulation.Transactions?.Trees?.Invariants.OnMessageSent(message);
        if (from != to)
            message = PassThroughCodec(deltas ?? message);
        var packet = new Packet(from, to, message, epoch) { Sequence = (int)SentCount };
        if (ScriptedPackets is not null)
        {
            ScriptedPackets.Add(packet);
            return;
        }
        var random = simulation.Random;
        if (from == to)
        {
            // A local message uses an in-process mailbox, so it is lost only if the node crashes.
            var delayMs = options.MaxLocalDelayMs == 0 ? 0 : random.Next(options.MaxLocalDelayMs + 1);
            if (!IsHealthy && simulation.Cells is { } cells)
                delayMs += cells.Faults.NextApplyDelayMs(packet);
            simulation.DeliverAfter(delayMs, packet, simulation.Endpoints[to].Incarnation);
            return;
        }
        if (_cut[from, to])
        {
            if (options.BuffersOnFailedLinks && random.OneIn(2))
                _buffered.Add(packet);
            return;
        }
        if (!IsHealthy && random.Chance(options.LossRate))
            return;
        var canDuplicate = message is not ReplyBatch && !(message is RequestBatch && options.EvictsGateways);
        var isDuplicated = !IsHealthy && canDuplicate && random.Chance(options.DuplicateRate);
        // A transport session connects two specific incarnations, so both copies of a duplicated request must reach the same
        // incarnation of the receiver.
        var incarnation = isDuplicated && message is RequestBatch ? simulation.Endpoints[to].Incarnation : Packet.AnyIncarnation;
        Enqueue(packet, incarnation);
        if (isDuplicated)
            Enqueue(packet, incarnation);
    }

    private void Enqueue(Packet packet, int incarnation = Packet.AnyIncarnation)
    {
        var (from, to) = (packet.From, packet.To);
        var delay = NextDelayMs(from, to);
        if (!IsHealthy && simulation.Cells is { } cells)
            delay += cells.Faults.NextExtraDelayMs(packet);
        if (IsStalled(packet))
            delay += _stalledUntilMs[from] - simulation.NowMs;
        if (options.Fifo || IsHealthy)
        {
            var due = _lastDue[from, to] = Math.Max(_lastDue[from, to], simulation.NowMs + delay);
            delay = due - simulation.NowMs;
        }
        simulation.DeliverAfter(delay, packet, incarnation);
    }

    private bool IsStalled(Packet packet)
    {
        if (IsHealthy || simulation.NowMs >= _stalledUntilMs[packet.From])
            return false;
        var stream = (packet.From, packet.Message.GetType());
        if (!_isStalled.TryGetValue(stream, out var isStalled))
            _isStalled[stream] = isStalled = packet.Message is not ChangesResponse && !simulation.Random.OneIn(6);
        return isStalled;
    }

    private long NextDelayMs(int from, int to)
    {
        var random = simulation.Random;
        if (IsHealthy)
            return 1 + random.Next(3);
        var delay = 1L + random.Next(options.MaxDelayMs);
        if (to == SlowTo || from == SlowFrom)
            delay *= 12;
        if (random.Chance(options.ExtraDelayRate))
            delay += random.Next(options.MaxExtraDelayMs);
        return delay;
    }
}
