// SimNetwork.cs - the links between nodes and clients: each direction can be cut, lose, repeat, delay and reorder.
//
// The first places are the nodes, the others clients. A message that is under way when its link is cut still arrives.
// WATCH    two things never happen, because no transport between two actors does them and "at most once" begins there
//          (protocol.md section 6): a reply to a gateway is not repeated (attempt 1 relies on one reply for each time it was
//          sent), and a repeated request does not reach two incarnations of a coordinator (the second one would say "not run" of
//          what the first has run), nor one that has forgotten the gateway in between.
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;

namespace Firecloud.Simulator.Simulation;

/// <summary>A message under way.</summary>
/// <param name="From">The sender's place.</param>
/// <param name="To">The receiver's place.</param>
/// <param name="Message">One of the messages that Wire/Codec knows.</param>
/// <param name="Epoch">The sender's, when it was sent.</param>
internal sealed record Packet(int From, int To, object Message, uint Epoch)
{
    /// <summary>It reaches whoever is there when it comes.</summary>
    public const int AnyLife = -1;

    /// <summary>Its replica has to be of the sender's epoch, else its coordinator.</summary>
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
    private readonly Dictionary<int, ulong> _recoveries = []; // the newest that each place has announced
    private readonly long[] _stalledUntilMs = new long[places];
    private readonly Dictionary<(int From, Type Type), bool> _isStalled = [];
    private readonly Codec? _codec = options.ThroughCodec ? new Codec(Votes.MaxMembers, options.Shards) : null;

    public int SlowTo { get; set; } = -1;
    public int SlowFrom { get; set; } = -1;
    public long Sent { get; private set; }

    /// <summary>Nothing is lost, repeated, delayed for long or overtaken any more.</summary>
    public bool IsHealthy { get; private set; }

    /// <summary>Where a script wants packets to wait until it delivers or loses them.</summary>
    public List<Packet>? Manual { get; set; }

    public bool IsUp(int from, int to) => !_cut[from, to];

    public bool IsUpBothWays(int a, int b) => !_cut[a, b] && !_cut[b, a];

    public bool IsIsolated(int place) => Enumerable.Range(0, places).All(other => other == place || _cut[place, other]);

    public void Cut(int from, int to, bool cut) => _cut[from, to] = cut && from != to;

    /// <summary>The time at which the last stall ends.</summary>
    public long StalledUntilMs => _stalledUntilMs.Max();

    /// <summary>
    /// Delays most types of messages from a node until the given time. Pages of its change log are never delayed, so a
    /// watcher can receive the log entry of a write long before the other members receive its Accept.
    /// </summary>
    public void Stall(int from, long untilMs) => _stalledUntilMs[from] = Math.Max(_stalledUntilMs[from], untilMs);

    /// <summary>Delivers what was held on links that are up again.</summary>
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

    /// <summary>From here on nothing is lost, repeated, delayed for long or overtaken.</summary>
    public void BecomeHealthy()
    {
        if (IsHealthy)
            return;
        (IsHealthy, SlowTo, SlowFrom) = (true, -1, -1);
        Array.Clear(_lastDue); // what is late must not hold what is sent from now on
    }

    /// <summary>
    /// A recovery is announced by the sessions of one process: whoever has heard of a later one hears nothing of it any more.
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
            // A mailbox in the same process: nothing is lost but by a crash.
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
        // A transport's session is between two incarnations: what comes twice comes to one of them (see the head of this file).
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
