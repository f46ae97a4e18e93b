using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

/// <summary>
/// Runs the rounds of a run with <see cref="SimOptions.ClientDepartureRounds"/>. In each round, a node is paused or cut
/// off while a TCP client's write waits there. The client closes its connection and writes the key at another node.
/// </summary>
internal sealed class ClientDepartures(Simulation simulation, FaultInjector faults)
{
    private const int WarmUpMs = 500;
    private const int GiveUpAfterMs = 200;
    private const int InterruptionMs = 2000;
    private const int TimeoutMs = 5000;

    private readonly SimRandom _random = simulation.Random;
    private int _roundsLeft = simulation.Options.ClientDepartureRounds;

    public bool IsFinished { get; private set; }

    public void Start()
    {
        foreach (var node in simulation.Nodes)
            simulation.Workload.Call(node.Id, _random.Pick(simulation.Keys), CreatePut(), TimeoutMs);
        Schedule(WarmUpMs, StartRound);
    }

    private void StartRound()
    {
        IsFinished = _roundsLeft == 0;
        if (IsFinished)
            return;
        _roundsLeft--;
        var node = _random.OneIn(2) ? faults.FindLatestOwner() : _random.Pick(simulation.Nodes);
        var key = _random.Pick(simulation.Keys);
        var write = simulation.Workload.Begin(node.Id, key, _random.OneIn(2) ? Operation.Increment(1) : CreatePut());
        var client = new Client(node, hasWaited: _random.OneIn(2));
        if (_random.OneIn(2))
            Pause(node, write, client);
        else
            Isolate(node, write, client);
        Schedule(GiveUpAfterMs, () =>
        {
            simulation.Workload.Leave(write);
            var other = _random.Pick(Array.FindAll(simulation.Nodes, each => each != node));
            simulation.Workload.Call(other.Id, key, _random.OneIn(2) ? Operation.Delete() : CreatePut(), TimeoutMs);
        });
        Schedule(InterruptionMs + WarmUpMs, () => simulation.Workload.Call(node.Id, key, Operation.Get, TimeoutMs));
        Schedule(InterruptionMs + (2 * WarmUpMs), StartRound);
    }

    // The write is either pending in the gateway or still in the socket. The kernel receives the end of the connection.
    private void Pause(SimNode node, ClientOperation write, Client client)
    {
        if (_random.OneIn(2))
            simulation.Workload.SubmitFor(client, write, TimeoutMs);
        else
            Schedule(InterruptionMs + 1, () => simulation.Workload.SubmitFor(client, write, TimeoutMs));
        node.Pause(InterruptionMs);
        Schedule(GiveUpAfterMs, () => client.HasClosed = true);
    }

    // The partition also holds back the end of the connection.
    private void Isolate(SimNode node, ClientOperation write, Client client)
    {
        faults.Isolate(node);
        simulation.Workload.SubmitFor(client, write, TimeoutMs);
        Schedule(InterruptionMs, faults.HealLinks);
    }

    private Operation CreatePut() => Operation.Put(simulation.Workload.NewValue());

    private void Schedule(long delayMs, Action step) =>
        simulation.Schedule(delayMs, new SimEvent(EventKind.FaultStep, 0, 0, step, -1));

    // Imitates the server's ClientPresence.
    private sealed class Client(SimNode node, bool hasWaited) : IRemoteClient
    {
        private readonly long _sentMs = node.ClockMs;

        public bool HasClosed { get; set; }

        public long ArrivedUs => (_sentMs * 1000) + 1;

        public bool MayHaveLeft() => node.Coordinator!.Interruptions.HasWaitedThroughOutage(_sentMs);

        public ClientDeparture? GetDeparture(long nowMs) => HasClosed ? new ClientDeparture(ArrivedUs, hasWaited) : null;
    }
}
