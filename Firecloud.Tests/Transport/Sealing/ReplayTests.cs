// Tests replay attacks by an on-path attacker that records all datagrams and resends them with spoofed source addresses.
using System.Collections.Concurrent;
using Akka.Actor;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Firecloud.Transport.Sealing;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Sealing;

public class ReplayTests(ITestOutputHelper output)
{
    private const string Secret = TestSecrets.Members;

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Transport_ignores_datagrams_replayed_from_closed_sessions(bool isSealed)
    {
        var hocon = isSealed ? SealedSystemTests.SecretsHocon(Secret) : "";
        var (fromA, fromB) = (new ConcurrentQueue<byte[]>(), new ConcurrentQueue<byte[]>());
        await using var a = UdpSystem.Start(hocon: hocon);
        var b = UdpSystem.Start(hocon: hocon);
        await RecordDatagrams(a, b, fromA);
        await RecordDatagrams(b, a, fromB);
        await a.PingBothDirections(b);
        // Renewing the session adds a Bye frame and a second handshake to the recording.
        await a.Manage(new RenewSession(b.Address));
        await a.PingBothDirections(b);
        await b.Crash(); // The restarted node responds to packets of the old session with a Reset.
        b = UdpSystem.Start(b.Address.Port!.Value, hocon);
        await RecordDatagrams(b, a, fromB);
        await a.PingBothDirections(b);
        await b.Manage(new RenewSession(a.Address));
        await b.PingBothDirections(a);
        await a.PingBothDirections(b);
        await using var last = b;
        var kinds = fromA.Concat(fromB).Select(d => (DatagramKind)d[1]).ToHashSet();
        Assert.Superset(
            new HashSet<DatagramKind> { DatagramKind.Hello, DatagramKind.Retry, DatagramKind.HelloAck, DatagramKind.Data },
            kinds
        );

        await a.SetFault(b, null);
        await b.SetFault(a, null);
        var (before, events) = (await CountAssociations(a, b), await SubscribeToReachability(a, b));
        b.SelectActor(a, "recorder").Tell("before");
        a.SelectActor(b, "recorder").Tell("before");
        await Polling.UntilAsync(
            () => a.Received.Contains("before") && b.Received.Contains("before"),
            "the messages sent before the replay"
        );
        var (receivedByA, receivedByB) = (a.Received.Count, b.Received.Count);
        // The attacker also reflects B's own datagrams back to B. A node can detect a reflected data packet only because each
        // direction has its own encryption key. The unencrypted variant of this test therefore reflects no data packets.
        var reflected = fromB.Where(d => isSealed || d[1] != (byte)DatagramKind.Data).ToArray();
        var random = new Random(11);
        foreach (var (sender, target, recorded) in new[] { (a, b, fromA.ToArray()), (b, a, fromB.ToArray()), (a, b, reflected) })
        {
            random.Shuffle(recorded);
            foreach (var datagram in recorded.Concat(recorded.Where(d => d[1] != (byte)DatagramKind.Data)))
            {
                await sender.Manage(new Inject(target.Address, datagram));
            }
        }
        await a.PingBothDirections(b);
        await b.PingBothDirections(a);
        Assert.Empty(events);
        Assert.Equal(before, await CountAssociations(a, b));
        Assert.Equal((receivedByA, receivedByB), (a.Received.Count, b.Received.Count));
        var (statisticsA, statisticsB) = (await a.Statistics(), await b.Statistics());
        Assert.Equal((0, 0), (statisticsA.InternalErrors, statisticsB.InternalErrors));
        if (isSealed)
            Assert.True(
                statisticsA.Replayed + statisticsB.Replayed > 10,
                $"The nodes detected only {statisticsA.Replayed} and {statisticsB.Replayed} replayed packets."
            );
        output.WriteLine(
            $"Recorded {fromA.Count + fromB.Count} datagrams ({string.Join(", ", kinds)}). Node B rejected {statisticsB.Replayed} as replays and {statisticsB.UnknownSession} for an unknown session."
        );
    }

    // This is the worst case for a replay attack. The attacker holds back a Hello until its sender has crashed and restarted. The
    // receiver has never seen this Hello, and the cookie in it is still valid.
    [Fact]
    public async Task Replayed_Hello_with_a_valid_cookie_does_not_close_the_current_session()
    {
        var hocon = SealedSystemTests.SecretsHocon(Secret);
        var hellos = new ConcurrentQueue<byte[]>();
        await using var b = UdpSystem.Start(hocon: hocon);
        var a = UdpSystem.Start(hocon: hocon);
        // Only the first Hello, which obtains the cookie, is delivered. The later Hellos contain the cookie and are recorded but
        // dropped.
        await a.SetFault(
            b,
            new LinkFault
            {
                Tap = d =>
                {
                    hellos.Enqueue(d);
                    return hellos.Count == 1;
                },
            }
        );
        a.SelectActor(b, "echo").Tell("hi");
        await Polling.UntilAsync(() => hellos.Count > 3, "Hellos with a cookie");
        await a.Crash();
        Assert.All((await b.Statistics()).Peers, p => Assert.False(p.Connected));
        await using var restarted = UdpSystem.Start(a.Address.Port!.Value, hocon);
        await restarted.PingBothDirections(b);
        var (before, events) = (await CountAssociations(restarted, b), await SubscribeToReachability(restarted, b));
        var responses = new ConcurrentQueue<byte[]>();
        await b.SetFault(
            restarted,
            new LinkFault
            {
                Tap = d =>
                {
                    responses.Enqueue(d);
                    return true;
                },
            }
        );
        foreach (var hello in hellos)
            await restarted.Manage(new Inject(b.Address, hello));
        await Polling.UntilAsync(
            () => responses.Any(d => d[1] == (byte)DatagramKind.HelloAck),
            "a HelloAck that shows the cookie is still valid"
        );
        await restarted.PingBothDirections(b);
        await b.PingBothDirections(restarted);
        Assert.Empty(events);
        Assert.Equal(before, await CountAssociations(restarted, b));
    }

    [Fact]
    public async Task Session_ignores_a_Reset_unless_it_refers_to_a_packet_in_flight()
    {
        // When no secret is configured, an attacker can forge a Reset. The Reset is effective only if it contains the number of a
        // packet that is in flight.
        await using var a = UdpSystem.Start();
        await using var b = UdpSystem.Start();
        var sent = new ConcurrentQueue<byte[]>();
        await RecordDatagrams(a, b, sent);
        await a.PingBothDirections(b);
        var events = await SubscribeToReachability(a, b);
        var data = sent.Last(d => d[1] == (byte)DatagramKind.Data);
        Assert.True(DatagramHeader.TryParse(data, out var header));
        foreach (var number in (long[])[0, header.Number, header.Number + 100_000])
        {
            await Polling.UntilAsync(() => a.GetPeerStatistics(b).Result.BytesInFlight == 0, "all packets are acknowledged");
            var reset = new byte[28];
            (header with { Kind = DatagramKind.Reset, Number = number }).Write(reset);
            ChecksumSeal.Instance.Seal(reset);
            await b.Manage(new Inject(a.Address, reset));
        }
        await a.PingBothDirections(b);
        Assert.Empty(events);
    }

    private static Task RecordDatagrams(UdpSystem from, UdpSystem to, ConcurrentQueue<byte[]> queue) =>
        from.SetFault(
            to,
            new LinkFault
            {
                Tap = datagram =>
                {
                    queue.Enqueue(datagram);
                    return true;
                },
            }
        );

    private static async Task<(int, int)> CountAssociations(UdpSystem a, UdpSystem b) =>
        ((await a.GetPeerStatistics(b)).Associations, (await b.GetPeerStatistics(a)).Associations);

    private static Task<ConcurrentQueue<object>> SubscribeToReachability(params UdpSystem[] systems)
    {
        var seen = new ConcurrentQueue<object>();
        foreach (var system in systems)
        {
            var actor = system.System.ActorOf(Props.Create(() => new Listener(seen)));
            system.System.EventStream.Subscribe(actor, typeof(PeerReachable));
            system.System.EventStream.Subscribe(actor, typeof(PeerUnreachable));
        }
        return Task.FromResult(seen);
    }

    private sealed class Listener(ConcurrentQueue<object> seen) : UntypedActor
    {
        protected override void OnReceive(object message) => seen.Enqueue(message);
    }
}
