// Simulates two sessions over an in-memory network in virtual time, with seeded loss, reordering, duplication and partitions.
//
// The safety property is that each message arrives intact, at most once and in order. The liveness property is that every message
// arrives after the network has healed.
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sessions;
using Xunit;

namespace Firecloud.Tests.Transport.Sessions;

public class SessionSimulationTests
{
    internal static SessionSettings SessionSettings { get; } =
        new()
        {
            MaxDatagramBytes = 1_200,
            SendWindowBytes = 100_000,
            ReceiveWindowBytes = 64 * 1024,
            QueueCapBytes = 1 << 20,
            MaxMessageBytes = 100_000,
            MaxAssociations = 8,
            MaxProbeUs = 100_000,
            KeepaliveUs = 100_000,
            SuspectAfterUs = 150_000,
            UnreachableAfterUs = 350_000,
            IsPersistent = false,
        };

    [Fact]
    public void Sessions_deliver_every_message_once_and_in_order_over_a_faulty_network() => RunSeeds(first: 0, count: 12);

    [Fact]
    [Trait("Category", "Soak")]
    public void Sessions_deliver_every_message_once_and_in_order_for_many_seeds() => RunSeeds(first: 12, count: 108);

    private static void RunSeeds(int first, int count)
    {
        for (var seed = first; seed < first + count; seed++)
        {
            var mesh = new Mesh(seed);
            mesh.Run(durationUs: 400_000, write: true);
            mesh.Heal();
            mesh.Run(durationUs: 3_000_000, write: false);
            Assert.True(mesh.Violation is null, $"seed {seed}: {mesh.Violation}");
            Assert.True(mesh.AllArrived, $"seed {seed}: {mesh.Missing}");
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Session_bounds_its_probe_rate_and_queue_size_during_a_partition(bool oneWay)
    {
        var mesh = new Mesh(1, lossless: true);
        mesh.Run(100_000, write: true);
        mesh.Partition(oneWay);
        mesh.Run(400_000, write: true);
        Assert.False(mesh.A.Session.Reachable);
        Assert.False(mesh.B.Session.Reachable);
        var (sent, queued) = (mesh.Sent, mesh.A.Queued);
        mesh.Run(60_000_000, write: false);
        // During the 60 s partition, the two sides together send one probe every 10 to 100 ms on average.
        Assert.InRange(mesh.Sent - sent, 60_000 / 100, 60_000 / 10);
        Assert.True(mesh.A.Queued <= queued);
        mesh.Heal();
        mesh.Run(200_000, write: false);
        Assert.True(mesh.A.Session.Reachable && mesh.B.Session.Reachable);
        mesh.Run(1_000_000, write: false);
        Assert.True(mesh.Violation is null && mesh.AllArrived, mesh.Violation ?? mesh.Missing);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Session_suspects_an_unresponsive_peer_before_declaring_it_unreachable(bool oneWay)
    {
        var mesh = new Mesh(1, lossless: true);
        mesh.Run(1_000_000, write: true);
        Assert.Equal((0, false), (mesh.A.Suspicions, mesh.A.Session.Suspected));
        mesh.Partition(oneWay);
        mesh.HasRecentTraffic = true;
        mesh.Run(140_000, write: true);
        Assert.False(mesh.A.Session.Suspected);
        mesh.Run(20_000, write: true);
        Assert.False(mesh.A.Session.Suspected);
        mesh.HasRecentTraffic = false;
        mesh.Run(20_000, write: true);
        Assert.True(mesh.A.Session is { Suspected: true, Reachable: true });
        mesh.Heal();
        mesh.Run(150_000, write: true);
        Assert.True(mesh.A.Session is { Suspected: false, Reachable: true });
        Assert.Equal(1, mesh.A.Suspicions);
        // The first suspicion was false, so the detector now waits longer before it suspects the peer again. After about 25 s
        // without a false suspicion, the timeout returns to its initial value.
        mesh.Partition(oneWay);
        mesh.Run(200_000, write: true);
        Assert.False(mesh.A.Session.Suspected);
        mesh.Run(210_000, write: true);
        Assert.True(mesh.A.Session is { Suspected: false, Reachable: false });
        mesh.Heal();
        mesh.Run(24_800_000, write: false);
        mesh.Run(200_000, write: true);
        mesh.Partition(oneWay);
        mesh.Run(180_000, write: true);
        Assert.True(mesh.A.Session.Suspected);
    }

    [Fact]
    public void Idle_sessions_send_only_a_few_datagrams_per_keepalive_interval()
    {
        var mesh = new Mesh(1, lossless: true);
        mesh.Run(10_000_000, write: false);
        Assert.True(mesh.Sent < 10 * 10 * 5, $"The idle sessions sent {mesh.Sent} datagrams in 10 s.");
        Assert.True(mesh.A.Session.Reachable && mesh.B.Session.Reachable);
    }

    [Theory, InlineData(4), InlineData(12), InlineData(96)]
    public void Idle_sessions_send_about_four_keepalives_per_second_in_total_regardless_of_their_number(int groupSize)
    {
        const int Seconds = 240;
        var mesh = new Mesh(1, lossless: true);
        foreach (var session in new[] { mesh.A.Session, mesh.B.Session })
        {
            session.SetOnDemand(true, mesh.Now);
            session.KeepaliveGroupSize = groupSize;
        }
        mesh.Run(2_000_000, write: false);
        var sentBefore = mesh.A.Session.Counters.PacketsOut;

        mesh.Run(Seconds * 1_000_000, write: false);

        // The count includes the acknowledgements of the peer's keep-alives.
        Assert.InRange((mesh.A.Session.Counters.PacketsOut - sentBefore) * groupSize / Seconds, 3, 8);
        Assert.True(mesh.A.Session.Reachable);
    }

    [Fact]
    public void Idle_client_acknowledges_a_keepalive_without_a_timer()
    {
        var mesh = new Mesh(1, lossless: true);
        var client = mesh.B.Session;
        client.SetOnDemand(true, mesh.Now);
        mesh.Run(2_050_000, write: false);

        client.Receive(client.Counters.PacketsIn, [(byte)FrameType.Ping], mesh.Now);
        Assert.False(client.WantsToSend(mesh.Now));
        client.OnReceivedWhileIdle(mesh.Now);

        Assert.True(client.WantsToSend(mesh.Now));
        Assert.InRange(client.NextDeadlineUs() - mesh.Now, 1_000_000, 2_000_000);
    }

    [Fact]
    public void Session_does_not_throw_on_random_frames()
    {
        var random = new Random(5);
        for (var i = 0; i < 20_000; i++)
        {
            var mesh = i % 100 == 0 ? new Mesh(i, lossless: true) : null;
            mesh ??= _reused ??= new Mesh(1, lossless: true);
            _reused = mesh;
            var payload = new byte[random.Next(0, 200)];
            random.NextBytes(payload);
            for (var offset = 0; offset < payload.Length; offset += random.Next(1, 9))
                payload[offset] = (byte)random.Next(0, 8);
            if (!mesh.B.Session.Receive(1_000_000 + i, payload, mesh.Now))
                _reused = null;
        }
    }

    private Mesh? _reused;

    private sealed class Mesh
    {
        private readonly Random _random;
        private readonly PriorityQueue<(Node To, byte[] Bytes), long> _network = new();
        private double _lossProbability;
        private double _duplicateProbability;
        private double _reorderProbability;
        private bool _isDownAToB;

        // True if other traffic from the peer, such as link probes, shows that it is alive.
        public bool HasRecentTraffic { get; set; }
        private bool _isDownBToA;
        private long _writeAt;

        public Mesh(int seed, bool lossless = false)
        {
            _random = new Random(seed);
            if (!lossless)
                (_lossProbability, _duplicateProbability, _reorderProbability) = (
                    _random.NextDouble() * 0.3,
                    _random.NextDouble() * 0.2,
                    _random.NextDouble() * 0.3
                );
            A = new Node(this, true);
            B = new Node(this, false);
            A.OpenAssociation();
            Run(lossless ? 10_000 : 200_000, write: false);
            A.OpenAssociation();
            B.OpenAssociation();
        }

        public Node A { get; }
        public Node B { get; }
        public long Now { get; private set; } = 1_000_000;
        public long Sent { get; private set; }
        public string? Violation { get; set; }
        public bool AllArrived => A.AllArrived && B.AllArrived;
        public string Missing => $"{A.Missing} {B.Missing}";

        public void Heal() =>
            (_lossProbability, _duplicateProbability, _reorderProbability, _isDownAToB, _isDownBToA) = (0, 0, 0, false, false);

        public void Partition(bool oneWay) => (_isDownAToB, _isDownBToA) = (true, !oneWay);

        public void Run(long durationUs, bool write)
        {
            var end = Now + durationUs;
            while (Now < end && Violation is null)
            {
                if (write && Now >= _writeAt)
                {
                    _writeAt = Now + _random.Next(1, 800);
                    (_random.Next(2) == 0 ? A : B).WriteRandomMessages(_random);
                }
                A.SendPending(B, end);
                B.SendPending(A, end);
                var next = Math.Min(end, Math.Min(A.Session.NextDeadlineUs(), B.Session.NextDeadlineUs()));
                if (_network.TryPeek(out _, out var due))
                    next = Math.Min(next, due);
                if (write)
                    next = Math.Min(next, _writeAt);
                Now = Math.Max(Now + 1, next);
                while (_network.TryPeek(out var datagram, out due) && due <= Now)
                {
                    _network.Dequeue();
                    datagram.To.Receive(datagram.Bytes);
                }
                A.Session.OnTimer(Now);
                B.Session.OnTimer(Now);
            }
        }

        public void Transmit(Node from, Node to, ReadOnlySpan<byte> datagram)
        {
            Sent++;
            if ((from == A ? _isDownAToB : _isDownBToA) || _random.NextDouble() < _lossProbability)
                return;
            var copies = _random.NextDouble() < _duplicateProbability ? 2 : 1;
            for (var i = 0; i < copies; i++)
            {
                var delay = 100 + _random.Next(100) + (_random.NextDouble() < _reorderProbability ? _random.Next(20_000) : 0);
                _network.Enqueue((to, datagram.ToArray()), Now + delay);
            }
        }
    }

    private sealed class Node : ISessionOwner
    {
        private readonly Mesh _mesh;
        private readonly byte[] _buffer = new byte[2_000];
        private readonly Dictionary<long, List<string>> _written = [];
        private readonly Dictionary<long, Sink> _sinks = [];
        private readonly List<Association> _open = [];
        private int _count;

        public Node(Mesh mesh, bool opensEvenIds)
        {
            _mesh = mesh;
            Session = new Session(Settings, 99, opensEvenIds, Settings.ReceiveWindowBytes, ChecksumSeal.Instance, this, mesh.Now);
        }

        private static SessionSettings Settings => SessionSettings;

        public Session Session { get; }
        public Node Peer => _mesh.A == this ? _mesh.B : _mesh.A;
        public long Queued => _open.Sum(a => a.Sender.QueuedBytes);
        public bool AllArrived =>
            _written.All(w => Peer._sinks.TryGetValue(w.Key, out var sink) && sink.Received >= w.Value.Count);
        public string Missing =>
            string.Join(
                ", ",
                _written.Select(w => $"{w.Key}: {Peer._sinks.GetValueOrDefault(w.Key)?.Received} of {w.Value.Count}")
            );

        public void OpenAssociation()
        {
            var association = Session.Open(_mesh.Now)!;
            Add(association);
            association.OpenCallback = accepted =>
            {
                if (!accepted)
                    _mesh.Violation = "refused";
            };
        }

        public void WriteRandomMessages(Random random)
        {
            if (_open.Count == 0)
                return;
            var association = _open[random.Next(_open.Count)];
            if (!Session.Reachable)
                return;
            for (var i = random.Next(1, 5); i > 0; i--)
            {
                var text = $"{_count++} " + new string('x', random.Next(10) == 0 ? random.Next(20_000) : random.Next(200));
                if (!association.Sender.TryWrite(System.Text.Encoding.ASCII.GetBytes(text)))
                    return;
                if (!_written.TryGetValue(association.Id, out var list))
                    _written[association.Id] = list = [];
                list.Add(text);
            }
        }

        public void SendPending(Node to, long _)
        {
            for (int length; (length = Session.Build(_buffer, _mesh.Now)) > 0; )
                _mesh.Transmit(this, to, _buffer.AsSpan(0, length));
        }

        public void Receive(byte[] datagram)
        {
            var error = DatagramHeader.TryRead(datagram, ChecksumSeal.Instance, out var header, out var payload);
            if (error != DatagramError.None || !Session.Receive(header.Number, payload, _mesh.Now))
                _mesh.Violation ??= $"{error} {header}";
            if (Session.Counters.Malformed > 0)
                _mesh.Violation ??= "A session received malformed frames.";
        }

        public IAssociationSink OnAccepted(Association association) => Add(association);

        public void OnReachability(bool reachable, TimeSpan silentFor)
        {
            if (reachable)
                return;
            // When the peer becomes unreachable, the session drops the messages that it has not started to send. All other
            // messages must still arrive.
            foreach (var association in _open)
            {
                if (_written.TryGetValue(association.Id, out var list))
                    Trim(list, association.Sender.End);
            }
        }

        public void OnProbeTimeout() { }

        public void OnBlackHole() =>
            _mesh.Violation ??= "An MTU black hole was reported, although no datagram exceeds the base MTU.";

        public void OnSuspicion(bool suspected) => Suspicions += suspected ? 1 : 0;

        public void OnStall() { }

        public int Suspicions { get; private set; }

        public bool CanSuspect(long sinceUs) => !_mesh.HasRecentTraffic;

        public bool CanDeclareUnreachable(long silentUs) => true;

        private static void Trim(List<string> list, long end)
        {
            var offset = 0L;
            for (var i = 0; i < list.Count; i++)
            {
                if (offset >= end)
                {
                    list.RemoveRange(i, list.Count - i);
                    return;
                }
                offset += Varint.Size((ulong)list[i].Length) + list[i].Length;
            }
        }

        private Sink Add(Association association)
        {
            var sink = new Sink(this, association.Id);
            association.Sink = sink;
            _sinks.Add(association.Id, sink);
            _open.Add(association);
            return sink;
        }

        private sealed class Sink(Node node, long id) : IAssociationSink
        {
            public int Received { get; private set; }

            public void Deliver(ReadOnlyMemory<byte> message)
            {
                var text = System.Text.Encoding.ASCII.GetString(message.Span);
                var expected = node.Peer._written.GetValueOrDefault(id)?.ElementAtOrDefault(Received);
                if (text != expected)
                    node._mesh.Violation ??=
                        $"Message {Received} of association {id} differs from the sent message. It has {text.Length} bytes, and {expected?.Length} were expected.";
                Received++;
            }

            public void OnClosed() => node._mesh.Violation ??= $"Association {id} was closed unexpectedly.";
        }
    }
}
