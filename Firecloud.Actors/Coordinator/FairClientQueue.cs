// Limits the number of client bytes that the coordinator processes between two flushes. Without a limit, a burst from one client
// could keep the coordinator busy for minutes and delay the responses from other members.
using Akka.Actor;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Queues client frames until the coordinator can process them, and serves them round-robin by machine and then by client. The
/// frames of each client keep their order. This type is not thread-safe.
/// </summary>
/// <param name="maxBytesPerFlush">
/// The number of frame bytes to process between two flushes. At least one frame is always processed.
/// </param>
/// <param name="maxQueuedBytes">
/// The approximate limit for all queued frames, in bytes. Above the limit, frames from a machine that exceeds its fair share are
/// dropped, and the client must retry.
/// </param>
internal sealed class FairClientQueue(int maxBytesPerFlush, long maxQueuedBytes)
{
    private readonly Dictionary<string, Machine> _machines = []; // Contains only machines that have queued frames.
    private readonly Queue<Machine> _readyMachines = [];
    private long _remainingBudgetBytes = maxBytesPerFlush;
    private long _queuedBytes;

    public bool IsEmpty => _readyMachines.Count == 0;

    /// <summary>Admits a client frame for immediate processing if nothing is queued and the byte budget is not used up.</summary>
    /// <returns>True if the caller must process the frame now; false if the frame was queued or dropped.</returns>
    public bool AdmitOrEnqueue(Frame frame, IActorRef sender)
    {
        if (_readyMachines.Count == 0 && _remainingBudgetBytes > 0)
        {
            _remainingBudgetBytes -= frame.Bytes.Length;
            return true;
        }
        Enqueue(frame, sender);
        return false;
    }

    /// <summary>
    /// Resets the number of bytes of client requests that may be dequeued. The coordinator calls this method after it has
    /// processed the other messages in its mailbox.
    /// </summary>
    public void OnFlush() => _remainingBudgetBytes = maxBytesPerFlush;

    /// <summary>Dequeues the next frame in round-robin order, unless the queue is empty or the byte budget is used up.</summary>
    public bool TryDequeue(out Frame frame, out IActorRef sender)
    {
        (frame, sender) = (null!, null!);
        if (_remainingBudgetBytes <= 0 || !_readyMachines.TryDequeue(out var machine))
            return false;
        var client = machine.ReadyClients.Dequeue();
        (frame, sender) = client.Frames.Dequeue();
        _remainingBudgetBytes -= frame.Bytes.Length;
        _queuedBytes -= frame.Bytes.Length;
        machine.QueuedBytes -= frame.Bytes.Length;
        if (client.Frames.Count > 0)
            machine.ReadyClients.Enqueue(client);
        else
            machine.Clients.Remove(client.Address);
        if (machine.ReadyClients.Count > 0)
            _readyMachines.Enqueue(machine);
        else
            _machines.Remove(machine.Host);
        return true;
    }

    private void Enqueue(Frame frame, IActorRef sender)
    {
        var address = sender.Path.Address;
        var host = address.Host ?? "";
        if (!_machines.TryGetValue(host, out var machine))
            machine = new Machine(host);
        var length = frame.Bytes.Length;
        if (
            _queuedBytes + length > maxQueuedBytes
            && machine.QueuedBytes + length > maxQueuedBytes / Math.Max(1, _machines.Count)
        )
            return;
        if (!machine.Clients.TryGetValue(address, out var client))
        {
            machine.Clients.Add(address, client = new Client(address));
            machine.ReadyClients.Enqueue(client);
        }
        if (_machines.TryAdd(host, machine))
            _readyMachines.Enqueue(machine);
        // Copy the bytes, because a slice would keep the entire receive buffer alive.
        client.Frames.Enqueue((new Frame(frame.Bytes.ToArray()), sender));
        machine.QueuedBytes += length;
        _queuedBytes += length;
    }

    private sealed class Machine(string host)
    {
        public string Host => host;

        public long QueuedBytes { get; set; }

        public Dictionary<Address, Client> Clients { get; } = [];

        public Queue<Client> ReadyClients { get; } = [];
    }

    private sealed class Client(Address address)
    {
        public Address Address => address;

        public Queue<(Frame Frame, IActorRef Sender)> Frames { get; } = [];
    }
}
