using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sessions;
using Xunit;

namespace Firecloud.Tests.Transport.Congestion;

/// <summary>
/// Simulates, in virtual time, senders that share a bottleneck link. Random loss and reordering apply to both directions.
/// Acknowledgements bypass the bottleneck.
/// </summary>
internal sealed class BottleneckNetwork
{
    private static readonly byte[] Message = new byte[16 * 1024];

    private readonly Random _random;
    private readonly PriorityQueue<Action, (long DueUs, long Sequence)> _events = new();
    private readonly byte[] _buffer = new byte[65_536];
    private readonly List<Endpoint> _endpoints = [];
    private long _scheduledEvents;

    public BottleneckNetwork(int seed, int senders, int datagram = 1_472, long sendWindow = 1 << 20)
    {
        _random = new Random(seed);
        for (var i = 0; i < senders; i++)
        {
            var (sender, receiver) = (
                new Endpoint(this, true, datagram, sendWindow),
                new Endpoint(this, false, datagram, sendWindow)
            );
            (sender.Peer, receiver.Peer) = (receiver, sender);
            _endpoints.AddRange([sender, receiver]);
            sender.Association = sender.Session.Open(Now)!;
        }
    }

    public long Now { get; private set; } = 1_000_000;

    /// <summary>Gets or sets the round-trip time, in microseconds.</summary>
    public long RoundTripUs { get; set; } = 200;

    /// <summary>Gets or sets the probability, from 0 to 1, that a datagram is randomly lost. Applies to each direction.</summary>
    public double LossProbability { get; set; }

    /// <summary>
    /// Gets or sets the probability that a datagram is delayed by up to <see cref="MaxReorderDelayUs"/> microseconds, so that
    /// later datagrams overtake it.
    /// </summary>
    public double ReorderProbability { get; set; }

    public int MaxReorderDelayUs { get; set; } = 1_000;

    public BottleneckLink Link { get; set; } = new();

    /// <summary>Gets or sets the path MTU, in bytes. Larger datagrams are silently dropped in both directions.</summary>
    public int PathMtu { get; set; } = 65_507;

    /// <summary>Gets or sets the time for which each datagram waits for a busy receive thread, in microseconds.</summary>
    public long SocketWaitUs { get; set; }

    public bool WritesContinuously { get; set; } = true;

    public long DeliveredBytes { get; private set; }

    public long DatagramsSent { get; private set; }

    public int BlackHoles { get; private set; }

    public int UnreachableEvents { get; private set; }

    public int Suspicions { get; private set; }

    public Session GetSender(int index = 0) => _endpoints[2 * index].Session;

    /// <summary>Writes one 100-byte message.</summary>
    /// <param name="index">The index of the sender that writes the message.</param>
    public void Write(int index = 0) => Assert.True(_endpoints[2 * index].Association!.Sender.TryWrite(Message.AsMemory(0, 100)));

    public long GetDeliveredBytes(int index) => _endpoints[(2 * index) + 1].DeliveredBytes;

    public void Schedule(long delayUs, Action action) => _events.Enqueue(action, (Now + delayUs, _scheduledEvents++));

    /// <summary>Returns the round-trip time with the jitter of an acknowledgement, in microseconds.</summary>
    public long DrawRoundTripUs() => RoundTripUs + DrawAckJitterUs();

    /// <summary>Runs the simulation for the given number of microseconds.</summary>
    /// <returns>The throughput of delivered stream data during the run, in bytes per microsecond.</returns>
    public double Run(long durationUs)
    {
        var (end, before) = (Now + durationUs, DeliveredBytes);
        foreach (var endpoint in _endpoints)
            SendPending(endpoint);
        while (Now < end)
        {
            var next = end;
            foreach (var endpoint in _endpoints)
                next = Math.Min(next, endpoint.Deadline);
            if (_events.TryPeek(out _, out var first))
                next = Math.Min(next, first.DueUs);
            Now = Math.Max(Now, next);
            while (_events.TryPeek(out _, out first) && first.DueUs <= Now)
                _events.Dequeue()();
            foreach (var endpoint in _endpoints)
            {
                if (endpoint.Deadline > Now)
                    continue;
                endpoint.Session.OnTimer(Now);
                SendPending(endpoint);
            }
        }
        return (DeliveredBytes - before) / (double)durationUs;
    }

    private void SendPending(Endpoint from)
    {
        if (WritesContinuously && from.Association is { State: AssociationState.Open, Sender: var sender })
        {
            while (sender.QueuedBytes < 4 << 20)
                sender.TryWrite(Message);
        }
        for (int length; (length = from.Session.Build(_buffer, Now)) > 0; )
            Transmit(from, _buffer.AsSpan(0, length));
        from.Deadline = Math.Max(Now + 1, from.Session.NextDeadlineUs());
    }

    private void Transmit(Endpoint from, ReadOnlySpan<byte> datagram)
    {
        DatagramsSent++;
        if (datagram.Length > PathMtu || _random.NextDouble() < LossProbability)
            return;
        var delay = (RoundTripUs / 2) + (_random.NextDouble() < ReorderProbability ? _random.Next(MaxReorderDelayUs) : 0);
        var linkDelayUs = from.Association is null ? DrawAckJitterUs() : Link.Send(datagram.Length, Now);
        if (linkDelayUs is null)
            return;
        var bytes = datagram.ToArray();
        var waitUs = SocketWaitUs;
        Schedule(delay + linkDelayUs.Value + waitUs, Deliver);

        void Deliver()
        {
            from.Peer.Receive(bytes, waitUs);
            SendPending(from.Peer);
        }
    }

    // Without this jitter, a sender whose packet has just left the queue would always refill the freed space and starve the other
    // senders.
    private long DrawAckJitterUs() => _random.NextInt64(Math.Min(RoundTripUs / 2, 500));

    private sealed class Endpoint : ISessionOwner, IAssociationSink
    {
        private readonly BottleneckNetwork _mesh;

        public Endpoint(BottleneckNetwork mesh, bool opensEvenIds, int datagram, long sendWindow)
        {
            _mesh = mesh;
            var settings = new SessionSettings
            {
                MaxDatagramBytes = datagram,
                SendWindowBytes = sendWindow,
                ReceiveWindowBytes = 2 << 20,
                QueueCapBytes = 64 << 20,
                MaxMessageBytes = 100_000,
                MaxAssociations = 8,
                MaxProbeUs = 100_000,
                KeepaliveUs = 100_000,
                SuspectAfterUs = 150_000,
                UnreachableAfterUs = 350_000,
                IsPersistent = false,
            };
            Session = new Session(settings, 99, opensEvenIds, settings.ReceiveWindowBytes, ChecksumSeal.Instance, this, mesh.Now);
        }

        public Session Session { get; }
        public Endpoint Peer { get; set; } = null!;
        public Association? Association { get; set; }
        public long Deadline { get; set; }
        public long DeliveredBytes { get; private set; }

        public void Receive(byte[] datagram, long waitUs)
        {
            var error = DatagramHeader.TryRead(datagram, ChecksumSeal.Instance, out var header, out var payload);
            // Assert.Equal is too slow to call for every datagram.
            if (error != DatagramError.None)
                Assert.Fail($"A datagram was rejected: {error}.");
            Assert.True(Session.Receive(header.Number, payload, _mesh.Now, waitUs));
            Assert.True(Session.Counters.Malformed == 0, "The session received a malformed packet.");
        }

        public IAssociationSink OnAccepted(Association association) => this;

        public void OnReachability(bool reachable, TimeSpan silentFor) => _mesh.UnreachableEvents += reachable ? 0 : 1;

        public void OnProbeTimeout() { }

        public void OnBlackHole() => _mesh.BlackHoles++;

        public void OnSuspicion(bool suspected) => _mesh.Suspicions += suspected ? 1 : 0;

        public void OnStall() { }

        public bool CanSuspect(long sinceUs) => true;

        public bool CanDeclareUnreachable(long silentUs) => true;

        public void Deliver(ReadOnlyMemory<byte> message)
        {
            DeliveredBytes += message.Length;
            _mesh.DeliveredBytes += message.Length;
        }

        public void OnClosed() => throw new InvalidOperationException("An association was closed unexpectedly.");
    }
}
