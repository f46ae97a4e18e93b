// Simulates four members over an in-memory network in virtual time. Each member has a router and one session per peer. Every
// member sends requests to every other member, so that the latency caused by a link failure can be measured exactly.
using Firecloud.Tests.Transport.Sessions;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Links;
using Firecloud.Transport.Routing;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sessions;

namespace Firecloud.Tests.Transport.Routing;

internal sealed class RoutedMesh
{
    private const int Count = 4;
    private readonly Random _random;
    private readonly int _size;
    private readonly PriorityQueue<(int From, int To, byte[] Bytes), long> _network = new();
    private readonly bool[,] _up = new bool[Count, Count];
    private readonly byte[] _buffer = new byte[2_000];
    private readonly Member[] _nodes;

    /// <param name="seed">The seed for the random network delays.</param>
    /// <param name="size">The size of each request and response, in bytes. The minimum is 9.</param>
    /// <param name="relayBytesPerSecond">The rate above which a member refuses to relay datagrams.</param>
    public RoutedMesh(int seed, int size = 9, int relayBytesPerSecond = 1 << 30)
    {
        (_random, _size) = (new Random(seed), size);
        Restore();
        _nodes = [.. Enumerable.Range(0, Count).Select(i => new Member(this, i, relayBytesPerSecond))];
        foreach (var node in _nodes)
            node.Open();
    }

    public long Now { get; private set; } = 1_000_000;
    public string? Violation { get; set; }
    public long MaxLatencyUs { get; private set; }
    public string SlowestRequest { get; private set; } = "";
    public long ResponseCount { get; private set; }
    public long Relayed { get; private set; }

    /// <summary>Gets the number of datagrams that a member refused to relay.</summary>
    public long Refused { get; private set; }
    public int Unreachable { get; set; }
    public int Suspicions { get; private set; }

    /// <summary>Gets the minimum one-way delay of a link, in microseconds.</summary>
    public int DelayUs { get; init; } = 100;

    /// <summary>Gets the only member that sends requests, or null if all members do.</summary>
    public int? Requester { get; init; }

    /// <summary>Gets a predicate that selects the members that send link probes at the idle rate.</summary>
    public Predicate<int> IsIdle { get; init; } = _ => false;
    public bool IsDone => _nodes.All(n => n.IsDone);

    public void FailLink(int from, int to) => _up[from, to] = false;

    public void Restore()
    {
        for (var i = 0; i < Count * Count; i++)
            _up[i / Count, i % Count] = true;
    }

    public bool AllDirect =>
        _nodes.All(n => Enumerable.Range(0, Count).All(m => m == n.Number || n.Router.Table.Routes[m] == RoutePath.Direct));

    public void ResetMaxLatency() => (MaxLatencyUs, SlowestRequest) = (0, "");

    /// <summary>
    /// Runs the simulation. If <paramref name="sendRequests"/> is true, every member sends a request to every other member every
    /// 5 ms.
    /// </summary>
    public void Run(long durationUs, bool sendRequests, Func<bool>? until = null)
    {
        var end = Now + durationUs;
        while (Now < end && Violation is null && until?.Invoke() != true)
        {
            foreach (var node in _nodes)
                node.Poll(sendRequests);
            var next = Math.Min(end, _nodes.Min(n => n.GetDeadlineUs(sendRequests)));
            if (_network.TryPeek(out _, out var due))
                next = Math.Min(next, due);
            Now = Math.Max(Now + 1, next);
            while (_network.TryPeek(out var datagram, out due) && due <= Now)
            {
                _network.Dequeue();
                _nodes[datagram.To].Receive(datagram.From, datagram.Bytes);
            }
        }
    }

    private void Transmit(int from, int to, ReadOnlySpan<byte> bytes)
    {
        if (!_up[from, to])
            return;
        _network.Enqueue((from, to, bytes.ToArray()), Now + DelayUs + _random.Next(200));
    }

    private void OnResponse(int from, int to, long sentAtUs)
    {
        ResponseCount++;
        if (Now - sentAtUs <= MaxLatencyUs)
            return;
        (MaxLatencyUs, SlowestRequest) = (Now - sentAtUs, $"request from {from} to {to}, sent at {sentAtUs} us");
    }

    private sealed class Member
    {
        private readonly RoutedMesh _mesh;
        private readonly Peer?[] _peers;
        private readonly RelayPolicy _relayPolicy;
        private long _nextRequestAtUs;

        public Member(RoutedMesh mesh, int number, int relayBytesPerSecond)
        {
            (_mesh, Number) = (mesh, number);
            Router = new Router(number, Count, RouterMesh.Settings, 1, new Random(number), mesh.Now);
            _relayPolicy = new RelayPolicy(number, relayBytesPerSecond);
            _peers = [.. Enumerable.Range(0, Count).Select(m => m == number ? null : new Peer(this, m))];
        }

        public int Number { get; }
        public Router Router { get; }
        public bool IsDone => _peers.All(p => p is null || p.RequestCount == p.ResponseCount);

        public void Open()
        {
            foreach (var peer in _peers)
                peer?.Open();
        }

        public long GetDeadlineUs(bool sendRequests)
        {
            var next = Math.Min(Router.DeadlineUs, sendRequests ? _nextRequestAtUs : long.MaxValue);
            foreach (var peer in _peers)
                next = Math.Min(next, peer?.Session.NextDeadlineUs() ?? long.MaxValue);
            return next;
        }

        public void Poll(bool sendRequests)
        {
            var now = _mesh.Now;
            var buffer = _mesh._buffer;
            Router.IsBusy = !_mesh.IsIdle(Number);
            if (Router.DeadlineUs <= now && Router.OnTimer(now))
            {
                var length = Router.WriteProbe(buffer.AsSpan(DatagramHeader.Size), now);
                DatagramHeader.Between(((ushort)Number, 0), DatagramKind.Probe, 0, 0).Write(buffer);
                for (var to = 0; to < Count; to++)
                {
                    if (to != Number)
                        _mesh.Transmit(Number, to, buffer.AsSpan(0, DatagramHeader.Size + length));
                }
            }
            var due = sendRequests && now >= _nextRequestAtUs;
            if (due)
                _nextRequestAtUs = now + 5_000;
            foreach (var peer in _peers)
                peer?.Poll(due && (_mesh.Requester ?? Number) == Number, buffer);
        }

        public void Receive(int source, Span<byte> datagram)
        {
            DatagramHeader.TryPeek(datagram, out var kind, out var hops, out var origin, out var destination);
            if (kind == DatagramKind.Probe)
            {
                if (!Router.OnProbe(source, datagram[DatagramHeader.Size..], _mesh.Now))
                    _mesh.Violation = "A router rejected a link probe.";
                return;
            }
            if (destination == Number)
            {
                _peers[origin]!.Receive(source, datagram);
                return;
            }
            if (
                _relayPolicy.Evaluate(kind, hops, source, origin, destination, Count, datagram.Length, _mesh.Now)
                != RelayDecision.Forward
            )
            {
                _mesh.Refused++;
                return;
            }
            datagram[DatagramHeader.HopsOffset] = RelayPolicy.GetNextHopsField(hops);
            _mesh.Relayed++;
            _mesh.Transmit(Number, RelayPolicy.GetNextHop(hops, destination), datagram);
        }

        public void Send(int to, Span<byte> datagram, PathSelection selection, int replyRelay)
        {
            Span<RoutePath> paths = stackalloc RoutePath[RouteTable.MaxPaths];
            var isSilent = Router.IsDirectLinkSilent(to, _mesh.Now);
            foreach (var path in paths[..Router.Table.SelectPaths(paths, to, selection, datagram.Length, replyRelay, isSilent)])
            {
                datagram[DatagramHeader.HopsOffset] = path.Hops;
                _mesh.Transmit(Number, path.FirstHop(to), datagram);
            }
        }

        // One member's side of its session with another member. Both sides send requests. Each message starts with 'q' (request)
        // or 'a' (response), followed by the send time of the request.
        private sealed class Peer : ISessionOwner, IAssociationSink
        {
            private readonly Member _owner;
            private readonly int _number;
            private readonly RoutedMesh _mesh;
            private RelayReplyPath _replyPath = new();
            private Association? _association;

            public Peer(Member owner, int number)
            {
                (_owner, _number, _mesh) = (owner, number, owner._mesh);
                var settings = SessionSimulationTests.SessionSettings with { IsPersistent = true, SuspectAfterUs = 50_000 };
                Session = new Session(
                    settings,
                    1,
                    owner.Number < number,
                    settings.ReceiveWindowBytes,
                    ChecksumSeal.Instance,
                    this,
                    _mesh.Now
                )
                {
                    Ids = ((ushort)owner.Number, (ushort)number),
                };
            }

            public Session Session { get; }
            public long RequestCount { get; private set; }
            public long ResponseCount { get; private set; }

            public void Open()
            {
                if (_owner.Number > _number)
                    return;
                _association = Session.Open(_mesh.Now)!;
                _association.Sink = this;
                _association.OpenCallback = accepted => _mesh.Violation ??= accepted ? null : "refused";
            }

            public void Poll(bool sendRequests, byte[] buffer)
            {
                Session.OnTimer(_mesh.Now);
                if (sendRequests && _association is { State: AssociationState.Open } && Session.Reachable)
                {
                    RequestCount++;
                    Write('q', _mesh.Now);
                }
                for (int length; (length = Session.Build(buffer, _mesh.Now)) > 0; )
                {
                    _owner.Send(_number, buffer.AsSpan(0, length), Session.Paths, _replyPath.GetRelay(length, _mesh.Now));
                }
            }

            public void Receive(int source, Span<byte> datagram)
            {
                if (
                    DatagramHeader.TryRead(datagram, ChecksumSeal.Instance, out var header, out var payload) != DatagramError.None
                )
                {
                    _mesh.Violation ??= "A relay corrupted a datagram.";
                }
                var duplicatesBefore = Session.Counters.Duplicates;
                if (!Session.Receive(header.Number, payload, _mesh.Now))
                    _mesh.Violation ??= "A session rejected a packet.";
                if (Session.Counters.Duplicates != duplicatesBefore)
                    return;
                if (source == _number)
                    _owner.Router.OnReceivedFrom(_number, _mesh.Now);
                else
                    _replyPath.OnRelayed(source, _owner.Router.MayRouteBeStale(_number, _mesh.Now), _mesh.Now);
            }

            public IAssociationSink OnAccepted(Association association)
            {
                _association = association;
                return this;
            }

            public void OnReachability(bool reachable, TimeSpan silentFor) => _mesh.Unreachable += reachable ? 0 : 1;

            public void OnProbeTimeout() { }

            public void OnBlackHole() { }

            public void OnSuspicion(bool suspected) => _mesh.Suspicions += suspected ? 1 : 0;

            public void OnStall() { }

            public bool CanSuspect(long sinceUs) => !_owner.Router.HasReceivedSince(_number, sinceUs);

            public bool CanDeclareUnreachable(long silentUs) => true;

            public void Deliver(ReadOnlyMemory<byte> message)
            {
                var sentAtUs = BitConverter.ToInt64(message.Span[1..]);
                if (message.Span[0] == 'q')
                {
                    Write('a', sentAtUs);
                    return;
                }
                ResponseCount++;
                _mesh.OnResponse(_owner.Number, _number, sentAtUs);
            }

            public void OnClosed() => _mesh.Violation ??= "An association was closed unexpectedly.";

            private void Write(char kind, long sentAtUs)
            {
                var message = new byte[_mesh._size];
                message[0] = (byte)kind;
                BitConverter.TryWriteBytes(message.AsSpan(1), sentAtUs);
                _association!.Sender.TryWrite(message);
            }
        }
    }
}
