using Akka.Actor;
using Firecloud.Protocol.Messages;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Queues unencoded replies until the transport has send capacity for their gateway. Each encoded reply holds its own copy of the
/// value, so a few hundred replies with a large value could exhaust the memory of a small node.
/// </summary>
/// <param name="hasCapacity">A function that returns true if the transport can accept more data for a gateway.</param>
/// <param name="send">A callback that encodes a reply batch and sends it to a gateway.</param>
internal sealed class ReplyQueue(Func<IActorRef, bool> hasCapacity, Action<IActorRef, ReplyBatch> send)
{
    private readonly Dictionary<Address, Backlog> _backlogs = [];
    private long _clientBytes;

    /// <summary>Gets a function that returns true for the address of a member, whose replies are never dropped.</summary>
    public Func<Address, bool> IsMember { get; init; } = _ => false;

    /// <summary>
    /// Gets the memory limit for the replies to all clients, in bytes. A client can send requests faster than it accepts replies.
    /// Above the limit, the client with the largest backlog loses its oldest replies, and retries their requests.
    /// </summary>
    public long MaxClientBytes { get; init; } = long.MaxValue;

    public bool IsEmpty => _backlogs.Count == 0;

    /// <summary>
    /// Sends a reply batch to a gateway. The batch is queued instead if the transport has no send capacity or other replies to
    /// that gateway are already queued.
    /// </summary>
    public void Send(IActorRef gateway, ReplyBatch batch)
    {
        var address = gateway.Path.Address;
        if (!_backlogs.TryGetValue(address, out var backlog))
        {
            if (hasCapacity(gateway))
            {
                send(gateway, batch);
                return;
            }
            backlog = new Backlog(isCounted: !IsMember(address));
            _backlogs.Add(address, backlog);
        }
        backlog.Batches.Enqueue((gateway, batch));
        _clientBytes += backlog.Count(batch, change: 1);
        while (_clientBytes > MaxClientBytes)
            Dequeue(FindLargest());
    }

    /// <summary>Sends the queued replies to each gateway until the connection to that gateway has no more capacity.</summary>
    public void SendQueued()
    {
        foreach (var (address, backlog) in _backlogs)
        {
            while (backlog.Batches.TryPeek(out var next) && hasCapacity(next.Gateway))
            {
                Dequeue(backlog);
                send(next.Gateway, next.Batch);
            }
            if (backlog.Batches.Count == 0)
                _backlogs.Remove(address);
        }
    }

    private void Dequeue(Backlog backlog) => _clientBytes += backlog.Count(backlog.Batches.Dequeue().Batch, change: -1);

    private Backlog FindLargest() => _backlogs.Values.MaxBy(backlog => backlog.Bytes)!;

    private sealed class Backlog(bool isCounted)
    {
        // The approximate memory for a reply or a record without its value.
        private const int BytesPerObject = 256;

        // The number of references to each value. The replies to many reads of one key share its value.
        private readonly Dictionary<byte[], int> _references = new(ReferenceEqualityComparer.Instance);

        public Queue<(IActorRef Gateway, ReplyBatch Batch)> Batches { get; } = [];

        public long Bytes { get; private set; }

        // Adds (1) or subtracts (-1) the memory of a batch, and returns the difference.
        public long Count(ReplyBatch batch, int change)
        {
            if (!isCounted)
                return 0;
            var before = Bytes;
            foreach (var reply in batch.Replies)
            {
                Bytes += change * reply.Reason.Length * sizeof(char);
                Count(reply.Value, change);
                foreach (var record in reply.Records ?? [])
                    Count(record.Value, change);
            }
            return Bytes - before;
        }

        private void Count(byte[]? value, int change)
        {
            Bytes += change * BytesPerObject;
            if (value is null)
                return;
            var before = _references.GetValueOrDefault(value);
            var after = before + change;
            if (before == 0 || after == 0)
                Bytes += change * value.Length;
            if (after == 0)
                _references.Remove(value);
            else
                _references[value] = after;
        }
    }
}
