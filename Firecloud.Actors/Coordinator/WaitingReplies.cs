using Akka.Actor;
using Firecloud.Protocol;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Queues unencoded replies until the transport has send capacity for their gateway. Each encoded reply holds its own copy of the
/// value, so a few hundred replies with a large value could exhaust the memory of a small node.
/// </summary>
/// <param name="hasRoom">A function that returns true if the transport can accept more data for an address.</param>
/// <param name="send">A callback that encodes a reply batch and sends it to a gateway.</param>
internal sealed class WaitingReplies(Func<Address, bool> hasRoom, Action<IActorRef, ReplyBatch> send)
{
    private readonly Dictionary<Address, Queue<(IActorRef Gateway, ReplyBatch Batch)>> _waiting = [];

    public bool IsEmpty => _waiting.Count == 0;

    /// <summary>Sends a reply batch, or queues the batch if the gateway has earlier queued replies or no send capacity.</summary>
    public void Send(IActorRef gateway, ReplyBatch batch)
    {
        var address = gateway.Path.Address;
        if (!_waiting.TryGetValue(address, out var queue))
        {
            if (hasRoom(address))
            {
                send(gateway, batch);
                return;
            }
            _waiting.Add(address, queue = []);
        }
        queue.Enqueue((gateway, batch));
    }

    /// <summary>Sends queued replies to each gateway for as long as the gateway has send capacity.</summary>
    public void SendWaiting()
    {
        foreach (var (address, queue) in _waiting)
        {
            while (queue.Count > 0 && hasRoom(address))
            {
                var (gateway, batch) = queue.Dequeue();
                send(gateway, batch);
            }
            if (queue.Count == 0)
                _waiting.Remove(address);
        }
    }
}
