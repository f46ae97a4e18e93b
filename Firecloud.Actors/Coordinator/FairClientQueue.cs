// Limits the number of client bytes that the coordinator processes between two flushes. Without a limit, a burst from one client
// could keep the coordinator busy for minutes and delay the responses from other members.
using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Queues client frames until the coordinator can process them, and serves them round-robin by principal and then by client.
/// The frames of each client keep their order. This type is not thread-safe.
/// </summary>
/// <param name="maxBytesPerFlush">
/// The number of frame bytes to process between two flushes. At least one frame is always processed.
/// </param>
/// <param name="maxQueuedBytes">
/// The approximate limit for all queued frames, in bytes. Above the limit, frames from a principal that exceeds its fair share
/// are dropped, and the client must retry.
/// </param>
internal sealed class FairClientQueue(int maxBytesPerFlush, long maxQueuedBytes)
{
    private readonly Dictionary<string, Group> _groups = []; // Contains only principals that have queued frames.
    private readonly Queue<Group> _readyGroups = [];
    private long _remainingBudgetBytes = maxBytesPerFlush;
    private long _queuedBytes;

    public bool IsEmpty => _readyGroups.Count == 0;

    /// <summary>Admits a client frame for immediate processing if nothing is queued and the byte budget is not used up.</summary>
    /// <returns>True if the caller must process the frame now; false if the frame was queued or dropped.</returns>
    public bool AdmitOrEnqueue(Frame frame, IActorRef sender, Caller caller)
    {
        if (_readyGroups.Count == 0 && _remainingBudgetBytes > 0)
        {
            _remainingBudgetBytes -= frame.Bytes.Length;
            return true;
        }
        Enqueue(frame, sender, caller);
        return false;
    }

    /// <summary>
    /// Resets the number of bytes of client requests that may be dequeued. The coordinator calls this method after it has
    /// processed the other messages in its mailbox.
    /// </summary>
    public void OnFlush() => _remainingBudgetBytes = maxBytesPerFlush;

    /// <summary>Dequeues the next frame in round-robin order, unless the queue is empty or the byte budget is used up.</summary>
    public bool TryDequeue(out Frame frame, out IActorRef sender, out Caller caller)
    {
        (frame, sender, caller) = (null!, null!, default);
        if (_remainingBudgetBytes <= 0 || !_readyGroups.TryDequeue(out var group))
            return false;
        var client = group.ReadyClients.Dequeue();
        (frame, sender, caller) = client.Frames.Dequeue();
        _remainingBudgetBytes -= frame.Bytes.Length;
        _queuedBytes -= frame.Bytes.Length;
        group.QueuedBytes -= frame.Bytes.Length;
        if (client.Frames.Count > 0)
            group.ReadyClients.Enqueue(client);
        else
            group.Clients.Remove(client.Address);
        if (group.ReadyClients.Count > 0)
            _readyGroups.Enqueue(group);
        else
            _groups.Remove(group.Name);
        return true;
    }

    private void Enqueue(Frame frame, IActorRef sender, Caller caller)
    {
        var address = sender.Path.Address;
        var name = caller.Requester.Principal ?? "";
        if (!_groups.TryGetValue(name, out var group))
            group = new Group(name);
        var length = frame.Bytes.Length;
        if (_queuedBytes + length > maxQueuedBytes && group.QueuedBytes + length > maxQueuedBytes / Math.Max(1, _groups.Count))
            return;
        if (!group.Clients.TryGetValue(address, out var client))
        {
            group.Clients.Add(address, client = new Client(address));
            group.ReadyClients.Enqueue(client);
        }
        if (_groups.TryAdd(name, group))
            _readyGroups.Enqueue(group);
        // Copy the bytes, because a slice would keep the entire receive buffer alive.
        client.Frames.Enqueue((new Frame(frame.Bytes.ToArray()), sender, caller));
        group.QueuedBytes += length;
        _queuedBytes += length;
    }

    private sealed class Group(string name)
    {
        public string Name => name;

        public long QueuedBytes { get; set; }

        public Dictionary<Address, Client> Clients { get; } = [];

        public Queue<Client> ReadyClients { get; } = [];
    }

    private sealed class Client(Address address)
    {
        public Address Address => address;

        public Queue<(Frame Frame, IActorRef Sender, Caller Caller)> Frames { get; } = [];
    }
}
