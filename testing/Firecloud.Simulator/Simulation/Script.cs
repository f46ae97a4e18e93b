// Runs a scripted schedule on the real protocol classes. Every packet is held until the script delivers or drops it, and the
// script chooses the coordinator of each request. Scripts reproduce schedules that random simulation finds too rarely.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal sealed class Script
{
    /// <summary>The network endpoint that receives the responses to the script's requests.</summary>
    public const int Client = 4;

    /// <summary>The maximum clock error, in milliseconds. Each node's clock is exact until the script changes it.</summary>
    public const int ClockSkew = 1000;
    private const ulong ClientNumber = 0xC11E47;

    private readonly List<Packet> _net = [];
    private readonly Dictionary<RequestId, (Asked Asked, Request Request, int Node)> _requests = [];
    private readonly List<Asked> _asked = [];
    private ulong _serial;
    private long _time;

    public Script(Rules rules)
    {
        var options = new SimOptions
        {
            Keys = 2,
            Clients = 1,
            ClockSkew = ClockSkew,
            CompareEvery = 100,
            Proposer = new(1000, 1000, 100, 100, 20, 0, 0),
        };
        World = new Simulation(1, options, rules);
        World.Network.Manual = _net;
        World.Places[Client] = new ScriptClient(this);
    }

    public Simulation World { get; }

    /// <summary>Gets the log of submitted requests and delivered packets, one line per event.</summary>
    public List<string> Log { get; } = [];

    /// <summary>Gets the highest version that a response has reported to the script as chosen.</summary>
    public EntryVersion Floor { get; private set; }

    /// <summary>Gets the ballot in the most recent response that the script received.</summary>
    public Ballot LastBallot { get; private set; }

    public Store At(int node) => new(World.Nodes[node]);

    /// <summary>
    /// Sends the first attempt of an operation to a coordinator, which executes it under its current ballot or acquires a new
    /// ballot.
    /// </summary>
    public Asked Call(int node, Operation operation, int key = 0) => Ask(node, operation, key, RequestMode.MustOwn);

    /// <summary>Sends a get that the coordinator serves with a quorum read.</summary>
    public Asked Read(int node, int key = 0) => Ask(node, Operation.Get, key, RequestMode.Any);

    /// <summary>Sends the first attempt of an operation with an explicit ballot and floor.</summary>
    public Asked CallNaming(int node, Operation operation, Ballot named, EntryVersion floor, int key = 0) =>
        Ask(node, operation, key, RequestMode.MustOwn, named, floor);

    /// <summary>
    /// Starts an operation whose first attempt is delayed in the network. Call <see cref="Arrives"/> to deliver an attempt.
    /// </summary>
    public Asked CallLate(Operation operation, int key = 0) => New(Client, operation, key);

    /// <summary>Delivers one attempt of an operation to a coordinator.</summary>
    /// <param name="asked">The operation to which the attempt belongs.</param>
    /// <param name="node">The index of the node whose coordinator receives the attempt.</param>
    /// <param name="attempt">The one-based attempt number.</param>
    /// <param name="named">The ballot that the operation's first attempt specifies.</param>
    /// <param name="order">The sequence number of the gateway's request batch, or null to use the next number.</param>
    /// <param name="gateway">
    /// The ID of a gateway that forwarded the attempt, or null if the script's gateway sends it directly.
    /// </param>
    public void Arrives(Asked asked, int node, int attempt, Ballot named, ulong? order = null, ulong? gateway = null)
    {
        var mode = RequestMode.MustOwn | (gateway is null ? RequestMode.Any : RequestMode.Strictly);
        var floor = attempt == 1 || !_requests.TryGetValue(Id(asked), out var known) ? EntryVersion.None : known.Request.Floor;
        var request = new Request(Id(asked), asked.Key, asked.Operation, attempt, named, floor, mode);
        Send(asked, request, node, order, gateway);
    }

    /// <summary>
    /// Reserves and returns the next batch sequence number of the script's gateway, so that a request can be delivered out of
    /// order later.
    /// </summary>
    public ulong NextOrder() => ++_serial;

    public void Deliver(Func<Packet, bool> which)
    {
        for (var guard = 0; guard < 1000; guard++)
        {
            var i = _net.FindIndex(p => which(p));
            if (i < 0)
                return;
            var packet = _net[i];
            _net.RemoveAt(i);
            Deliver(packet);
        }
        throw new InvalidOperationException("The script delivered 1000 packets without becoming idle. The nodes may be in a message loop.");
    }

    /// <summary>Delivers the first matching packet twice.</summary>
    public void DeliverTwice(Func<Packet, bool> which)
    {
        var packet = Take(which);
        Deliver(packet);
        Deliver(packet);
    }

    /// <summary>
    /// Returns a coordinator's current ballot. The method sends a first attempt without a ballot, which the coordinator rejects
    /// with its own ballot.
    /// </summary>
    public Ballot BallotOf(int node)
    {
        var id = new RequestId(ClientNumber, ulong.MaxValue);
        var request = new Request(id, World.Keys[^1], Operation.Delete(), 1, Ballot.None, EntryVersion.None, RequestMode.MustOwn);
        Deliver(node, new RequestBatch(ClientNumber, ++_serial, [request]));
        Deliver(p => p.To == Client);
        return LastBallot;
    }

    public void DeliverAll() => Deliver(_ => true);

    public void Deliver(Packet packet)
    {
        Log.Add(packet.ToString());
        if (World.Places[packet.To].IsUp)
            World.Places[packet.To].Deliver(packet.From, packet.Message, packet.Epoch);
    }

    private void Deliver(int node, RequestBatch batch) =>
        World.Nodes[node].Deliver(Client, batch, World.Nodes[node].Configuration.Epoch);

    /// <summary>
    /// Removes the first matching packet from the network and returns it, so that the script can deliver it later.
    /// </summary>
    public Packet Take(Func<Packet, bool> which)
    {
        var packet = _net.First(which);
        _net.Remove(packet);
        return packet;
    }

    public IReadOnlyList<Packet> TakeAll(Func<Packet, bool> which)
    {
        var taken = _net.Where(which).ToArray();
        _net.RemoveAll(p => which(p));
        return taken;
    }

    public void Lose(Func<Packet, bool> which) => _net.RemoveAll(p => which(p));

    /// <summary>
    /// Checks the recorded history for linearizability and returns the result. Call this method at the end of the script.
    /// </summary>
    public SimResult Result() => SimResult.Of(World, _asked);

    private Asked Ask(
        int node,
        Operation operation,
        int key,
        RequestMode mode,
        Ballot named = default,
        EntryVersion floor = default
    )
    {
        var asked = New(node, operation, key);
        Send(asked, new Request(Id(asked), asked.Key, operation, 1, named, floor, mode), node, null, null);
        return asked;
    }

    private Asked New(int place, Operation operation, int key)
    {
        var asked = new Asked(_asked.Count, place, World.Keys[key], operation) { CalledAt = ++_time };
        _asked.Add(asked);
        return asked;
    }

    private static RequestId Id(Asked asked) => new(ClientNumber, (ulong)asked.Number);

    private void Send(Asked asked, Request request, int node, ulong? order, ulong? gateway)
    {
        _requests[request.Id] = (asked, request, node);
        Log.Add($"#{asked.Number} attempt {request.Attempt} at {node}: {PacketText.Text(asked.Operation)}");
        var batch = new RequestBatch(gateway ?? ClientNumber, order ?? (gateway is null ? ++_serial : 1), [request]);
        Deliver(node, batch);
        Deliver(p => p.To == Client);
    }

    // Handles a response as a real gateway does, except that timed-out attempts are not retried.
    private void OnReply(Reply reply)
    {
        LastBallot = reply.Ballot;
        if (!_requests.TryGetValue(reply.Id, out var known))
            return;
        var (asked, request, node) = known;
        if (Floor < reply.Chosen)
            Floor = reply.Chosen;
        if (asked.HasReturned)
            return;
        if (reply.Status == ReplyStatus.OtherBallot && reply.Attempt == request.Attempt)
        {
            Send(asked, request with { Named = reply.Ballot }, node, null, null);
        }
        if (reply.Status != ReplyStatus.Done)
            return;
        var isNo = reply.Outcome != Outcome.Applied && !asked.Operation.IsGet;
        if (isNo && !World.Rules.TakesNo(reply, request.Attempt))
            return;
        asked.ReturnedAt = ++_time;
        asked.Result = new OperationResult(ResultKind.Done)
        {
            Outcome = reply.Outcome,
            Value = reply.Value,
            ValueKnown = reply.ValueKnown,
            Version = reply.Visible,
            Number = reply.Number,
        };
    }

    /// <summary>Gives a script access to one simulated node.</summary>
    internal readonly record struct Store(SimNode Node)
    {
        public Ballot Promised => Node.Store.GetPromised(0);

        /// <summary>Makes the node's coordinator observe a ballot, so that the next ballot it acquires is higher.</summary>
        public void Saw(Ballot ballot) => Node.Coordinator!.Proposer.Saw(0, ballot);

        /// <summary>Sets the error of the node's wall clock, in milliseconds.</summary>
        public void SetClock(long error) => Node.ClockError = error;

        /// <summary>
        /// Installs a configuration on the node's replica. The coordinator also installs it, unless
        /// <paramref name="keepsCoordinator"/> is true.
        /// </summary>
        public void Adopt(ConfigurationRecord record, bool keepsCoordinator)
        {
            Node.KeepsCoordinator = keepsCoordinator;
            Node.Learn(record);
        }

        /// <summary>Erases the node's state and restarts the node, which then starts the recovery protocol.</summary>
        public void LoseMemory()
        {
            Node.LoseMemory();
            Node.Recovers = true;
            Node.Start();
        }

        /// <summary>Erases the node's state and restores it immediately from the given nodes, without sending messages.</summary>
        public void Forget(params SimNode[] from)
        {
            Node.LoseMemory();
            Node.Start();
            InstantRecovery.Run(Node, from, Node.World.Keys, Node.World.Rules);
        }
    }

    private sealed class ScriptClient(Script script) : ISimPlace
    {
        public int Id => Client;
        public Configuration Configuration => script.World.Configuration;
        public Gateway? Gateway => null;
        public bool IsUp => true;
        public uint View => 0;

        public uint Suspected => 0;
        public int Life => 0;

        public void Deliver(int from, object message, uint epoch)
        {
            foreach (var reply in ((ReplyBatch)message).Replies)
                script.OnReply(reply);
        }

        public void Submit(PendingRequest call) { }

        public void Cancel(SimCall call) { }

        public void SetView(uint view, uint suspected = 0) { }

        public void Tick() { }

        public void Flush() { }
    }
}

internal static class Packets
{
    public static bool Asks(this Packet packet, ReplicaAsk ask) =>
        packet.Message is ReplicaRequest request && request.Items.Any(i => i.Ask == ask);

    public static bool Answers(this Packet packet) => packet.Message is ReplicaAnswer;

    public static bool Recovers(this Packet packet) =>
        packet.Message is LifeQuestion or LifeAnswer or LifeAnnouncement or LifeNoted or StateQuestion or StateChunk;

    public static bool Between(this Packet packet, params ReadOnlySpan<int> nodes) =>
        nodes.Contains(packet.From) && nodes.Contains(packet.To);
}
