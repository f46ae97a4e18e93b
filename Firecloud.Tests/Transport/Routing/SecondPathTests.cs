// Tests, in virtual time, how a session fails over to the secondary path without help from the router when its primary path
// fails.
using Firecloud.Tests.Transport.Sessions;
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sessions;
using Xunit;

namespace Firecloud.Tests.Transport.Routing;

public sealed class SecondPathTests
{
    private const long Delay = 200;
    private const long Patience = 350_000;

    private readonly PriorityQueue<(End To, byte[] Bytes), long> _network = new();
    private readonly End _a;
    private readonly End _b;
    private long _now = 1_000_000;

    public SecondPathTests()
    {
        (_a, _b) = (new End(this, opensEven: true), new End(this, opensEven: false));
        _a.Open();
        for (var i = 0; i < 20; i++)
            _a.Write(Patience);
    }

    [Fact]
    public void One_probe_timeout_after_a_cut_everything_takes_the_second_path_that_works()
    {
        _a.RouteWorks = false;
        var first = _a.Write(Patience);
        // The first message waits for one probe timeout, which is 10 to 100 ms.
        Assert.InRange(first, 2 * Delay, 100_000);
        Run(5_000, () => false); // Wait for the acknowledgement of the first message.
        // Without the failover, each of these messages would wait for its own probe timeout of at least 10 ms.
        for (var i = 0; i < 100; i++)
            Assert.InRange(_a.Write(Patience), Delay, 2 * Delay);
        Assert.Equal(SentWay.Second, _a.LastWay);
    }

    [Fact]
    public void It_comes_back_to_the_route_by_itself()
    {
        _a.RouteWorks = false;
        _a.Write(Patience);
        _a.RouteWorks = true;
        Run(400_000, () => false); // Wait until the fallback to the secondary path has expired.
        _a.Write(Patience);
        Assert.Equal(SentWay.Route, _a.LastWay);
    }

    [Fact]
    public void A_peer_that_is_only_slow_moves_nothing()
    {
        // Both paths deliver every packet with a delay, so the packets on the primary path are acknowledged too.
        _b.ExtraDelay = 60_000;
        for (var i = 0; i < 5; i++)
            _a.Write(Patience);
        _b.ExtraDelay = 0;
        Run(200_000, () => false);
        _a.Write(Patience);
        Assert.Equal(SentWay.Route, _a.LastWay);
    }

    private bool Run(long micros, Func<bool> until)
    {
        for (var end = _now + micros; _now < end; _now += 50)
        {
            while (_network.TryPeek(out var next, out var due) && due <= _now)
            {
                _network.Dequeue();
                next.To.Receive(next.Bytes);
            }
            _a.Work();
            _b.Work();
            if (until())
                return true;
        }
        return false;
    }

    private sealed class End : ISessionOwner, IAssociationSink
    {
        private readonly SecondPathTests _test;
        private readonly Session _session;
        private Association? _association;
        private int _written;
        private int _received;

        public End(SecondPathTests test, bool opensEven)
        {
            _test = test;
            var settings = MeshTests.SessionSettings with { Kept = true };
            _session = new Session(settings, 1, opensEven, settings.ReceiveWindowBytes, ChecksumSeal.Instance, this, test._now);
        }

        public bool RouteWorks { get; set; } = true;

        public long ExtraDelay { get; set; }

        /// <summary>Gets the path selection of the most recent datagram that contained a message.</summary>
        public SentWay LastWay { get; private set; }

        private End Peer => this == _test._a ? _test._b : _test._a;

        public void Open()
        {
            _association = _session.Open(_test._now)!;
            Assert.True(_test.Run(Patience, () => _association.State == AssociationState.Open), "The association did not open in time.");
        }

        /// <summary>Writes a message and waits until the peer receives it.</summary>
        /// <returns>The delivery time, in microseconds.</returns>
        public long Write(long patience)
        {
            _written++;
            Assert.True(_association!.Sender.TryWrite(new byte[100]));
            var begin = _test._now;
            Assert.True(_test.Run(patience, () => Peer._received == _written), $"Message {_written} did not arrive in time.");
            return _test._now - begin;
        }

        public void Work()
        {
            _session.OnTimer(_test._now);
            var buffer = new byte[2_000];
            for (int length; (length = _session.Build(buffer, _test._now)) > 0; )
            {
                if (length > 100)
                    LastWay = _session.Way;
                if (_session.Way == SentWay.Route && !RouteWorks)
                    continue;
                _test._network.Enqueue((Peer, buffer[..length]), _test._now + Delay + ExtraDelay);
            }
        }

        public void Receive(byte[] datagram)
        {
            Assert.Equal(
                DatagramError.None,
                DatagramHeader.TryRead(datagram, ChecksumSeal.Instance, out var header, out var payload)
            );
            Assert.True(_session.Receive(header.Number, payload, _test._now));
        }

        public IAssociationSink OnAccepted(Association association) => this;

        public void OnReachability(bool reachable, TimeSpan silentFor) => Assert.Fail($"reachable: {reachable}");

        public void OnNoAnswer() { }

        public void OnBlackHole() => Assert.Fail("An MTU black hole was reported, although the test sends only small datagrams.");

        public void OnSuspicion(bool suspected) => Assert.Fail($"suspected: {suspected}");

        public bool MaySuspect(long sinceUs) => true;

        public bool MayDeclareUnreachable(long silentUs) => true;

        public void Deliver(ReadOnlyMemory<byte> message) => _received++;

        public void Closed() => Assert.Fail("closed");
    }
}
