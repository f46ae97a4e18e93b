// Injects network faults between the sessions and the socket for tests: loss, delay, duplication and reordering, per peer and
// direction. The faults are reproducible from a seed, apart from the effects of thread scheduling.
using System.Net;
using Firecloud.Transport.Management;

namespace Firecloud.Transport.Sockets;

internal sealed class LinkFaults
{
    private readonly record struct DelayedDatagram(byte[] Bytes, SocketAddress To);

    private readonly Lock _gate = new();
    private readonly Dictionary<PeerKey, LinkFault> _faults = [];
    private readonly PriorityQueue<DelayedDatagram, long> _delayed = new();
    private Random _random = new(Seed: 1);
    private volatile bool _isActive;

    public bool IsActive => _isActive;

    /// <summary>
    /// Gets the time at which the next delayed datagram is due, in microseconds, or long.MaxValue if there is none.
    /// </summary>
    public long NextDueUs
    {
        get
        {
            if (!_isActive)
                return long.MaxValue;
            lock (_gate)
                return _delayed.TryPeek(out _, out var dueUs) ? dueUs : long.MaxValue;
        }
    }

    public void Set(PeerKey peer, LinkFault? fault)
    {
        lock (_gate)
        {
            if (fault is null)
                _faults.Remove(peer);
            else
                _faults[peer] = fault;
            if (fault?.Seed is { } seed)
                _random = new Random(seed);
            _isActive = _faults.Count > 0 || _delayed.Count > 0;
        }
    }

    /// <summary>Returns true if a datagram received from a peer should be dropped.</summary>
    public bool ShouldDropIncoming(PeerKey peer)
    {
        lock (_gate)
            return _faults.TryGetValue(peer, out var fault) && ShouldInject(fault.DropIn);
    }

    /// <summary>Applies the configured faults to an outgoing datagram.</summary>
    /// <param name="peer">The recipient's IP address and port.</param>
    /// <param name="datagram">The datagram, which is copied if it is delayed.</param>
    /// <param name="to">The destination address.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>The number of copies to send immediately.</returns>
    public int ApplyToOutgoing(PeerKey peer, ReadOnlySpan<byte> datagram, SocketAddress to, long nowUs)
    {
        lock (_gate)
        {
            if (!_faults.TryGetValue(peer, out var fault))
                return 1;
            if (fault.Tap is { } tap && !tap(datagram.ToArray()))
                return 0;
            if (ShouldInject(fault.DropOut))
                return 0;
            var copies = ShouldInject(fault.Duplicate) ? 2 : 1;
            var immediateCopies = 0;
            for (var i = 0; i < copies; i++)
            {
                var delayUs = (long)fault.Delay.TotalMicroseconds;
                if (ShouldInject(fault.Reorder))
                    delayUs += _random.NextInt64((long)fault.MaxReorderDelay.TotalMicroseconds + 1);
                if (delayUs == 0)
                    immediateCopies++;
                else
                    _delayed.Enqueue(new DelayedDatagram(datagram.ToArray(), to), nowUs + delayUs);
            }
            return immediateCopies;
        }
    }

    /// <summary>Sends the delayed datagrams that are due.</summary>
    public void Flush(UdpSocket socket, long nowUs)
    {
        if (!_isActive)
            return;
        lock (_gate)
        {
            while (_delayed.TryPeek(out var next, out var dueUs) && dueUs <= nowUs)
            {
                _delayed.Dequeue();
                socket.Send(next.Bytes, next.To);
            }
            _isActive = _faults.Count > 0 || _delayed.Count > 0;
        }
    }

    private bool ShouldInject(double probability) => probability > 0 && (probability >= 1 || _random.NextDouble() < probability);
}
