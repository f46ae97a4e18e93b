// Tests that a session fails over to its secondary path when its primary path fails. The tests run in virtual time and use no
// router.
using Firecloud.Tests.Transport.Sessions;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sessions;
using Xunit;

namespace Firecloud.Tests.Transport.Routing;

public sealed class SecondaryPathTests
{
    private const long DelayUs = 200;
    private const long TimeoutUs = 350_000;

    private readonly PriorityQueue<(Endpoint To, byte[] Bytes), long> _network = new();
    private readonly Endpoint _a;
    private readonly Endpoint _b;
    private long _now = 1_000_000;

    public SecondaryPathTests()
    {
        (_a, _b) = (new Endpoint(this, opensEven: true), new Endpoint(this, opensEven: false));
        _a.Open();
        for (var i = 0; i < 20; i++)
            _a.Write(TimeoutUs);
    }

    [Fact]
    public void Session_switches_to_the_secondary_path_one_probe_timeout_after_the_primary_path_fails()
    {
        _a.IsPrimaryPathUp = false;
        var first = _a.Write(TimeoutUs);
        // The first message waits for one probe timeout, which is 10 to 100 ms.
        Assert.InRange(first, 2 * DelayUs, 100_000);
        Run(5_000, () => false); // Wait for the acknowledgement of the first message.
        // Without the failover, each of these messages would wait for its own probe timeout of at least 10 ms.
        for (var i = 0; i < 100; i++)
            Assert.InRange(_a.Write(TimeoutUs), DelayUs, 2 * DelayUs);
        Assert.Equal(PathSelection.Secondary, _a.LastPathSelection);
    }

    [Fact]
    public void Session_returns_to_the_primary_path_when_the_failover_period_ends()
    {
        _a.IsPrimaryPathUp = false;
        _a.Write(TimeoutUs);
        _a.IsPrimaryPathUp = true;
        Run(400_000, () => false); // Wait until the fallback to the secondary path has expired.
        _a.Write(TimeoutUs);
        Assert.Equal(PathSelection.Primary, _a.LastPathSelection);
    }

    [Fact]
    public void Session_stays_on_the_primary_path_when_the_peer_is_merely_slow()
    {
        // The peer delays all of its packets, but loses none. Packets sent on the primary path are therefore still acknowledged.
        _b.ExtraDelayUs = 60_000;
        for (var i = 0; i < 5; i++)
            _a.Write(TimeoutUs);
        _b.ExtraDelayUs = 0;
        Run(200_000, () => false);
        _a.Write(TimeoutUs);
        Assert.Equal(PathSelection.Primary, _a.LastPathSelection);
    }

    private bool Run(long durationUs, Func<bool> until)
    {
        for (var end = _now + durationUs; _now < end; _now += 50)
        {
            while (_network.TryPeek(out var next, out var due) && due <= _now)
            {
                _network.Dequeue();
                next.To.Receive(next.Bytes);
            }
            _a.Poll();
            _b.Poll();
            if (until())
                return true;
        }
        return false;
    }

    private sealed class Endpoint : ISessionOwner, IAssociationSink
    {
        private readonly SecondaryPathTests _test;
        private readonly Session _session;
        private Association? _association;
        private int _written;
        private int _received;

        public Endpoint(SecondaryPathTests test, bool opensEven)
        {
            _test = test;
            var settings = SessionSimulationTests.SessionSettings with { IsPersistent = true };
            _session = new Session(settings, 1, opensEven, settings.ReceiveWindowBytes, ChecksumSeal.Instance, this, test._now);
        }

        public bool IsPrimaryPathUp { get; set; } = true;

        public long ExtraDelayUs { get; set; }

        /// <summary>Gets the path selection of the most recent datagram that contained a message.</summary>
        public PathSelection LastPathSelection { get; private set; }

        private Endpoint Peer => this == _test._a ? _test._b : _test._a;

        public void Open()
        {
            _association = _session.Open(_test._now)!;
            Assert.True(
                _test.Run(TimeoutUs, () => _association.State == AssociationState.Open),
                "The association did not open in time."
            );
        }

        /// <summary>Writes a message and waits until the peer receives it.</summary>
        /// <returns>The time that the delivery took, in microseconds.</returns>
        public long Write(long timeoutUs)
        {
            _written++;
            Assert.True(_association!.Sender.TryWrite(new byte[100]));
            var begin = _test._now;
            Assert.True(_test.Run(timeoutUs, () => Peer._received == _written), $"Message {_written} did not arrive in time.");
            return _test._now - begin;
        }

        public void Poll()
        {
            _session.OnTimer(_test._now);
            var buffer = new byte[2_000];
            for (int length; (length = _session.Build(buffer, _test._now)) > 0; )
            {
                if (length > 100)
                    LastPathSelection = _session.Paths;
                if (_session.Paths == PathSelection.Primary && !IsPrimaryPathUp)
                    continue;
                _test._network.Enqueue((Peer, buffer[..length]), _test._now + DelayUs + ExtraDelayUs);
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

        public void OnProbeTimeout() { }

        public void OnBlackHole() => Assert.Fail("An MTU black hole was reported, although the test sends only small datagrams.");

        public void OnSuspicion(bool suspected) => Assert.Fail($"suspected: {suspected}");

        public void OnStall() { }

        public bool CanSuspect(long sinceUs) => true;

        public bool CanDeclareUnreachable(long silentUs) => true;

        public void Deliver(ReadOnlyMemory<byte> message) => _received++;

        public void OnClosed() => Assert.Fail("closed");
    }
}
