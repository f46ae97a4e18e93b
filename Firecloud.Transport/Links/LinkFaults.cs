// Injects network faults between the sessions and the socket for tests: loss, delay, duplication and reordering, per peer and
// direction. The faults are reproducible from a seed, apart from the effects of thread scheduling.
using System.Net;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Links;

internal sealed class LinkFaults(int seed)
{
    private readonly record struct Delayed(byte[] Bytes, SocketAddress To);

    private readonly Lock _gate = new();
    private readonly Dictionary<ulong, LinkFault> _faults = [];
    private readonly PriorityQueue<Delayed, long> _delayed = new();
    private Random _random = new(seed);
    private volatile bool _any;

    public bool Any => _any;

    /// <summary>
    /// Gets the time at which the next delayed datagram is due, in microseconds, or long.MaxValue if there is none.
    /// </summary>
    public long NextDueUs
    {
        get
        {
            if (!_any)
                return long.MaxValue;
            lock (_gate)
                return _delayed.TryPeek(out _, out var dueUs) ? dueUs : long.MaxValue;
        }
    }

    public void Set(ulong peer, LinkFault? fault)
    {
        lock (_gate)
        {
            if (fault is null)
                _faults.Remove(peer);
            else
                _faults[peer] = fault;
            if (fault?.Seed is { } seed)
                _random = new Random(seed);
            _any = _faults.Count > 0 || _delayed.Count > 0;
        }
    }

    /// <summary>Returns true if a datagram received from a peer should be dropped.</summary>
    public bool DropsIncoming(ulong peer)
    {
        lock (_gate)
            return _faults.TryGetValue(peer, out var fault) && Hits(fault.DropIn);
    }

    /// <summary>Applies the configured faults to an outgoing datagram.</summary>
    /// <param name="peer">The peer key of the recipient.</param>
    /// <param name="datagram">The datagram, which is copied if it is delayed.</param>
    /// <param name="to">The destination address.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>The number of copies to send immediately.</returns>
    public int Leaving(ulong peer, ReadOnlySpan<byte> datagram, SocketAddress to, long nowUs)
    {
        lock (_gate)
        {
            if (!_faults.TryGetValue(peer, out var fault))
                return 1;
            if (fault.Tap is { } tap && !tap(datagram.ToArray()))
                return 0;
            if (Hits(fault.DropOut))
                return 0;
            var (copies, atOnce) = (Hits(fault.Duplicate) ? 2 : 1, 0);
            for (var i = 0; i < copies; i++)
            {
                var delayUs = (long)fault.Delay.TotalMicroseconds;
                if (Hits(fault.Reorder))
                    delayUs += _random.NextInt64((long)fault.ReorderBy.TotalMicroseconds + 1);
                if (delayUs == 0)
                    atOnce++;
                else
                    _delayed.Enqueue(new Delayed(datagram.ToArray(), to), nowUs + delayUs);
            }
            return atOnce;
        }
    }

    /// <summary>Sends the delayed datagrams that are due.</summary>
    public void Flush(UdpSocket socket, long nowUs)
    {
        if (!_any)
            return;
        lock (_gate)
        {
            while (_delayed.TryPeek(out var next, out var dueUs) && dueUs <= nowUs)
            {
                _delayed.Dequeue();
                socket.Send(next.Bytes, next.To);
            }
            _any = _faults.Count > 0 || _delayed.Count > 0;
        }
    }

    private bool Hits(double probability) => probability > 0 && (probability >= 1 || _random.NextDouble() < probability);
}
