// Runs a scripted schedule on the real protocol classes. Every packet is held until the script delivers or drops it, and the
// script chooses the coordinator of each request. Scripts reproduce schedules that random simulation finds too rarely.
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Engine;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Schedules;

internal sealed class Script
{
    /// <summary>The network endpoint that receives the responses to the script's requests.</summary>
    public const int Client = 4;

    /// <summary>The maximum clock error, in milliseconds. Each node's clock is exact until the script changes it.</summary>
    public const int ClockSkew = 1000;
    private const ulong ClientNumber = 0xC11E47;

    private readonly List<Packet> _pendingPackets = [];
    private readonly Dictionary<RequestId, (ClientOperation Operation, Request Request, int Node)> _requests = [];
    private readonly List<ClientOperation> _operations = [];
    private ulong _serial;
    private long _time;

    public Script(Rules rules, long windowBytes = long.MaxValue)
    {
        var options = new SimOptions
        {
            Keys = 2,
            Clients = 1,
            MaxClockSkewMs = ClockSkew,
            AntiEntropyIntervalMs = 100,
            // A script decides when each packet arrives, so the coordinators delay nothing.
            Proposer = new(1000, 1000, 100, 100, 20, 0, 0)
            {
                HedgeAfterMs = 0,
                AcceptDelayMs = 0,
                HandOverTimeoutMs = 0,
                MaxBatches = int.MaxValue,
                MaxDedupEntries = 0, // A few writes then evict a deduplication entry.
            },
        };
        options = options with { Gateway = options.Gateway with { WindowBytes = windowBytes } };
        Simulation = new Simulation(1, options, rules);
        Simulation.Network.ScriptedPackets = _pendingPackets;
        Simulation.Endpoints[Client] = new ScriptClient(this);
    }

    public Simulation Simulation { get; }

    /// <summary>Gets the log of submitted requests and delivered packets, one line per event.</summary>
    public List<string> Log { get; } = [];

    /// <summary>
    /// Gets the highest version that the script knows to be chosen, based on the responses that it has received.
    /// </summary>
    public RecordVersion Floor { get; private set; }

    /// <summary>Gets the ballot in the most recent response that the script received.</summary>
    public Ballot LastBallot { get; private set; }

    public NodeHandle At(int node) => new(Simulation.Nodes[node]);

    /// <summary>
    /// Sends the first attempt of an operation to a coordinator, which executes it under its current ballot or acquires a new
    /// ballot.
    /// </summary>
    public ClientOperation Call(int node, Operation operation, int key = 0) => Submit(node, operation, key, RequestMode.MustOwn);

    /// <summary>Sends a get that the coordinator serves with a quorum read.</summary>
    public ClientOperation Read(int node, int key = 0) => Submit(node, Operation.Get, key, RequestMode.Any);

    /// <summary>
    /// Sends the first attempt of an operation with an explicit ballot. The <c>floor</c> argument is the version that the
    /// operation's write must exceed.
    /// </summary>
    public ClientOperation CallWithBallot(
        int node,
        Operation operation,
        Ballot firstAttemptBallot,
        RecordVersion floor,
        int key = 0
    ) => Submit(node, operation, key, RequestMode.MustOwn, firstAttemptBallot, floor);

    /// <summary>
    /// Starts an operation whose first attempt is delayed in the network. Call <see cref="DeliverAttempt"/> to deliver an
    /// attempt.
    /// </summary>
    public ClientOperation StartDelayedCall(Operation operation, int key = 0) => CreateOperation(Client, operation, key);

    /// <summary>Delivers one attempt of an operation to a coordinator.</summary>
    /// <param name="clientOperation">The operation to which the attempt belongs.</param>
    /// <param name="node">The index of the node whose coordinator receives the attempt.</param>
    /// <param name="attempt">The one-based attempt number.</param>
    /// <param name="firstAttemptBallot">The ballot that the operation's first attempt specifies.</param>
    /// <param name="serial">The sequence number of the gateway's request batch, or null to use the next number.</param>
    /// <param name="gateway">
    /// The ID of a gateway that forwarded the attempt, or null if the script's gateway sends it directly.
    /// </param>
    public void DeliverAttempt(
        ClientOperation clientOperation,
        int node,
        int attempt,
        Ballot firstAttemptBallot,
        ulong? serial = null,
        ulong? gateway = null
    )
    {
        var mode = RequestMode.MustOwn | (gateway is null ? RequestMode.Any : RequestMode.RequireHigherBallot);
        var floor =
            attempt == 1 || !_requests.TryGetValue(Id(clientOperation), out var known) ? RecordVersion.None : known.Request.Floor;
        var request = new Request(
            Id(clientOperation),
            clientOperation.Key,
            clientOperation.Operation,
            attempt,
            firstAttemptBallot,
            floor,
            mode
        );
        Send(clientOperation, request, node, serial, gateway);
    }

    /// <summary>
    /// Fences (cancels) a write whose first attempt has not been delivered. The write must then never take effect, so the history
    /// records it as refused.
    /// </summary>
    public void Fence(ClientOperation write, int node, Ballot firstAttemptBallot)
    {
        var unknown = new UnknownWrite(write.Key, Id(write), 1, firstAttemptBallot, RecordVersion.None);
        var gateway = new Gateway(Simulation.Configuration, -1, ClientNumber, Simulation.Options.Gateway, Simulation.Random);
        gateway.Submit(new PendingCall(write.Key, Operation.Fence, timeoutMs: 5000) { Fences = unknown });
        var fence = gateway.Outbox.SelectMany(requests => requests).Single();
        fence = fence with { Mode = fence.Mode | RequestMode.MustOwn };
        Deliver(node, new RequestBatch(ClientNumber, ++_serial, [fence]));
        DeliverAll();
        (write.Result, write.ReturnedAt) = (OperationResult.Refused(RefusalCode.TimedOut, "The write was fenced."), ++_time);
    }

    /// <summary>
    /// Reserves and returns the next batch sequence number of the script's gateway, so that a request can be delivered out of
    /// order later.
    /// </summary>
    public ulong ReserveSerial() => ++_serial;

    public void Deliver(Func<Packet, bool> predicate)
    {
        for (var guard = 0; guard < 1000; guard++)
        {
            var i = _pendingPackets.FindIndex(p => predicate(p));
            if (i < 0)
                return;
            var packet = _pendingPackets[i];
            _pendingPackets.RemoveAt(i);
            Deliver(packet);
        }
        throw new InvalidOperationException(
            "The script delivered 1000 packets without becoming idle. The nodes may be in a message loop."
        );
    }

    /// <summary>Delivers the first matching packet twice.</summary>
    public void DeliverTwice(Func<Packet, bool> predicate)
    {
        var packet = Take(predicate);
        Deliver(packet);
        Deliver(packet);
    }

    /// <summary>
    /// Returns a coordinator's current ballot. To obtain it, the method sends a request without a ballot and reads the ballot
    /// from the coordinator's rejection.
    /// </summary>
    public Ballot GetBallot(int node)
    {
        var id = new RequestId(ClientNumber, ulong.MaxValue);
        var request = new Request(
            id,
            Simulation.Keys[^1],
            Operation.Delete(),
            1,
            Ballot.None,
            RecordVersion.None,
            RequestMode.MustOwn
        );
        Deliver(node, new RequestBatch(ClientNumber, ++_serial, [request]));
        Deliver(p => p.To == Client);
        return LastBallot;
    }

    /// <summary>Completes a takeover with the given replicas. The other replicas do not learn of the new ballot.</summary>
    public void OpenShard(int node, int[] replicas)
    {
        var earlier = TakeAll(_ => true);
        GetBallot(node);
        Deliver(p => p.IsResponse() || replicas.Contains(p.To));
        Drop(_ => true);
        _pendingPackets.AddRange(earlier);
        if (!Simulation.Nodes[node].Coordinator!.Proposer.GetOwner(0).IsOpen)
            throw new InvalidOperationException($"Node {node} did not complete its takeover.");
    }

    public void DeliverAll() => Deliver(_ => true);

    public void Deliver(Packet packet)
    {
        Log.Add(packet.ToString());
        if (Simulation.Endpoints[packet.To].IsUp)
            Simulation.Endpoints[packet.To].Deliver(packet.From, packet.Message, packet.Epoch);
    }

    private void Deliver(int node, RequestBatch batch) =>
        Simulation.Nodes[node].Deliver(Client, batch, Simulation.Nodes[node].Configuration.Epoch);

    /// <summary>
    /// Removes the first matching packet from the network and returns it, so that the script can deliver it later.
    /// </summary>
    public Packet Take(Func<Packet, bool> predicate)
    {
        var packet = _pendingPackets.First(predicate);
        _pendingPackets.Remove(packet);
        return packet;
    }

    public IReadOnlyList<Packet> TakeAll(Func<Packet, bool> predicate)
    {
        var taken = _pendingPackets.Where(predicate).ToArray();
        _pendingPackets.RemoveAll(p => predicate(p));
        return taken;
    }

    public void Drop(Func<Packet, bool> predicate) => _pendingPackets.RemoveAll(p => predicate(p));

    /// <summary>
    /// Checks the recorded history for linearizability and returns the result. Call this method at the end of the script.
    /// </summary>
    public SimResult GetResult() => SimResult.Evaluate(Simulation, _operations);

    private ClientOperation Submit(
        int node,
        Operation operation,
        int key,
        RequestMode mode,
        Ballot firstAttemptBallot = default,
        RecordVersion floor = default
    )
    {
        var clientOperation = CreateOperation(node, operation, key);
        Send(
            clientOperation,
            new Request(Id(clientOperation), clientOperation.Key, operation, 1, firstAttemptBallot, floor, mode),
            node,
            null,
            null
        );
        return clientOperation;
    }

    private ClientOperation CreateOperation(int endpoint, Operation operation, int key)
    {
        var clientOperation = new ClientOperation(_operations.Count, endpoint, Simulation.Keys[key], operation)
        {
            CalledAt = ++_time,
        };
        _operations.Add(clientOperation);
        return clientOperation;
    }

    private static RequestId Id(ClientOperation clientOperation) => new(ClientNumber, (ulong)clientOperation.Number);

    private void Send(ClientOperation clientOperation, Request request, int node, ulong? serial, ulong? gateway)
    {
        _requests[request.Id] = (clientOperation, request, node);
        Log.Add(
            $"#{clientOperation.Number} attempt {request.Attempt} at {node}: {PacketFormatter.Format(clientOperation.Operation)}"
        );
        var batch = new RequestBatch(gateway ?? ClientNumber, serial ?? (gateway is null ? ++_serial : 1), [request]);
        Deliver(node, batch);
        Deliver(p => p.To == Client);
    }

    // Handles a response as a real gateway does, except that timed-out attempts are not retried.
    private void OnReply(Reply reply)
    {
        LastBallot = reply.Ballot;
        if (!_requests.TryGetValue(reply.Id, out var known))
            return;
        var (clientOperation, request, node) = known;
        if (Floor < reply.Chosen)
            Floor = reply.Chosen;
        if (clientOperation.HasReturned)
            return;
        if (reply.Status == ReplyStatus.BallotMismatch && reply.Attempt == request.Attempt)
        {
            var resent = request.Attempt == 1 ? request with { FirstAttemptBallot = reply.Ballot } : request;
            Send(clientOperation, resent, node, null, null);
        }
        if (reply.Status != ReplyStatus.Done)
            return;
        var isFailedCondition = reply.Outcome != Outcome.Applied && !clientOperation.Operation.IsGet;
        if (isFailedCondition && !Simulation.Rules.AtMostOnce.IsFailedConditionFinal(reply, request.Attempt))
            return;
        clientOperation.ReturnedAt = ++_time;
        clientOperation.Result = new OperationResult(ResultKind.Done)
        {
            Outcome = reply.Outcome,
            Value = reply.Value,
            ValueKind = reply.ValueKind,
            ValueKnown = reply.ValueKnown,
            Version = reply.VisibleVersion,
            Number = reply.Number,
        };
    }

    /// <summary>Gives a script access to one simulated node.</summary>
    internal readonly record struct NodeHandle(SimNode Node)
    {
        public Ballot Promised => Node.Store.GetPromised(0);

        /// <summary>
        /// Reports a ballot to the node's coordinator, so that the coordinator's next ballot is higher than the given one.
        /// </summary>
        public void ObserveBallot(Ballot ballot) => Node.Coordinator!.Proposer.ObserveBallot(0, ballot);

        /// <summary>Makes the node regard only the given members as reachable, so that it waits for no other quorum.</summary>
        public void Reaches(MemberSet members) => Node.SetView(members);

        /// <summary>Sets the error of the node's wall clock, in milliseconds.</summary>
        public void SetClockError(long errorMs) => Node.ClockErrorMs = errorMs;

        /// <summary>
        /// Installs a configuration on the node's replica. The coordinator also installs it, unless
        /// <paramref name="keepsCoordinator"/> is true.
        /// </summary>
        public void InstallConfiguration(ConfigurationRecord record, bool keepsCoordinator)
        {
            Node.KeepsCoordinator = keepsCoordinator;
            Node.InstallConfiguration(record);
        }

        /// <summary>Erases the node's state and restarts the node, which then starts the recovery protocol.</summary>
        public void LoseState()
        {
            Node.LoseState();
            Node.RecoversLostState = true;
            Node.Start();
        }

        /// <summary>Erases the node's state and restores it immediately from the given nodes, without sending messages.</summary>
        public void LoseStateAndRecoverFrom(params SimNode[] from)
        {
            Node.LoseState();
            Node.Start();
            InstantRecovery.Run(Node, from, Node.Simulation.Keys, Node.Simulation.Rules);
        }
    }

    private sealed class ScriptClient(Script script) : ISimEndpoint
    {
        public SimGroup Group => script.Simulation.Group;
        public SimCellLinks? Links => null;
        public int Id => Client;
        public Configuration Configuration => script.Simulation.Configuration;
        public Gateway? Gateway => null;
        public bool IsUp => true;
        public MemberSet View => [];

        public MemberSet Suspected => [];
        public int Incarnation => 0;

        public void Deliver(int from, object message, uint epoch)
        {
            foreach (var reply in ((ReplyBatch)message).Replies)
                script.OnReply(reply);
        }

        public void Submit(PendingRequest call) { }

        public void Cancel(SimCall call) { }

        public void SetView(MemberSet view, MemberSet suspected = default) { }

        public void Tick() { }

        public void Flush() { }
    }
}

internal static class PacketFilters
{
    public static bool IsRequest(this Packet packet, ReplicaOperation operation) =>
        packet.Message is ReplicaRequest request && request.Items.Any(i => i.Operation == operation);

    public static bool IsResponse(this Packet packet) => packet.Message is ReplicaResponse;

    public static bool IsRecoveryMessage(this Packet packet) =>
        packet.Message
            is IncarnationRequest
                or IncarnationResponse
                or RegisterIncarnation
                or RegisterIncarnationAck
                or RangeSliceRequest
                or RangeSlice;

    public static bool IsBetween(this Packet packet, params ReadOnlySpan<int> nodes) =>
        nodes.Contains(packet.From) && nodes.Contains(packet.To);
}
