using Akka.Actor;
using Firecloud.Protocol.Messages;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Queues unencoded replies until the transport has send capacity for their gateway. Each encoded reply holds its own copy of the
/// value, so a few hundred replies with a large value could exhaust the memory of a small node.
/// </summary>
/// <param name="hasCapacity">A function that returns true if the transport can accept more data for an address.</param>
/// <param name="send">A callback that encodes a reply batch and sends it to a gateway.</param>
internal sealed class ReplyQueue(Func<Address, bool> hasCapacity, Action<IActorRef, ReplyBatch> send)
{
    private readonly Dictionary<Address, Queue<(IActorRef Gateway, ReplyBatch Batch)>> _queues = [];

    public bool IsEmpty => _queues.Count == 0;

    /// <summary>
    /// Sends a reply batch to a gateway. The batch is queued instead if the transport has no send capacity or other replies to
    /// that gateway are already queued.
    /// </summary>
    public void Send(IActorRef gateway, ReplyBatch batch)
    {
        var address = gateway.Path.Address;
        if (!_queues.TryGetValue(address, out var queue))
        {
            if (hasCapacity(address))
            {
                send(gateway, batch);
                return;
            }
            _queues.Add(address, queue = []);
        }
        queue.Enqueue((gateway, batch));
    }

    /// <summary>Sends the queued replies to each gateway until the connection to that gateway has no more capacity.</summary>
    public void SendQueued()
    {
        foreach (var (address, queue) in _queues)
        {
            while (queue.Count > 0 && hasCapacity(address))
            {
                var (gateway, batch) = queue.Dequeue();
                send(gateway, batch);
            }
            if (queue.Count == 0)
                _queues.Remove(address);
        }
    }
}
